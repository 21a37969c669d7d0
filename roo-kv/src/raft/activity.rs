//! The file `activity`: when this node's cluster last accepted a user's write, and when it last worked.
//!
//! A cluster *works* when it accepts a user's write, and while it has kept a quorum for longer than [`ORDINARY_START`]. A
//! cluster that has worked after a rescue keeps its data.
//!
//! The file is one sector that is overwritten in place, so it adds no `fdatasync` to a write. A file that is missing or
//! invalid proves nothing.
//!
//! ```text
//! CRC-32 of the rest (4, little endian) | version (1) | `ActivityTimes` and its `position` in postcard | zeros
//! ```

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::disk::{Disk, File};
use crate::runtime::wall_clock_ms;
use crate::types::event::Event;
use crate::types::log::LogIdForm;

pub(crate) const ACTIVITY_FILE: &str = "activity";
const VERSION: u8 = 1;
const FILE_BYTES: usize = 64;

/// Nodes that start together elect a leader and meet all their peers within this time.
pub(crate) const ORDINARY_START: Duration = Duration::from_secs(15);

/// A quorum that is not confirmed for this long was lost. Longer than an election.
const QUORUM_GAP_MAX: Duration = Duration::from_secs(4);

/// Under load, the file is written at most this often. The next confirmation of the quorum writes the rest.
const SAVE_INTERVAL_MS: u64 = 100;

/// Times in milliseconds since 1970; `None` if the time is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActivityTimes {
    pub(crate) written: Option<u64>,
    pub(crate) worked: Option<u64>,
    /// The moment `worked` without a clock. Files from releases up to 0.9.0 lack it, so files and messages have it at their end.
    #[serde(skip)]
    pub(crate) position: Option<Position>,
}

impl ActivityTimes {
    fn lacks_position(&self) -> bool {
        self.worked.is_some() && self.position.is_none()
    }
}

/// A moment in a cluster's history that depends on no wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The last log entry at that moment.
    pub(crate) entry: LogIdForm,
    /// How long the cluster had kept its quorum since that entry.
    pub(crate) idle_seconds: u64,
}

impl Position {
    /// The moment at which the cluster has been idle for `duration` longer.
    pub(crate) fn after(self, duration: Duration) -> Self {
        Self { idle_seconds: self.idle_seconds.saturating_add(duration.as_secs()), ..self }
    }
}

/// An uninterrupted quorum: its first and its latest confirmation.
#[derive(Clone, Copy)]
struct QuorumPeriod {
    first: Instant,
    latest: Instant,
}

#[derive(Default)]
struct State {
    times: ActivityTimes,
    saved: ActivityTimes,
    quorum: Option<QuorumPeriod>,
    /// The last applied entry, and the first confirmation of the present quorum after it.
    idle_since: Option<(LogIdForm, Instant)>,
    /// When this process last saw the cluster work.
    seen_working: Option<Instant>,
}

impl State {
    /// The latest known position at which `entry` was the last entry.
    fn position_at(&self, entry: LogIdForm) -> Position {
        self.times.position.filter(|known| known.entry == entry).unwrap_or(Position { entry, idle_seconds: 0 })
    }
}

/// Records the activity of this node's cluster.
pub(crate) struct Activity {
    /// `None` if the file cannot be opened. The times are then known until the process ends.
    file: Option<Arc<dyn File>>,
    is_negligible: fn(&str) -> bool,
    state: Mutex<State>,
    needs_sync: AtomicBool,
}

impl Activity {
    /// Opens or creates the file in a data directory. Blocking.
    pub(crate) fn open(disk: &dyn Disk, dir: &Path, is_negligible: fn(&str) -> bool) -> Self {
        let file = open_or_create(disk, dir)
            .inspect_err(|error| tracing::warn!(%error, "cannot open the file `activity` in the data directory"))
            .ok();
        let times = file.as_deref().and_then(read).unwrap_or_default();
        let state = State { times, saved: times, ..State::default() };
        Self { file, is_negligible, state: Mutex::new(state), needs_sync: AtomicBool::new(false) }
    }

    pub(crate) fn times(&self) -> ActivityTimes {
        self.state.lock().times
    }

    /// The position of a node whose log ends with `last`.
    pub(crate) fn position_at(&self, last: LogIdForm) -> Position {
        self.state.lock().position_at(last)
    }

    /// Whether this process has seen the cluster work within `period`, by the monotonic clock.
    pub(crate) fn has_seen_work_within(&self, period: Duration) -> bool {
        self.state.lock().seen_working.is_some_and(|at| at.elapsed() < period)
    }

    /// Whether a key holds a user's data, which Roo cannot write again by itself.
    pub(crate) fn is_user_key(&self, key: &str) -> bool {
        !(self.is_negligible)(key)
    }

    /// Records the events of log entries that were just applied; `None` stands for a restore. `is_proposer`: this process
    /// has put the entries into the log.
    ///
    /// Entries that a node replays at its start, or receives while it catches up, may be of any age and do not count.
    pub(crate) fn record_applied(&self, events: Option<&[Event]>, applied: Option<LogIdForm>, is_proposer: bool) {
        if !events.is_none_or(|events| events.iter().any(|event| self.is_user_write(event))) {
            return;
        }

        let mut state = self.state.lock();
        let is_current = state.quorum.is_some_and(|period| period.latest.elapsed() < QUORUM_GAP_MAX);
        if !is_proposer && !is_current {
            return;
        }

        let now = wall_clock_ms();
        let position = applied.map(|entry| state.position_at(entry));
        state.times = ActivityTimes { written: Some(now), worked: Some(now), position };
        state.seen_working = Some(Instant::now());
        if state.saved.written.is_none_or(|saved| saved.abs_diff(now) >= SAVE_INTERVAL_MS) {
            self.save(&mut state);
        }
    }

    /// Keys with a lease, such as registered instances, come and go without a user.
    fn is_user_write(&self, event: &Event) -> bool {
        let has_lease = match event {
            Event::Put { entry, .. } => entry.lease.is_some(),
            Event::Delete { expired, previous, .. } => {
                *expired || previous.as_ref().is_some_and(|entry| entry.lease.is_some())
            }
        };
        !has_lease && self.is_user_key(event.key().as_str())
    }

    /// Records that the cluster had a quorum at `confirmed`.
    pub(crate) fn record_quorum(&self, confirmed: Instant, applied: Option<LogIdForm>, has_peers: bool) {
        let mut state = self.state.lock();
        let period = match state.quorum {
            Some(QuorumPeriod { first, latest }) if confirmed.duration_since(latest) < QUORUM_GAP_MAX => {
                QuorumPeriod { first, latest: latest.max(confirmed) }
            }
            _ => QuorumPeriod { first: confirmed, latest: confirmed },
        };
        state.quorum = Some(period);

        let still_idle = state.idle_since.filter(|(entry, since)| Some(*entry) == applied && *since >= period.first);
        state.idle_since = still_idle.or(applied.map(|entry| (entry, period.latest)));

        if period.latest - period.first >= ORDINARY_START {
            let age = u64::try_from(period.latest.elapsed().as_millis()).unwrap_or(u64::MAX);
            state.times.worked = Some(wall_clock_ms().saturating_sub(age));
            state.times.position = state.idle_since.map(|(entry, since)| {
                let idle_seconds = period.latest.duration_since(since).as_secs();
                state.position_at(entry).max(Position { entry, idle_seconds })
            });
            state.seen_working = Some(period.latest);
        }
        // An idle single node leaves its disk alone. Any rescue of its cluster runs on a copy of that node.
        if has_peers || state.times.written != state.saved.written {
            self.save(&mut state);
        }
    }

    /// Takes over the times that are later than the known ones.
    pub(crate) fn learn(&self, times: ActivityTimes) {
        let mut state = self.state.lock();
        // Each message adds its delay to a time, so a time that differs only by that is the same write.
        let known = state.times.written.map(|written| written + QUORUM_GAP_MAX.as_secs() * 1000);
        if times.written > known {
            state.times.written = times.written;
        }

        // Work without a position may be later than any known position.
        let is_known = !state.times.lacks_position() && !times.lacks_position();
        state.times.position = state.times.position.max(times.position).filter(|_| is_known);
        state.times.worked = state.times.worked.max(times.worked);
        self.save(&mut state);
    }

    /// Writes a change to the page cache.
    fn save(&self, state: &mut State) {
        let Some(file) = self.file.as_deref().filter(|_| state.times != state.saved) else { return };
        if let Err(error) = write(file, state.times) {
            return tracing::debug!(%error, "cannot write the file `activity`");
        }
        if state.times.written != state.saved.written {
            self.needs_sync.store(true, Ordering::Release);
        }
        state.saved = state.times;
    }

    /// Whether the time of a write is not durable yet. The time of a quorum is left to the kernel's writeback.
    pub(crate) fn needs_sync(&self) -> bool {
        self.needs_sync.load(Ordering::Acquire)
    }

    /// Makes the time of the last write durable. Blocking.
    pub(crate) fn sync(&self) -> io::Result<()> {
        match &self.file {
            Some(file) if self.needs_sync.swap(false, Ordering::AcqRel) => file.sync(),
            _ => Ok(()),
        }
    }
}

fn open_or_create(disk: &dyn Disk, dir: &Path) -> io::Result<Arc<dyn File>> {
    let path = dir.join(ACTIVITY_FILE);
    match disk.open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let file = disk.create(&path)?;
            disk.sync_dir(dir)?;
            Ok(file)
        }
        opened => opened,
    }
}

fn read(file: &dyn File) -> Option<ActivityTimes> {
    let bytes = file.read_all().ok()?;
    let (crc, rest) = bytes.get(..FILE_BYTES)?.split_first_chunk::<4>()?;
    let body = rest.strip_prefix(&[VERSION]).filter(|_| u32::from_le_bytes(*crc) == crc32fast::hash(rest))?;
    let (times, position) = postcard::from_bytes(body).ok()?;
    Some(ActivityTimes { position, ..times })
}

fn write(file: &dyn File, times: ActivityTimes) -> io::Result<()> {
    let mut bytes = [0; FILE_BYTES];
    bytes[4] = VERSION;
    postcard::to_slice(&(times, times.position), &mut bytes[5..]).map_err(io::Error::other)?;
    let crc = crc32fast::hash(&bytes[4..]);
    bytes[..4].copy_from_slice(&crc.to_le_bytes());
    file.write_all_at(&bytes, 0)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::disk::SimulatedDisk;
    use crate::types::id::{LeaseId, Revision};
    use crate::types::txn::Entry;

    fn open(disk: &SimulatedDisk) -> Activity {
        Activity::open(disk, Path::new("/"), |key| key == "own")
    }

    fn put(key: &str, lease: Option<LeaseId>) -> Event {
        let entry =
            Entry { value: "".into(), create_revision: Revision(1), mod_revision: Revision(1), version: 1, lease };
        Event::Put { key: key.parse().unwrap(), entry, previous: None }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_new_write_of_a_user_counts() {
        let disk = SimulatedDisk::new();
        let activity = open(&disk);
        activity.record_applied(Some(&[put("own", None), put("instance", Some(LeaseId(1)))]), None, true);
        activity.record_applied(Some(&[put("replayed", None)]), None, false);
        assert_eq!(activity.times(), ActivityTimes::default());

        activity.record_quorum(Instant::now(), None, true);
        activity.record_applied(Some(&[put("route", None)]), None, false);
        assert!(open(&disk).times().written.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_uninterrupted_quorum_counts() {
        let disk = SimulatedDisk::new();
        let activity = open(&disk);
        for pause in [[1; 14].as_slice(), &[5], &[1; 15]].concat() {
            activity.record_quorum(Instant::now(), None, true);
            assert_eq!(activity.times().worked, None);
            tokio::time::advance(Duration::from_secs(pause)).await;
        }
        activity.record_quorum(Instant::now(), None, true);
        assert!(open(&disk).times().worked.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_an_older_release_reports_makes_the_position_unknown() {
        let disk = SimulatedDisk::new();
        let activity = open(&disk);
        let entry = LogIdForm { term: u64::MAX, node: u64::MAX, index: u64::MAX };
        activity.record_applied(Some(&[put("route", None)]), Some(entry), true);
        let known = open(&disk).times();
        assert_eq!(known.position, Some(Position { entry, idle_seconds: 0 }));

        activity.learn(ActivityTimes { position: None, ..known });
        activity.learn(known);
        assert_eq!(open(&disk).times().position, None);
    }
}

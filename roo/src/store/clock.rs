//! The cluster's time: the median of the voters' clocks. Use it for everything that is stored and expires.
//!
//! Between two polls it advances with the monotonic clock, so a jump of this machine's clock has no effect unless the other
//! voters confirm it. A single node has only its own clock.
//!
//! Each node reads the voters' clocks every 2 s, and uses its own clock as long as that is within 10 s of the median.
//! Of two voters, a node that has just restarted trusts the other node's clock.
//!
//! Two rules limit the damage of a single node's wrong clock. A record that expires during a jump, or while the node is
//! down, is deleted only after the node has run for a day without a jump or a restart; expired tokens are never deleted
//! automatically. And a ban or a token also ends when its duration has passed on the monotonic clock, counted anew
//! after a restart.
//!
//! After a clock that ran ahead is corrected, certificates of the internal CA with future dates are replaced within a
//! minute, and TLS ticket keys within 30 minutes. Sessions that are dated over 5 minutes ahead end. Revocations with
//! future dates do not affect later logins, until the next restart. Backups with future dates cause no older backup to
//! be deleted, and are the first to be deleted.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use jiff::Timestamp;
use roo_kv::{NodeId, Store};
use tokio::sync::watch;

/// The request is empty, and the response is a [`response`].
pub(crate) const TOPIC: &str = "clock/1";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The machine's clock is used as it is while it is this close to the cluster's time.
const TOLERANCE_MS: i64 = 10_000;
/// How long the time must be steady before it counts as right. A start is like a jump: the clock may have been set before it.
const SETTLE_TIME: Duration = Duration::from_hours(24);

/// A clock is represented by its *base*: the milliseconds since 1970 that it gives for this instant. Only a jump changes it.
static START: LazyLock<Instant> = LazyLock::new(Instant::now);
const UNKNOWN: i64 = i64::MAX;
static CLUSTER_BASE: AtomicI64 = AtomicI64::new(UNKNOWN);
/// The cluster's time in seconds at the last jump or at the start, until that is [`SETTLE_TIME`] ago.
static STEADY_SINCE: AtomicI64 = AtomicI64::new(i64::MAX);
/// The base at the last poll. It shows a jump that [`follow`] has not seen yet.
static POLLED_BASE: AtomicI64 = AtomicI64::new(UNKNOWN);
static SET_BACK: LazyLock<watch::Sender<()>> = LazyLock::new(watch::Sender::default);

/// The cluster's time. Takes no lock.
pub(crate) fn now() -> Timestamp {
    let (own, cluster) = (Timestamp::now(), CLUSTER_BASE.load(Relaxed));
    let error = cluster.saturating_sub(base_of(own));
    if cluster == UNKNOWN || error.saturating_abs() <= TOLERANCE_MS {
        return own;
    }
    Timestamp::from_millisecond(own.as_millisecond().saturating_add(error)).unwrap_or(own)
}

/// [`now`] as the time since 1970.
pub(crate) fn since_epoch() -> Duration {
    now().as_duration().try_into().unwrap_or_default()
}

/// The earliest expiry time, in seconds since 1970, of a record that may be deleted once it has expired. One that expired
/// during a jump or before the start stays for a day, since the clock may yet be corrected.
pub(crate) fn deletable_from() -> i64 {
    let has_jumped = base_of(now()).abs_diff(POLLED_BASE.load(Relaxed)) > TOLERANCE_MS.unsigned_abs();
    if has_jumped { i64::MAX } else { STEADY_SINCE.load(Relaxed) }
}

/// Whether `second` passed during a jump or before the start, so that nothing may be deleted yet for having expired then.
pub(crate) fn has_skipped(second: i64) -> bool {
    POLLED_BASE.load(Relaxed) != UNKNOWN && second < deletable_from()
}

/// Whether all expired records may be deleted.
pub(crate) fn is_settled() -> bool {
    deletable_from() == 0
}

/// When this node created or loaded a record, by the monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Loaded(Instant);

impl Default for Loaded {
    fn default() -> Self {
        Self(Instant::now())
    }
}

impl Loaded {
    /// When a record ends that is dated `since` to `until`, in seconds since 1970. It ends earlier if this node has had it for
    /// its whole duration by then, which means that a clock was ahead when it was written.
    pub(crate) fn end(self, since: i64, until: i64) -> i64 {
        // Rounded up, so that a record with the right date keeps it.
        let loaded = (now().as_millisecond() - self.0.elapsed().as_millis() as i64) / 1000 + 1;
        until.saturating_sub(since.saturating_sub(loaded).max(0))
    }
}

/// Changes when the time was set back, so that what seemed expired may be valid again.
pub(crate) fn set_back() -> watch::Receiver<()> {
    SET_BACK.subscribe()
}

/// Notes the start at once, before any task can delete a record. The future keeps the time current, and never ends.
pub(crate) fn follow(store: Store) -> impl Future<Output = ()> {
    STEADY_SINCE.store(now().as_second(), Relaxed);
    POLLED_BASE.store(base_of(now()), Relaxed);
    keep_current(store)
}

async fn keep_current(store: Store) {
    let mut jumped_at = Instant::now();
    loop {
        poll(&store).await;
        let base = base_of(now());
        let jump = base - POLLED_BASE.load(Relaxed);
        if jump.abs() > TOLERANCE_MS {
            tracing::warn!(seconds = jump / 1000, "the time has jumped");
            jumped_at = Instant::now();
            STEADY_SINCE.store(now().as_second(), Relaxed);
        } else if jumped_at.elapsed() >= SETTLE_TIME {
            STEADY_SINCE.store(0, Relaxed);
        }
        POLLED_BASE.store(base, Relaxed);
        if jump < -TOLERANCE_MS {
            SET_BACK.send_replace(());
        }
        crate::task::tick(POLL_INTERVAL).await;
    }
}

/// Reads the clocks of the other voters.
pub(crate) async fn poll(store: &Store) {
    let status = store.status();
    let voters = status.members.iter().filter(|member| member.voter && member.id != status.node_id);
    let reads: Vec<_> = voters.map(|voter| read(store, voter.id)).collect();
    if reads.is_empty() {
        return CLUSTER_BASE.store(UNKNOWN, Relaxed);
    }
    let (others, seniors): (Vec<i64>, Vec<_>) = join_all(reads).await.into_iter().flatten().unzip();
    if !others.is_empty() {
        // A node that has just started knows no earlier time of the cluster.
        let previous = seniors.into_iter().flatten().max().map_or_else(|| base_of(now()), |(_, base)| base);
        CLUSTER_BASE.store(median(others, base_of(Timestamp::now()), previous), Relaxed);
    }
}

/// The machine's time, the cluster's time and the uptime, in milliseconds.
pub(crate) type Response = (i64, i64, u64);

pub(crate) fn response() -> Response {
    (Timestamp::now().as_millisecond(), now().as_millisecond(), START.elapsed().as_millis() as u64)
}

/// The base of a node's clock. If it has run for longer than this one, also its uptime and the base of its cluster's time.
async fn read(store: &Store, node: NodeId) -> Option<(i64, Option<(u64, i64)>)> {
    let response = store.call(node, TOPIC, Bytes::new(), CALL_TIMEOUT).await.ok()?;
    let base = |milliseconds| Timestamp::from_millisecond(milliseconds).ok().map(base_of);
    let (own, cluster, uptime): Response = postcard::from_bytes(&response).ok()?;

    let is_senior = Duration::from_millis(uptime) > START.elapsed();
    let senior = base(cluster).filter(|_| is_senior).map(|cluster| (uptime, cluster));
    Some((base(own)?, senior))
}

/// The previous time breaks a tie, so that of two clocks the one that did not jump wins.
fn median(mut bases: Vec<i64>, own: i64, previous: i64) -> i64 {
    bases.push(own);
    if bases.len().is_multiple_of(2) {
        bases.push(previous);
    }
    bases.sort_unstable();
    bases[bases.len() / 2]
}

fn base_of(now: Timestamp) -> i64 {
    now.as_millisecond() - START.elapsed().as_millis() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_clock_is_outvoted() {
        for (others, own, previous, expected) in [
            (&[0, 0][..], 900, 900, 0),
            (&[0, -900], 0, 0, 0),
            (&[0], 900, 0, 0),
            (&[-900], 0, 0, 0),
            (&[900], 900, 0, 900),
        ] {
            assert_eq!(median(others.to_vec(), own, previous), expected, "{others:?} {own} {previous}");
        }
    }
}

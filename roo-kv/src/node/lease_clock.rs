//! Decides when leases expire. Only the leader does that, in memory and by its monotonic clock. It then writes each expiry
//! to the log.
//!
//! Keep-alives are not logged, so a new leader knows none of them, and gives every lease its whole TTL again. A lease may
//! live longer than promised, never shorter.
//!
//! `tasks::leader` drives the clock:
//!
//! 1. A new leader calls [`start_loading`](LeaseClock::start_loading), [`load`](LeaseClock::load) for each page of the
//!    stored leases, and [`finish_loading`](LeaseClock::finish_loading).
//! 2. It regularly calls [`take_expired`](LeaseClock::take_expired), and writes the expiry of these leases.
//! 3. After each write it calls [`remove`](LeaseClock::remove), or [`retry_expiry`](LeaseClock::retry_expiry) if the write
//!    has failed.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::node::LEASE_GRACE;
use crate::types::command::{Command, Reply};
use crate::types::id::LeaseId;

/// The timers of all leases, while this node leads.
#[derive(Default)]
pub(crate) struct LeaseClock(Mutex<Clock>);

/// What the clock knows about one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseStatus {
    /// This node does not lead, or is still loading the leases.
    Unknown,
    /// The lease does not exist, or has expired.
    Ended,
    /// `left` is at most `ttl`.
    Alive { ttl: Duration, left: Duration },
}

#[derive(Default)]
struct Clock {
    phase: Phase,
    timers: BTreeMap<LeaseId, Timer>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// Next: `Loading`.
    #[default]
    NotLeading,
    /// The leader is reading the stored leases. Next: `Leading`, or `NotLeading`.
    Loading(Leadership),
    /// Every lease has a timer. Next: `NotLeading`, or `Loading` in a new term and after a restore.
    Leading(Leadership),
}

/// The term and the state for which the timers are valid.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Leadership {
    term: u64,
    /// How often the node's whole state had been replaced, as by a restore, when the loading began.
    times_replaced: u64,
}

struct Timer {
    ttl: Duration,
    /// When the lease expires without another keep-alive.
    deadline: Instant,
    /// The earliest expiry after a quorum loss. It is not reported, because observers would take it for a keep-alive.
    postponed_until: Instant,
    state: TimerState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TimerState {
    /// Keep-alives are accepted. Next: `WritingExpiry`.
    Running,
    /// The lease has expired, and the leader is writing that to the log. Next: `WriteFailed`, or the timer is removed.
    WritingExpiry,
    /// The write may still take effect, so the lease stays expired. Next: `WritingExpiry`.
    WriteFailed,
}

/// The lease that a command ends.
pub(crate) fn ended_by(command: &Command) -> Option<LeaseId> {
    match command {
        Command::LeaseRevoke { id } | Command::LeaseTimeOut { id, .. } => Some(*id),
        _ => None,
    }
}

impl LeaseClock {
    /// Whether all leases were loaded in this term, from a state that had been replaced so many times.
    pub(crate) fn is_loaded(&self, term: u64, times_replaced: u64) -> bool {
        self.0.lock().phase == Phase::Leading(Leadership { term, times_replaced })
    }

    /// Forgets all timers. A lease that is granted from now on gets a timer at once.
    pub(crate) fn start_loading(&self, term: u64, times_replaced: u64) {
        let phase = Phase::Loading(Leadership { term, times_replaced });
        *self.0.lock() = Clock { phase, timers: BTreeMap::new() };
    }

    /// Adds stored leases with their TTLs. Their time starts with [`finish_loading`](Self::finish_loading).
    pub(crate) fn load(&self, term: u64, leases: impl IntoIterator<Item = (LeaseId, Duration)>, now: Instant) {
        let mut clock = self.0.lock();
        if clock.leadership_in(term).is_none() {
            return;
        }

        for (id, ttl) in leases {
            clock.add(id, ttl, now);
        }
    }

    /// Gives every lease its whole TTL, and accepts keep-alives from now on.
    pub(crate) fn finish_loading(&self, term: u64, now: Instant) {
        let mut clock = self.0.lock();
        let Some(leadership) = clock.leadership_in(term) else { return };

        // The former leader may accept keep-alives for `LEASE_GRACE` before it notices that it was replaced.
        for timer in clock.timers.values_mut() {
            timer.deadline = now + LEASE_GRACE + timer.ttl;
        }
        clock.phase = Phase::Leading(leadership);
    }

    /// Forgets all timers, because this node no longer leads.
    pub(crate) fn step_down(&self) {
        *self.0.lock() = Clock::default();
    }

    /// Adds or removes a timer after a command was applied. `ended` is the command's [`ended_by`].
    pub(crate) fn record_reply(&self, ended: Option<LeaseId>, reply: &Reply, now: Instant) {
        match (reply, ended) {
            (Reply::LeaseGranted { id, ttl_ms }, _) => {
                let mut clock = self.0.lock();
                if clock.phase != Phase::NotLeading {
                    clock.add(*id, Duration::from_millis(*ttl_ms), now);
                }
            }
            (Reply::LeaseEndedAt { .. } | Reply::LeaseNotFound { .. }, Some(id)) => self.remove(id),
            _ => {}
        }
    }

    /// Gives a lease its whole TTL again, unless it has expired.
    pub(crate) fn keep_alive(&self, id: LeaseId, now: Instant) -> LeaseStatus {
        let mut clock = self.0.lock();
        if matches!(clock.phase, Phase::Leading(_))
            && let Some(timer) = clock.timers.get_mut(&id)
            && timer.state == TimerState::Running
        {
            timer.deadline = now + timer.ttl;
        }
        clock.status(id, now)
    }

    /// Reports a lease without renewing it.
    pub(crate) fn status(&self, id: LeaseId, now: Instant) -> LeaseStatus {
        self.0.lock().status(id, now)
    }

    /// Lets no running lease expire within its TTL from now. For a leader without a quorum, which accepts no keep-alives.
    pub(crate) fn postpone_expiries(&self, now: Instant) {
        let mut clock = self.0.lock();
        for timer in clock.timers.values_mut().filter(|timer| timer.state == TimerState::Running) {
            timer.postponed_until = now + timer.ttl;
        }
    }

    /// Whether a lease expires by `time` unless it is kept alive.
    pub(crate) fn has_deadline_by(&self, time: Instant) -> bool {
        self.0.lock().timers.values().any(|timer| timer.deadline <= time)
    }

    /// The leases whose expiry the caller must write now. Each is returned once, and again after
    /// [`retry_expiry`](Self::retry_expiry).
    pub(crate) fn take_expired(&self, now: Instant) -> Vec<LeaseId> {
        let mut clock = self.0.lock();
        let mut expired = Vec::new();
        for (id, timer) in &mut clock.timers {
            if timer.needs_expiry_write(now) {
                timer.state = TimerState::WritingExpiry;
                expired.push(*id);
            }
        }
        expired
    }

    /// Forgets a lease that the state no longer has.
    pub(crate) fn remove(&self, id: LeaseId) {
        self.0.lock().timers.remove(&id);
    }

    /// Records that the expiry of a lease could not be written.
    pub(crate) fn retry_expiry(&self, id: LeaseId) {
        // A running timer belongs to a later term than the failed write, and its lease may have been kept alive since.
        if let Some(timer) = self.0.lock().timers.get_mut(&id)
            && timer.state == TimerState::WritingExpiry
        {
            timer.state = TimerState::WriteFailed;
        }
    }
}

impl Clock {
    fn leadership_in(&self, term: u64) -> Option<Leadership> {
        match self.phase {
            Phase::Loading(leadership) | Phase::Leading(leadership) if leadership.term == term => Some(leadership),
            _ => None,
        }
    }

    /// Starts a timer, unless the lease has one.
    fn add(&mut self, id: LeaseId, ttl: Duration, now: Instant) {
        let timer = Timer { ttl, deadline: now + ttl, postponed_until: now, state: TimerState::Running };
        self.timers.entry(id).or_insert(timer);
    }

    fn status(&self, id: LeaseId, now: Instant) -> LeaseStatus {
        if !matches!(self.phase, Phase::Leading(_)) {
            return LeaseStatus::Unknown;
        }

        match self.timers.get(&id) {
            Some(timer) if timer.state == TimerState::Running => {
                // After a change of leader, the deadline is more than a TTL away.
                let left = timer.deadline.saturating_duration_since(now).min(timer.ttl);
                LeaseStatus::Alive { ttl: timer.ttl, left }
            }
            _ => LeaseStatus::Ended,
        }
    }
}

impl Timer {
    fn needs_expiry_write(&self, now: Instant) -> bool {
        match self.state {
            TimerState::Running => self.deadline.max(self.postponed_until) <= now,
            TimerState::WritingExpiry => false,
            TimerState::WriteFailed => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: LeaseId = LeaseId(1);
    const TTL: Duration = Duration::from_secs(10);

    /// Starts a term with the one lease `ID`.
    fn lead(clock: &LeaseClock, term: u64, now: Instant) {
        clock.start_loading(term, 0);
        clock.load(term, [(ID, TTL)], now);
        clock.finish_loading(term, now);
    }

    #[test]
    fn a_lease_ends_once_and_not_before_its_time() {
        let clock = LeaseClock::default();
        let start = Instant::now();
        assert_eq!(clock.keep_alive(ID, start), LeaseStatus::Unknown);
        clock.start_loading(1, 0);
        assert_eq!(clock.keep_alive(ID, start), LeaseStatus::Unknown);
        clock.load(1, [(ID, TTL)], start);
        clock.finish_loading(1, start);
        assert!(clock.take_expired(start + TTL - Duration::from_millis(1)).is_empty());
        assert_eq!(clock.keep_alive(ID, start + TTL / 2), LeaseStatus::Alive { ttl: TTL, left: TTL });
        assert_eq!(clock.status(ID, start + TTL), LeaseStatus::Alive { ttl: TTL, left: TTL / 2 });
        assert!(clock.take_expired(start + TTL).is_empty());
        assert_eq!(clock.take_expired(start + TTL * 2), [ID]);
        assert!(clock.take_expired(start + TTL * 2).is_empty());
        assert_eq!(clock.keep_alive(ID, start + TTL * 2), LeaseStatus::Ended);
        assert_eq!(clock.status(ID, start + TTL * 2), LeaseStatus::Ended);
        clock.retry_expiry(ID);
        assert_eq!(clock.keep_alive(ID, start + TTL * 2), LeaseStatus::Ended, "its end may be written all the same");
        assert_eq!(clock.take_expired(start + TTL * 2), [ID]);
    }

    #[test]
    fn while_nobody_can_keep_leases_alive_their_time_stands_still() {
        let clock = LeaseClock::default();
        let start = Instant::now();
        lead(&clock, 1, start);
        clock.postpone_expiries(start + TTL * 3);
        assert!(clock.take_expired(start + TTL * 3).is_empty());
        assert_eq!(clock.take_expired(start + TTL * 4), [ID]);
        clock.postpone_expiries(start + TTL * 5);
        assert_eq!(clock.keep_alive(ID, start + TTL * 5), LeaseStatus::Ended);
    }

    #[test]
    fn a_quorum_loss_does_not_look_like_a_keep_alive() {
        let clock = LeaseClock::default();
        let start = Instant::now();
        lead(&clock, 1, start);
        clock.keep_alive(ID, start);
        clock.postpone_expiries(start + TTL / 2);
        assert_eq!(clock.status(ID, start + TTL / 2), LeaseStatus::Alive { ttl: TTL, left: TTL / 2 });
    }

    #[test]
    fn a_new_leader_gives_the_whole_time_again() {
        let clock = LeaseClock::default();
        let start = Instant::now();
        clock.start_loading(1, 0);
        assert_eq!(clock.keep_alive(ID, start), LeaseStatus::Unknown);
        clock.load(1, [(ID, TTL)], start);
        clock.finish_loading(1, start);
        lead(&clock, 2, start + TTL * 5);
        assert!(clock.is_loaded(2, 0) && !clock.is_loaded(1, 0));
        // The former leader may have kept it alive until it noticed that it was replaced.
        let ends = start + TTL * 6 + LEASE_GRACE;
        assert!(clock.take_expired(ends - Duration::from_millis(1)).is_empty());
        assert_eq!(clock.take_expired(ends), [ID]);
    }

    #[test]
    fn no_time_is_lost_while_leases_are_loaded() {
        let clock = LeaseClock::default();
        let start = Instant::now();
        clock.start_loading(1, 0);
        clock.load(1, [(ID, TTL)], start);
        assert_eq!(clock.keep_alive(ID, start), LeaseStatus::Unknown);
        clock.finish_loading(1, start + TTL * 5);
        assert_eq!(clock.take_expired(start + TTL * 6), []);
        assert_eq!(clock.take_expired(start + TTL * 7), [ID]);
    }

    #[test]
    fn an_end_that_a_former_leadership_could_not_write_ends_nothing() {
        let clock = LeaseClock::default();
        let now = Instant::now();
        lead(&clock, 1, now);
        let later = now + 2 * TTL;
        assert_eq!(clock.take_expired(later), [ID]);
        lead(&clock, 2, later);
        assert_eq!(clock.keep_alive(ID, later), LeaseStatus::Alive { ttl: TTL, left: TTL });
        clock.retry_expiry(ID);
        assert_eq!(clock.take_expired(later), []);
    }
}

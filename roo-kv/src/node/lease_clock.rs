//! When leases end: the leader's memory and monotonic clock decide, the log carries it out.
//!
//! Keep-alives are not logged. A new leader knows none of them, so it gives every lease its whole time once more:
//! a lease may live longer than promised, never shorter.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::node::LEASE_GRACE;
use crate::types::command::{Command, Reply};
use crate::types::id::LeaseId;

/// The leases of one leadership.
#[derive(Default)]
pub(crate) struct LeaseClock(Mutex<Clock>);

#[derive(Default)]
struct Clock {
    /// The term in which this node leads.
    term: Option<u64>,
    /// How often the node's whole state had been replaced when the leases were taken over.
    replaced: u64,
    /// All leases of that term were taken over; until then they are gathered.
    complete: bool,
    leases: BTreeMap<LeaseId, Running>,
}

struct Running {
    ttl: Duration,
    ends: Instant,
    /// The earliest end after a quorum loss. It is not reported, because observers would take it for a keep-alive.
    held_until: Instant,
    /// Its end was decided; a keep-alive comes too late.
    ending: bool,
    /// Whether that has yet to be written, or written once more: what became of it may not be known.
    unwritten: bool,
}

impl Running {
    fn new(ttl: Duration, now: Instant) -> Self {
        Self { ttl, ends: now + ttl, held_until: now, ending: false, unwritten: false }
    }
}

/// The lease that a command ends.
pub(crate) fn ended_by(command: &Command) -> Option<LeaseId> {
    match command {
        Command::LeaseRevoke { id } | Command::LeaseTimeOut { id, .. } => Some(*id),
        _ => None,
    }
}

impl LeaseClock {
    /// Whether the leases were taken over in this term, and from a state that had been `replaced` so many times.
    pub(crate) fn leads(&self, term: u64, replaced: u64) -> bool {
        let clock = self.lock();
        clock.term == Some(term) && clock.replaced == replaced && clock.complete
    }

    /// Begins a leadership. Leases that are granted from here on are known.
    pub(crate) fn begin(&self, term: u64, replaced: u64) {
        *self.lock() = Clock { term: Some(term), replaced, ..Clock::default() };
    }

    /// Adds leases from before. Their time begins with [`take_over`](Self::take_over).
    pub(crate) fn gather(&self, term: u64, leases: impl IntoIterator<Item = (LeaseId, Duration)>, now: Instant) {
        let mut clock = self.lock();
        if clock.term != Some(term) {
            return;
        }
        for (id, ttl) in leases {
            clock.leases.entry(id).or_insert_with(|| Running::new(ttl, now));
        }
    }

    /// [Gathers](Self::gather) the last leases from before. From here on all can be kept alive; every one lives another whole TTL,
    /// and the time for which a leader that was replaced may not know it and have kept some alive.
    pub(crate) fn take_over(&self, term: u64, last: impl IntoIterator<Item = (LeaseId, Duration)>, now: Instant) {
        self.gather(term, last, now);
        let mut clock = self.lock();
        if clock.term == Some(term) {
            clock.leases.values_mut().for_each(|running| running.ends = now + LEASE_GRACE + running.ttl);
            clock.complete = true;
        }
    }

    /// Ends a leadership.
    pub(crate) fn step_down(&self) {
        *self.lock() = Clock::default();
    }

    /// A lease was granted.
    pub(crate) fn granted(&self, id: LeaseId, ttl: Duration, now: Instant) {
        let mut clock = self.lock();
        if clock.term.is_some() {
            clock.leases.entry(id).or_insert_with(|| Running::new(ttl, now));
        }
    }

    /// A command was carried out that may have made or ended a lease.
    pub(crate) fn heard(&self, ending: Option<LeaseId>, reply: &Reply, now: Instant) {
        match (reply, ending) {
            (Reply::LeaseGranted { id, ttl_ms }, _) => self.granted(*id, Duration::from_millis(*ttl_ms), now),
            // Whoever keeps it alive from here on must hear that it is gone.
            (Reply::LeaseEndedAt { .. } | Reply::LeaseNotFound { .. }, Some(id)) => self.finished(id, true),
            _ => {}
        }
    }

    /// Gives a lease another whole TTL; tells the TTL and what is left of it now. `None`: this node does not lead;
    /// `Some(None)`: there is no such lease.
    pub(crate) fn keep_alive(&self, id: LeaseId, now: Instant) -> Option<Option<(Duration, Duration)>> {
        self.find(id, |running| {
            running.ends = now + running.ttl;
            (running.ttl, running.ttl)
        })
    }

    /// The TTL of a lease and what is left of it, never more than its TTL. `None` and `Some(None)` as in
    /// [`keep_alive`](Self::keep_alive).
    pub(crate) fn left(&self, id: LeaseId, now: Instant) -> Option<Option<(Duration, Duration)>> {
        self.find(id, |running| (running.ttl, running.ends.saturating_duration_since(now).min(running.ttl)))
    }

    fn find<T>(&self, id: LeaseId, act: impl FnOnce(&mut Running) -> T) -> Option<Option<T>> {
        let mut clock = self.lock();
        clock.term.filter(|_| clock.complete)?;
        Some(clock.leases.get_mut(&id).filter(|running| !running.ending).map(act))
    }

    /// Gives all leases their whole time again, but for those whose end was decided.
    pub(crate) fn hold(&self, now: Instant) {
        let mut clock = self.lock();
        for running in clock.leases.values_mut().filter(|running| !running.ending) {
            running.held_until = now + running.ttl;
        }
    }

    /// Whether a lease ends by `deadline` unless it is kept alive.
    pub(crate) fn has_end_by(&self, deadline: Instant) -> bool {
        self.lock().leases.values().any(|running| running.ends <= deadline)
    }

    /// The leases whose time is over; each is named once, and again if [`finished`](Self::finished) says that its end was not written.
    pub(crate) fn ended(&self, now: Instant) -> Vec<LeaseId> {
        let mut clock = self.lock();
        let mut ended = Vec::new();
        for (id, running) in &mut clock.leases {
            if std::mem::take(&mut running.unwritten) || !running.ending && running.ends.max(running.held_until) <= now
            {
                running.ending = true;
                ended.push(*id);
            }
        }
        ended
    }

    /// A lease is gone from the state, or (`gone` false) its end could not be written and is to be tried again.
    pub(crate) fn finished(&self, id: LeaseId, gone: bool) {
        let mut clock = self.lock();
        if gone {
            clock.leases.remove(&id);
        } else if let Some(running) = clock.leases.get_mut(&id).filter(|running| running.ending) {
            // One that is not ending was taken over since, and may have been kept alive.
            running.unwritten = true;
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Clock> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: LeaseId = LeaseId(1);
    const TTL: Duration = Duration::from_secs(10);

    #[test]
    fn a_lease_ends_once_and_not_before_its_time() {
        let clock = LeaseClock::default();
        let start = Instant::now();
        assert_eq!(clock.keep_alive(ID, start), None);
        clock.begin(1, 0);
        assert_eq!(clock.keep_alive(ID, start), None);
        clock.take_over(1, [(ID, TTL)], start);
        assert!(clock.ended(start + TTL - Duration::from_millis(1)).is_empty());
        assert_eq!(clock.keep_alive(ID, start + TTL / 2), Some(Some((TTL, TTL))));
        assert_eq!(clock.left(ID, start + TTL), Some(Some((TTL, TTL / 2))));
        assert!(clock.ended(start + TTL).is_empty());
        assert_eq!(clock.ended(start + TTL * 2), [ID]);
        assert!(clock.ended(start + TTL * 2).is_empty());
        assert_eq!(clock.keep_alive(ID, start + TTL * 2), Some(None));
        assert_eq!(clock.left(ID, start + TTL * 2), Some(None));
        clock.finished(ID, false);
        assert_eq!(clock.keep_alive(ID, start + TTL * 2), Some(None), "its end may be written all the same");
        assert_eq!(clock.ended(start + TTL * 2), [ID]);
    }

    #[test]
    fn while_nobody_can_keep_leases_alive_their_time_stands_still() {
        let clock = LeaseClock::default();
        let start = Instant::now();
        clock.begin(1, 0);
        clock.take_over(1, [(ID, TTL)], start);
        clock.hold(start + TTL * 3);
        assert!(clock.ended(start + TTL * 3).is_empty());
        assert_eq!(clock.ended(start + TTL * 4), [ID]);
        clock.hold(start + TTL * 5);
        assert_eq!(clock.keep_alive(ID, start + TTL * 5), Some(None));
    }

    #[test]
    fn a_quorum_loss_does_not_look_like_a_keep_alive() {
        let (clock, start) = (LeaseClock::default(), Instant::now());
        clock.begin(1, 0);
        clock.take_over(1, [(ID, TTL)], start);
        clock.keep_alive(ID, start);
        clock.hold(start + TTL / 2);
        assert_eq!(clock.left(ID, start + TTL / 2), Some(Some((TTL, TTL / 2))));
    }

    #[test]
    fn a_new_leader_gives_the_whole_time_again() {
        let clock = LeaseClock::default();
        let start = Instant::now();
        clock.begin(1, 0);
        assert_eq!(clock.keep_alive(ID, start), None);
        clock.take_over(1, [(ID, TTL)], start);
        clock.begin(2, 0);
        clock.take_over(2, [(ID, TTL)], start + TTL * 5);
        assert!(clock.leads(2, 0) && !clock.leads(1, 0));
        // The former leader may have kept it alive until it noticed that it was replaced.
        let ends = start + TTL * 6 + LEASE_GRACE;
        assert!(clock.ended(ends - Duration::from_millis(1)).is_empty());
        assert_eq!(clock.ended(ends), [ID]);
    }

    #[test]
    fn no_time_is_lost_while_leases_are_gathered() {
        let (clock, start) = (LeaseClock::default(), Instant::now());
        clock.begin(1, 0);
        clock.gather(1, [(ID, TTL)], start);
        assert_eq!(clock.keep_alive(ID, start), None);
        clock.take_over(1, [], start + TTL * 5);
        assert_eq!(clock.ended(start + TTL * 6), []);
        assert_eq!(clock.ended(start + TTL * 7), [ID]);
    }

    #[test]
    fn an_end_that_a_former_leadership_could_not_write_ends_nothing() {
        let (clock, now) = (LeaseClock::default(), Instant::now());
        clock.begin(1, 0);
        clock.take_over(1, [(ID, TTL)], now);
        let later = now + 2 * TTL;
        assert_eq!(clock.ended(later), [ID]);
        clock.begin(2, 0);
        clock.take_over(2, [(ID, TTL)], later);
        assert_eq!(clock.keep_alive(ID, later), Some(Some((TTL, TTL))));
        clock.finished(ID, false);
        assert_eq!(clock.ended(later), []);
    }
}

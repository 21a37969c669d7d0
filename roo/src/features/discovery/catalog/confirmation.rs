//! Tracks which leases of task and container records are still being renewed.
//!
//! Docker reuses addresses, so a stored address is only valid while a node that sees the Docker daemon vouches for it by
//! renewing its lease. That a record exists proves nothing: leases do not expire without a quorum, and every new leader
//! extends them all.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use roo_kv::{LeaseId, Store};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::features::discovery::docker::CONFIRMED_FOR;
use crate::process::essential;

/// A lease is queried when its last known renewal is this old.
const QUERY_AFTER: Duration = Duration::from_secs(3);
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(400);
/// Allows for rounding, and for clocks that run at different speeds.
const CLOCK_SLACK: Duration = Duration::from_millis(100);

/// Publishes those of `leases` that were renewed within [`CONFIRMED_FOR`]. Ends when the sender of `leases` is dropped.
pub(super) fn follow(
    store: Store,
    mut leases: watch::Receiver<BTreeSet<LeaseId>>,
) -> watch::Receiver<BTreeSet<LeaseId>> {
    let (sender, confirmed) = watch::channel(BTreeSet::new());
    essential::spawn(async move {
        let mut tracked: BTreeMap<LeaseId, Renewals> = BTreeMap::new();
        loop {
            let wanted = leases.borrow_and_update().clone();
            tracked = wanted.into_iter().map(|id| (id, tracked.remove(&id).unwrap_or_default())).collect();
            let due = tracked.iter_mut().filter(|(_, renewals)| !renewals.is_within(QUERY_AFTER));
            let store = &store;
            join_all(due.map(|(id, renewals)| async move { renewals.observe(sample(store, *id).await) })).await;
            let fresh = tracked.iter().filter(|(_, renewals)| renewals.is_within(CONFIRMED_FOR));
            let fresh: BTreeSet<LeaseId> = fresh.map(|(id, _)| *id).collect();
            if *sender.borrow() != fresh {
                sender.send_replace(fresh);
            }
            tokio::select! {
                changed = leases.changed() => if changed.is_err() { return },
                () = sleep(PAUSE), if !tracked.is_empty() => {}
            }
        }
    });
    confirmed
}

/// Queries the leader. The call also waits until this node has applied all committed writes.
async fn sample(store: &Store, id: LeaseId) -> Option<Sample> {
    let (term, asked) = (store.status().term, Instant::now());
    let lease = timeout(QUERY_TIMEOUT, store.lease(id)).await.ok()?.ok()?;
    let age = lease.ttl.saturating_sub(lease.left);
    (store.status().term == term).then(|| Sample { term, asked, answered: Instant::now(), age })
}

/// One answer of the leader about a lease.
#[derive(Clone, Copy, Debug)]
struct Sample {
    term: u64,
    asked: Instant,
    answered: Instant,
    /// How much of its TTL has passed.
    age: Duration,
}

/// What is known about the renewals of one lease.
#[derive(Default)]
struct Renewals {
    previous: Option<Sample>,
    renewed_at: Option<Instant>,
}

impl Renewals {
    /// A renewal is proven when the lease has become younger between two consecutive answers of the same leader.
    fn observe(&mut self, sample: Option<Sample>) {
        // A new leader reports the full TTL for some seconds, renewed or not.
        if sample.is_some_and(|sample| sample.age.is_zero()) {
            return;
        }
        if let Some((before, now)) = self.previous.zip(sample)
            && before.term == now.term
            && now.age + CLOCK_SLACK < before.age + now.asked.saturating_duration_since(before.answered)
        {
            self.renewed_at = now.asked.checked_sub(now.age);
        }
        self.previous = sample;
    }

    fn is_within(&self, age: Duration) -> bool {
        self.renewed_at.is_some_and(|renewed| renewed.elapsed() < age)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a lease is confirmed after these answers, one second apart: the term and the lease's age in milliseconds.
    async fn is_confirmed(renewals: &mut Renewals, answers: &[Option<(u64, u64)>]) -> bool {
        for answer in answers {
            tokio::time::advance(Duration::from_secs(1)).await;
            let now = Instant::now();
            let sample = |(term, age)| Sample { term, asked: now, answered: now, age: Duration::from_millis(age) };
            renewals.observe(answer.map(sample));
        }
        renewals.is_within(CONFIRMED_FOR)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_renewal_confirms_a_lease() {
        for (case, answers, expected) in [
            ("renewed", &[Some((1, 300)), Some((1, 300))][..], true),
            ("ageing", &[Some((1, 300)), Some((1, 1300)), Some((1, 2299))], false),
            ("extended by a new leader", &[Some((1, 9000)), Some((2, 200)), Some((2, 1200))], false),
            ("just taken over", &[Some((2, 0)), Some((2, 0)), Some((2, 400)), Some((2, 1400))], false),
            ("extended while there was no quorum", &[Some((1, 9000)), None, Some((1, 200))], false),
        ] {
            assert_eq!(is_confirmed(&mut Renewals::default(), answers).await, expected, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_confirmation_outlasts_an_election_but_not_a_quorum_loss() {
        let mut renewals = Renewals::default();
        assert!(is_confirmed(&mut renewals, &[Some((1, 300)), Some((1, 300)), None, None, Some((2, 0))]).await);
        assert!(!is_confirmed(&mut renewals, &[None; 12]).await);
        assert!(is_confirmed(&mut renewals, &[Some((3, 300)), Some((3, 300))]).await);
    }
}

//! Lease keep-alives and TTL queries. Only the leader's [`LeaseClock`] can answer them, so followers forward them.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::lease_clock::{LeaseClock, LeaseStatus};
use super::{ATTEMPT_PATIENCE, CALL_PATIENCE, LEASE_GRACE, Lifecycle, RETRY_PAUSE, RaftHandle};
use crate::peer::{Answer, Ask, LeaseAnswer, Links};
use crate::types::error::Error;
use crate::types::id::LeaseId;
use crate::view::View;

/// Renews leases and reports their remaining time.
pub(crate) struct Lessor {
    pub(crate) raft: RaftHandle,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) links: Arc<Links>,
    pub(crate) view: Arc<View>,
    pub(crate) clock: Arc<LeaseClock>,
}

impl Lessor {
    /// Whether the clock has the leases of the current state, for the leader of `term`. A restore replaces all leases, so the
    /// leader then loads them again, as a new leader does. Until it has, it answers no call about a lease and ends no lease.
    pub(crate) fn knows_leases(&self, term: u64) -> bool {
        self.clock.is_loaded(term, self.view.times_replaced())
    }

    /// The TTL of a lease and what is left of it, from the leader, who may renew it first.
    pub(crate) async fn ask_for_lease(&self, id: LeaseId, renew: bool) -> Result<(Duration, Duration), Error> {
        let started = Instant::now();
        loop {
            self.lifecycle.check_running()?;
            let answer = match self.raft.leader() {
                Some((leader, _)) if leader == self.raft.id() => self.lease_here(id, renew).await,
                Some((leader, address)) => {
                    let ask = if renew { Ask::KeepAlive { lease: id } } else { Ask::LeaseLeft { lease: id } };
                    let answer = tokio::select! {
                        biased;
                        answer = self.links.ask(leader, address.as_deref(), ask, ATTEMPT_PATIENCE) => answer.ok(),
                        () = self.raft.leader_changed(Some(leader)) => None,
                    };
                    if let Some(Answer::Lease(answer)) = answer { answer } else { LeaseAnswer::NotLeader }
                }
                None => LeaseAnswer::NotLeader,
            };
            match answer {
                LeaseAnswer::Lives { ttl_ms, left_ms } => {
                    return Ok((Duration::from_millis(ttl_ms), Duration::from_millis(left_ms)));
                }
                LeaseAnswer::Ended => return Err(Error::LeaseNotFound { id }),
                LeaseAnswer::NotLeader if started.elapsed() >= CALL_PATIENCE => {
                    return Err(self.lifecycle.no_leader(started));
                }
                LeaseAnswer::NotLeader => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// How long a lease lives, from now on if it is to be renewed. Only a leader that a quorum follows knows.
    pub(crate) async fn lease_here(&self, lease: LeaseId, renew: bool) -> LeaseAnswer {
        let leads = self.raft.leading().is_some_and(|term| self.knows_leases(term));
        if !leads || !self.raft.has_recent_quorum() {
            return LeaseAnswer::NotLeader;
        }
        let now = Instant::now();
        let found = if renew { self.clock.keep_alive(lease, now) } else { self.clock.status(lease, now) };
        // On slow links, the last acknowledgement is often older than the grace time.
        while !self.raft.has_quorum_within(LEASE_GRACE + now.elapsed()) {
            if !self.raft.has_recent_quorum() || self.lifecycle.stop.is_cancelled() {
                return LeaseAnswer::NotLeader;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        match found {
            LeaseStatus::Unknown => LeaseAnswer::NotLeader,
            LeaseStatus::Ended => LeaseAnswer::Ended,
            LeaseStatus::Alive { ttl, left } => {
                let [ttl_ms, left_ms] = [ttl, left].map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
                LeaseAnswer::Lives { ttl_ms, left_ms }
            }
        }
    }
}

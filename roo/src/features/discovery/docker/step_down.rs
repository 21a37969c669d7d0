//! Who leads the cluster where an engine has died: somebody else.
//!
//! In an overlay network an engine tells its containers the way to those of other machines. Without it a node reaches the
//! others where they were, and none that has moved since: as the leader it would keep those from the cluster.

use std::sync::Arc;
use std::time::Duration;

use roo_docker::{Snapshot, State};
use roo_kv::{MemberChange, NodeId, Store};
use roo_util::Backoff;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// How long an engine may be away, as when it is restarted.
const PATIENCE: Duration = Duration::from_secs(5);
/// After the first time that it was given up; twice as long after each further one, for the others may have no engine either.
const PAUSE: Backoff = Backoff { first: Duration::from_secs(60), factor: 2, longest: Duration::from_hours(1) };

/// Has another node lead whenever the engine of this one is away, until `shutdown` or the end of the watch.
pub(super) async fn give_up(store: Store, mut seen: watch::Receiver<Arc<Snapshot>>, shutdown: CancellationToken) {
    let mut transfers = 0;
    let watching = async {
        while seen.wait_for(|seen| is_away(seen)).await.is_ok() {
            tokio::time::sleep(PATIENCE).await;
            let status = store.status();
            let own = status.node_id;
            let voters = status.members.iter().filter(|member| member.voter && member.reachable && member.id != own);
            let heir = next(own, voters.map(|member| member.id));
            let Some(heir) = heir.filter(|_| status.leader == Some(own) && is_away(&seen.borrow())) else { continue };
            tracing::warn!(%heir, "the Docker daemon is unreachable, which may break the overlay network; transferring leadership");
            if let Err(error) = store.change_membership(MemberChange::Transfer { to: Some(heir) }).await {
                tracing::warn!(%error, "cannot transfer leadership; this node stays the leader without a Docker daemon");
            }
            transfers += 1;
            tokio::time::sleep(PAUSE.delay(transfers, 0.0)).await;
        }
    };
    shutdown.run_until_cancelled(watching).await;
}

/// Whether the engine was there and does not answer any more.
fn is_away(seen: &Snapshot) -> bool {
    matches!(seen.state, State::Unreachable { .. }) && seen.synced_at.is_some()
}

/// The next one after a node, in a ring: so each has its turn until one has an engine.
fn next(own: NodeId, others: impl Iterator<Item = NodeId>) -> Option<NodeId> {
    others.min_by_key(|id| (*id < own, *id))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn each_has_its_turn() {
        let ids: Vec<NodeId> = ["1", "2", "3"].map(|id| id.parse().unwrap()).into();
        let after = |own: NodeId| next(own, ids.iter().copied().filter(|id| *id != own));
        assert_eq!(ids.iter().map(|id| after(*id).unwrap()).collect::<Vec<_>>(), [ids[1], ids[2], ids[0]]);
        assert_eq!(next(ids[0], std::iter::empty()), None);
    }
}

//! Fails `/.roo/health` while the node stops, or has no quorum and is either isolated from its upstreams or in an abandoned cluster.

use std::time::Duration;

use roo_kv::Store;
use roo_proxy::Control;
use tokio::time::sleep;

use crate::context::Context;

const QUORUM_INTERVAL: Duration = Duration::from_millis(100);
/// Shorter than what makes a node unready, because visitors fail meanwhile. A false alarm costs only a probe.
const QUORUM_SILENCE: Duration = Duration::from_millis(900);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);

pub(super) fn start(context: &mut Context<'_>) {
    let (store, control, loading) = (context.store.clone(), context.control.clone(), context.loading.clone());
    let (stopping, handover) = (context.stopping.clone(), context.handover.clone());
    context.tasks.spawn(async move {
        stopping.run_until_cancelled(loading.wait()).await;
        stopping.run_until_cancelled(follow(&store, &control)).await;
        // In an upgrade, the next process serves the same sockets.
        if !handover.is_cancelled() {
            control.set_healthy(false);
        }
    });
}

async fn follow(store: &Store, control: &Control) {
    let mut former = None;
    loop {
        let has_quorum = store.had_quorum_within(QUORUM_SILENCE);
        let cause = if has_quorum {
            None
        } else if is_abandoned(store) {
            Some("its peers belong to another cluster")
        } else {
            (reaches_no_upstream(control).await && !store.had_quorum_within(QUORUM_SILENCE))
                .then_some("reaches no upstream")
        };
        control.set_healthy(cause.is_none());
        match (std::mem::replace(&mut former, cause), cause) {
            (None, Some(cause)) => tracing::warn!("/.roo/health fails: this node has no quorum and {cause}"),
            (Some(_), None) => tracing::info!("/.roo/health passes again"),
            _ => {}
        }
        if has_quorum {
            // A ready node without other members is its own quorum.
            drop(store.status_changes().wait_for(|status| status.members.len() > 1 || !status.is_ready()).await);
        }
        sleep(if has_quorum { QUORUM_INTERVAL } else { PROBE_INTERVAL }).await;
    }
}

/// Whether the other voters have gone on without this node, so that its routes and certificates stay outdated. An election
/// does not count, since most voters are reachable then.
fn is_abandoned(store: &Store) -> bool {
    let status = store.status();
    let voters = || status.members.iter().filter(|member| member.voter);
    !status.is_ready()
        && !store.foreign_clusters().is_empty()
        && voters().filter(|member| member.reachable).count() <= voters().count() / 2
}

/// Probes twice, because a packet may be lost, or a name not be resolved yet.
async fn reaches_no_upstream(control: &Control) -> bool {
    tokio::join!(control.reaches_no_upstream(PROBE_TIMEOUT), sleep(PROBE_TIMEOUT)).0
        && control.reaches_no_upstream(PROBE_TIMEOUT).await
}

//! Fails `/.roo/health` while the node stops, or is isolated: it has no quorum and reaches none of its upstreams.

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
    let mut was_isolated = false;
    loop {
        let has_quorum = store.had_quorum_within(QUORUM_SILENCE);
        let is_isolated = !has_quorum && reaches_no_upstream(control).await && !store.had_quorum_within(QUORUM_SILENCE);
        control.set_healthy(!is_isolated);
        match (std::mem::replace(&mut was_isolated, is_isolated), is_isolated) {
            (false, true) => tracing::warn!("/.roo/health fails: this node has no quorum and reaches no upstream"),
            (true, false) => tracing::info!("/.roo/health passes again"),
            _ => {}
        }
        sleep(if has_quorum { QUORUM_INTERVAL } else { PROBE_INTERVAL }).await;
    }
}

/// Probes twice, because a packet may be lost, or a name not be resolved yet.
async fn reaches_no_upstream(control: &Control) -> bool {
    tokio::join!(control.reaches_no_upstream(PROBE_TIMEOUT), sleep(PROBE_TIMEOUT)).0
        && control.reaches_no_upstream(PROBE_TIMEOUT).await
}

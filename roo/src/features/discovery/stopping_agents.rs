//! Tells all nodes and agents which services lose instances because their agent is stopping.
//!
//! An agent removes its registrations when it stops, although the applications keep running, and it is often back within a
//! second. So the proxies let requests for those services wait. In the store, that removal looks like any other, for which no
//! request should wait. The agent's node therefore sends this notice before it removes the records.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roo_kv::Store;
use roo_proxy::Control;
use tokio::sync::broadcast;

use super::protocol;

/// The request is a list of service names in JSON.
const TOPIC: &str = "agent-stopping/1";
/// A frozen node delays the removal of the records by this time.
const TIMEOUT: Duration = Duration::from_millis(500);
/// The notices that wait to be sent to one agent. If an agent misses one, its callers get their error without a wait.
const QUEUED_MAX: usize = 64;

#[derive(Clone)]
pub(crate) struct StoppingAgents {
    store: Store,
    to_agents: broadcast::Sender<Arc<[String]>>,
}

impl StoppingAgents {
    pub(super) fn start(store: &Store, control: Control) -> StoppingAgents {
        let to_agents = broadcast::Sender::new(QUEUED_MAX);
        let sender = to_agents.clone();
        let deliver = move |services: Arc<[String]>| {
            control.await_services(&services);
            // It fails only if this node has no agent.
            let _ = sender.send(services);
            Bytes::new()
        };

        store.serve_calls(TOPIC, move |_, request: Bytes| {
            let delivered = serde_json::from_slice(&request).map(&deliver);
            std::future::ready(delivered.map_err(|error| format!("invalid list of services: {error}")))
        });
        StoppingAgents { store: store.clone(), to_agents }
    }

    /// Returns once all nodes that respond in time have the notice.
    pub(super) async fn announce(&self, services: &[String]) {
        for (node, result) in self.store.call_all(TOPIC, protocol::encode(&services).into(), TIMEOUT).await {
            if let Err(error) = result {
                tracing::debug!(%node, %error, "cannot tell a node that an agent is stopping");
            }
        }
    }

    pub(super) fn subscribe(&self) -> broadcast::Receiver<Arc<[String]>> {
        self.to_agents.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<Vec<String>, ()>(TOPIC);
    }
}

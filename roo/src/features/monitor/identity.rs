//! The name and version of each node. The last answer is kept, so that a node that is down still has them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roo_kv::NodeId;
use serde::{Deserialize, Serialize};

use super::{Monitor, calls};

const TOPIC: &str = "identity/1";
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// While a reachable member has not answered yet. An alert must have its name even if it fails soon after it has joined.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The last answer of each member. It is global, because every message that mentions a node needs it.
static KNOWN: Mutex<BTreeMap<NodeId, Identity>> = Mutex::new(BTreeMap::new());

/// A node in a message, such as `node web-3 (d44f47b8f9bfb39a, 10.0.1.43:6300)`.
pub(super) fn describe(id: NodeId, address: &str) -> String {
    match KNOWN.lock().get(&id).and_then(|identity| identity.name.as_ref()) {
        Some(name) => format!("node {name} ({id}, {address})"),
        None => format!("node {id} ({address})"),
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) name: Option<String>,
    pub(crate) version: String,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, (): ()| async move {
        Identity { name: Some(monitor.name.clone()), version: env!("CARGO_PKG_VERSION").to_owned() }
    });
}

/// Never returns.
pub(super) async fn refresh(monitor: Arc<Monitor>) {
    let mut changes = monitor.store.status_changes();
    loop {
        monitor.identities().await;

        let unknown_member = changes.wait_for(|status| {
            let known = KNOWN.lock();
            status.members.iter().any(|member| member.reachable && !known.contains_key(&member.id))
        });
        drop(tokio::time::timeout(REFRESH_INTERVAL, async { unknown_member.await.is_ok() }).await);
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

impl Monitor {
    /// Asks all members. One that has never answered has no entry.
    pub(crate) async fn identities(&self) -> BTreeMap<NodeId, Identity> {
        let answers = calls::ask_all::<Identity>(&self.store, TOPIC, &(), calls::TIMEOUT).await;
        let mut known = KNOWN.lock();
        let mut before = std::mem::take(&mut *known);
        known.extend(answers.answered.into_iter().map(|(node, identity)| (node.id, identity)));
        known.extend(answers.missing.iter().filter_map(|(node, _)| before.remove_entry(&node.id)));
        known.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<(), Identity>(TOPIC);
    }
}

//! The name and version of each node. The last answer is kept, so that a node that is down still has them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use roo_kv::NodeId;
use serde::{Deserialize, Serialize};

use super::{Monitor, calls};

const TOPIC: &str = "identity/1";
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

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
    loop {
        tokio::time::sleep(REFRESH_INTERVAL).await;
        monitor.identities().await;
    }
}

impl Monitor {
    /// Asks all members. One that has never answered has no entry.
    pub(crate) async fn identities(&self) -> HashMap<NodeId, Identity> {
        let answers = calls::ask_all::<Identity>(&self.store, TOPIC, &(), calls::TIMEOUT).await;
        let mut known = self.identities.lock();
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

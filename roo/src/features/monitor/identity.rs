//! The name and version of each node. The last answer is kept, so that a node that is down still has them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use roo_kv::{CallError, NodeId};
use serde::{Deserialize, Serialize};

use super::{Monitor, calls};

const TOPIC: &str = "identity/1";
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// The version of every release that does not know [`TOPIC`], and the highest feature level among them.
const VERSION_WITHOUT_TOPIC: &str = "0.1.0";
const LEVEL_WITHOUT_TOPIC: u8 = 2;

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
        let levels = self.store.feature_levels().members;
        let mut known = self.identities.lock();
        let mut before = std::mem::take(&mut *known);
        known.extend(answers.answered.into_iter().map(|(node, identity)| (node.id, identity)));
        for (node, error) in answers.missing {
            let level = levels.iter().find(|member| member.id == node.id).and_then(|member| member.level);
            let identity = of_old_release(&error, level).or_else(|| before.remove(&node.id));
            known.extend(identity.map(|identity| (node.id, identity)));
        }
        known.clone()
    }
}

/// A newer node that is still starting does not know the topic either, but announces a higher level.
fn of_old_release(error: &CallError, level: Option<u8>) -> Option<Identity> {
    let is_old = calls::is_unsupported(error) && level? <= LEVEL_WITHOUT_TOPIC;
    is_old.then(|| Identity { name: None, version: VERSION_WITHOUT_TOPIC.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_at_an_old_level_that_lacks_the_topic_is_an_old_release() {
        let version = |error: &CallError, level| of_old_release(error, level).map(|identity| identity.version);
        assert_eq!(version(&CallError::Unsupported, Some(2)).as_deref(), Some("0.1.0"));
        assert_eq!(version(&CallError::Unsupported, Some(3)), None);
        assert_eq!(version(&CallError::Unsupported, None), None);
        assert_eq!(version(&CallError::Failed { reason: String::new() }, Some(2)), None);
    }

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<(), Identity>(TOPIC);
    }
}

//! Tells whether two nodes serve the same routes and policies, without comparing them.

use serde::{Deserialize, Serialize};

use super::State;

/// Every write raises `newest`, and a deletion without a write lowers `count`. Nodes send it to each other in JSON.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Version {
    /// A revision of the store at which the node had exactly these routes and policies.
    pub(crate) revision: u64,
    pub(crate) count: usize,
    /// The highest revision at which one of them was written.
    pub(crate) newest: u64,
}

impl Version {
    pub(crate) fn has_changed_since(self, earlier: Self) -> bool {
        self.revision > earlier.revision && (self.count, self.newest) != (earlier.count, earlier.newest)
    }
}

impl State {
    pub(crate) fn version(&self) -> Version {
        let routes = self.routes.values().map(|route| route.revision);
        let policies = self.policies.values().map(|policy| policy.revision);
        Version {
            revision: self.revisions.routes.max(self.revisions.policies).0,
            count: self.routes.size() + self.policies.size(),
            newest: routes.chain(policies).max().unwrap_or_default().0,
        }
    }
}

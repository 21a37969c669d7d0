//! The limits and errors of application calls between nodes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::level::OLD_RELEASE_FIX;

/// The largest request or response of a [`Store::call`](crate::Store::call).
pub const CALL_BYTES_MAX: usize = 1 << 20;

/// Why one member did not answer a [`Store::call`](crate::Store::call). New kinds go to the end: the position is the
/// transmitted form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum CallError {
    /// No member has this ID.
    #[error("the node is not a member of the cluster")]
    NotAMember,
    /// There is no connection, or it broke. The handler may have run.
    #[error("the node is unreachable: {reason}")]
    Unreachable {
        /// What failed.
        reason: String,
    },
    /// The response did not arrive in time. The handler may have run.
    #[error("the node did not respond within {} ms", timeout.as_millis())]
    Timeout {
        /// The caller's timeout.
        timeout: Duration,
    },
    /// The member's release is below [`OLDEST_LEVEL`](crate::OLDEST_LEVEL).
    #[error("the node runs a release before 0.13.0; {OLD_RELEASE_FIX}")]
    Unsupported,
    /// The member has no handler for the topic.
    #[error("the node has no handler for `{topic}`; it is starting, or runs an older release of Roo")]
    UnknownTopic {
        /// The topic that was called.
        topic: String,
    },
    /// The request or the response exceeds [`CALL_BYTES_MAX`].
    #[error("the message has {bytes} bytes, at most {max} are allowed")]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// Too many calls of this topic are in flight on the member. The handler did not run.
    #[error("the node has too many calls in flight; try again")]
    Busy,
    /// The handler returned an error or panicked.
    #[error("the call failed on the node: {reason}")]
    Failed {
        /// The handler's error.
        reason: String,
    },
}

/// Begins the refusal of a node whose store has failed. Its error follows.
pub(crate) const STORE_STOPPED: &str = "its store has stopped: ";

impl CallError {
    /// The node's error, if the node runs but its store has failed.
    #[must_use]
    pub fn stopped_store(&self) -> Option<&str> {
        let Self::Unreachable { reason } = self else { return None };
        Some(reason.split_once(STORE_STOPPED)?.1)
    }
}

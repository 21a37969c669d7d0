//! `queue`: where requests over an in-flight limit wait.

use std::time::Duration;

use crate::Defaulted;
use crate::view::view;

/// The queue of a route on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    /// The longest wait.
    pub timeout: Duration,
    /// The most requests that wait.
    pub size: Defaulted<u32>,
}

view!(Queue { timeout, size or "queue.size" });

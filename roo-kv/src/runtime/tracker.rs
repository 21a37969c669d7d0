//! Starts tracked tasks with their types erased. Tokio's task code is compiled four times for each type of future.

use futures_util::FutureExt as _;
use tokio::task::JoinHandle;

/// A [`tokio_util::task::TaskTracker`] whose tasks all have the same type.
#[derive(Clone, Debug)]
pub(crate) struct TaskTracker(tokio_util::task::TaskTracker);

impl TaskTracker {
    pub(crate) fn new() -> Self {
        Self(tokio_util::task::TaskTracker::new())
    }

    /// Boxes the task, spawns it and discards its output.
    pub(crate) fn spawn(&self, task: impl Future + Send + 'static) -> JoinHandle<()> {
        self.0.spawn(task.map(drop).boxed())
    }
}

impl std::ops::Deref for TaskTracker {
    type Target = tokio_util::task::TaskTracker;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

//! Starts Tokio tasks with their types erased. Tokio's task code is compiled several times for each type that it is given.

use std::any::Any;

use futures_util::FutureExt;
use tokio::task::{JoinError, JoinHandle};

/// As [`tokio::spawn`].
pub(crate) fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(task.boxed())
}

/// As [`tokio::task::spawn_blocking`]: the work starts at once, and goes on if the future is dropped.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> + Send + Unpin {
    let erased: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    tokio::task::spawn_blocking(erased).map(|result| Ok(*result?.downcast().expect("the type that `work` returns")))
}

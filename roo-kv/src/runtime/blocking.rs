//! Work that waits for a disk or takes long, kept off the async workers. The only place that starts such work, so
//! that a simulation can run it in its one thread.

use std::any::Any;
use std::future::Future;
use std::io;

use tokio::task::JoinError;
#[cfg(not(test))]
use tokio::task::{spawn_blocking as begin, spawn_blocking as begin_computing};

#[cfg(test)]
use super::simulated::{begin, begin_computing};

type ErasedResult = io::Result<Box<dyn Any + Send>>;
type ErasedWork = Box<dyn FnOnce() -> ErasedResult + Send>;

/// Begins the work at once and returns its result. The work runs to its end even if the future is dropped.
///
/// # Errors
/// What the work fails with; also if it panicked, or if the runtime is being shut down.
pub(crate) fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> impl Future<Output = io::Result<T>> + Send {
    let working = begin(erase(work));
    async move { downcast(working.await) }
}

/// As [`blocking`], for work that uses no disk, so that a simulated disk does not delay it.
pub(crate) async fn computing<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    downcast(begin_computing(erase(work)).await)
}

/// Gives all work the same type, so that Tokio's task code is compiled for only one.
fn erase<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> ErasedWork {
    Box::new(|| Ok(Box::new(work()?)))
}

/// Restores the result type that [`erase`] removed.
fn downcast<T: 'static>(joined: Result<ErasedResult, JoinError>) -> io::Result<T> {
    let value = joined.map_err(io::Error::other)??;
    Ok(*value.downcast().expect("the type that the work returns"))
}

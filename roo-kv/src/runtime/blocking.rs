//! Work that waits for a disk or takes long, kept off the async workers. The only place that starts such work, so
//! that a simulation can run it in its one thread.

use std::future::Future;
use std::io;

/// Begins the work at once and returns its result. The work runs to its end even if the future is dropped.
///
/// # Errors
/// What the work fails with; also if it panicked, or if the runtime is being shut down.
pub(crate) fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> impl Future<Output = io::Result<T>> + Send {
    let working = begin(work);
    async move { working.await.map_err(io::Error::other).flatten() }
}

/// As [`blocking`], for work that uses no disk, so that a simulated disk does not delay it.
pub(crate) async fn computing<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    begin_computing(work).await.map_err(io::Error::other).flatten()
}

#[cfg(not(test))]
use tokio::task::{spawn_blocking as begin, spawn_blocking as begin_computing};

#[cfg(test)]
use super::simulated::{begin, begin_computing};

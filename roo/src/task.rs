//! Starts Tokio tasks with their types erased. Tokio's task code is compiled several times for each type that it is given.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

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

/// Sleeps until the next multiple of `interval` on a clock that all callers share, so that periodic tasks wake the process together.
pub(crate) fn tick(interval: Duration) -> tokio::time::Sleep {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);

    let passed = START.elapsed().as_nanos() % interval.as_nanos().max(1);
    tokio::time::sleep(interval - Duration::from_nanos(passed as u64))
}

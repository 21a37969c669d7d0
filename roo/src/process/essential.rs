//! Background tasks without which the process would serve stale data. When one ends or panics, the process stops, so that its
//! supervisor starts a new one.

use std::panic::Location;
use std::sync::LazyLock;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A store failure ends many tasks. This gives it the time to be reported as the cause.
const GRACE: Duration = Duration::from_secs(1);

/// Where the tasks that have ended were started.
static ENDED: LazyLock<watch::Sender<Vec<&'static Location<'static>>>> = LazyLock::new(watch::Sender::default);

/// Runs a task that must not end before the process stops.
#[track_caller]
pub(crate) fn spawn(task: impl Future<Output: Send> + Send + 'static) {
    start(task.map(drop).boxed(), Location::caller(), false);
}

/// Runs a task that may return, but must not panic.
#[track_caller]
pub(crate) fn spawn_finite(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    start(task.boxed(), Location::caller(), true)
}

/// Takes a boxed future, because tokio's task code is compiled four times for each type of future.
fn start(task: BoxFuture<'static, ()>, location: &'static Location<'static>, may_return: bool) -> JoinHandle<()> {
    let guard = Guard(Some(location));
    tokio::spawn(async move {
        task.await;
        if may_return {
            guard.disarm();
        }
    })
}

/// Resolves with an error message once an essential task has ended. Cancel safe.
pub(crate) async fn failed() -> String {
    drop(ENDED.subscribe().wait_for(|ended| !ended.is_empty()).await);
    tokio::time::sleep(GRACE).await;
    let tasks: Vec<String> = ENDED.borrow().iter().map(|at| format!("{}:{}", at.file(), at.line())).collect();
    format!("an essential background task has ended ({})", tasks.join(", "))
}

struct Guard(Option<&'static Location<'static>>);

impl Guard {
    fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(location) = self.0 {
            ENDED.send_modify(|ended| ended.push(location));
        }
    }
}

/// Waits until a task that was started in this source file has ended.
#[cfg(test)]
pub(crate) async fn ended_in(file: &str) {
    let mut ended = ENDED.subscribe();
    let found = ended.wait_for(|ended| ended.iter().any(|at| at.file().ends_with(file)));
    assert!(tokio::time::timeout(Duration::from_secs(60), found).await.is_ok(), "no task of {file} has ended");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_finite_task_may_return_but_not_panic() {
        assert!(spawn_finite(async {}).await.is_ok());
        assert!(ENDED.borrow().iter().all(|at| at.file() != file!()));
        assert!(spawn_finite(async { panic!("on purpose") }).await.is_err());
        assert!(failed().await.contains(file!()));
    }
}

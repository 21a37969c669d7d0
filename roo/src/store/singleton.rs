//! Work that one node of the cluster does: the holder of a lock, or the leader.

use std::time::Duration;

use roo_kv::{Role, Store};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::lock::{Lock, Locks};

const TAKE_INTERVAL: Duration = Duration::from_secs(1);
/// A node that stops without a quorum must not wait for one.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
/// The status may change with every write, so it is read at most this often.
const STATUS_INTERVAL: Duration = Duration::from_millis(100);

/// Runs `job` whenever this node holds the lock `name`. The job is dropped when the lock
/// is lost. It must return after `stop`, and the lock is then released.
pub(crate) async fn with_lock<F: Future>(
    store: Store,
    name: String,
    ttl: Duration,
    stop: CancellationToken,
    job: impl Fn(Locks, Lock) -> F,
) {
    let locks = Locks::new(store);
    while let Some(taken) = stop.run_until_cancelled(locks.take(&name, ttl)).await {
        if let Ok(Some(lock)) = taken {
            let renew = async {
                while locks.keep(&lock).await != Ok(false) {
                    sleep(ttl / 4).await;
                }
            };
            tokio::select! {
                () = renew => {}
                _ = job(locks.clone(), lock.clone()) => {}
            }
            // If this fails, the lease expires.
            let _ = timeout(RELEASE_TIMEOUT, locks.release(lock)).await;
        }
        stop.run_until_cancelled(sleep(TAKE_INTERVAL)).await;
    }
}

/// Keeps `job` running whenever this node is the leader. See [`while_leader`]. Never returns.
pub(crate) async fn on_leader<F: Future<Output = ()>>(store: Store, job: impl Fn() -> F) {
    loop {
        while_leader(&store, job()).await;
        sleep(STATUS_INTERVAL).await;
    }
}

/// Waits until this node is the leader, then runs `job` until it returns or leadership is lost. Two nodes may briefly both run it, so
/// its writes must be conditional.
pub(crate) async fn while_leader(store: &Store, job: impl Future<Output = ()>) {
    wait_for_leadership(store, true).await;
    tokio::select! {
        () = wait_for_leadership(store, false) => {}
        () = job => {}
    }
}

pub(super) fn is_leader(store: &Store) -> bool {
    store.status().role == Role::Leader
}

async fn wait_for_leadership(store: &Store, wanted: bool) {
    let mut status = store.status_changes();
    while is_leader(store) != wanted {
        let _ = tokio::join!(status.changed(), sleep(STATUS_INTERVAL));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{keys, testing};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_job_ends_with_its_lock_and_starts_again_with_the_next() {
        let dir = tempfile::tempdir().expect("a directory");
        let secret = roo_kv::Secret::from_text("a secret that tests share").expect("long enough");
        let (store, stop) = (testing::start(dir.path(), secret).await, CancellationToken::new());
        let (started, mut starts) = tokio::sync::mpsc::unbounded_channel();
        let worker = with_lock(store.clone(), "x".to_owned(), Duration::from_secs(5), stop.clone(), |_, lock| {
            started.send(lock.fence).expect("the test listens");
            stop.cancelled()
        });
        let test = async {
            let first = starts.recv().await;
            store.delete(&keys::lock("x"), None).await.expect("the store responds");
            assert!(starts.recv().await > first);
            stop.cancel();
        };
        timeout(Duration::from_secs(120), futures_util::future::join(worker, test)).await.expect("both end");
        store.shutdown().await;
    }
}

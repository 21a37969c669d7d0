//! Runs a job on one node of the cluster.

use std::time::Duration;

use crate::context::Context;
use crate::store::lock::{Lock, Locks};

const LOCK_TTL: Duration = Duration::from_secs(15);
const RENEW_INTERVAL: Duration = Duration::from_secs(5);
const TAKE_INTERVAL: Duration = Duration::from_secs(1);
/// A node that stops without a quorum must not wait for one.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs `job` whenever this node holds the lock `name`. It is dropped when the lock is lost.
pub(super) fn start<F>(context: &mut Context<'_>, name: String, job: impl Fn(Locks, Lock) -> F + Send + Sync + 'static)
where
    F: Future<Output = ()> + Send,
{
    let (store, shutdown) = (context.store.clone(), context.shutdown.clone());
    let locks = Locks::new(store.clone());
    context.tasks.spawn(async move {
        shutdown.run_until_cancelled(store.feature_level_reached(super::FEATURE_LEVEL)).await;
        while let Some(lock) = shutdown.run_until_cancelled(take(&locks, &name)).await {
            tokio::select! {
                () = shutdown.cancelled() => {}
                () = hold(&locks, &lock) => {}
                () = job(locks.clone(), lock.clone()) => {}
            }
            // If this fails, the lease ends by itself.
            let _ = tokio::time::timeout(RELEASE_TIMEOUT, locks.release(lock)).await;
        }
    });
}

async fn take(locks: &Locks, name: &str) -> Lock {
    loop {
        if let Ok(Some(lock)) = locks.take(name, LOCK_TTL).await {
            return lock;
        }
        tokio::time::sleep(TAKE_INTERVAL).await;
    }
}

/// Returns when the lock is lost.
async fn hold(locks: &Locks, lock: &Lock) {
    while locks.keep(lock).await != Ok(false) {
        tokio::time::sleep(RENEW_INTERVAL).await;
    }
}

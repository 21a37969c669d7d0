//! Detects a proxy worker whose event loop has stopped, for `/livez`.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use roo_proxy::Control;
use tokio::time::timeout;

const INTERVAL: Duration = Duration::from_secs(2);
/// Intervals are counted, so that a pause of the whole process counts only once.
const MISSED_MAX: u32 = 5;

static WORKER_HANGS: AtomicBool = AtomicBool::new(false);

pub(crate) fn worker_hangs() -> bool {
    WORKER_HANGS.load(Ordering::Relaxed)
}

/// Pings the workers until the process ends.
pub(crate) async fn watch(control: Control) {
    loop {
        crate::task::tick(INTERVAL).await;
        let (mut ping, mut missed) = (pin!(control.ping_workers()), 0);
        while timeout(INTERVAL, &mut ping).await.is_err() {
            missed += 1;
            if missed == MISSED_MAX {
                tracing::error!("a proxy worker has not responded for {:?}; /livez fails", INTERVAL * MISSED_MAX);
                WORKER_HANGS.store(true, Ordering::Relaxed);
            }
        }
        if WORKER_HANGS.swap(false, Ordering::Relaxed) {
            tracing::info!("all proxy workers respond again");
        }
    }
}

//! Frees a server whose threads each stay with one connection. Idle connections in the pools can occupy all of them, and a new
//! connection then waits in the server's backlog.

use std::future::pending;
use std::pin::Pin;

use tokio::time::{Instant, sleep, sleep_until};

use super::Missed;
use crate::upstream::backlog::INTERVAL;
use crate::upstream::instance::Instance;
use crate::worker::Worker;
use crate::worker::inspect::WorkerQuery;

/// Awaits a step on a new connection. If it `needs_server` and is late, the workers close idle connections to the instance.
pub(super) async fn unblock<T>(
    worker: &Worker,
    instance: &Instance,
    needs_server: bool,
    step: Pin<&mut impl Future<Output = Result<T, Missed>>>,
) -> Result<T, Missed> {
    if !needs_server {
        return step.await;
    }

    let backlog = &instance.backlog;
    let now = || instance.age(Instant::now());
    let began = Instant::now();
    let opened = backlog.open(instance.age(began));

    let close_idle = async {
        sleep_until(began + opened.delay()).await;
        let blocked = backlog.record_late(&opened);
        while !backlog.has_served_after(&opened) {
            if let Some(request) = backlog.claim_close(now()) {
                for queries in &worker.shared.queries {
                    let address = instance.address.clone();
                    let request = request.clone();
                    // A worker whose queue is full gets the next one.
                    let _ = queries.try_send(WorkerQuery::CloseIdle { address, request });
                }
            }
            sleep(INTERVAL).await;
        }
        drop(blocked);
        pending().await
    };

    tokio::select! {
        biased;
        result = step => result.inspect(|_| backlog.record_served(&opened, now())),
        never = close_idle => never,
    }
}

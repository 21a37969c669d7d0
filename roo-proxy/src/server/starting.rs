//! Connections to a proxy that has not loaded its routes yet. Health checks get 503 at once. Other clients wait, and are
//! refused if loading takes long, as on a node that has not found its cluster.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use memchr::memmem;
use roo_route::Scheme;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::accept::{self, Door};
use crate::net::descriptors::outside_reserve;
use crate::pipeline::node_health::HEALTH_PATH;
use crate::worker::Worker;

/// How long after the start clients wait.
const WAIT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Per socket. Further connections wait in the backlog.
const ACCEPTED_MAX: usize = 64;
const RETRY: Duration = Duration::from_millis(50);
const RESPONSE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

/// Never returns: the caller drops it when the proxy opens.
pub(super) async fn serve(worker: &Rc<Worker>, doors: &[Door<TcpListener>]) {
    worker.stop.starting.cancelled().await;
    let deadline = Instant::now() + WAIT;
    join_all(doors.iter().map(|door| accept(worker, door, deadline))).await;
    std::future::pending().await
}

async fn accept(worker: &Rc<Worker>, door: &Door<TcpListener>, deadline: Instant) {
    if door.scheme == Scheme::Https {
        sleep_until(deadline).await;
    }
    let permits = Arc::new(Semaphore::new(ACCEPTED_MAX));
    while let Ok(permit) = permits.clone().acquire_owned().await {
        match door.listener.accept().await.and_then(|(socket, peer)| Ok((outside_reserve(socket)?, peer))) {
            Ok((socket, peer)) if door.scheme == Scheme::Http => {
                let holding = hold(worker.clone(), socket, peer, deadline);
                worker.tracker.spawn_local(async move {
                    holding.await;
                    drop(permit);
                });
            }
            // Closed, for lack of certificates.
            Ok(_) => {}
            Err(_) => sleep(RETRY).await,
        }
    }
}

async fn hold(worker: Rc<Worker>, socket: TcpStream, peer: SocketAddr, deadline: Instant) {
    tokio::select! {
        biased;
        () = worker.stop.opened.cancelled() => return accept::start(&worker, Scheme::Http, socket, peer),
        () = worker.stop.drain.cancelled() => {}
        _ = timeout_at(deadline, health_check_or_end(&socket)) => {}
    }
    let _ = timeout(RESPONSE_TIMEOUT, refuse(socket)).await;
}

/// Consumes nothing. The request line may follow a PROXY header, in a later packet.
async fn health_check_or_end(socket: &TcpStream) {
    let (mut start, target) = ([0; 1024], format!(" {HEALTH_PATH}"));
    while let Ok(length @ 1..) = socket.peek(&mut start).await
        && memmem::find(&start[..length], target.as_bytes()).is_none()
    {
        sleep(RETRY).await;
    }
}

async fn refuse(mut client: TcpStream) -> io::Result<u64> {
    client.readable().await?;
    client.write_all(RESPONSE).await?;
    client.shutdown().await?;
    // Closing with an unread request would reset the connection, and the client could lose the response.
    tokio::io::copy(&mut client, &mut tokio::io::sink()).await
}

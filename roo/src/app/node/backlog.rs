//! Refuses the clients of a node that takes long to load, such as one that has not found its cluster.

use std::io;
use std::time::Duration;

use futures_util::future::join_all;
use roo_proxy::{ListeningSocket, Scheme};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How long after the start connections wait in the backlog.
const WAIT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Per socket. Further connections are closed without a response.
const RESPONSES_MAX: usize = 16;
const ACCEPT_RETRY: Duration = Duration::from_millis(50);
const RESPONSE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

/// Waits for `loaded`. After [`WAIT`], HTTP clients get 503 meanwhile. HTTPS connections are closed, for lack of certificates.
pub(super) async fn refuse_until(sockets: Vec<ListeningSocket>, loaded: impl Future<Output = ()>) {
    let refusing = async {
        sleep(WAIT).await;
        join_all(sockets.into_iter().map(refuse)).await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        () = loaded => {}
        () = refusing => {}
    }
}

async fn refuse(socket: ListeningSocket) -> io::Result<()> {
    socket.listener.set_nonblocking(true)?;
    let (listener, mut responses) = (TcpListener::from_std(socket.listener)?, JoinSet::new());
    loop {
        let Ok((client, _)) = listener.accept().await else {
            sleep(ACCEPT_RETRY).await;
            continue;
        };
        while responses.try_join_next().is_some() {}
        if socket.scheme == Scheme::Http && responses.len() < RESPONSES_MAX {
            responses.spawn(timeout(RESPONSE_TIMEOUT, respond(client)));
        }
    }
}

async fn respond(mut client: TcpStream) -> io::Result<u64> {
    client.readable().await?;
    client.write_all(RESPONSE).await?;
    client.shutdown().await?;
    // Closing with an unread request would reset the connection, and the client could lose the response.
    tokio::io::copy(&mut client, &mut tokio::io::sink()).await
}

//! The upstreams of the rows, most of which misbehave.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::Result;

/// Starts them, and returns the address for each placeholder.
pub async fn start() -> Result<Vec<(&'static str, String)>> {
    let response = |status| format!("HTTP/1.1 {status} Mock\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    let mut addresses = vec![("{closed}", "127.0.0.1:9".to_owned())];
    for (name, reply) in [
        ("{ok}", response(200)),
        ("{empty}", response(404)),
        ("{broken}", response(500)),
        ("{garbage}", "SSH-2.0-OpenSSH_9.2\r\n\r\n".to_owned()),
        ("{resets}", String::new()),
    ] {
        let answer = move |mut stream: TcpStream| {
            let reply = reply.clone();
            async move {
                if stream.read(&mut [0; 4096]).await.is_ok() {
                    drop(stream.write_all(reply.as_bytes()).await);
                }
            }
        };
        addresses.push((name, serve(answer).await?));
    }
    let frozen = |mut stream: TcpStream| async move { drop(stream.read_to_end(&mut Vec::new()).await) };
    addresses.push(("{frozen}", serve(frozen).await?));
    // As Docker's proxy does for a published port without a server.
    let closes_late = |stream: TcpStream| async move {
        tokio::time::sleep(Duration::from_millis(400)).await;
        drop(stream);
    };
    addresses.push(("{closes_late}", serve(closes_late).await?));
    // As nginx does with a short `client_header_timeout`.
    let closes_idle = move |mut stream: TcpStream| async move {
        let mut request = [0; 4096];
        let read = tokio::time::timeout(Duration::from_secs(1), stream.read(&mut request)).await;
        if read.is_ok() {
            drop(stream.write_all(response(200).as_bytes()).await);
        }
    };
    addresses.push(("{closes_idle}", serve(closes_idle).await?));
    Ok(addresses)
}

async fn serve<F>(handle: impl Fn(TcpStream) -> F + Send + 'static) -> Result<String>
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(handle(stream));
        }
    });
    Ok(address)
}

//! Services behind the proxy.

use std::convert::Infallible;
use std::future::Future;
use std::net::SocketAddr;

use anyhow::Result;
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::{JoinHandle, JoinSet};

/// A service on loopback, ended when dropped.
pub struct Upstream {
    pub address: SocketAddr,
    task: JoinHandle<()>,
}

impl Upstream {
    /// Serves HTTP/1.1 with `handler`.
    pub async fn serve<H, F>(handler: H) -> Result<Self>
    where
        H: Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Response<Full<Bytes>>> + Send + 'static,
    {
        Self::speaking(false, handler).await
    }

    /// Serves HTTP/1.1, or HTTP/2 in the clear, with `handler`.
    pub async fn speaking<H, F>(is_http2: bool, handler: H) -> Result<Self>
    where
        H: Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Response<Full<Bytes>>> + Send + 'static,
    {
        let socket = TcpSocket::new_v4()?;
        // Else the kernel takes megabytes for each client that does not read, and thousands of those are short of memory.
        socket.set_send_buffer_size(16 * 1024)?;
        socket.bind(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        let listener = socket.listen(1024)?;
        let address = listener.local_addr()?;
        let task = tokio::spawn(async move {
            // They end with the service.
            let mut connections = JoinSet::new();
            loop {
                let accepted = tokio::select! {
                    accepted = listener.accept() => accepted,
                    Some(_) = connections.join_next() => continue,
                };
                let Ok((stream, _)) = accepted else { return };
                let handler = handler.clone();
                connections.spawn(async move {
                    let service = service_fn(move |request| {
                        let handler = handler.clone();
                        async move { Ok::<_, Infallible>(handler(request).await) }
                    });
                    if is_http2 {
                        let _ = stream.set_nodelay(true);
                        let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                        return drop(builder.serve_connection(TokioIo::new(stream), service).await);
                    }
                    let serve =
                        hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                    let _ = serve.with_upgrades().await;
                });
            }
        });
        Ok(Self { address, task })
    }

    /// Says back what comes over WebSockets.
    pub async fn websocket() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let Ok(mut socket) = tokio_tungstenite::accept_async(stream).await else { return };
                    while let Some(Ok(message)) = socket.next().await {
                        if message.is_text() && socket.send(message).await.is_err() {
                            return;
                        }
                    }
                });
            }
        });
        Ok(Self { address, task })
    }

    /// Answers every request with `text`.
    pub async fn saying(text: &'static str) -> Result<Self> {
        Self::serve(move |_| async move { Response::new(Full::from(text)) }).await
    }

    /// Answers with the request's line and headers, a line each.
    pub async fn echo() -> Result<Self> {
        Self::serve(|request: Request<Incoming>| async move {
            let mut text = format!("{} {} {:?}\n", request.method(), request.uri(), request.version());
            for (name, value) in request.headers() {
                text.push_str(&format!("{name}: {}\n", String::from_utf8_lossy(value.as_bytes())));
            }
            Response::new(Full::from(text))
        })
        .await
    }

    /// The URL of the service.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

//! The application behind the proxies. It runs in a thread on the core of the load generators.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt, stream};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket};
use tokio_rustls::TlsAcceptor;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::certificate::Certificate;
use crate::load;

pub const CHUNKED_PATH: &str = "/chunked";
pub const CLOSING_PATH: &str = "/close";
pub const DOWNLOAD_PATH: &str = "/download";
pub const EVENTS_PATH: &str = "/events";
/// For large request bodies, so that nginx can have other buffers for them.
pub const UPLOAD_PATH: &str = "/upload";
pub const WEBSOCKET_PATH: &str = "/websocket";
/// The proxies send these two to [`Service::tls`], by HTTP/1.1 and by HTTP/2.
pub const TLS_PREFIX: &str = "/tls/";
pub const GRPC_PREFIX: &str = "/bench.Echo/";

/// A gRPC message of 11 bytes.
pub const GRPC_MESSAGE: &[u8] = b"\0\0\0\0\x0b\x0a\x09benchmark";

/// Each event has the microseconds since this moment.
pub static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

pub const EVENT_INTERVAL: Duration = Duration::from_millis(20);

static CONTENT: LazyLock<Bytes> = LazyLock::new(|| vec![b'x'; 20 << 20].into());

type Body = UnsyncBoxBody<Bytes, Infallible>;

/// Ends when it is dropped.
pub struct Service {
    pub plain: SocketAddr,
    pub tls: SocketAddr,
    _stop: DropGuard,
}

impl Service {
    pub fn start(certificate: &Certificate) -> Result<Service> {
        let mut config =
            rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()?
                .with_no_client_auth()
                .with_single_cert(
                    vec![CertificateDer::from_pem_file(&certificate.certificate)?],
                    PrivateKeyDer::from_pem_file(&certificate.key)?,
                )?;
        config.alpn_protocols = vec![b"h2".into(), b"http/1.1".into()];
        let (plain, tls, stop) = (listen()?, listen()?, CancellationToken::new());
        let service = Service { plain: plain.local_addr()?, tls: tls.local_addr()?, _stop: stop.clone().drop_guard() };
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let serving = async move { tokio::try_join!(accept(plain, None), accept(tls, Some(acceptor))) };
        tokio::spawn(load::on_load_core(async move { stop.run_until_cancelled(serving).await.transpose() }));
        Ok(service)
    }
}

fn listen() -> Result<std::net::TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(([127, 0, 0, 1], 0).into())?;
    Ok(socket.listen(1024)?.into_std()?)
}

async fn accept(listener: std::net::TcpListener, tls: Option<TlsAcceptor>) -> Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        match tls.clone() {
            None => drop(tokio::spawn(serve(socket))),
            Some(tls) => drop(tokio::spawn(async move { serve(tls.accept(socket).await.ok()?).await })),
        }
    }
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Option<()> {
    let builder = auto::Builder::new(TokioExecutor::new());
    builder.serve_connection_with_upgrades(TokioIo::new(stream), service_fn(respond)).await.ok()
}

async fn respond(mut request: Request<Incoming>) -> Result<Response<Body>> {
    while request.body_mut().frame().await.transpose()?.is_some() {}
    let (response, page) = (Response::builder(), |bytes| Full::new(CONTENT.slice(..bytes)).boxed_unsync());
    Ok(match request.uri().path() {
        CHUNKED_PATH => {
            let chunks = stream::iter(0..15).then(async |_| {
                // Makes hyper write each chunk by itself.
                tokio::task::yield_now().await;
                Ok(Frame::data(CONTENT.slice(..4000)))
            });
            response.body(StreamBody::new(chunks).boxed_unsync())
        }
        CLOSING_PATH => response.header("connection", "close").body(page(2000)),
        DOWNLOAD_PATH => response.body(page(CONTENT.len())),
        EVENTS_PATH => {
            let events = stream::unfold(tokio::time::interval(EVENT_INTERVAL), async |mut ticks| {
                ticks.tick().await;
                Some((Ok(Frame::data(format!("data: {}\n\n", EPOCH.elapsed().as_micros()).into())), ticks))
            });
            let response = response.header("content-type", "text/event-stream").header("x-accel-buffering", "no");
            response.body(StreamBody::new(events).boxed_unsync())
        }
        WEBSOCKET_PATH => {
            let key = request.headers().get("sec-websocket-key").map_or(&[][..], HeaderValue::as_bytes);
            let response = response.status(101).header("sec-websocket-accept", derive_accept_key(key));
            tokio::spawn(echo(request));
            response.header("connection", "upgrade").header("upgrade", "websocket").body(page(0))
        }
        path if path.starts_with(GRPC_PREFIX) => {
            let trailers = HeaderMap::from_iter([("grpc-status".parse()?, HeaderValue::from(0))]);
            let frames = [Frame::data(Bytes::from_static(GRPC_MESSAGE)), Frame::trailers(trailers)].map(Ok);
            response
                .header("content-type", "application/grpc")
                .body(StreamBody::new(stream::iter(frames)).boxed_unsync())
        }
        _ => response.body(page(2000)),
    }?)
}

/// The default read buffer has 128 KiB, and is cleared for each read.
pub fn websocket_config() -> Option<WebSocketConfig> {
    Some(WebSocketConfig::default().read_buffer_size(1024))
}

async fn echo(request: Request<Incoming>) -> Result<()> {
    let stream = TokioIo::new(hyper::upgrade::on(request).await?);
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Server, websocket_config()).await;
    while let Some(message) = socket.next().await {
        socket.send(message?).await?;
    }
    Ok(())
}

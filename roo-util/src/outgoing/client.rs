//! The HTTP client for outside services. It connects directly, or through the forward proxy of the process.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper::body::Body;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tower::Service;

type BoxError = Box<dyn Error + Send + Sync>;

/// A client with a connection pool. It follows no redirect and decompresses nothing. The caller limits the duration of a
/// request and the size of a response.
pub type Client<B> = hyper_util::client::legacy::Client<HttpsConnector<Connector>, B>;

/// How a [`Client`] connects. The default is HTTP/1.1, with or without TLS, and no connect timeout.
#[derive(Debug, Clone, Copy, Default)]
pub struct ClientOptions {
    /// Refuses `http` URLs.
    pub https_only: bool,
    /// Offers HTTP/2 in the TLS handshake.
    pub http2: bool,
    /// The limit for the TCP connection, or for the tunnel through the forward proxy.
    pub connect_timeout: Option<Duration>,
}

/// A client that uses `tls` for `https` URLs. `tls` must have no ALPN protocols.
pub fn client<B: Body<Data: Send> + Send>(tls: ClientConfig, options: ClientOptions) -> Client<B> {
    let builder = HttpsConnectorBuilder::new().with_tls_config(tls);
    let builder = if options.https_only { builder.https_only() } else { builder.https_or_http() };

    let tcp = Connector { timeout: options.connect_timeout };
    let connector = match options.http2 {
        true => builder.enable_http1().enable_http2().wrap_connector(tcp),
        false => builder.enable_http1().wrap_connector(tcp),
    };
    hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build(connector)
}

/// Opens the TCP connections of a [`Client`].
#[derive(Debug, Clone, Copy)]
pub struct Connector {
    timeout: Option<Duration>,
}

impl Connector {
    async fn connect(self, uri: Uri) -> Result<TokioIo<TcpStream>, BoxError> {
        if uri.scheme_str() == Some("https")
            && let Some(host) = uri.host()
            && let Some(tunnel) = super::tunnel(host, uri.port_u16().unwrap_or(443))
        {
            let connected = tokio::time::timeout(self.timeout.unwrap_or(Duration::MAX), tunnel.connect()).await;
            let stream = connected.map_err(|_| "the connection through HTTPS_PROXY timed out")??;
            return Ok(TokioIo::new(stream));
        }

        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(self.timeout);
        tcp.set_nodelay(true);
        Ok(tcp.call(uri).await?)
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.connect(uri))
    }
}

//! Connects directly, or through the forward proxy of the process.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::OnceLock;
use std::task::{Context, Poll};
use std::time::Duration;

use http::{HeaderValue, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower::Service;

use super::{Trust, Verifier};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const USER_AGENT: HeaderValue = HeaderValue::from_static(concat!("roo/", env!("CARGO_PKG_VERSION")));

static NETWORK: OnceLock<Box<dyn Network>> = OnceLock::new();

/// How this process reaches CAs and acme-dns servers.
pub trait Network: Send + Sync + 'static {
    /// A connection to an HTTPS server through a forward proxy, or `None` to connect directly.
    fn tunnel(&self, host: &str, port: u16) -> Option<Connecting>;

    /// Verifies servers that have no CA file of their own. `None` trusts the system's roots.
    fn verifier(&self) -> Option<Verifier>;

    /// The `User-Agent` of requests (RFC 8555 section 6.1). By default it has this crate's version.
    fn user_agent(&self) -> HeaderValue {
        USER_AGENT
    }
}

/// What [`Network::tunnel`] returns.
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<TcpStream>> + Send>>;

/// Sets the network of the process. Only the first call counts.
pub fn set_network(network: impl Network) {
    NETWORK.get_or_init(|| Box::new(network));
}

pub(crate) fn user_agent() -> HeaderValue {
    NETWORK.get().map_or(USER_AGENT, |network| network.user_agent())
}

pub(super) fn trust() -> Option<Trust> {
    NETWORK.get()?.verifier().map(Trust::Verifier)
}

#[derive(Clone)]
pub(crate) struct Connector;

impl Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let network = NETWORK.get().filter(|_| uri.scheme_str() == Some("https"));
        let tunnel = network.and_then(|network| network.tunnel(uri.host()?, uri.port_u16().unwrap_or(443)));
        Box::pin(async move {
            if let Some(tunnel) = tunnel {
                let stream = tokio::time::timeout(CONNECT_TIMEOUT, tunnel).await;
                return Ok(TokioIo::new(stream.map_err(|_| "the connection through HTTPS_PROXY timed out")??));
            }
            let mut tcp = HttpConnector::new();
            tcp.enforce_http(false);
            tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
            tcp.set_nodelay(true);
            Ok(tcp.call(uri).await?)
        })
    }
}

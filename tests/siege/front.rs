//! The node under siege, and a service behind it.

use std::net::SocketAddr;
use std::sync::LazyLock;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::Full;

use crate::HOST;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::upstream::Upstream;
use crate::support::wait::until;

/// A node with one proxy thread and a route for [`HOST`], and plain ones for [`H2C_HOST`] and [`WEBSOCKET_HOST`].
pub struct Front {
    pub node: Node,
    pub https: Https,
    _services: [Upstream; 3],
    _context: Context,
}

/// The addresses of a proxy, and a client that trusts its certificate.
pub struct Listeners {
    pub http: SocketAddr,
    pub https: SocketAddr,
    pub tls: Https,
}

/// The same service by HTTP/2.
pub const H2C_HOST: &str = "h2c.localhost";
pub const WEBSOCKET_HOST: &str = "chat.localhost";

/// What the service sends for `/large`.
pub const LARGE_BYTES: usize = 16 << 20;

static LARGE: LazyLock<Bytes> = LazyLock::new(|| Bytes::from(vec![b'x'; LARGE_BYTES]));

impl Front {
    pub async fn start() -> Result<Front> {
        Front::with_flags(&[]).await
    }

    pub async fn with_flags(flags: &[&str]) -> Result<Front> {
        let (context, service) = (Context::new(), Upstream::serve(serve).await?);
        let node = Start::new(&context, "roo").args(flags.iter().copied()).spawn().await?;
        node.ready().await?;
        let (h2c, websocket) = (Upstream::speaking(true, serve).await?, Upstream::websocket().await?);
        node.route(&format!("{H2C_HOST}:http"), &format!("h2c://{}", h2c.address)).await?;
        node.route(&format!("{WEBSOCKET_HOST}:http"), &websocket.url()).await?;
        for scheme in ["http", "https"] {
            node.route(&format!("{HOST}:{scheme}"), &service.url()).await?;
        }
        let https = node.https_client().await?;
        let front = Front { node, https, _services: [service, h2c, websocket], _context: context };
        until("the route is live", async || {
            ensure!(front.https.get(front.node.https, HOST, "/").await?.status == StatusCode::OK);
            Ok(())
        })
        .await?;
        Ok(front)
    }

    /// The sum of all series of a metric.
    pub async fn measured(&self, name: &str) -> Result<f64> {
        let metrics = self.node.api.get("/metrics").await?.text();
        let values = metrics.lines().filter_map(|line| line.strip_prefix(name)?.rsplit(' ').next()?.parse().ok());
        values.reduce(|sum: f64, value| sum + value).with_context(|| format!("no {name} in {metrics}"))
    }

    pub fn listeners(&self) -> Listeners {
        Listeners { http: self.node.http, https: self.node.https, tls: self.https.clone() }
    }

    pub fn pid(&self) -> Result<u32> {
        self.node.process.id().context("the node has ended")
    }
}

pub async fn serve(request: Request<hyper::body::Incoming>) -> Response<Full<Bytes>> {
    match request.uri().path() {
        "/never" => std::future::pending().await,
        "/large" => Response::new(Full::from(LARGE.clone())),
        _ => Response::new(Full::from("fine")),
    }
}

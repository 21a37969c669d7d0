//! Chooses among the addresses of `--addr`, and notices a node that has become silent.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{sleep, timeout};

use super::ClientArgs;
use crate::cli::cause;
use crate::error::Failure;
use crate::http_client::failover::first_success;

/// How long an address may be silent before the next one is tried too.
pub(crate) const FAILOVER_DELAY: Duration = Duration::from_secs(5);

const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Which node a client calls.
#[derive(Debug, Clone, Default)]
pub(super) struct NodeChoice {
    /// Shared by all copies of a client.
    history: Arc<Mutex<History>>,
    /// The only address to use.
    pinned: Option<SocketAddr>,
    /// Set if requests may be repeated on other nodes.
    failover_delay: Option<Duration>,
}

#[derive(Debug, Default)]
struct History {
    in_use: Option<SocketAddr>,
    abandoned: Option<SocketAddr>,
}

impl ClientArgs {
    /// A client for idempotent requests. It repeats one on the next node if a node fails, or is silent for `delay`.
    pub(crate) fn with_failover(&self, delay: Duration) -> Self {
        let mut client = self.clone();
        client.nodes.failover_delay = Some(delay);
        client
    }

    /// Makes the node in use the last choice.
    pub(crate) fn abandon_node(&self) {
        let mut history = self.nodes.history.lock();
        history.abandoned = history.in_use.take();
    }

    /// The next bytes of a streamed response. Fails if none arrive within `--timeout`.
    pub(crate) async fn next_chunk(&self, body: &mut Incoming) -> Result<Option<Bytes>, Failure> {
        let reading = async { body.frame().await.transpose().map_err(|error| cause::interrupted(&error)) };
        let frame = self.with_timeout(reading).await?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    /// Returns once the node in use has ignored a probe for `--timeout`. For requests that may take any time.
    pub(super) async fn node_is_silent(&self) -> Failure {
        loop {
            sleep(PROBE_INTERVAL).await;
            let Some(address) = self.nodes.history.lock().in_use else { continue };

            let client = Self { timeout: u64::MAX, ..self.pinned_to(address) };
            let probe = client.call_with(None, Method::GET, "/livez", Full::new(Bytes::new()));
            if timeout(Duration::from_secs(self.timeout), probe).await.is_err() {
                return cause::no_response(&address.to_string(), self.timeout);
            }
        }
    }

    /// Sends a request, with [failover](Self::with_failover) if this client has it.
    pub(super) async fn call_any(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Response<Incoming>, Failure> {
        let Some(delay) = self.nodes.failover_delay else {
            return self.with_timeout(self.call(method, path, Full::new(body))).await;
        };

        let name = self.target()?.address;
        let mut addresses = self.with_timeout(self.addresses(&name)).await?;
        // Behind a virtual IP or a load balancer, a second connection reaches another node.
        if let [only] = addresses[..] {
            addresses.push(only);
        }

        let unavailable = Mutex::new(None);
        let attempt = async |address| {
            let response = self.pinned_to(address).call(method.clone(), path, Full::new(body.clone())).await?;
            let status = response.status();
            if is_unavailable(status) {
                *unavailable.lock() = Some(response);
                return Err(cause::refusal(status, &[]));
            }
            self.nodes.history.lock().in_use = Some(address);
            Ok(response)
        };
        let trying =
            async { first_success(addresses, delay, &attempt).await.unwrap_or_else(|| Err(no_address(&name))) };
        let outcome = self.with_timeout(trying).await;

        // A node's own error says more than a timeout or a failed connection at another address.
        outcome.or_else(|failure| unavailable.lock().take().ok_or(failure))
    }

    pub(super) async fn connect_tcp(&self, name: &str) -> Result<TcpStream, Failure> {
        let not_connected = |error| cause::no_connection(name, &error);
        if let Some(address) = self.nodes.pinned {
            return TcpStream::connect(address).await.map_err(not_connected);
        }

        let outcome = first_success(self.addresses(name).await?, FAILOVER_DELAY, TcpStream::connect).await;
        let stream = outcome.ok_or_else(|| no_address(name))?.map_err(not_connected)?;
        self.nodes.history.lock().in_use = stream.peer_addr().ok();
        Ok(stream)
    }

    /// The current addresses of `name`, best first.
    async fn addresses(&self, name: &str) -> Result<Vec<SocketAddr>, Failure> {
        let resolved = lookup_host(name).await.map_err(|error| cause::no_connection(name, &error))?;
        let mut addresses: Vec<_> = resolved.collect();

        let history = self.nodes.history.lock();
        addresses.sort_by_key(|address| (history.in_use != Some(*address), history.abandoned == Some(*address)));
        Ok(addresses)
    }

    /// `name` for a message, with the address in use if that differs.
    pub(super) fn describe_node(&self, name: &str) -> String {
        let in_use = self.nodes.history.lock().in_use;
        match in_use.map(|address| address.to_string()) {
            Some(address) if address != name => format!("{name} ({address})"),
            _ => name.to_owned(),
        }
    }

    fn pinned_to(&self, address: SocketAddr) -> Self {
        let mut client = self.clone();
        client.nodes.pinned = Some(address);
        client
    }
}

fn is_unavailable(status: StatusCode) -> bool {
    matches!(status, StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT)
}

fn no_address(name: &str) -> Failure {
    cause::no_connection(name, &io::ErrorKind::NotFound.into())
}

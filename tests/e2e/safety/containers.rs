//! Containers of a mock Docker daemon. As in Docker, a new container gets the lowest free address.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;
use http::Response;
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::clients::body;
use crate::apply::ANN;
use crate::docker::daemon::{Daemon, PORT, State, address, container};
use crate::support::Result;
use crate::support::context::Context;

/// The first has a password.
pub const HOSTS: [&str; 2] = ["admin.test", "shop.test"];
pub const UNLABELLED: &str = "unlabelled";

pub struct Containers {
    pub daemon: Daemon,
    running: BTreeMap<&'static str, Container>,
    started: u64,
}

struct Container {
    number: u8,
    listed: Value,
    server: AbortOnDropHandle<()>,
}

impl Containers {
    pub fn new(context: &Context) -> Result<Self> {
        let daemon = Daemon::start(context, "docker", State { is_worker: true, ..State::default() })?;
        Ok(Self { daemon, running: BTreeMap::new(), started: 0 })
    }

    /// Starts the container of one of [`HOSTS`], or the [`UNLABELLED`] one.
    pub async fn start(&mut self, host: &'static str) -> Result<()> {
        let is_free = |number: &u8| self.running.values().all(|other| other.number != *number);
        let number = (1..=u8::MAX).find(is_free).expect("a free address");
        let mut listed = container(host.trim_end_matches(".test"), host, number);
        self.started += 1;
        (listed["Id"], listed["Created"]) = (json!(format!("{:08x}", self.started).repeat(8)), json!(self.started));
        listed["Labels"]["roo.timeout.replacement"] = json!("3s");
        if host == HOSTS[0] {
            listed["Labels"]["roo.auth.basic"] = json!(ANN);
        } else if host == UNLABELLED {
            listed["Labels"] = json!({});
        }
        let listener = TcpListener::bind((address(number), PORT)).await?;
        let server = AbortOnDropHandle::new(tokio::spawn(serve(listener, body(host, host == HOSTS[0]).into())));
        self.daemon.change(|state| state.containers.push(listed.clone()));
        self.daemon.emit("start", &listed);
        self.running.insert(host, Container { number, listed, server });
        Ok(())
    }

    /// The hosts, lowest address first.
    pub fn by_address(&self) -> [&'static str; 2] {
        let mut hosts = HOSTS;
        hosts.sort_by_key(|host| self.running[host].number);
        hosts
    }

    /// Sends SIGTERM. The container closes its port, but is still listed.
    pub async fn terminate(&mut self, host: &str) {
        let container = self.running.get_mut(host).expect("it runs");
        self.daemon.emit("kill", &container.listed);
        container.server.abort();
        drop((&mut container.server).await);
    }

    /// Removes a terminated container, and returns the address that is now free.
    pub fn remove(&mut self, host: &str) -> String {
        let Container { number, listed, .. } = self.running.remove(host).expect("it is listed");
        self.daemon.change(|state| state.containers.retain(|other| *other != listed));
        self.daemon.emit("die", &listed);
        format!("{}:{PORT}", address(number))
    }
}

/// Dropping the future closes all connections.
async fn serve(listener: TcpListener, body: Bytes) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let body = body.clone();
        let service =
            service_fn(move |_| std::future::ready(Ok::<_, Infallible>(Response::new(Full::new(body.clone())))));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

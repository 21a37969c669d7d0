//! One node with its Raft link and its clients.

use std::net::SocketAddr;

use fastrand::Rng;
use tokio_util::task::AbortOnDropHandle;

use super::clients::Clients;
use super::link::Link;
use crate::support::Result;
use crate::support::api::Api;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::ports::free_address;

pub struct Member {
    name: String,
    start: Start,
    http: SocketAddr,
    api: Api,
    pub link: Link,
    running: Option<(Node, AbortOnDropHandle<()>)>,
}

impl Member {
    pub async fn new(context: &Context, name: String, args: &[&str]) -> Result<Self> {
        let (http, api, raft) = (free_address()?, free_address()?, free_address()?);
        let link = Link::to(raft).await?;
        let start = Start::new(context, &name).secret()?.http(http.port()).api(api.port()).raft(raft);
        let start = start.args(["--advertise", &link.address.to_string(), "--drain-timeout", "1s"]);
        let start = start.args(args.iter().copied());
        Ok(Self { name, start, http, api: Api { address: api, token: None }, link, running: None })
    }

    pub fn node(&self) -> Option<&Node> {
        self.running.as_ref().map(|(node, _)| node)
    }

    /// Requests arrive from the moment that the ports are bound.
    pub async fn start(&mut self, clients: &Clients, rng: Rng) -> Result<()> {
        let requests =
            AbortOnDropHandle::new(tokio::spawn(clients.run(self.name.clone(), self.http, self.api.clone(), rng)));
        self.running.insert((self.start.spawn().await?, requests)).0.ready().await
    }

    pub async fn stop(&mut self, is_graceful: bool) -> Result<()> {
        let (mut node, requests) = self.running.take().expect("it runs");
        anyhow::ensure!(!requests.is_finished(), "the clients of {} have failed", self.name);
        if is_graceful { node.stop().await } else { node.process.kill().await }
    }
}

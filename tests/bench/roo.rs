//! Roo as a proxy and as a store.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, Result};

use crate::contest::Proxy;
use crate::program;
use crate::proxy::{Front, HOST, Logs, log_file};
use crate::store::{Dialect, Member, Store};
use crate::support::cluster::{Cluster, Node, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::wait::until;

/// The heading of the column of `--baseline`.
pub const BASELINE: &str = "baseline";

/// A binary of Roo that is measured.
pub struct Build {
    /// The heading of its column.
    pub name: &'static str,
    binary: PathBuf,
}

impl Build {
    pub fn under_test() -> Self {
        Self { name: "Roo", binary: roo_bin() }
    }

    pub fn baseline(binary: PathBuf) -> Self {
        Self { name: BASELINE, binary }
    }

    /// How to start a single node of this build.
    pub fn start(&self, context: &Context) -> Start {
        Start::new(context, &self.name.to_lowercase()).binary(&self.binary)
    }

    /// As [`Build::start`], with an access log if that is wanted.
    pub fn start_logging(&self, context: &Context, logs: Logs) -> Result<Start> {
        let start = self.start(context);
        Ok(match logs {
            Logs::Off => start,
            Logs::On => start.args(["--access-log", log_file(context, self.name).to_str().context("a path")?]),
        })
    }

    /// One node in front of `service`, its route set by the API, its certificate from its own CA.
    pub async fn spawn_front(&self, start: Start, service: SocketAddr) -> Result<Front> {
        let node = start.spawn().await?;
        node.ready().await?;
        for scheme in ["http", "https"] {
            node.route(&format!("{HOST}:{scheme}"), &format!("http://{service}")).await?;
        }
        self.front(node).await
    }

    /// A running node, as a proxy with HTTP and HTTPS.
    pub async fn front(&self, node: Node) -> Result<Front> {
        let roots = until("the internal CA exists", async || {
            let answer = node.api.get("/roo/v1/ca").await?;
            anyhow::ensure!(answer.status == 200, "{}", answer.text());
            Ok(answer.text())
        })
        .await?;
        let version = program::version(&self.binary, "version");
        Ok(Front { name: self.name, version, server: node.process.into(), http: node.http, https: node.https, roots })
    }

    /// A running node, as a proxy with plain HTTP.
    pub fn proxy(&self, node: Node) -> Proxy {
        Proxy { name: self.name, server: node.process.into(), address: node.http }
    }

    /// A cluster of `count` nodes.
    pub async fn cluster(&self, context: &Context, count: u8) -> Result<Store> {
        let starts = Cluster::plan(context, count, &[])?.into_iter().map(|start| start.binary(&self.binary));
        let cluster = Cluster::start_planned(starts.collect()).await?;
        let token = cluster.nodes.first().and_then(|node| node.api.token.clone()).context("no token")?;
        let members =
            cluster.nodes.into_iter().map(|node| Member { address: node.api.address, server: node.process.into() });
        Ok(Store { name: self.name, dialect: Dialect::Roo { token }, members: members.collect() })
    }
}

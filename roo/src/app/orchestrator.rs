//! Docker Swarm as what vouches for the nodes of a stack that nobody gave a secret.

use std::net::IpAddr;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use roo_kv::{Kin, KinNetwork, KinTask, Orchestrator};

use crate::config::DockerAt;

/// As this engine knows it.
#[derive(Debug)]
pub(super) struct Swarm {
    pub(super) docker: DockerAt,
    pub(super) shares_secret: bool,
    /// The service that `--dns` names.
    pub(super) service: Option<String>,
    /// `--expect` lets a worker bootstrap.
    pub(super) has_expect: bool,
}

impl Orchestrator for Swarm {
    fn kin(&self) -> BoxFuture<'_, Result<Kin, String>> {
        let DockerAt { host, tls } = &self.docker;
        let asking = roo_docker::kin(host.as_deref(), tls.as_ref());
        async move { asking.await.map(as_kin).map_err(|error| error.to_string()) }.boxed()
    }

    fn meant(&self) -> BoxFuture<'_, Result<Option<usize>, String>> {
        let DockerAt { host, tls } = &self.docker;
        let asking = roo_docker::meant(host.as_deref(), tls.as_ref());
        async move { asking.await.map_err(|error| error.to_string()) }.boxed()
    }

    fn confirm_bootstrap<'a>(&'a self, responding: &'a [IpAddr]) -> BoxFuture<'a, Result<(), String>> {
        let DockerAt { host, tls } = &self.docker;
        let service = self.service.as_deref();
        roo_docker::confirm_bootstrap(host.as_deref(), tls.as_ref(), service, responding, self.has_expect).boxed()
    }

    fn shares_secret(&self) -> bool {
        self.shares_secret
    }
}

fn as_kin(kin: roo_docker::Kin) -> Kin {
    let task = |endpoint: roo_docker::Endpoint| KinTask { address: endpoint.address, token: endpoint.id.into() };
    let networks = kin
        .networks
        .into_iter()
        .map(|network| KinNetwork { own: task(network.own), others: network.others.into_iter().map(task).collect() });
    Kin { service: kin.service, networks: networks.collect() }
}

//! Docker Swarm as what vouches for the nodes of a stack that nobody gave a secret.

use std::net::IpAddr;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use roo_docker::KinError;
use roo_kv::{Installation, Kin, KinNetwork, KinTask, Orchestrator, Wait};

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
    pub(super) data_dir: String,
}

impl Orchestrator for Swarm {
    fn kin(&self) -> BoxFuture<'_, Result<Kin, String>> {
        self.peer_tasks().map_err(|wait| wait.to_string()).boxed()
    }

    fn meant(&self) -> BoxFuture<'_, Result<Option<usize>, String>> {
        self.replicas().map_err(|wait| wait.to_string()).boxed()
    }

    fn peer_tasks(&self) -> BoxFuture<'_, Result<Kin, Wait>> {
        let DockerAt { host, tls } = &self.docker;
        roo_docker::kin(host.as_deref(), tls.as_ref()).map_ok(as_kin).map_err(as_wait).boxed()
    }

    fn replicas(&self) -> BoxFuture<'_, Result<Option<usize>, Wait>> {
        let DockerAt { host, tls } = &self.docker;
        roo_docker::meant(host.as_deref(), tls.as_ref()).map_err(as_wait).boxed()
    }

    fn check_bootstrap<'a>(&'a self, responding: &'a [IpAddr]) -> BoxFuture<'a, Result<(), Wait>> {
        let DockerAt { host, tls } = &self.docker;
        let service = self.service.as_deref();
        let check = roo_docker::check_bootstrap(host.as_deref(), tls.as_ref(), service, responding, self.has_expect);
        check.map_err(|wait| Wait::new(wait.reason, wait.fix)).boxed()
    }

    fn installation(&self, task: Option<IpAddr>) -> BoxFuture<'_, Option<Installation>> {
        let DockerAt { host, tls } = &self.docker;
        let asking = roo_docker::task_commands(host.as_deref(), tls.as_ref(), task, &self.data_dir);
        async move { asking.await.map(|it| Installation::new(it.machine, it.program, it.reset_steps)) }.boxed()
    }

    fn shares_secret(&self) -> bool {
        self.shares_secret
    }
}

fn as_wait(error: KinError) -> Wait {
    Wait::new(error.reason(), error.fix())
}

fn as_kin(kin: roo_docker::Kin) -> Kin {
    let task = |endpoint: roo_docker::Endpoint| KinTask { address: endpoint.address, token: endpoint.id.into() };
    let networks = kin
        .networks
        .into_iter()
        .map(|network| KinNetwork { own: task(network.own), others: network.others.into_iter().map(task).collect() });
    Kin { service: kin.service, networks: networks.collect() }
}

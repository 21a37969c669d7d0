//! Guards in service labels reach the nodes that cannot read labels, also without a quorum.

use serde_json::json;

use super::daemon::{Daemon, State, backends, isolated, service, task};
use super::{ask, served_by};
use crate::support::cluster::{Cluster, Node, formed};
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::wait::until;
use crate::support::{Result, ensure};

async fn is_refused(node: &Node) -> Result<()> {
    until("the guard applies", async || {
        let answer = ask(node, "shop.test").await?;
        ensure!(answer.starts_with("403"), "{answer}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_worker_applies_a_new_guard_without_a_quorum() -> Result<()> {
    isolated(async {
        let (context, dns) = (Context::new(), Dns::start(vec![super::daemon::address(1)]).await?);
        backends([1]).await?;
        let shop = || vec![service("shop", "shop.test", 1)];
        let state = State { services: shop(), tasks: vec![task("shop", 1)], ..State::default() };
        let daemon = Daemon::start(&context, "manager", state)?;
        let guard =
            || daemon.change(|it| it.services[0]["Spec"]["Labels"]["roo.clients.allow"] = json!("192.0.2.0/24"));
        // Of five voters, the manager and one worker are no quorum.
        let mut starts = Cluster::plan(&context, 5, &["--resolver", &dns.address.to_string()])?;
        starts[0] = starts[0].clone().args(daemon.args());
        let mut nodes = Vec::new();
        for start in &starts {
            nodes.push(start.spawn().await?);
        }
        formed(&nodes).await?;
        served_by(&nodes[1], "shop.test", 1).await?;
        for node in &mut nodes[2..] {
            node.process.kill().await?;
        }

        guard();
        is_refused(&nodes[1]).await?;
        daemon.change(|state| state.services = shop());
        served_by(&nodes[1], "shop.test", 1).await?;
        guard();
        is_refused(&nodes[1]).await?;

        nodes[2] = starts[2].spawn().await?;
        is_refused(&nodes[2]).await?;
        daemon.change(|state| state.services = shop());
        served_by(&nodes[1], "shop.test", 1).await
    })
    .await
}

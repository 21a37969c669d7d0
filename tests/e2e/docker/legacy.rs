//! Nodes with the environment of legacy Roo's stack file.

use std::net::Ipv4Addr;

use serde_json::json;

use super::daemon::{Daemon, PORT, State, backends, isolated, task};
use super::served_by;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::{Result, ensure};

const STACK: &str = include_str!("../../swarm/legacy-stack.yml");

#[tokio::test]
async fn the_variables_of_the_legacy_stack_file_turn_swarm_on() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1]).await?;
        let labels = json!({
            "OriginHosts": "shop.test", "OriginScheme": "http", "DestinationHost": "shop", "DestinationPort": PORT.to_string(),
        });
        let spec = json!({
            "Name": "shop", "Mode": { "Replicated": { "Replicas": 1 } }, "TaskTemplate": { "ContainerSpec": { "Labels": labels } },
        });
        let services = vec![json!({ "ID": "shop", "Spec": spec })];
        let state = State { services, tasks: vec![task("shop", 1)], ..State::default() };
        let daemon = Daemon::start(&context, "manager", state)?;
        let dns = Dns::start(vec![Ipv4Addr::LOCALHOST]).await?;
        let start = |name: &str, raft_port: u16| {
            let variables = STACK.lines().filter_map(|line| line.trim().strip_prefix("- ")?.split_once('='));
            let start = Start::new(&context, name).raft((Ipv4Addr::LOCALHOST, raft_port).into());
            variables
                .fold(start, |start, (name, value)| start.environment(name, value))
                .args(["--docker-host", daemon.args()[2], "--resolver", dns.address.to_string().as_str()])
                .args(["--start-delay", "100ms"])
        };

        let node = start("with-secret", 6300).secret()?.spawn().await?;
        served_by(&node, "shop.test", 1).await?;
        let log = node.process.output();
        ensure!(log.contains("mount a named volume at /data"), "{log}");

        let node = start("without-secret", 6301).root_token().spawn().await?;
        let status = node.api.status().await?;
        ensure!(status["swarm"].is_object(), "{status}");

        for start in [start("off", 6302).args(["--swarm=false"]), start("other", 6303).environment("SWARM_NODE", "")] {
            let said = start.refused().await?;
            ensure!(said.contains("need a shared secret"), "{said}");
        }
        Ok(())
    })
    .await
}

//! A node follows its Docker daemon while its store takes no write.

use serde_json::json;

use super::daemon::{Daemon, State, address, backends, container, isolated, service, task};
use super::{ask, served_by};
use crate::disk::Small;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

/// Waits for a status. The backends from 20 on are guarded, and must never respond.
async fn answers(node: &Node, host: &str, status: &str) -> Result<()> {
    until(&format!("{host} gets {status}"), async || {
        let answer = ask(node, host).await?;
        assert!(!answer.parse().is_ok_and(|backend: u8| backend >= 20), "{host} skipped its guard");
        ensure!(answer.starts_with(status), "{answer}");
        Ok(())
    })
    .await
}

async fn is_stored(node: &Node, backend: u8, expected: bool) -> Result<()> {
    until("the stored addresses are right", async || {
        let stored = cli::ok(node, &["service", "ls", "blog", "--json"]).await?;
        ensure!(stored.contains(&format!("{}:", address(backend))) == expected, "{stored}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn addresses_and_labels_are_followed() -> Result<()> {
    isolated(async {
        let (context, dns) = (Context::new(), Dns::start(Vec::new()).await?);
        let disk = Small::mount(&context.path("node"))?;
        backends([1, 2, 3, 11, 12, 13, 14, 21]).await?;
        let state = State { services: vec![service("shop", "shop.test", 1)], ..State::default() };
        let daemon = Daemon::start(&context, "docker", state)?;
        let move_to = |number: u8| {
            let mut blog = container("blog", "blog.test", 10 + number);
            blog["Id"] = json!("same");
            daemon.change(|state| (state.tasks, state.containers) = (vec![task("shop", number)], vec![blog]));
        };
        let serves = async |node: &Node, number| {
            served_by(node, "shop.test", number).await?;
            served_by(node, "blog.test", 10 + number).await
        };
        move_to(1);
        let start = Start::new(&context, "node").args(daemon.args()).args(["--resolver", &dns.address.to_string()]);
        let mut node = start.spawn().await?;
        serves(&node, 1).await?;
        is_stored(&node, 11, true).await?;
        disk.resize("20m")?;
        until("the disk is full", async || {
            ensure!(node.api.status().await?["disk_full"] == true);
            Ok(())
        })
        .await?;

        move_to(2);
        serves(&node, 2).await?;
        is_stored(&node, 11, false).await?;
        node.stop().await?;
        move_to(3);
        let node = start.spawn().await?;
        serves(&node, 3).await?;

        daemon.change(|state| {
            state.services[0]["Spec"]["Labels"]["roo.clients.allow"] = json!("192.0.2.0/24");
            state.containers = vec![container("blog", "blog.test", 21), container("new", "new.test", 14)];
            state.containers[0]["Labels"]["roo.clients.allow"] = json!("192.0.2.0/24");
        });
        answers(&node, "blog.test", "403").await?;
        answers(&node, "shop.test", "403").await?;
        served_by(&node, "new.test", 14).await?;

        disk.resize("128m")?;
        is_stored(&node, 21, true).await?;
        ensure!(ask(&node, "shop.test").await?.starts_with("403"));
        daemon.change(|state| state.services = vec![service("shop", "shop.test", 1)]);
        move_to(1);
        serves(&node, 1).await
    })
    .await
}

//! Containers are replaced under requests.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::try_join_all;
use serde_json::{Value, json};

use super::daemon::{Daemon, State, backends, container, isolated};
use super::{ask, pair, served_by};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const HOST: &str = "shop.test";

/// A container that admits no client of these tests.
fn guarded(name: &str, number: u8) -> Value {
    let mut container = container(name, HOST, number);
    container["Labels"]["roo.clients.allow"] = json!("192.0.2.0/24");
    container
}

fn daemon(context: &Context) -> Result<Daemon> {
    Daemon::start(context, "docker", State { containers: vec![container("shop", HOST, 1)], ..State::default() })
}

async fn wait_for(node: &Node, start: &str) -> Result<String> {
    until(start, async || {
        let answer = ask(node, HOST).await?;
        ensure!(answer.starts_with(start), "{answer}");
        Ok(answer)
    })
    .await
}

#[tokio::test]
async fn no_request_fails_or_skips_a_guard_while_labels_and_names_change() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1, 2]).await?;
        let daemon = daemon(&context)?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        served_by(&node, HOST, 1).await?;
        let is_done = Cell::new(false);
        let client = async || -> Result<()> {
            while !is_done.get() {
                let answer = ask(&node, HOST).await?;
                ensure!(answer == "1" || answer.starts_with("403"), "{answer}");
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            Ok(())
        };
        let deploy = async || -> Result<()> {
            for name in ["shop", "shop", "shop", "next", "last"] {
                daemon.change(|state| state.containers = vec![guarded(name, 2)]);
                wait_for(&node, "403").await?;
                daemon.change(|state| state.containers = vec![container(name, HOST, 1)]);
                served_by(&node, HOST, 1).await?;
            }
            is_done.set(true);
            Ok(())
        };
        tokio::try_join!(deploy(), try_join_all([client(), client(), client()])).map(drop)
    })
    .await
}

#[tokio::test]
async fn an_unhealthy_container_is_not_reached_by_dns_either() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1]).await?;
        let (daemon, dns) = (daemon(&context)?, Dns::start(Vec::new()).await?);
        dns.set(vec![super::daemon::address(1)]);
        let start = Start::new(&context, "node").args(daemon.args()).args(["--resolver", &dns.address.to_string()]);
        let node = start.spawn().await?;
        served_by(&node, HOST, 1).await?;
        daemon.change(|state| state.containers[0]["Status"] = json!("Up (unhealthy)"));
        wait_for(&node, "503").await?;
        daemon.change(|state| state.containers[0]["Status"] = json!("Up (healthy)"));
        served_by(&node, HOST, 1).await
    })
    .await
}

#[tokio::test]
async fn without_a_quorum_the_new_guard_of_a_container_applies() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1, 2]).await?;
        let (daemon, dns) = (daemon(&context)?, Dns::start(Vec::new()).await?);
        let (_, [node, mut other], _daemon) = pair(&context, &daemon, &dns).await?;
        served_by(&node, HOST, 1).await?;
        other.process.kill().await?;
        daemon.change(|state| state.containers = vec![guarded("shop", 2)]);
        until("the guard applies", async || {
            let answer = ask(&node, HOST).await?;
            assert_ne!(answer, "2");
            ensure!(answer.starts_with("403"), "{answer}");
            Ok(())
        })
        .await
    })
    .await
}

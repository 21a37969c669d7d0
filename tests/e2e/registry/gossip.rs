//! Gossip between processes that share no cluster.

use std::net::SocketAddr;

use anyhow::Context as _;
use futures_util::future::try_join_all;
use http::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Agent, Client, post, wait_for_ports};
use crate::lobby::dns::{listener, wait_for_records};
use crate::lobby::nats_server::{Nats, OldDaemon};
use crate::support::api::{Api, request, send};
use crate::support::cluster::Start;
use crate::support::context::{Context, roo_bin};
use crate::support::process::Process;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

pub(super) const KEY: &str = "the key of these tests";
pub(super) const ON_REQUEST: [&str; 4] = ["--gossip-interval", "off", "--discovery-ttl", "30m"];

/// Starts an agent without a cluster. Returns it and the address of its gossip listener.
pub(super) async fn member(context: &Context, name: &str, key: &str, args: &[&str]) -> Result<(Agent, String)> {
    let mut command = Agent::command(context, &roo_bin());
    command.args(["agent", "--listen", "127.0.0.1:0", "--hostname", name]);
    command.args(["--gossip-listen", "127.0.0.1:0", "--gossip-key", key]).args(args);
    let agent = Agent::spawn(command, &context.path(&format!("{name}.log"))).await?;
    let address = gossip_address(&agent.process).await?;
    Ok((agent, address))
}

pub(super) async fn gossip_address(process: &Process) -> Result<String> {
    until("gossip listens", async || {
        let output = process.output();
        let line = output.lines().find(|line| line.contains(r#""listener":"gossip""#)).context(output.clone())?;
        Ok(serde_json::from_str::<Value>(line)?["address"].as_str().unwrap_or_default().to_owned())
    })
    .await
}

async fn register(api: &Api, name: &str, address: &str) -> Result<()> {
    post(api, "/register/register_instance", json!({ "address": address, "app_name": name, "last_update": 1 })).await
}

pub(super) async fn round(api: &Api) -> Result<Value> {
    api.get("/registry/perform_update").await?.json()
}

/// Runs rounds until every agent lists `count` addresses.
async fn converge(agents: &[Agent], count: usize, rounds_max: u32) -> Result<()> {
    let mut counts = Vec::new();
    for _ in 0..rounds_max {
        for agent in agents {
            round(&agent.api).await?;
        }
        counts.clear();
        for agent in agents {
            counts.push(agent.api.get("/registry/list").await?.json()?.as_object().context("an object")?.len());
        }
        if counts.iter().all(|listed| *listed == count) {
            return Ok(());
        }
    }
    anyhow::bail!("after {rounds_max} rounds, not all have {count} addresses: {counts:?}")
}

#[tokio::test]
async fn thirty_two_agents_converge_in_a_logarithmic_number_of_rounds() -> Result<()> {
    let (context, rounds_max) = (Context::new(), 32_u32.ilog2() + 1);
    let (seed, address) = member(&context, "m0", KEY, &ON_REQUEST).await?;
    std::fs::write(context.path("seeds.txt"), format!("\u{feff}# the first member\r\n{address}\r\n"))?;
    let args = [&ON_REQUEST[..], &["--gossip-seeds", "seeds.txt", "--gossip-fanout", "2"]].concat();
    let names: Vec<String> = (1..32).map(|index| format!("m{index}")).collect();
    let others = try_join_all(names.iter().map(|name| member(&context, name, KEY, &args))).await?;
    let mut agents: Vec<Agent> = [seed].into_iter().chain(others.into_iter().map(|(agent, _)| agent)).collect();
    for (index, agent) in agents.iter().enumerate() {
        register(&agent.api, &format!("app{index}"), &format!("127.0.1.{index}")).await?;
    }
    converge(&agents, 32, rounds_max).await?;
    let answer = round(&agents[31].api).await?;
    ensure!(answer["members"]["alive"] == 32 && answer["exchanges"].as_array().map(Vec::len) == Some(2), "{answer}");
    let entry = &agents[31].api.get("/registry/list").await?.json()?["127.0.1.7"];
    ensure!(entry["app_name"] == "app7" && entry["last_update"].as_i64() > Some(1_000_000_000), "{entry}");

    // The seed says goodbye, and the others go on without it.
    let mut seed = agents.remove(0);
    seed.process.signal("TERM").await?;
    ensure!(seed.process.wait().await?.success());
    converge(&agents, 31, rounds_max).await?;
    register(&agents[30].api, "late", "127.0.2.1:9000").await?;
    converge(&agents, 32, rounds_max).await
}

#[tokio::test]
async fn a_node_shows_gossip_everywhere_until_the_member_is_silent() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("found").await?);
    let args = ["--gossip-key", KEY, "--gossip-listen", "127.0.0.1:0", "--dns-listen", "127.0.0.1:0"];
    let node = Start::new(&context, "node").args(args).secret()?.spawn().await?;
    node.ready().await?;
    let (seed, port) = (gossip_address(&node.process).await?, upstream.address.port());
    let labels = format!("service:shop:{port},prometheus:node");
    let args = ["--gossip-seeds", &seed, "--discovery-ttl", "3s", "--labels", &labels];
    let (agent, _) = member(&context, "far", KEY, &args).await?;

    wait_for_ports(&node.api, "shop", &[port]).await?;
    wait_for_records(listener(&node.process).await?, "far.node.roo", &["127.0.0.1"]).await?;
    node.route("shop.test:http", "http://shop.service.roo").await?;
    let address = upstream.address.to_string();
    for (path, part) in [
        ("/v1/resolve?label=prometheus:node", "far"),
        ("/registry/list", &address),
        ("/roo/v1/services/shop", &address),
        ("/roo/v1/sd/prometheus", "127.0.0.1:9100"),
        ("/metrics", r#"roo_gossip_members{state="alive"} 2"#),
    ] {
        until(path, async || {
            let text = node.api.get(path).await?.text();
            ensure!(text.contains(part), "{text}");
            Ok(())
        })
        .await?;
    }
    until("the route works", async || {
        let answer = send(node.http, request(Method::GET, "shop.test", "/", "")).await?;
        ensure!(answer.text() == "found", "{answer:?}");
        Ok(())
    })
    .await?;

    // The cluster's records travel the other way.
    let put = node.api.call(Method::PUT, "/roo/v1/services/db/1", r#"{"address":"127.0.0.1:5432"}"#).await?;
    ensure!(put.status == 200, "{}", put.text());
    wait_for_ports(&agent.api, "db", &[5432]).await?;
    ensure!(node.api.call(Method::DELETE, "/roo/v1/services/db/1", "").await?.status == 200);
    wait_for_ports(&agent.api, "db", &[]).await?;

    let mut monitor = Client::open(&node.api, "/etcd/monitor?monitor=shop").await?;
    agent.process.signal("STOP").await?;
    while monitor.next().await?["body"]["key_event"] != "EXPIRE" {}
    wait_for_ports(&node.api, "shop", &[]).await?;
    agent.process.signal("CONT").await?;
    wait_for_ports(&node.api, "shop", &[port]).await?;

    let anonymous = Api { token: None, ..node.api.clone() };
    for path in ["/registry/perform_update", "/registry/perform_udpate", "/perform_update", "/perform_udpate"] {
        for method in [Method::GET, Method::POST] {
            ensure!(anonymous.call(method.clone(), path, "").await?.status == 401, "{method} {path}");
            let answer = node.api.call(method, path, "").await?.json()?;
            ensure!(answer["ok"] == true && answer["members"]["alive"].as_u64() > Some(0), "{path}: {answer}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_peer_without_the_key_learns_nothing_and_changes_nothing() -> Result<()> {
    let context = Context::new();
    let web_server = TcpListener::bind("127.0.0.1:0").await?;
    let not_a_member = web_server.local_addr()?.to_string();
    let (agent, address) =
        member(&context, "one", KEY, &[&ON_REQUEST[..], &["--gossip-seeds", &not_a_member]].concat()).await?;
    let args = [&ON_REQUEST[..], &["--gossip-seeds", &address]].concat();
    let (stranger, _) = member(&context, "two", "a key with a typing error", &args).await?;
    register(&agent.api, "shop", "127.0.0.1:9001").await?;
    register(&stranger.api, "other", "127.0.0.1:9002").await?;

    let answer = round(&stranger.api).await?;
    ensure!(answer.to_string().contains("set the same --gossip-key"), "{answer}");

    let received = async {
        let (mut stream, mut bytes) = (web_server.accept().await?.0, Vec::new());
        stream.write_all(b"HTTP/1.1 400 ").await?;
        stream.read_to_end(&mut bytes).await?;
        anyhow::Ok(bytes)
    };
    let (answer, received) = tokio::try_join!(round(&agent.api), received)?;
    ensure!(received.is_empty() && answer.to_string().contains("does not speak"), "{answer} {received:?}");

    let (mut stream, mut bytes) = (TcpStream::connect(address.parse::<SocketAddr>()?).await?, Vec::new());
    stream.write_all(b"GET /registry/list HTTP/1.1\r\n\r\n").await?;
    stream.read_to_end(&mut bytes).await?;
    let text = String::from_utf8_lossy(&bytes);
    ensure!(text.contains("does not speak Roo's gossip protocol") && !text.contains("shop"), "{text}");

    for (api, name) in [(&agent.api, "shop"), (&stranger.api, "other")] {
        ensure!(api.get("/etcd/services").await?.json()? == json!({ "services": [name] }));
    }
    let (friend, _) = member(&context, "three", KEY, &args).await?;
    converge(&[friend], 1, 1).await?;

    let mut command = Agent::command(&context, &roo_bin());
    let output = command.args(["agent", "--listen", "off", "--gossip-seeds", &address]).output().await?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(2) && error.contains("gossip needs --gossip-key"), "{error}");
    Ok(())
}

#[tokio::test]
async fn a_host_that_is_also_on_the_nats_bus_stays() -> Result<()> {
    let context = Context::new();
    let nats = Nats::new(&context, &[])?;
    let (_server, url) = (nats.start().await?, nats.url());
    let (near, seed) = member(&context, "near", KEY, &[&ON_REQUEST[..], &["--nats-url", &url]].concat()).await?;
    let args = [&ON_REQUEST[..], &["--gossip-seeds", &seed, "--labels", "service:shop:9001"]].concat();
    let (far, _) = member(&context, "far", KEY, &args).await?;
    round(&far.api).await?;
    let mut old = OldDaemon::connect(&nats).await?;
    until("the bus works", async || {
        old.announce("hi", "old", json!(["zone:a"])).await?;
        ensure!(near.api.get("/v1/resolve?label=zone:a").await?.json()? == json!(["old"]));
        Ok(())
    })
    .await?;

    let mut monitor = Client::open(&near.api, "/etcd/monitor?monitor=shop").await?;
    old.announce("hi", "far", json!(["service:shop:9001"])).await?;
    old.announce("hi", "old", json!(["service:shop:9002"])).await?;
    monitor.expect("PUT", &[9001, 9002]).await
}

//! The most expensive frames and label sets, sent to processes with a memory cap.

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use http::Method;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::{Agent, open, put_host, refusals, wait_for_ports};
use crate::lobby::nats_server::{Nats, OldDaemon};
use crate::support::api::Api;
use crate::support::cluster::Start;
use crate::support::context::{Context, roo_bin};
use crate::support::process::Process;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const MEMORY_CAP: &str = "--data=1073741824";
/// The unit of CPU time in `/proc`.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// Starts an agent without a cluster under the memory cap.
pub(super) async fn capped_agent(context: &Context, args: &[&str]) -> Result<Agent> {
    let mut command = Agent::command(context, Path::new("/usr/bin/prlimit"));
    command
        .arg(MEMORY_CAP)
        .arg(roo_bin())
        .args(["agent", "--listen", "127.0.0.1:0", "--hostname", "capped"])
        .args(args);
    Agent::spawn(command, &context.path("capped.log")).await
}

fn proc_file(process: &Process, name: &str) -> Result<String> {
    Ok(std::fs::read_to_string(format!("/proc/{}/{name}", process.id().context("the process has ended")?))?)
}

/// The most memory that the process has had, in MiB.
pub(super) fn peak_mib(process: &Process) -> Result<u64> {
    let status = proc_file(process, "status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
    Ok(line.trim_end_matches("kB").trim().parse::<u64>()? >> 10)
}

fn cpu_time(process: &Process) -> Result<Duration> {
    let stat = proc_file(process, "stat")?;
    let ticks = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
    Ok(CLOCK_TICK * ticks.map(str::parse::<u32>).sum::<Result<u32, _>>()?)
}

/// The CPU time that the agent takes to refuse and to delete `count` labels.
async fn cost_of_labels(agent: &Agent, count: usize) -> Result<Duration> {
    let labels: String = (0..count).map(|number| format!("service:s{number}\n")).collect();
    let before = cpu_time(&agent.process)?;

    let answer = agent.api.call(Method::POST, "/v1/labels", labels.clone()).await?;
    ensure!(answer.status == 400 && answer.text().contains("the limit is 256"), "{answer:?}");
    ensure!(agent.api.call(Method::DELETE, "/v1/labels", labels).await?.status == 200);

    Ok(cpu_time(&agent.process)? - before)
}

#[tokio::test]
async fn too_many_labels_or_prefixes_are_refused_at_once() -> Result<()> {
    let context = Context::new();
    let agent = capped_agent(&context, &[]).await?;

    // If the cost grew with the square of a list's length, the long list would cost 32 times as much as the short lists.
    let mut short_lists = Duration::ZERO;
    for _ in 0..32 {
        short_lists += cost_of_labels(&agent, 1000).await?;
    }
    let long_list = cost_of_labels(&agent, 32_000).await?;
    ensure!(long_list <= 5 * (short_lists + CLOCK_TICK), "{long_list:?} of CPU time against {short_lists:?}");

    let prefixes: String = (0..257).map(|number| format!("{number},")).collect();
    ensure!(agent.api.get(&format!("/v1/discoveries?prefixes={prefixes}")).await?.status == 400);
    Ok(())
}

#[tokio::test]
async fn the_frames_of_an_agent_have_the_limits_of_requests() -> Result<()> {
    let context = Context::new();
    let start = Start::new(&context, "node").secret()?;
    let node = start.under(["prlimit", MEMORY_CAP].map(str::to_owned)).spawn().await?;
    node.ready().await?;
    let before = peak_mib(&node.process)?;
    let numbers = |count: usize| (0..count).map(|number| number.to_string()).collect::<Vec<_>>();
    let event =
        |body: String, services| json!({ "publish": { "event_type": "t", "event_body": body, "services": services } });
    let metadata: serde_json::Map<_, _> = numbers(20_000).into_iter().map(|name| (name, json!(""))).collect();
    let instance =
        json!({ "service": "a", "id": "1", "address": "127.0.0.1:1", "source": "api", "metadata": metadata });
    let mut socket = open(&node.api, "/roo/v1/agent").await?;
    for (message, expected) in [
        (put_host("box", &numbers(30_000)), "more than 256 labels"),
        (json!({ "put": { "record": { "instance": instance }, "ttl": 5 } }), "more than 64 pairs"),
        (event("x".repeat(70_000), numbers(1)), "at most 65536 bytes"),
        (event(String::new(), numbers(257)), "the limit is 256"),
        (json!("x".repeat(300_000)), "invalid message"),
    ] {
        let errors = refusals(&mut socket, [message]).await?;
        ensure!(errors.len() == 1 && errors[0].len() < 1000 && errors[0].contains(expected), "{errors:?}");
    }
    let largest: Vec<String> = (0..256).map(|number| format!("{number:\"<512}")).collect();
    ensure!(refusals(&mut socket, [put_host("box", &largest)]).await?.is_empty());
    ensure!(refusals(&mut socket, [json!("x".repeat(330_000))]).await.is_err(), "an oversized frame was read");
    let mut reader = open(&Api { token: None, ..node.api.clone() }, "/roo/v1/agent").await?;
    ensure!(refusals(&mut reader, [json!("x".repeat(40_000))]).await.is_err(), "an oversized frame was read");
    let grown = peak_mib(&node.process)? - before;
    ensure!(grown < 32, "{grown} MiB");
    Ok(())
}

#[tokio::test]
async fn a_hound_dog_client_that_sends_pings_and_never_reads_is_dropped() -> Result<()> {
    let context = Context::new();
    let agent = capped_agent(&context, &["--discovery-ttl", "2s"]).await?;
    let mut socket = open(&agent.api, "/etcd/register?service=a&ip=127.0.0.1&port=1").await?;
    let pings = [&[0x89, 0x80 | 125, 0, 0, 0, 0][..], &[0; 125]].concat().repeat(8000);
    let mut sent = 0;
    while socket.get_mut().write_all(&pings).await.is_ok() {
        sent += 1;
        ensure!(sent < 64, "the agent has buffered pongs for {sent} MiB of pings");
    }
    wait_for_ports(&agent.api, "a", &[]).await
}

#[tokio::test]
async fn hosts_from_nats_take_a_limited_amount_of_memory() -> Result<()> {
    let context = Context::new();
    let nats = Nats::new(&context, &[])?;
    let _server = nats.start().await?;
    let agent = capped_agent(&context, &["--nats-url", &nats.url(), "--discovery-ttl", "1h"]).await?;
    let (mut bus, before) = (OldDaemon::publisher(&nats).await?, peak_mib(&agent.process)?);
    let labels = json!((0..256).map(|number| format!("{number:0512}")).collect::<Vec<_>>()).to_string();
    // In batches, each with a marker that shows when it has been read.
    for batch in 0..16 {
        for number in 0..40 {
            let host =
                format!(r#"{{"discovery":{{"hostname":"h{batch}-{number}","labels":{labels}}},"message":"hi"}}"#);
            bus.publish(host.as_bytes()).await?;
        }
        until("the batch is read", async || {
            bus.announce("hi", "marker", json!([format!("service:marker:{}", batch + 1)])).await?;
            let listed = agent.api.get("/etcd/services/marker").await?.json()?;
            ensure!(super::ports_of(&listed) == [batch + 1], "{listed}");
            Ok(())
        })
        .await?;
    }
    let hosts = agent.api.get(&format!("/v1/resolve?label={:0512}", 0)).await?.json()?;
    let (kept, grown) = (hosts.as_array().map_or(0, Vec::len), peak_mib(&agent.process)? - before);
    ensure!((400..470).contains(&kept) && grown < 128, "{kept} hosts take {grown} MiB");
    Ok(())
}

#[tokio::test]
async fn service_labels_count_towards_the_limit_of_an_agent() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").secret()?.spawn().await?;
    node.ready().await?;
    let labels: Vec<String> = (0..250).map(|number| format!("service:s{number}")).collect();
    let mut socket = open(&node.api, "/roo/v1/agent").await?;
    for number in 0..=40 {
        let errors = refusals(&mut socket, [put_host(&format!("box{number}"), &labels)]).await?;
        ensure!(errors.iter().any(|error| error.contains("at most 10000")) == (number == 40), "{number}: {errors:?}");
    }
    let errors = refusals(&mut socket, [put_host("box0", &labels[..100]), put_host("box40", &labels[..150])]).await?;
    ensure!(errors.is_empty(), "{errors:?}");
    Ok(())
}

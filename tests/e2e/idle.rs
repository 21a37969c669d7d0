//! An idle single node wakes rarely, counted by the voluntary context switches of its threads.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use http::Method;

use crate::support::api::{request, send};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// One quiet period is enough, so the end of the start and a busy machine only delay the test.
const PERIOD: Duration = Duration::from_secs(8);

/// The most wake-ups per second of all threads whose name starts so. A tick takes two, because of Tokio's timer wheel.
const LIMITS: [(&str, f64); 4] = [("sled-io", 1.0), ("roo-proxy", 2.0), ("roo-kv", 3.75), ("", 12.0)];

/// The name and the count of each thread, by its ID.
type Switches = BTreeMap<u32, (String, u64)>;

fn switches(process: u32) -> Result<Switches> {
    let mut threads = Switches::new();
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        // A thread may have ended.
        let Ok(status) = fs::read_to_string(thread?.path().join("status")) else { continue };
        let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);

        let id = field("Pid:").context("no ID")?.parse()?;
        let name = field("Name:").context("no name")?.to_owned();
        let count = field("voluntary_ctxt_switches:").context("no count")?.parse()?;
        threads.insert(id, (name, count));
    }
    Ok(threads)
}

fn wake_ups(before: &Switches, after: &Switches, prefix: &str) -> u64 {
    let threads = after.iter().filter(|(_, (name, _))| name.starts_with(prefix));
    threads.map(|(id, (_, count))| count - before.get(id).map_or(0, |(_, count)| *count)).sum()
}

#[tokio::test]
async fn an_idle_single_node_wakes_rarely() -> Result<()> {
    let context = Context::new();
    let start = Start::new(&context, "node").environment("TOKIO_WORKER_THREADS", "2");
    let node = start.spawn().await?;
    node.ready().await?;
    let upstream = Upstream::saying("idle").await?;
    node.route("idle.localhost:http", &upstream.url()).await?;
    wait_until_asleep(&node, &LIMITS).await
}

#[tokio::test]
async fn an_application_that_is_down_does_not_keep_the_node_awake() -> Result<()> {
    let context = Context::new();
    let start = Start::new(&context, "node").environment("TOKIO_WORKER_THREADS", "2");
    let node = start.spawn().await?;
    node.ready().await?;
    node.route("down.localhost:http", r#"{"to": "127.0.0.1:1", "fail_fast": true}"#).await?;
    assert_eq!(send(node.http, request(Method::GET, "down.localhost", "/", "")).await?.status, 502);

    // The tests of the application cost a few wake-ups of the worker.
    wait_until_asleep(&node, &[("roo-proxy", 8.0)]).await
}

async fn wait_until_asleep(node: &Node, limits: &[(&str, f64)]) -> Result<()> {
    let process = node.process.id().context("the node has exited")?;

    until("the node wakes rarely", async || {
        let began = Instant::now();
        let before = switches(process)?;
        tokio::time::sleep(PERIOD).await;
        let after = switches(process)?;
        let seconds = began.elapsed().as_secs_f64();

        for (prefix, limit) in limits {
            let rate = wake_ups(&before, &after, prefix) as f64 / seconds;
            ensure!(rate <= *limit, "the threads `{prefix}*` wake {rate:.1} times a second, expected at most {limit}");
        }
        Ok(())
    })
    .await
}

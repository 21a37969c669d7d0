//! What many names cost a cluster: a node that joins, and a scrape of the metrics.

use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use tokio::time::Instant;

use super::{answers, name, wait_for_all};
use crate::machine::{self, MIB};
use crate::support::api::Api;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::https::Https;
use crate::table::Table;

pub fn table() -> Table {
    Table::new([
        "names",
        "backup, MiB",
        "a new node serves them, s",
        "its memory, MiB",
        "`/metrics`, MiB",
        "scrape, ms",
    ])
}

/// The row for the node at `api` and `raft`, which has `count` names with certificates from `roots`.
pub async fn measure(
    context: &Context,
    (api, raft): (&Api, SocketAddr),
    roots: &str,
    count: usize,
) -> Result<[String; 6]> {
    let began = Instant::now();
    let metrics = api.get("/metrics").await?.body.len();
    let scrape = began.elapsed();
    let backup = api.get("/roo/v1/backup").await?;
    anyhow::ensure!(backup.status == 200, "no backup: {}", backup.text());

    let start = Start::new(context, &format!("joins-{count}")).secret()?.args(["--peers", &raft.to_string()]);
    let began = Instant::now();
    let node = start.spawn().await?;
    wait_for_all(&node, count).await?;
    answers(&Https::trusting(roots)?, node.https, &name(count - 1), began).await?;
    let join = began.elapsed();
    let memory = machine::memory(node.process.id().context("the node has ended")?)?;
    Ok([
        count.to_string(),
        format!("{:.1}", backup.body.len() as f64 / MIB),
        format!("{:.2}", join.as_secs_f64()),
        format!("{:.0}", memory as f64 / MIB),
        format!("{:.1}", metrics as f64 / MIB),
        format!("{:.0}", scrape.as_secs_f64() * 1e3),
    ])
}

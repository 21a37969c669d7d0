//! What a cluster of three does in time: a route that becomes live everywhere, and beside etcd the leader stopped and lost.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use http::Method;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::etcd;
use crate::options::Options;
use crate::series::Series;
use crate::server::Server;
use crate::store::{Dialect, Store};
use crate::support::Result;
use crate::support::api::{request, send};
use crate::support::cluster::{Cluster, Node};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::table::Table;

/// Routes written in each round.
const ROUTES_PER_ROUND: usize = 10;
/// Leaders killed in each round: a hundred in the usual five.
const KILLS_PER_ROUND: usize = 20;
/// A figure beyond this is a failure.
const PATIENCE: Duration = Duration::from_secs(30);
/// etcd keeps a write waiting for seven seconds that it has passed to a leader who is gone.
const ETCD_ATTEMPT: Duration = Duration::from_millis(50);

/// Runs the part; gives its section of the report.
pub async fn run(options: &Options) -> Result<String> {
    let mut live = Series::default();
    let mut handover = Series::default();
    let mut failover = Series::default();
    let (mut etcd_handover, mut etcd_failover) = (Series::default(), Series::default());
    let kills = if options.quick { 1 } else { KILLS_PER_ROUND };
    for round in 0..options.rounds {
        let context = Context::new();
        let mut cluster = Cluster::start(&context, 3, &[]).await?;
        let upstream = Upstream::saying("live").await?;
        for k in 0..ROUTES_PER_ROUND {
            let host = format!("live-{round}-{k}.localhost");
            live.push(route_live(&cluster.nodes, &host, &upstream.url()).await?);
        }
        handover.push(leader_stopped(&mut cluster).await?);
        for _ in 0..kills {
            failover.push(leader_lost(&mut cluster).await?);
        }
        drop(cluster);
        etcd_handover.push(etcd_leader_stopped().await?);
        etcd_failover.push(etcd_leader_lost().await?);
        eprintln!("cluster, round {}: route live {live}, stopped {handover}, lost {failover}", round + 1);
    }
    let mut table = Table::new(["", "Roo: median", "p99", "highest", "etcd: median", "highest"]);
    let mut row = |what: &str, roo: &Series, etcd: Option<&Series>| {
        let cell = |figure: Option<f64>| figure.map_or("–".to_owned(), |figure| format!("{figure:.1}"));
        let [median, p99, highest] = [roo.median(), roo.p99(), roo.highest()].map(Some).map(cell);
        table.row([
            what.to_owned(),
            median,
            p99,
            highest,
            cell(etcd.map(Series::median)),
            cell(etcd.map(Series::highest)),
        ]);
    };
    row("`PUT` of a route until all three nodes serve it", &live, None);
    row("the leader stopped by SIGTERM: longest wait of a writer at another node", &handover, Some(&etcd_handover));
    row("kill -9 of the leader until the next write is acknowledged", &failover, Some(&etcd_failover));
    Ok(format!(
        "### Cluster\n\nThree nodes on loopback, in milliseconds. In each round {kills} leaders of Roo are killed, and one of etcd, \
         which has its default timeouts and whose client asks again after {} ms.\n\n{table}",
        ETCD_ATTEMPT.as_millis()
    ))
}

/// A new cluster of etcd without its leader, that one, and where another node is asked.
async fn etcd_led(context: &Context) -> Result<(Store, Server, SocketAddr)> {
    let mut store = etcd::cluster::<3>(context)?;
    let leader = store.leader().await?;
    let at = store.members.iter().position(|member| member.address == leader).context("no leader")?;
    let leader = store.members.remove(at).server;
    let other = store.members[0].address;
    etcd_write(other).await?;
    Ok((store, leader, other))
}

/// Writes until it is acknowledged.
async fn etcd_write(address: SocketAddr) -> Result<()> {
    let begin = Instant::now();
    while !matches!(tokio::time::timeout(ETCD_ATTEMPT, Dialect::Etcd.put(address, "key")).await, Ok(Ok(()))) {
        ensure!(begin.elapsed() < PATIENCE, "no write of etcd succeeds");
    }
    Ok(())
}

/// As [`leader_stopped`].
async fn etcd_leader_stopped() -> Result<f64> {
    let context = Context::new();
    let (_others, mut leader, other) = etcd_led(&context).await?;
    longest_write(|| etcd_write(other), leader.stop()).await
}

/// As [`leader_lost`].
async fn etcd_leader_lost() -> Result<f64> {
    let context = Context::new();
    let (_others, mut leader, other) = etcd_led(&context).await?;
    leader.kill().await?;
    let begin = Instant::now();
    etcd_write(other).await?;
    Ok(begin.elapsed().as_secs_f64() * 1000.0)
}

/// Writes, one after the other, until `event` is over: the longest that one has taken, in milliseconds.
async fn longest_write<W: Future<Output = Result<()>>>(
    write: impl Fn() -> W,
    event: impl Future<Output = Result<()>>,
) -> Result<f64> {
    let over = CancellationToken::new();
    let writer = async {
        let mut longest = Duration::ZERO;
        while !over.is_cancelled() {
            let begin = Instant::now();
            write().await?;
            longest = longest.max(begin.elapsed());
        }
        anyhow::Ok(longest.as_secs_f64() * 1000.0)
    };
    let event = async { event.await.map(|()| over.cancel()) };
    Ok(tokio::try_join!(writer, event)?.0)
}

/// Milliseconds from the begin of the write until every node serves the route.
pub async fn route_live(nodes: &[Node], host: &str, url: &str) -> Result<f64> {
    let begin = Instant::now();
    nodes[0].route(&format!("{host}:http"), url).await?;
    for node in nodes {
        while !serves(node.http, host).await? {
            ensure!(begin.elapsed() < PATIENCE, "{host} is not live on {}", node.http);
        }
    }
    Ok(begin.elapsed().as_secs_f64() * 1000.0)
}

pub async fn serves(address: SocketAddr, host: &str) -> Result<bool> {
    Ok(send(address, request(Method::GET, host, "/", "")).await?.status == 200)
}

/// Stops the leader while a client writes at another node, one write after the other: its longest wait, in
/// milliseconds. Then the node is started again.
async fn leader_stopped(cluster: &mut Cluster) -> Result<f64> {
    let leader = cluster.leader().await?;
    let other = cluster.nodes[(leader + 1) % 3].api.clone();
    let longest = longest_write(|| other.put("during", "x"), cluster.nodes[leader].stop()).await?;
    cluster.nodes[leader] = cluster.starts[leader].spawn().await?;
    cluster.formed().await?;
    Ok(longest)
}

/// Milliseconds from the kill of the leader until a write through another node is acknowledged. Then the node is
/// started again.
async fn leader_lost(cluster: &mut Cluster) -> Result<f64> {
    let leader = cluster.leader().await?;
    let other = cluster.nodes[(leader + 1) % 3].api.clone();
    other.put("before", "x").await?;
    cluster.nodes[leader].process.kill().await?;
    let begin = Instant::now();
    while let Err(error) = other.put("after", "x").await {
        ensure!(begin.elapsed() < PATIENCE, "no write succeeds: {error:#}");
    }
    let waited = begin.elapsed();
    other.value("after").await?.context("the write is gone")?;
    cluster.nodes[leader] = cluster.starts[leader].spawn().await?;
    cluster.formed().await?;
    Ok(waited.as_secs_f64() * 1000.0)
}

//! Three voters with a growing number of learners: what the cluster costs idle, per write and per call to all nodes.

mod usage;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::client::{self, Action};
use crate::cluster::{route_live, serves};
use crate::machine::{self, MIB};
use crate::options::Options;
use crate::series::Series;
use crate::store::Dialect;
use crate::support::cluster::{Node, Start, formed, free_addresses};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::table::Table;
use usage::{Usage, Window};

const VOTERS: u8 = 3;
const LEARNERS: usize = 50;
const QUICK_LEARNERS: usize = 2;
const WRITERS: usize = 64;
const ROUTES: usize = 20;

/// Whole periods of the nodes' 1.5 s health checks of each other.
const WINDOW: Duration = Duration::from_secs(6);
const QUICK_WINDOW: Duration = Duration::from_millis(1500);
/// Each node connects to a new one at its next health check. Those handshakes are no idle cost.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);
/// Keeps single writes from sharing a Raft message.
const WRITE_PAUSE: Duration = Duration::from_millis(20);

const LIMITED_HOST: &str = "limited.localhost";
/// At most this many nodes get requests under the cluster-wide rate limit.
const REPORTERS: usize = 5;
/// How often such a node reports to every other one.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The figures for one size of the cluster, by their names.
type Column = Vec<(&'static str, String)>;

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let most = options.learners.unwrap_or(if options.quick { QUICK_LEARNERS } else { LEARNERS });
    let upstream = Upstream::saying("live").await?;
    let mut sizes = vec![0, most / 2, most];
    sizes.dedup();
    let mut columns = Vec::new();
    for learners in &sizes {
        // A new cluster for each size, so that earlier writes do not count as memory.
        let context = Context::new();
        let nodes = start_cluster(&context, *learners, &upstream).await?;
        let column = Stage::new(options, &nodes, &upstream).await?.measure().await?;
        eprintln!("{learners} learners: {column:?}");
        columns.push(column);
    }
    let mut table = Table::new(["learners".to_owned()].into_iter().chain(sizes.iter().map(usize::to_string)));
    for (row, (name, _)) in columns[0].iter().enumerate() {
        table.row([(*name).to_owned()].into_iter().chain(columns.iter().map(|column| column[row].1.clone())));
    }
    Ok(format!(
        "\n### {VOTERS} voters and up to {most} learners\n\nAll nodes share this machine's cores and disk. \"Other\" is the mean of the nodes \
         that do not lead. Bytes are the TCP payload sent to other nodes. Costs per operation exclude the idle cost. A call is one rate \
         limit report from one node to one other. etcd 3.4 takes one learner at most.\n\n{table}"
    ))
}

/// The voters and then the learners, with a route for [`LIMITED_HOST`].
async fn start_cluster(context: &Context, learners: usize, upstream: &Upstream) -> Result<Vec<Node>> {
    let addresses = free_addresses(VOTERS)?;
    let peers = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let start = |k: usize| {
        anyhow::Ok(Start::new(context, &format!("node-{k}")).secret()?.args(["--peers", &peers, "--voters-max", "3"]))
    };
    let mut nodes = Vec::new();
    for (k, address) in addresses.iter().enumerate() {
        nodes.push(start(k)?.raft(*address).spawn().await?);
    }
    formed(&nodes).await?;
    let limit = json!({ "rate": "1000/s", "burst": 1000, "scope": "cluster" });
    let route = json!({ "to": [upstream.url()], "rate_limit": limit }).to_string();
    until("the route is accepted", async || nodes[0].route(&format!("{LIMITED_HOST}:http"), &route).await).await?;
    for _ in 0..learners {
        let node = start(nodes.len())?.spawn().await?;
        node.ready().await?;
        nodes.push(node);
    }
    Ok(nodes)
}

/// A cluster of one size.
struct Stage<'a> {
    options: &'a Options,
    nodes: &'a [Node],
    upstream: &'a Upstream,
    leader: usize,
    term: u64,
    window: Duration,
}

impl<'a> Stage<'a> {
    /// Waits until all nodes have applied the same entries.
    async fn new(options: &'a Options, nodes: &'a [Node], upstream: &'a Upstream) -> Result<Self> {
        let settled = until("all nodes have caught up", async || {
            let mut all = Vec::new();
            for node in nodes {
                all.push(node.api.status().await?);
            }
            ensure!(all.iter().all(|status| status["applied"] == all[0]["applied"]), "they differ");
            let leader = all.iter().position(|status| status["role"] == "leader").context("no leader")?;
            let learners = all.iter().filter(|status| status["role"] == "learner").count();
            ensure!(learners + usize::from(VOTERS) == nodes.len(), "{learners} learners");
            Ok((leader, all[leader]["term"].as_u64().context("no term")?))
        });
        let (leader, term) = settled.await?;
        let window = if options.quick { QUICK_WINDOW } else { WINDOW };
        sleep(CONNECT_WITHIN).await;
        Ok(Self { options, nodes, upstream, leader, term, window })
    }

    async fn measure(&self) -> Result<Column> {
        let (idle, _) = Window::of(self.nodes, self.repeat(self.window, async || Ok(()))).await?;
        let (leader_idle, other_idle) = self.leader_and_other(&idle.rates());
        let (leader_memory, other_memory) = self.memory()?;

        let api = &self.nodes[self.leader].api;
        let writes = self.repeat(WRITE_PAUSE, async || api.put("single", client::value()).await);
        let (window, writes) = Window::of(self.nodes, writes).await?;
        let (leader_write, other_write) = self.leader_and_other(&window.per_operation(&idle, writes));

        let call = self.rate_limit_reports(&idle).await?;
        let (mut live, mut chart) = (Series::default(), Series::default());
        for k in 0..if self.options.quick { 2 } else { ROUTES } {
            let host = format!("live-{k}.localhost");
            live.push(route_live(self.nodes, &host, &self.upstream.url()).await?);
            chart.push(self.chart_millis().await?);
        }
        let (rates, window, writes) = self.saturate().await?;
        let (leader_batched, _) = self.leader_and_other(&window.per_operation(&idle, writes));
        let elections = api.status().await?["term"].as_u64().context("no term")? - self.term;

        let percent = |usage: Usage| format!("{:.2}", usage.cpu_seconds * 100.0);
        let micros = |usage: Usage| format!("{:.0}", usage.cpu_seconds * 1e6);
        let bytes = |usage: Usage| format!("{:.0}", usage.sent_bytes);
        Ok(vec![
            ("idle, % of a core: leader", percent(leader_idle)),
            ("idle, % of a core: other", percent(other_idle)),
            ("idle, bytes/s: leader", bytes(leader_idle)),
            ("idle, bytes/s: other", bytes(other_idle)),
            ("anonymous memory, MiB: leader", format!("{leader_memory:.1}")),
            ("anonymous memory, MiB: other", format!("{other_memory:.1}")),
            ("a single write, CPU µs: leader", micros(leader_write)),
            ("a single write, CPU µs: other", micros(other_write)),
            ("a single write, bytes: leader", bytes(leader_write)),
            ("64 writers, writes/s", format!("{:.0}", rates.median())),
            ("64 writers, CPU µs per write: leader", micros(leader_batched)),
            ("64 writers, bytes per write: leader", bytes(leader_batched)),
            ("a route until all nodes serve it, ms", live.to_string()),
            ("a call, CPU µs of both nodes", micros(call)),
            ("a call, bytes in both directions", bytes(call)),
            ("the dashboard's chart from all nodes, ms", chart.to_string()),
            ("new Raft terms meanwhile", elections.to_string()),
        ])
    }

    /// Runs `step` once per `period` for one window, and returns how often.
    async fn repeat(&self, period: Duration, step: impl AsyncFn() -> Result<()>) -> Result<f64> {
        let (end, mut count) = (Instant::now() + self.window, 0.0);
        while Instant::now() < end {
            let next = Instant::now() + period;
            step().await?;
            count += 1.0;
            tokio::time::sleep_until(next).await;
        }
        Ok(count)
    }

    fn leader_and_other(&self, usage: &[Usage]) -> (Usage, Usage) {
        let leader = usage[self.leader];
        (leader, sum(usage).minus(leader).times(1.0 / (usage.len() - 1) as f64))
    }

    /// MiB of the leader, and of the others on average.
    fn memory(&self) -> Result<(f64, f64)> {
        let mib =
            |node: &Node| Ok(machine::anonymous_memory(node.process.id().context("a node has ended")?)? as f64 / MIB);
        let all: Vec<f64> = self.nodes.iter().map(mib).collect::<Result<_>>()?;
        Ok((all[self.leader], (all.iter().sum::<f64>() - all[self.leader]) / (all.len() - 1) as f64))
    }

    /// The cost of one call. The same requests to a route without a limit are subtracted.
    async fn rate_limit_reports(&self, idle: &Window) -> Result<Usage> {
        let reporters = &self.nodes[self.nodes.len().saturating_sub(REPORTERS)..];
        let unlimited = "unlimited.localhost";
        route_live(self.nodes, unlimited, &self.upstream.url()).await?;
        let cost = async |host: &str| {
            // A node reports only if it has had a request since its last report.
            let requests = self.repeat(REPORT_INTERVAL / 2, async || {
                for node in reporters {
                    ensure!(serves(node.http, host).await?, "{host} is not served");
                }
                Ok(())
            });
            let (window, rounds) = Window::of(self.nodes, requests).await?;
            let reports = self.window.div_duration_f64(REPORT_INTERVAL).min(rounds);
            let calls = reports * (reporters.len() * (self.nodes.len() - 1)) as f64;
            anyhow::Ok(sum(&window.per_operation(idle, calls)))
        };
        Ok(cost(LIMITED_HOST).await?.minus(cost(unlimited).await?))
    }

    /// How long the last node takes to collect the traffic of all nodes.
    async fn chart_millis(&self) -> Result<f64> {
        let began = Instant::now();
        let response = self.nodes[self.nodes.len() - 1].api.get("/roo/v1/traffic").await?;
        let millis = began.elapsed().as_secs_f64() * 1e3;
        ensure!(
            response.json()?["nodes"]["answered"] == self.nodes.len(),
            "not all nodes responded: {}",
            response.text()
        );
        Ok(millis)
    }

    /// Writes as fast as possible: the rate of each round, the usage, and the number of writes.
    async fn saturate(&self) -> Result<(Series, Window, f64)> {
        let voters: Vec<SocketAddr> = self.nodes[..VOTERS.into()].iter().map(|node| node.api.address).collect();
        let dialect = Dialect::Roo { token: self.nodes[0].api.token.clone().context("no token")? };
        let mut rates = Series::default();
        let rounds = async {
            let mut writes = 0.0;
            for _ in 0..self.options.rounds {
                let done = client::run(Action::Write, WRITERS, &voters, &dialect, self.options.round()).await?;
                rates.push(done.per_second());
                writes += done.count();
            }
            // Learners lag behind the acknowledgements, and what they still receive belongs to these writes.
            route_live(self.nodes, "after.localhost", &self.upstream.url()).await?;
            Ok(writes)
        };
        let (window, writes) = Window::of(self.nodes, rounds).await?;
        Ok((rates, window, writes))
    }
}

fn sum(usage: &[Usage]) -> Usage {
    usage.iter().copied().fold(Usage::default(), Usage::plus)
}

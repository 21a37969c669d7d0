//! The CPU time of nodes and the bytes that they send to each other.

use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use crate::support::cluster::Node;
use crate::{cpu, program};

/// An amount of work, or such an amount per second or operation.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    pub cpu_seconds: f64,
    /// TCP payload on node-to-node connections, so with TLS and HTTP/2 framing.
    pub sent_bytes: f64,
}

impl Usage {
    pub fn times(self, factor: f64) -> Self {
        Self { cpu_seconds: self.cpu_seconds * factor, sent_bytes: self.sent_bytes * factor }
    }

    pub fn plus(self, other: Self) -> Self {
        Self { cpu_seconds: self.cpu_seconds + other.cpu_seconds, sent_bytes: self.sent_bytes + other.sent_bytes }
    }

    pub fn minus(self, other: Self) -> Self {
        self.plus(other.times(-1.0))
    }
}

/// The usage of each node while something ran.
pub struct Window {
    seconds: f64,
    nodes: Vec<Usage>,
}

impl Window {
    /// Runs `work`, and returns its result as well.
    pub async fn of<T>(nodes: &[Node], work: impl Future<Output = Result<T>>) -> Result<(Self, T)> {
        let (began, before) = (Instant::now(), totals(nodes)?);
        let result = work.await?;
        let (seconds, after) = (began.elapsed().as_secs_f64(), totals(nodes)?);
        let nodes = after.into_iter().zip(before).map(|(after, before)| after.minus(before)).collect();
        Ok((Self { seconds, nodes }, result))
    }

    /// The usage of each node per second.
    pub fn rates(&self) -> Vec<Usage> {
        self.nodes.iter().map(|usage| usage.times(1.0 / self.seconds)).collect()
    }

    /// The usage of each node for one of `count` operations, beyond that of an `idle` cluster.
    pub fn per_operation(&self, idle: &Self, count: f64) -> Vec<Usage> {
        let beyond = |(usage, idle): (&Usage, Usage)| usage.minus(idle.times(self.seconds)).times(1.0 / count);
        self.nodes.iter().zip(idle.rates()).map(beyond).collect()
    }
}

/// What each node has used since its start. Bytes of closed connections are missing; those between nodes stay open.
fn totals(nodes: &[Node]) -> Result<Vec<Usage>> {
    let pids: Vec<u32> =
        nodes.iter().map(|node| node.process.id().context("a node has ended")).collect::<Result<_>>()?;
    let times: Vec<f64> = pids.iter().map(|pid| Ok(cpu::of(*pid)?.as_secs_f64())).collect::<Result<_>>()?;
    let output = Command::new(program::path("ss")).arg("-tinpHO").output().context("ss")?;
    ensure!(output.status.success(), "ss: {}", String::from_utf8_lossy(&output.stderr));
    let rafts: Vec<String> = nodes.iter().map(|node| node.raft.to_string()).collect();
    let mut usage: Vec<Usage> = times.into_iter().map(|cpu_seconds| Usage { cpu_seconds, sent_bytes: 0.0 }).collect();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let number = |name: &str| line.split_once(name)?.1.split([' ', ',']).next()?.parse::<u64>().ok();
        let is_between_nodes = line.split_whitespace().skip(3).take(2).any(|end| rafts.iter().any(|raft| raft == end));
        let owner = pids.iter().position(|pid| number("pid=") == Some(u64::from(*pid)));
        if let Some(owner) = owner.filter(|_| is_between_nodes) {
            usage[owner].sent_bytes += number("bytes_sent:").unwrap_or(0) as f64;
        }
    }
    Ok(usage)
}

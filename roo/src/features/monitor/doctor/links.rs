//! The checks between each pair of nodes: reachability, MTU and clock skew.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use jiff::Timestamp;
use roo_kv::{CallError, NodeId, Peers, Status, Store};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::path::{self, Path};
use super::{Report, Results};
use crate::features::monitor::Monitor;
use crate::features::monitor::calls::{self, Node};
use crate::features::monitor::finding::{Finding, Severity};
use crate::model::check::Check;
use crate::store::clock;

pub(super) const CHECKS: [Check; 3] = [Check::Peers, Check::Mtu, Check::Clock];

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const CLOCK_READS: usize = 3;
const SKEW_WARNING_MS: u64 = 1000;
const SKEW_ERROR_MS: u64 = 60_000;
/// The start of 2026, before this release. A machine without a battery-backed clock starts in 1970.
const CLOCK_MIN: Timestamp = Timestamp::constant(1_767_225_600, 0);
const CLOCK_FIX: &str = "synchronize the machines' clocks with NTP, such as `timedatectl set-ntp true`; tokens, JWTs and \
                         certificates expire by them";
const CONCURRENT_PROBES: usize = 64;

/// How one node reaches another.
#[derive(Serialize, Deserialize)]
pub(super) struct Link {
    /// `None` for a configured peer of a node that is in no cluster yet.
    to: Option<NodeId>,
    address: String,
    path: Path,
    clock: Option<Result<Offset, CallError>>,
}

/// How far the other node's clock is ahead, in milliseconds.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Offset {
    ahead: i64,
    /// Half the round trip.
    uncertainty: u64,
}

impl Link {
    fn target(&self) -> String {
        match self.to {
            Some(id) => crate::features::monitor::identity::describe(id, &self.address),
            None => format!("the peer {}", self.address),
        }
    }

    fn subject(&self) -> String {
        self.to.map_or_else(|| self.address.clone(), |id| id.to_string())
    }

    /// The problem and its fix, if the other node cannot be called.
    fn failure(&self) -> Option<(String, &'static str)> {
        match (&self.path, &self.clock) {
            // The check `disk` reports that node.
            (_, Some(Err(error))) if error.stopped_store().is_some() => None,
            (Path::Unreachable { reason }, _) => Some((
                reason.clone(),
                "check that the node runs and that its Raft port is open; on Swarm, the machines must reach each other on \
                 UDP 4789 and on TCP and UDP 7946",
            )),
            (Path::Unresponsive, _) => Some((
                "it accepts connections but does not respond".to_owned(),
                "check whether the node is paused or overloaded, or its disk hangs; `roo doctor` on that node names a disk",
            )),
            (Path::Clear { .. }, Some(Err(error))) if !calls::is_unsupported(error) => Some((
                format!("its port is open, but calls fail: {error}"),
                "check that both nodes have the same secret, and read their logs",
            )),
            _ => None,
        }
    }

    fn mtu(&self) -> Option<u32> {
        match self.path {
            Path::Clear { mtu } | Path::BlackHole { mtu, .. } => Some(mtu).filter(|mtu| *mtu > 0),
            _ => None,
        }
    }
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, clock::TOPIC, |_, (): ()| async { clock::response() });
}

/// Probes the other members, or the configured peers while there are none.
pub(super) async fn probe_all(monitor: &Monitor) -> Vec<Link> {
    let status = monitor.store.status();
    let others = status.members.iter().filter(|member| member.id != status.node_id);
    let mut targets: Vec<_> = others.map(|member| (Some(member.id), member.address.clone())).collect();
    if status.members.is_empty() {
        targets.extend(configured(&monitor.settings.peers).await.into_iter().map(|address| (None, address)));
    }
    let probes: Vec<_> = targets.into_iter().map(|(to, address)| probe(&monitor.store, to, address)).collect();
    stream::iter(probes).buffered(CONCURRENT_PROBES).collect().await
}

async fn configured(peers: &Peers) -> Vec<String> {
    match peers {
        Peers::List(addresses) => addresses.clone(),
        Peers::Dns { name, port, resolver: None } => {
            let found = timeout(CALL_TIMEOUT, tokio::net::lookup_host((name.as_str(), *port))).await;
            found.ok().and_then(Result::ok).into_iter().flatten().map(|address| address.to_string()).collect()
        }
        Peers::Dns { name, port, resolver } => {
            let found = timeout(CALL_TIMEOUT, roo_acme::addresses_of(*resolver, name)).await;
            let found = found.ok().and_then(Result::ok).unwrap_or_default();
            found.into_iter().map(|ip| SocketAddr::new(ip, *port).to_string()).collect()
        }
        _ => Vec::new(),
    }
}

async fn probe(store: &Store, to: Option<NodeId>, address: String) -> Link {
    let (path, clock) = tokio::join!(path::probe(&address), async { Some(read_clock(store, to?).await) });
    Link { to, address, path, clock }
}

/// Takes the reading with the shortest round trip, as NTP does.
async fn read_clock(store: &Store, node: NodeId) -> Result<Offset, CallError> {
    let mut best = Offset { ahead: 0, uncertainty: u64::MAX };
    for _ in 0..CLOCK_READS {
        let (began, own) = (Instant::now(), Timestamp::now().as_millisecond());
        let other: i64 = calls::ask(store, node, clock::TOPIC, &(), CALL_TIMEOUT).await?;
        let uncertainty = (began.elapsed().as_millis() / 2) as u64;
        if uncertainty < best.uncertainty {
            best = Offset { ahead: other.saturating_sub(own).saturating_sub_unsigned(uncertainty), uncertainty };
        }
    }
    Ok(best)
}

pub(super) fn check(status: &Status, reports: &[(Node, Report)], results: &mut Results) {
    let links = || reports.iter().flat_map(|(from, report)| report.links.iter().map(move |link| (from, link)));
    results.findings.extend(reset_clock(&Node::own(status)));
    if links().next().is_none() {
        return CHECKS.into_iter().for_each(|check| results.skip(check, "there is no other node"));
    }
    if links().all(|(_, link)| link.mtu().is_none()) {
        results.skip(Check::Mtu, "no other node is reachable");
    }
    let mut by_target: BTreeMap<String, Vec<(&Node, &Link)>> = BTreeMap::new();
    links().for_each(|(from, link)| by_target.entry(link.subject()).or_default().push((from, link)));
    for links in by_target.values() {
        results.findings.extend(unreachable(links));
        results.findings.extend(black_hole(links));
    }
    results.findings.extend(different_mtus(links()));
    let own = reports.iter().find(|(node, _)| node.id == status.node_id);
    match own.and_then(|(node, report)| skews(node, &report.links)) {
        Some(findings) => results.findings.extend(findings),
        None => results.skip(Check::Clock, "no other node answers"),
    }
}

/// `links` lead to one node.
fn unreachable(links: &[(&Node, &Link)]) -> Option<Finding> {
    let (link, (problem, fix)) = links.iter().find_map(|(_, link)| Some((link, link.failure()?)))?;
    let sources = sources(links, |link| link.failure().is_some());
    let message = format!("{} is unreachable from {sources}: {problem}", link.target());
    Some(Finding::new(Check::Peers, Severity::Error, message, fix).about(link.subject()))
}

/// `links` lead to one node.
fn black_hole(links: &[(&Node, &Link)]) -> Option<Finding> {
    let sizes = |link: &Link| match link.path {
        Path::BlackHole { mtu, passing } => Some((passing, mtu)),
        _ => None,
    };
    let (passing, mtu) = links.iter().filter_map(|(_, link)| sizes(link)).min()?;
    let ((_, link), sources) = (links.first()?, sources(links, |link| sizes(link).is_some()));
    let message = format!(
        "full-size packets (MTU {mtu}) from {sources} to {} are lost, while packets of {passing} bytes arrive",
        link.target()
    );
    let fix = format!(
        "lower the MTU of the nodes' network to {passing}; on Swarm, create the overlay network again with \
         `--opt com.docker.network.driver.mtu={passing}`"
    );
    Some(Finding::new(Check::Mtu, Severity::Error, message, fix).about(link.subject()))
}

fn sources(links: &[(&Node, &Link)], is_affected: impl Fn(&Link) -> bool) -> String {
    let affected: Vec<String> =
        links.iter().filter(|(_, link)| is_affected(link)).map(|(from, _)| from.to_string()).collect();
    match affected.split_first() {
        Some((first, others)) if others.len() > 2 => format!("{first} and {} other nodes", others.len()),
        _ => affected.join(", "),
    }
}

/// One finding for each node whose MTU towards another node is lower than that node's towards it.
fn different_mtus<'a>(links: impl Iterator<Item = (&'a Node, &'a Link)>) -> Vec<Finding> {
    let mtus: BTreeMap<_, _> =
        links.filter_map(|(from, link)| Some(((from.id, link.to?), (from, link.mtu()?)))).collect();
    let mut findings = BTreeMap::new();
    for ((from, to), (node, mtu)) in &mtus {
        if let Some((other, higher)) = mtus.get(&(*to, *from)).filter(|(_, reverse)| reverse > mtu) {
            let message = format!("{node} has an MTU of {mtu} towards {other}, which has {higher}");
            let fix = format!("set the MTU to {mtu} on all nodes, or larger UDP datagrams are lost");
            findings.entry(from).or_insert_with(|| {
                Finding::new(Check::Mtu, Severity::Warning, message, fix).about(from).acceptable(None)
            });
        }
    }
    findings.into_values().collect()
}

/// A clock that was reset is wrong without another one to compare it with.
fn reset_clock(own: &Node) -> Option<Finding> {
    let now = Timestamp::now();
    (now < CLOCK_MIN).then(|| {
        let message = format!("the clock of {own} shows {now:.0}, which is before this release of Roo");
        Finding::new(Check::Clock, Severity::Error, message, CLOCK_FIX).about(own.id)
    })
}

/// Compares all clocks with the median one. `None` if no other clock could be read.
fn skews(own: &Node, links: &[Link]) -> Option<Vec<Finding>> {
    let read = |link: &Link| Some((*link.clock.as_ref()?.as_ref().ok()?, link.target(), link.to?));
    let mut clocks: Vec<_> = links.iter().filter_map(read).collect();
    clocks.push((Offset::default(), own.to_string(), own.id));
    clocks.sort_by_key(|(offset, ..)| offset.ahead);
    // Of two in the middle, it is the one that the cluster uses.
    let cluster = clock::now().as_millisecond() - Timestamp::now().as_millisecond();
    let middle = clocks[(clocks.len() - 1) / 2..=clocks.len() / 2].iter().filter(|_| clocks.len() > 1);
    let (median, reference, _) = middle.min_by_key(|(offset, ..)| offset.ahead.abs_diff(cluster))?;
    let finding = |(offset, node, id): &(Offset, String, NodeId)| {
        let difference = offset.ahead.abs_diff(median.ahead);
        let certain = difference.saturating_sub(offset.uncertainty.saturating_add(median.uncertainty));
        (certain > SKEW_WARNING_MS).then(|| {
            let direction = if offset.ahead > median.ahead { "ahead of" } else { "behind" };
            let amount = match difference as f64 / 1000.0 {
                seconds if seconds < 2.0 * 86_400.0 => format!("{seconds:.1} s"),
                seconds => format!("{:.0} days", seconds / 86_400.0),
            };
            let message = format!("the clock of {node} is {amount} {direction} that of {reference}");
            Finding::new(Check::Clock, Severity::error_if(certain >= SKEW_ERROR_MS), message, CLOCK_FIX).about(id)
        })
    };
    Some(clocks.iter().filter_map(finding).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<(), clock::Response>(clock::TOPIC);
    }
}

//! The call by which `roo doctor` collects what only each node can check.

use std::sync::Arc;
use std::time::Duration;

use roo_kv::Store;
use rustix::process::{Resource, getrlimit};
use serde::{Deserialize, Serialize};

use super::exposure::Exposure;
use super::links::{self, Link};
use super::{UnpublishedPort, access, slow_disk};
use crate::features::monitor::Monitor;
use crate::features::monitor::calls::{self, Node, NodeResponses};
use crate::features::monitor::finding::{Finding, Severity, with_ids};
use crate::features::routes::web_root;
use crate::model::check::Check;
use crate::process::fd_limit;

/// The request is a [`Request`], and the response a [`Report`].
const TOPIC: &str = "doctor/2";
/// Longer than the probes of a node take.
const TIMEOUT: Duration = Duration::from_secs(12);

#[derive(Serialize, Deserialize)]
struct Request {
    /// Whether the node probes its links to the other nodes.
    probes_links: bool,
}

/// What one node has found.
#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) links: Vec<Link>,
    pub(super) exposure: Exposure,
    #[serde(with = "with_ids")]
    pub(super) findings: Vec<Finding>,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve_json(monitor, TOPIC, |monitor, request: Request| Report::of(monitor, request.probes_links));
}

pub(super) async fn ask_all(store: &Store, probes_links: bool) -> NodeResponses<Report> {
    let request = Request { probes_links };
    calls::ask_each(store, TIMEOUT, |node, timeout| calls::ask_json(store, node, TOPIC, &request, timeout)).await
}

impl Report {
    /// Runs this node's checks.
    async fn of(monitor: Arc<Monitor>, probes_links: bool) -> Self {
        // First, because the probes open descriptors.
        let descriptors =
            descriptors(&Node::own(&monitor.store.status()), monitor.settings.storable().limits.connections as u64);
        let links = async { if probes_links { links::probe_all(&monitor).await } else { Vec::new() } };
        let (links, exposure, web_roots) = tokio::join!(links, Exposure::read(&monitor), web_roots(&monitor));

        let mut findings: Vec<Finding> = monitor.unpublished_ports().iter().map(UnpublishedPort::finding).collect();
        findings.extend(monitor.relayed_visitor());
        findings.extend(access::untrusted_proxies(&monitor));
        findings.extend(web_roots);
        findings.extend(slow_disk::check(&monitor).map(|finding| finding.acceptable(Some("slow"))));
        findings.extend(descriptors.map(|finding| finding.acceptable(None)));
        Self { links, exposure, findings }
    }
}

/// A finding for each link or `.htaccess` file that needs attention on this node.
async fn web_roots(monitor: &Monitor) -> Vec<Finding> {
    let state = monitor.routes.state();
    let rules = state.rules().collect();
    let finding = |it: web_root::WebRootProblem| {
        Finding::new(Check::Route, Severity::Warning, it.message, it.fix).about(it.rule).acceptable(Some(it.kind))
    };
    web_root::check_on_node(&monitor.control, &state.table, rules).await.into_iter().map(finding).collect()
}

fn descriptors(node: &Node, connections: u64) -> Option<Finding> {
    let limit = getrlimit(Resource::Nofile).current?;
    // Listing the directory takes a descriptor itself.
    let open = match std::fs::read_dir("/proc/self/fd") {
        Ok(entries) => entries.count() as u64,
        Err(error) if error.raw_os_error() == Some(rustix::io::Errno::MFILE.raw_os_error()) => limit,
        Err(_) => 0,
    };
    let clients = fd_limit::clients_within(limit);
    let is_exhausted = open >= limit / 10 * 9;
    let message = if is_exhausted {
        format!("{node} has {open} of {limit} file descriptors open")
    } else if clients < connections {
        format!("{node} may open {limit} files, enough for about {clients} of {connections} concurrent clients")
    } else {
        return None;
    };
    let fix = format!(
        "raise the limit to {} (`ulimit -Hn`, systemd's LimitNOFILE=, `ulimits:` in a Compose file), or lower --connections",
        fd_limit::needed_for(connections).max(2 * open)
    );
    Some(Finding::new(Check::Descriptors, Severity::error_if(is_exhausted), message, fix).about(node.id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<Request, Report>(TOPIC);
    }
}

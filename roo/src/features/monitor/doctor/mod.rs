//! The checks of `roo doctor`: everything that needs attention, and those that need probes or a node's settings.

mod certificates;
mod exposure;
mod links;
mod names;
mod path;
mod published;
mod relays;
mod slow_disk;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use roo_kv::{Peers, Status};
use roo_proxy::{HostName, RuleFinding, Scheme};
use rustix::process::{Resource, getrlimit};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::exposure::Exposure;
use self::links::Link;
pub(crate) use self::published::UnpublishedPort;
pub(super) use self::published::read as read_published_ports;
pub(super) use self::relays::with_id as with_relay_id;
use super::accepted::Acceptances;
use super::attention::Attention;
use super::calls::{self, Node};
use super::finding::{Finding, Findings, Severity};
use super::{Monitor, Selection, attention};
use crate::cli::output::counted;
use crate::config::{Config, DockerAt};
use crate::features::routes::{self, web_root};
use crate::model::check::Check;
use crate::process::fd_limit;

/// The question is whether to probe the links to other nodes, and the answer is a [`Report`].
const TOPIC: &str = "doctor/1";
/// Longer than the probes of a node take.
const TIMEOUT: Duration = Duration::from_secs(12);

/// What the checks need of this node's configuration.
pub(super) struct Settings {
    pub(super) data_dir: PathBuf,
    pub(super) store_bytes: usize,
    connections: usize,
    pub(super) peers: Peers,
    /// The DNS server with the public view.
    resolver: Option<SocketAddr>,
    dashboard_host: Option<HostName>,
    docker: Option<DockerAt>,
    listeners: Vec<(&'static str, SocketAddr)>,
    /// Whether a secret or a token is configured.
    needs_token: bool,
    api_tls: bool,
    /// Whether a proxy in front of Roo is trusted to pass on client addresses.
    pub(super) trusts_proxies: bool,
    published_https: Option<u16>,
    /// Set once Docker has answered, in a container.
    publication: parking_lot::Mutex<Option<roo_docker::Publication>>,
}

impl Settings {
    pub(super) fn new(config: &Config, listeners: &[(&'static str, SocketAddr)]) -> Self {
        Self {
            data_dir: config.data_dir.clone(),
            store_bytes: config.store_bytes,
            connections: config.limits.connections,
            peers: config.peers.clone(),
            resolver: config.acme_resolver,
            dashboard_host: config.dashboard_host.clone(),
            docker: config.swarm.then(|| config.docker.clone()),
            listeners: listeners.to_vec(),
            needs_token: config.secret.is_some() || config.token.is_some(),
            api_tls: config.api_tls,
            trusts_proxies: !(config.trusted_proxies.is_empty()
                && config.admission.proxy_lists.is_empty()
                && config.proxy_protocol_from.is_empty()),
            published_https: config.published_https,
            publication: parking_lot::Mutex::default(),
        }
    }

    /// The port at which clients reach the listener of a scheme.
    pub(super) fn public_port(&self, scheme: Scheme) -> Option<u16> {
        let own = || self.addresses_of(&scheme.to_string()).first().map(SocketAddr::port);
        self.published_https.filter(|_| scheme == Scheme::Https).or_else(own)
    }

    fn addresses_of(&self, listener: &str) -> Vec<SocketAddr> {
        self.listeners.iter().filter(|(name, _)| *name == listener).map(|(_, address)| *address).collect()
    }
}

/// The response of `/roo/v1/doctor`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Diagnosis {
    pub(crate) checks: Vec<CheckResult>,
    #[serde(flatten)]
    pub(crate) found: Findings,
    /// The number of findings that are left out because an administrator has accepted them.
    #[serde(default)]
    pub(crate) accepted: usize,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Check")]
pub(crate) struct CheckResult {
    pub(crate) check: String,
    #[schemars(extend("enum" = ["ok", "warning", "error", "skipped"]))]
    pub(crate) status: String,
    pub(crate) summary: String,
}

impl CheckResult {
    /// The result of a check that has some of `findings`; `None` if it has none.
    pub(crate) fn failed(check: Check, findings: &[Finding]) -> Option<Self> {
        let own = || findings.iter().filter(|finding| finding.check == check);
        let status = if own().map(|finding| finding.severity).min()? == Severity::Error { "error" } else { "warning" };
        let summary = counted(own().count(), "finding");
        Some(Self { check: check.to_string(), status: status.to_owned(), summary })
    }
}

/// The results so far.
#[derive(Default)]
struct Results {
    findings: Vec<Finding>,
    /// The status and summary of checks that could not run, or only in part. A finding takes precedence.
    notes: Vec<(Check, &'static str, String)>,
}

impl Results {
    fn skip(&mut self, check: Check, reason: impl Into<String>) {
        self.notes.push((check, "skipped", reason.into()));
    }

    fn of(&self, check: Check) -> CheckResult {
        if let Some(failed) = CheckResult::failed(check, &self.findings) {
            return failed;
        }

        let (status, summary) = match self.notes.iter().rfind(|(noted, ..)| *noted == check) {
            Some((_, status, summary)) => (*status, summary.as_str()),
            None => ("ok", check.row().summary),
        };
        CheckResult { check: check.to_string(), status: status.to_owned(), summary: summary.to_owned() }
    }
}

/// What one node has found.
#[derive(Serialize, Deserialize)]
struct Report {
    links: Vec<Link>,
    exposure: Exposure,
    descriptors: Option<Finding>,
    slow_disk: Option<Finding>,
    unpublished_ports: Vec<Finding>,
    /// Nodes of 0.10.0 and earlier send this list empty, under another name, and do not read it.
    #[serde(rename = "unresolved")]
    relayed_visitors: Vec<Finding>,
    web_roots: Vec<Finding>,
}

impl Report {
    /// The findings that the node has made itself, with the IDs that it has not sent.
    fn into_findings(self) -> Vec<Finding> {
        let mut findings = Vec::from_iter(self.unpublished_ports.into_iter().map(published::with_id));
        findings.extend(self.relayed_visitors.into_iter().map(relays::with_id));
        findings.extend(self.web_roots.into_iter().map(|finding| finding.acceptable(Some("link"))));
        findings.extend(self.slow_disk.map(|finding| finding.acceptable(Some("slow"))));
        findings.extend(self.descriptors.map(|finding| finding.acceptable(None)));
        findings
    }
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    links::serve(monitor);
    calls::serve(monitor, TOPIC, |monitor, probes_links: bool| async move {
        let descriptors = descriptors(&Node::own(&monitor.store.status()), monitor.settings.connections as u64);
        let links = async { if probes_links { links::probe_all(&monitor).await } else { Vec::new() } };
        let (links, exposure, web_roots) = tokio::join!(links, Exposure::read(&monitor), web_roots(&monitor));
        let unpublished_ports = monitor.unpublished_ports().iter().map(UnpublishedPort::finding).collect();
        let slow_disk = slow_disk::check(&monitor);
        let relayed_visitors = Vec::from_iter(monitor.relayed_visitor());
        Report { links, exposure, descriptors, slow_disk, unpublished_ports, relayed_visitors, web_roots }
    });
}

impl Monitor {
    /// Runs all checks but those to `skip`, on all nodes.
    pub(crate) async fn doctor(&self, skip: &[Check]) -> Diagnosis {
        let mut results = self.run_checks(skip).await;

        let acceptances = Acceptances::read(&self.store).await;
        let accepted: Vec<Finding> = results.findings.extract_if(.., |finding| acceptances.covers(finding)).collect();
        // The usual summary would deny what the accepted findings say.
        for check in Check::ALL.iter().filter(|check| accepted.iter().any(|finding| finding.check == **check)) {
            results.notes.push((*check, "ok", "all of its findings are accepted".to_owned()));
        }

        Diagnosis {
            checks: Check::ALL.iter().map(|check| results.of(*check)).collect(),
            found: results.findings.into(),
            accepted: accepted.len(),
        }
    }

    /// The findings of all checks, including the accepted ones.
    pub(super) async fn all_findings(&self) -> Vec<Finding> {
        self.run_checks(&[]).await.findings
    }

    async fn run_checks(&self, skip: &[Check]) -> Results {
        let probes_links = links::CHECKS.iter().any(|check| !skip.contains(check));
        let names = async { if skip.contains(&Check::Dns) { Results::default() } else { names::check(self).await } };
        let reports = calls::ask_all::<Report>(&self.store, TOPIC, &probes_links, TIMEOUT);
        let attention = async {
            if !skip.contains(&Check::Instances) {
                self.connect_on_all_nodes().await;
            }
            self.attention_with_statuses(&Selection::All).await
        };
        let (mut results, reports, Attention { findings, accepted, statuses }, certificates) =
            tokio::join!(names, reports, attention, certificates::check(self, skip));

        results.findings.extend(findings);
        results.findings.extend(accepted.into_iter().map(|(finding, _)| finding));
        results.findings.extend(certificates);
        results.findings.extend(open_scripts(self).await);
        for (node, error) in reports.missing.iter().filter(|(_, error)| error.stopped_store().is_none()) {
            let subject = Some(node.id.to_string());
            if !results.findings.iter().any(|finding| finding.check == Check::Node && finding.subject == subject) {
                let message = format!("{node} was not checked: {error}");
                let fix = "run `roo doctor` on that node";
                results.findings.push(Finding::new(Check::Node, Severity::Warning, message, fix).about(node.id));
            }
        }

        let status = self.store.status();
        let reports = reports.answered;
        links::check(&status, &reports, &mut results);
        exposure::check(&reports, self.api_lock.is_locked(), &mut results);
        for finding in reports.into_iter().flat_map(|(_, report)| report.into_findings()) {
            // All tasks of a service report the same ports and files.
            if !results.findings.contains(&finding) {
                results.findings.push(finding);
            }
        }

        // Without the findings of their routes, the outages are reported by service.
        if skip.contains(&Check::Instances) {
            for finding in statuses.docker.outages.iter().map(|outage| attention::outage(&statuses, outage)) {
                if !results.findings.iter().any(|it| it.check == finding.check && it.subject == finding.subject) {
                    results.findings.push(finding);
                }
            }
        }
        results.findings.extend(voters(&status).map(|finding| finding.acceptable(None)));

        results.findings.retain(|finding| skip.iter().all(|check| finding.check != *check));
        skip.iter().for_each(|check| results.skip(*check, "as requested"));
        results
    }
}

/// A finding for each link that needs attention on this node.
async fn web_roots(monitor: &Monitor) -> Vec<Finding> {
    let state = monitor.routes.state();
    let rules = state.rules().collect();
    let finding =
        |it: web_root::WebRootProblem| Finding::new(Check::Route, Severity::Warning, it.message, it.fix).about(it.rule);
    web_root::check_on_node(&monitor.control, &state.table, rules).await.into_iter().map(finding).collect()
}

/// A finding for each excepted path at which a script runs without the policy. That may be intended, so it needs no attention.
async fn open_scripts(monitor: &Monitor) -> Vec<Finding> {
    let found = monitor.control.exception_findings(&monitor.routes.state().table, None).await;
    let finding = |it: RuleFinding| {
        Finding::new(Check::Route, Severity::Warning, format!("route {}", it.problem), it.fix)
            .about(it.key)
            .acceptable(Some(routes::SCRIPT))
    };
    found.open_scripts.into_iter().map(finding).collect()
}

fn voters(status: &Status) -> Option<Finding> {
    let voters = status.members.iter().filter(|member| member.voter).count();
    if voters == 1 && status.members.len() >= 3 && status.members.iter().any(|member| member.held) {
        let message = format!(
            "only 1 of the cluster's {} nodes votes, so the loss of that node costs the quorum",
            status.members.len()
        );
        let fix = "make the demoted nodes vote again with `roo node promote`";
        return Some(Finding::new(Check::Voters, Severity::Warning, message, fix));
    }
    (voters > 0 && voters.is_multiple_of(2)).then(|| {
        let message = format!(
            "the cluster has {voters} voters and needs {} of them for a quorum, so it survives no more failures than with {}",
            voters / 2 + 1,
            voters - 1
        );
        let fix = "add a node, or make a learner vote with `roo node promote`";
        Finding::new(Check::Voters, Severity::Warning, message, fix)
    })
}

fn descriptors(node: &Node, connections: u64) -> Option<Finding> {
    let limit = getrlimit(Resource::Nofile).current?;
    // Listing the directory takes a descriptor itself.
    let open = match std::fs::read_dir("/proc/self/fd") {
        Ok(entries) => entries.count() as u64,
        Err(error) if error.raw_os_error() == Some(rustix::io::Errno::MFILE.raw_os_error()) => limit,
        Err(_) => 0,
    };
    let (clients, is_exhausted) = (fd_limit::clients_within(limit), open >= limit / 10 * 9);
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
        crate::store::topic_samples::check::<bool, Report>(TOPIC);
    }
}

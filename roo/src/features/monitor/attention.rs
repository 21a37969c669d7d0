//! What needs attention now. Cheap enough to poll: it leaves out healthy routes, and connects only to instances that it would
//! report as unreachable.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::Hash;
use std::net::SocketAddr;
use std::path::Path;

use roo_acme::Authority;
use roo_docker::{OutageCause, OutageSummary};
use roo_kv::{Key, Phase, Status, Store};
use roo_route::ShellWord;

use super::accepted::Acceptances;
use super::calls::{self, Node, NodeResponses};
use super::finding::Finding;
use super::finding::Severity::{self, Error, Warning};
use super::status::{ITEMS_MAX, Rules, Statuses, rule_in};
use super::{Monitor, Selection};
use crate::features::certs::status::CertificateProblem;
use crate::features::discovery::docker::SwarmState;
use crate::features::discovery::docker::deployment::NETWORK_LABEL;
use crate::features::discovery::model::LabelProblem;
use crate::features::routes::State;
use crate::model::check::Check;

const CURRENT_FIX: &str = "check its disk, and that it and the other nodes reach each other's Raft port";
/// The log, snapshots and the checkpoint each need a few new files.
const FREE_INODES_MIN: u64 = 64;
pub(super) const PORT_FIX: &str = "free the port, or give the route another one";

/// The result of one look at the cluster.
pub(super) struct Attention {
    /// Those that nobody has accepted.
    pub(super) findings: Vec<Finding>,
    /// The other findings, each with the name of the administrator who accepted it.
    pub(super) accepted: Vec<(Finding, String)>,
    pub(super) statuses: Statuses,
}

impl Monitor {
    /// The problems of the cluster, and of the selected routes. Those of Docker services need [`Selection::All`].
    pub(crate) async fn attention(&self, selection: &Selection) -> Vec<Finding> {
        self.attention_with_statuses(selection, |_, _| ()).await.findings
    }

    /// Routes share a finding only if they have the same `audience`.
    pub(super) async fn attention_with_statuses<A: Eq + Hash>(
        &self,
        selection: &Selection,
        audience: impl Fn(&State, &str) -> A,
    ) -> Attention {
        let statuses = self.statuses(selection, Rules::WithProblems).await;
        let status = self.store.status();
        let mut findings = Vec::from_iter(statuses.quorum.clone());
        findings.extend(self.unread_services(&status, &statuses.state).await);
        findings.extend(nodes(&self.store, &statuses.nodes, status.is_ready()));
        // Without a quorum no node is current, and that is reported above.
        let reported = statuses.nodes.answered.iter().flat_map(|(_, findings)| findings);
        let is_shown = |it: &&Finding| it.check != Check::Node || it.subject.is_none() || status.is_ready();
        findings.extend(reported.filter(is_shown).cloned().map(with_restored_id));
        findings.extend(self.unpublished_ports().iter().map(super::doctor::UnpublishedPort::finding));
        findings.extend(self.store_quota());
        let (of_routes, named_services) = statuses.findings(selection, audience);
        findings.extend(of_routes);
        findings.extend(routes(&statuses.state, selection).await);
        findings.extend(statuses.certificates.values().cloned());
        if *selection == Selection::All {
            findings.extend(services(&statuses, &named_services));
            findings.extend(self.expiry_findings().await);
        }

        let acceptances = Acceptances::read(&self.store).await;
        let with_name = |finding: &Finding| Some((finding.clone(), acceptances.of(finding)?.by.clone()));
        let accepted = findings.iter().filter_map(with_name).collect();
        findings.retain(|finding| !acceptances.covers(finding));
        if *selection == Selection::All {
            self.record_problems(&findings, &statuses).await;
        }
        Attention { findings, accepted, statuses }
    }

    /// Without a CA, a proxy in front may terminate TLS, and then a route needs no certificate.
    pub(super) fn needs_certificates(&self) -> bool {
        !(matches!(*self.certificates.authority(), Authority::Off) && self.settings.trusts_proxies())
    }

    /// By name, for `names` or for all names.
    pub(super) async fn certificate_findings(&self, names: Option<&BTreeSet<String>>) -> BTreeMap<String, Finding> {
        let mut problems = Vec::new();
        if matches!(*self.certificates.authority(), Authority::Off) && self.needs_certificates() {
            let description = || "cannot be ordered: --acme-directory is off".to_owned();
            let missing = |name| CertificateProblem {
                name,
                is_served: false,
                is_imported: true,
                description: description(),
                attempts: None,
            };
            let mut waiting = self.certificates.waiting(names, &self.vault).await;
            waiting.retain(|name| !self.certificates.has_certificate_below(name));
            problems.extend(waiting.into_iter().map(missing));
        }
        problems.extend(self.certificates.problems_among(names, &self.vault).await);
        problems.into_iter().map(|it| (it.name.clone(), certificate(it))).collect()
    }

    /// The ports that routes need and that this node cannot open: `http`, `tcp` or `udp`, the address, and the error.
    pub(super) fn failed_ports(&self) -> Vec<(&'static str, SocketAddr, String)> {
        let (http, streams) = (self.control.ports(), self.control.stream_ports().into_iter());
        let http = http.failed.iter().map(|port| ("http", port.address, port.reason.to_string()));
        http.chain(streams.filter_map(|it| Some((it.transport.as_str(), it.address, it.error?))))
            .take(ITEMS_MAX)
            .collect()
    }

    /// What this node knows about itself.
    pub(super) fn own_findings(&self, selection: &Selection) -> Vec<Finding> {
        let status = self.store.status();
        let node = Node::own(&status);
        let mut findings: Vec<Finding> = self.own_disk(&status).into_iter().collect();
        findings.extend(not_current(&status, self.is_closed()));
        findings.extend(self.data_findings(&status));
        if let Some(error) = self.swarm.as_ref().and_then(SwarmState::error) {
            let fix = "check the Docker daemon and the mount of its socket; routes stay as they are meanwhile";
            findings.push(Finding::new(
                Check::Docker,
                Warning,
                format!("{node} cannot read from Docker: {error}"),
                fix,
            ));
        }
        findings.extend(self.duplicate_findings(&status));
        if *selection == Selection::All {
            findings.extend(self.forgotten_setting_findings(&status));
        }
        findings.extend(self.problems_of(&node.to_string(), selection));
        findings.extend(self.failed_ports().into_iter().map(|(_, address, error)| {
            let message = format!("{node} cannot listen on {address}, which a route needs: {error}");
            Finding::new(Check::Port, Error, message, PORT_FIX).about(address)
        }));
        findings
    }

    pub(super) fn own_disk(&self, status: &Status) -> Option<Finding> {
        let node = Node::own(status);
        if let Phase::Failed { reason } = &status.phase {
            return Some(stopped_store(&node, &format!("{reason} (in {})", self.settings.data_dir.display())));
        }
        disk(&node.to_string(), &self.settings.data_dir, self.store.state_bytes(), status.disk_full)
            .map(|finding| finding.about(node.id))
    }

    fn store_quota(&self) -> Option<Finding> {
        let used = self.store.state_bytes();
        let quota = self.settings.storable().store_bytes;
        (used >= quota / 10 * 9).then(|| {
            let message = format!("the store holds {} MiB, and API writes stop at {} MiB", used >> 20, quota >> 20);
            let fix = "delete keys, or raise --store-bytes on all nodes if they have the memory";
            Finding::new(Check::Store, Severity::error_if(used >= quota), message, fix)
        })
    }
}

/// Sets the ID of one of a node's [own findings](Monitor::own_findings), which the node has not sent.
fn with_restored_id(finding: Finding) -> Finding {
    match finding.check.parse() {
        Ok(Check::Setting) => finding.acceptable(None),
        // The other finding of this check, about a daemon that cannot be read, has no subject.
        Ok(Check::Docker) if finding.subject.is_some() => super::volumes::with_id(finding),
        _ => finding,
    }
}

/// Leaves out the outages of the `named` services, which are in the findings of their routes.
fn services(statuses: &Statuses, named: &HashSet<String>) -> Vec<Finding> {
    let report = &statuses.docker;
    let is_outage = |problem: &LabelProblem| {
        let is_apart = |it: &OutageSummary| it.service == problem.service && it.cause == OutageCause::NoSharedNetwork;
        problem.label == NETWORK_LABEL && report.outages.iter().any(is_apart)
    };
    let labels = report.problems.iter().chain(&report.conflicts).filter(|problem| !is_outage(problem)).map(|it| {
        Finding::of(Check::Label, Severity::error_if(it.severity.as_deref() != Some("warning")), it.problem())
            .about(&it.service)
            .acceptable_as(it.finding_id())
    });
    let outages = report.outages.iter().filter(|outage| !named.contains(&outage.service.to_lowercase()));
    let mut findings: Vec<Finding> = labels.chain(outages.map(|it| outage(statuses, it))).collect();
    // A label with several hosts has a conflict for each.
    findings.dedup();
    // The report lacks the labels of other nodes' containers.
    let is_reported =
        |service: &String| report.problems.iter().chain(&report.conflicts).any(|it| it.service == *service);
    let others = statuses.refused_labels().into_iter().filter(|(service, _)| !is_reported(service));
    findings.extend(others.map(|(service, problem)| Finding::of(Check::Label, Error, problem.clone()).about(service)));
    let updates = report.failed_updates.iter();
    findings.extend(
        updates.map(|it| Finding::of(Check::Deployment, Severity::error_if(it.down), it.problem()).about(&it.service)),
    );
    findings
}

pub(super) fn outage(statuses: &Statuses, outage: &OutageSummary) -> Finding {
    let is_expected = matches!(outage.cause, OutageCause::Starting | OutageCause::NoReplicas);
    Finding::of(Check::Service, Severity::error_if(!is_expected), statuses.problem_of(outage)).about(&outage.service)
}

fn stopped_store(node: &Node, reason: &str) -> Finding {
    let message = format!("{node} cannot use its disk, so its store has stopped: {reason}");
    let fix = "repair that disk, or mount it writable again; the node then restarts by itself";
    Finding::new(Check::Disk, Error, message, fix).about(node.id)
}

/// Whether the data directory of `node`, whose store holds `state_bytes`, is short of space or of inodes.
pub(crate) fn disk(node: &str, directory: &Path, state_bytes: usize, is_full: bool) -> Option<Finding> {
    let effect = if is_full { "; it refuses writes while it is the leader" } else { "" };
    if let Some(inodes) = crate::store::free_inodes(directory).filter(|free| *free < FREE_INODES_MIN) {
        let message = format!("{node} has {inodes} free inodes in {}{effect}", directory.display());
        let fix = "delete files on that file system, however small; `df -i` shows its inodes";
        return Some(Finding::new(Check::Disk, Severity::error_if(is_full), message, fix));
    }

    let free = crate::store::free_bytes(directory).ok()?;
    let needed = crate::store::disk_reserve(state_bytes);
    (is_full || free < needed).then(|| {
        let message = format!("{node} has {} MiB free in {}{effect}", free >> 20, directory.display());
        let fix = format!("free space or enlarge the volume, to at least {} MiB free", needed >> 20);
        Finding::new(Check::Disk, Severity::error_if(is_full), message, fix)
    })
}

fn not_current(status: &Status, is_closed: bool) -> Option<Finding> {
    (!status.is_ready()).then(|| {
        let effect = if is_closed { "and serves no requests" } else { "so it may serve outdated routes" };
        let message = format!("{} is not current, {effect}", Node::own(status));
        Finding::new(Check::Node, Error, message, CURRENT_FIX).about(status.node_id)
    })
}

fn nodes(store: &Store, answers: &NodeResponses<Vec<Finding>>, has_quorum: bool) -> Vec<Finding> {
    let missing = answers.missing.iter().map(|(node, error)| {
        let finding = if let Some(reason) = error.stopped_store() {
            stopped_store(node, reason)
        } else if *error == roo_kv::CallError::Unsupported {
            let message = format!("{node} runs a release before 0.13.0, so this node refuses it");
            Finding::new(Check::Node, Error, message, roo_kv::OLD_RELEASE_FIX)
        } else if calls::is_unsupported(error) {
            let message = format!("{node} is starting or runs an older release, so its figures are missing");
            Finding::new(Check::Node, Warning, message, "finish the upgrade on all nodes")
        } else if store.has_other_secret(node.id) {
            let message = format!("{node} is up, but has another secret than the node that was asked");
            Finding::new(
                Check::Node,
                Error,
                message,
                "give all nodes the same secret; after a rotation, that is the new one",
            )
        } else {
            // A removal is a write. Without a quorum, the node's wait has the fix.
            let removal =
                if has_quorum { format!("; if it is gone, `roo node remove {}`", node.id) } else { String::new() };
            let fix = format!("start it, or check its disk and the network with `roo doctor` on that node{removal}");
            // A node that still answers heartbeats is only slow.
            Finding::new(
                Check::Node,
                Severity::error_if(!node.is_reachable),
                format!("{node} does not answer: {error}"),
                fix,
            )
        };
        finding.about(node.id)
    });
    missing.collect()
}

async fn routes(state: &State, selection: &Selection) -> Vec<Finding> {
    let mut findings = Vec::new();
    for found in state.findings().await {
        let is_selected =
            |key: &Key| *selection == Selection::All || found.rule.is_some() && selection.includes(rule_in(key));
        let is_repeated = found.is_expiry && *selection == Selection::All;
        if found.is_shown(is_selected) && !is_repeated {
            let subject = found.subject();
            let id = found.id();
            findings.push(Finding { subject, id, ..Finding::new(Check::Route, Warning, found.problem, found.fix) });
        }
    }
    for (target, pause) in state.pauses.iter() {
        if state.under(&target.prefix()).any(|(key, _)| selection.includes(rule_in(key))) {
            let message = format!("{target} is paused since {}", pause.since);
            let fix = format!("`roo route resume {}`", ShellWord(target));
            findings.push(Finding::new(Check::Pause, Warning, message, fix).about(target));
        }
    }
    findings
}

fn certificate(
    CertificateProblem { name, is_served, is_imported, description, attempts }: CertificateProblem,
) -> Finding {
    let fix = if is_imported {
        "import a new one with `roo cert import`".to_owned()
    } else {
        super::certificate_fix::of(&name, attempts.as_ref())
    };
    let message = format!("the certificate of {name} {description}");
    Finding::new(Check::Certificate, Severity::error_if(!is_served), message, fix).about(name)
}

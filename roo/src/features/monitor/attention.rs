//! What needs attention now. Cheap enough to poll: it connects only to instances that it would report as unreachable.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use roo_docker::{Outage, OutageCause};
use roo_kv::{Key, Status};
use serde::{Deserialize, Serialize};

use super::calls::{self, Node, NodeResponses};
use super::finding::Finding;
use super::finding::Severity::{self, Error, Warning};
use super::reporting_nodes::ReportingNodes;
use super::{Monitor, Selection, status};
use crate::features::certs::status::Problem;
use crate::features::discovery::docker::SwarmState;
use crate::features::discovery::model::{FailedUpdate, LabelProblem};
use crate::features::routes::State;
use crate::store::keys;

/// The question is a [`Selection`] and the answer a [`Report`].
const TOPIC: &str = "attention/1";

/// Keeps a report below the size limit of calls.
pub(super) const ITEMS_MAX: usize = 500;
/// An attempt that takes longer goes on, and its result is in the next report.
const RECONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const CURRENT_FIX: &str = "check its disk, and that it and the other nodes reach each other's Raft port";
pub(super) const PORT_FIX: &str = "free the port, or give the route another one";

/// What only the node itself knows.
#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) findings: Vec<Finding>,
    /// Each with whether it has no healthy instance at all.
    pub(super) unhealthy_routes: Vec<(Arc<str>, bool)>,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, selection: Selection| async move {
        let _ = tokio::time::timeout(RECONNECT_TIMEOUT, monitor.control.connect_to_failing_instances()).await;
        monitor.own_report(&selection)
    });
}

impl Monitor {
    /// The problems of the cluster, and of the selected routes. Those of Docker services need [`Selection::All`].
    pub(crate) async fn attention(&self, selection: &Selection) -> Vec<Finding> {
        self.attention_with_nodes(selection).await.0
    }

    pub(super) async fn attention_with_nodes(&self, selection: &Selection) -> (Vec<Finding>, ReportingNodes) {
        let (answers, mut statuses) = tokio::join!(self.reports(selection), self.partial_statuses(selection));
        let (certificates, state) = (self.certificate_findings().await, self.routes.state());
        statuses.complete(&answers, &certificates);
        let status = self.store.status();
        let mut findings: Vec<Finding> = self.wait_finding(&status).into_iter().collect();
        findings.extend(self.unread_services(&status, &state).await);
        findings.extend(nodes(&answers, status.is_ready()));
        // Without a quorum no node is current, and that is reported above.
        let reported = answers.answered.iter().flat_map(|(_, report)| &report.findings);
        findings.extend(reported.filter(|finding| finding.check != "node" || status.is_ready()).cloned());
        findings.extend(self.unpublished_ports().into_iter().map(super::doctor::UnpublishedPort::finding));
        findings.extend(self.store_quota());
        let (of_routes, named_services) = statuses.findings(&state, selection);
        findings.extend(of_routes);
        findings.extend(routes(&state, selection));
        findings.extend(certificates);
        if *selection == Selection::All {
            findings.extend(self.services(&named_services).await);
            findings.extend(self.expiry_findings().await);
            self.record_problems(&findings);
        }
        (findings, statuses.reporting_nodes)
    }

    pub(super) async fn reports(&self, selection: &Selection) -> NodeResponses<Report> {
        calls::ask_all(&self.store, TOPIC, selection, calls::TIMEOUT).await
    }

    pub(super) async fn certificate_findings(&self) -> Vec<Finding> {
        self.certificates.problems(&self.vault).await.into_iter().map(certificate).collect()
    }

    fn own_report(&self, selection: &Selection) -> Report {
        let status = self.store.status();
        let node = Node::own(&status);
        let mut findings: Vec<Finding> = self.own_disk(&status).into_iter().chain(not_current(&status)).collect();
        // Without a leader, the node's wait names the other cluster.
        let foreign = self.store.foreign_clusters().into_iter().filter(|_| status.leader.is_some());
        findings.extend(foreign.map(|(cluster, address)| {
            let message = format!("{node} has a peer at {address} that belongs to another cluster, {cluster}");
            Finding::new("quorum", Error, message, self.store.foreign_cluster_fix(&address)).about(cluster)
        }));
        if let Some(error) = self.swarm.as_ref().and_then(SwarmState::error) {
            let fix = "check the Docker daemon and the mount of its socket; routes stay as they are meanwhile";
            findings.push(Finding::new("docker", Warning, format!("{node} cannot read from Docker: {error}"), fix));
        }
        findings.extend(self.duplicate_findings(&status));
        findings.extend(self.problems_of(&node.to_string(), selection));
        let http = self.control.ports();
        let http = http.failed.iter().map(|fault| (fault.address, fault.reason.to_string()));
        let streams = self.control.stream_ports().into_iter().filter_map(|port| Some((port.address, port.error?)));
        findings.extend(http.chain(streams).take(ITEMS_MAX).map(|(address, error)| {
            let message = format!("{node} cannot listen on {address}, which a route needs: {error}");
            Finding::new("port", Error, message, PORT_FIX).about(address)
        }));
        let mut unhealthy_routes = self.control.unhealthy_routes();
        unhealthy_routes.retain(|(rule, _)| selection.includes(rule));
        unhealthy_routes.sort_by_key(|(_, is_down)| !is_down);
        unhealthy_routes.truncate(ITEMS_MAX);
        Report { findings, unhealthy_routes }
    }

    pub(super) fn own_disk(&self, status: &Status) -> Option<Finding> {
        let node = Node::own(status);
        disk(&node.to_string(), &self.settings.data_dir, self.store.state_bytes(), status.disk_full)
            .map(|finding| finding.about(node.id))
    }

    fn store_quota(&self) -> Option<Finding> {
        let (used, quota) = (self.store.state_bytes(), self.settings.store_bytes);
        (used >= quota / 10 * 9).then(|| {
            let message = format!("the store holds {} MiB, and API writes stop at {} MiB", used >> 20, quota >> 20);
            let fix = "delete keys, or raise --store-bytes on all nodes if they have the memory";
            Finding::new("store", Severity::error_if(used >= quota), message, fix)
        })
    }

    pub(super) fn outage_finding(&self, of: &Outage) -> Finding {
        outage(of, self.swarm.as_ref().is_some_and(|docker| docker.is_container(&of.service)))
    }

    /// Leaves out the outages of the `named` services, which are in the findings of their routes.
    async fn services(&self, named: &HashSet<String>) -> Vec<Finding> {
        let report = SwarmState::report(self.swarm.as_ref(), &self.store, &self.routes.state()).await;
        // The outage of a service without a shared network has the same message.
        let is_repeated = |problem: &LabelProblem| {
            report.outages.iter().any(|it| it.service == problem.service && it.message.ends_with(&problem.message))
        };
        let problems = report.problems.iter().chain(&report.conflicts).filter(|problem| !is_repeated(problem));
        let outages = report.outages.iter().filter(|outage| !named.contains(&outage.service.to_lowercase()));
        let outages = outages.map(|outage| self.outage_finding(outage));
        let mut findings: Vec<Finding> = problems.map(label).chain(outages).collect();
        findings.dedup();
        findings.extend(report.failed_updates.iter().map(failed_update));
        findings.extend(self.sleeping_auth_services());
        findings
    }
}

fn label(LabelProblem { service, label, message, severity, origin }: &LabelProblem) -> Finding {
    // A conflict names the label that asks for the route, which may be correct. Its message ends with the fix.
    let (message, fix) = match message.rsplit_once("; ").filter(|_| origin.is_some()) {
        Some((cause, fix)) => (cause, fix.to_owned()),
        None if origin.is_some() && !message.starts_with(&format!("{label}:")) => {
            (message.as_str(), "change one of the routes that conflict; `roo route ls` shows their sources".to_owned())
        }
        None => (
            message.as_str(),
            format!("correct the label {label} and deploy the service again; `roo check FILE` tests a Compose file"),
        ),
    };
    let severity = Severity::error_if(severity.as_deref() != Some("warning"));
    Finding::new("label", severity, format!("service {service}: {message}"), fix).about(service)
}

fn failed_update(update: &FailedUpdate) -> Finding {
    let message = format!("service {}: {}", update.service, update.message);
    Finding::new("deployment", Severity::error_if(update.down), message, update.fix()).about(&update.service)
}

fn outage(Outage { service, cause, message }: &Outage, is_container: bool) -> Finding {
    let parts = message.split_once("; ").filter(|_| *cause == OutageCause::Exited);
    let (message, own_fix) = parts.unwrap_or((message, ""));
    let fix = match cause {
        OutageCause::Exited => own_fix.to_owned(),
        OutageCause::Paused => "resume its container with `docker unpause`".to_owned(),
        OutageCause::NoSharedNetwork if is_container => {
            "add Roo's network to its `networks` in the Compose file, or run `docker network connect NETWORK CONTAINER`"
                .to_owned()
        }
        _ if is_container => {
            "`docker ps --all` shows the state of its containers, and `docker logs CONTAINER` their errors".to_owned()
        }
        OutageCause::NoSharedNetwork => {
            format!("attach {service} and Roo to one network: `docker service update --network-add NETWORK {service}`")
        }
        OutageCause::NoReplicas => format!("`docker service scale {service}=1`"),
        _ => format!("`docker service ps --no-trunc {service}` shows its tasks and their errors"),
    };
    let is_expected = matches!(cause, OutageCause::Starting | OutageCause::NoReplicas);
    Finding::new("service", Severity::error_if(!is_expected), format!("service {service}: {message}"), fix)
        .about(service)
}

/// Whether the data directory of `node`, whose store holds `state_bytes`, is short of space.
pub(crate) fn disk(node: &str, directory: &Path, state_bytes: usize, is_full: bool) -> Option<Finding> {
    let free = crate::store::free_bytes(directory).ok()?;
    let needed = crate::store::disk_reserve(state_bytes);
    (is_full || free < needed).then(|| {
        let effect = if is_full { "; it refuses writes while it is the leader" } else { "" };
        let message = format!("{node} has {} MiB free in {}{effect}", free >> 20, directory.display());
        let fix = format!("free space or enlarge the volume, to at least {} MiB free", needed >> 20);
        Finding::new("disk", Severity::error_if(is_full), message, fix)
    })
}

fn not_current(status: &Status) -> Option<Finding> {
    (!status.is_ready()).then(|| {
        let message = format!("{} is not current, so it may serve outdated routes", Node::own(status));
        Finding::new("node", Error, message, CURRENT_FIX).about(status.node_id)
    })
}

fn nodes(answers: &NodeResponses<Report>, has_quorum: bool) -> Vec<Finding> {
    let missing = answers.missing.iter().map(|(node, error)| {
        let finding = if calls::is_unsupported(error) {
            let message = format!("{node} is starting or runs an older release, so its figures are missing");
            Finding::new("node", Warning, message, "finish the upgrade on all nodes")
        } else {
            // A removal is a write. Without a quorum, the node's wait has the fix.
            let removal =
                if has_quorum { format!("; if it is gone, `roo node remove {}`", node.id) } else { String::new() };
            let fix = format!("start it, or check the network with `roo doctor`{removal}");
            // A node that still answers heartbeats is only slow.
            Finding::new(
                "node",
                Severity::error_if(!node.is_reachable),
                format!("{node} does not answer: {error}"),
                fix,
            )
        };
        finding.about(node.id)
    });
    missing.collect()
}

fn routes(state: &State, selection: &Selection) -> Vec<Finding> {
    let name =
        |key: &'_ Key| -> String { key.as_str().strip_prefix(keys::ROUTE_PREFIX).unwrap_or_default().to_owned() };
    let (mut findings, mut services) = (Vec::new(), HashSet::new());
    let invalid_keys = state.routes.iter().filter(|(_, stored)| stored.served.is_none()).filter_map(|(key, stored)| {
        Some((key, format!("route {} is not served: {}", name(key), stored.parsed.as_ref().err()?)))
    });
    for (key, message) in state.all_closed().chain(invalid_keys).filter(|(key, _)| selection.includes(&name(key))) {
        let Some(stored) = state.routes.get(key) else { continue };
        let fix = status::fix_of_closed(state, &name(key), stored);
        // One invalid label closes all routes of its service.
        if stored
            .source()
            .and_then(status::label_source)
            .is_some_and(|service| !services.insert((service, fix.clone())))
        {
            continue;
        }
        findings.push(Finding::new("route", Error, message, fix).about(name(key)));
    }
    for found in state.findings() {
        let is_selected =
            |key: &Key| *selection == Selection::All || found.rule.is_some() && selection.includes(&name(key));
        if found.is_shown(is_selected) {
            let subject = found.rule.map(|rule| rule.to_string()).or(found.policy.map(|name| name.to_string()));
            findings.push(Finding { subject, ..Finding::new("route", Warning, found.problem, found.fix) });
        }
    }
    for (target, pause) in state.pauses.iter() {
        if state.under(&target.prefix()).any(|(key, _)| selection.includes(&name(key))) {
            let message = format!("{target} is paused since {}", pause.since);
            findings
                .push(Finding::new("pause", Warning, message, format!("`roo route resume '{target}'`")).about(target));
        }
    }
    findings
}

fn certificate(Problem { name, is_served, is_imported, description }: Problem) -> Finding {
    let fix = if is_imported {
        "import a new one with `roo cert import`".to_owned()
    } else {
        format!("`roo cert show '{name}'` has the details; after a fix, `roo cert renew '{name}'` orders it at once")
    };
    let message = format!("the certificate of {name} {description}");
    Finding::new("certificate", Severity::error_if(!is_served), message, fix).about(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_swarm_service_gets_swarm_commands() {
        use OutageCause::{NoReplicas, NoSharedNetwork, Starting, TaskFailed, Unhealthy};
        for cause in [NoReplicas, NoSharedNetwork, Starting, TaskFailed, Unhealthy] {
            let down = Outage { service: "shop_web".to_owned(), cause, message: String::new() };
            for is_container in [false, true] {
                assert_eq!(outage(&down, is_container).fix.contains("docker service"), !is_container, "{cause:?}");
            }
        }
    }

    #[test]
    fn a_network_problem_does_not_blame_the_label() {
        let message = "its container is in a bridge network; connect it to an overlay network".to_owned();
        let origin = Some("a.test:http".to_owned());
        let finding = label(&LabelProblem { label: "roo.host".to_owned(), message, origin, ..Default::default() });
        assert_eq!(finding.fix, "connect it to an overlay network");
    }
}

//! Label problems and outages. Only managers see them, so the lock holder publishes them in the store for all other nodes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use roo_discovery::Instance;
use roo_docker::{OutageCause, OutageSummary, Service, Snapshot, State};
use roo_kv::{ReadLevel, Scan, Store};
use roo_route::{Origin, ShellWord};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::desired_rules::{Conflict, service_of};
use super::{PLAIN_SOURCE, PLAIN_SOURCE_PREFIX, deployment, document, instances, origins};
use crate::features::discovery::model::{FailedUpdate, LabelProblem};
use crate::features::routes;
use crate::model::check::Check;
use crate::model::name_of;
use crate::model::readiness::Problem;
use crate::store::keys;

/// Each list is cut off at this size when stored, which keeps the whole below the limit for a value.
const LIST_BYTES_MAX: usize = 125 * 1024;

/// The labels may be meant for another Roo cluster on the same engine, such as an internal one.
const PUBLISHES: &str = "that publishes the site through this Roo cluster";

/// What is wrong with services and their labels.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub(crate) problems: Vec<LabelProblem>,
    pub(crate) conflicts: Vec<LabelProblem>,
    pub(crate) outages: Vec<OutageSummary>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) failed_updates: Vec<FailedUpdate>,
    /// Origins that get no route because of a label problem, each with its service.
    on_hold: Vec<(String, String)>,
    /// The stopped services that are followed only for the routes in their labels.
    stopped: Vec<String>,
    /// The services whose labels name a port that their image does not expose, each with a clause about the exposed ports.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    exposed_ports: Vec<(String, String)>,
    /// The rules that lead to a service in `outages`.
    #[serde(skip)]
    pub(crate) affected_rules: BTreeSet<String>,
}

impl Report {
    pub(super) fn of(snapshot: &Snapshot, conflicts: &[Conflict]) -> Self {
        let current = snapshot.services.iter().filter(|_| snapshot.state == State::Watching);
        let on_hold = snapshot
            .services
            .iter()
            .flat_map(|service| service.faulty.iter().map(|route| (document::rule(route), service.name.clone())));
        let stopped =
            snapshot.services.iter().filter(|it| it.is_stopped() && !it.routes.is_empty() && it.metadata.is_empty());
        let exposed_ports = snapshot.problems.iter().filter_map(|it| Some((it.service.clone(), it.exposed_ports()?)));
        Self {
            exposed_ports: exposed_ports.collect(),
            stopped: stopped.map(|service| service.name.clone()).collect(),
            problems: snapshot.problems.iter().filter(|it| it.exposed_ports().is_none()).map(Into::into).collect(),
            conflicts: conflicts.iter().map(Into::into).collect(),
            outages: current.filter_map(Service::reported_outage).collect(),
            failed_updates: Vec::new(),
            on_hold: on_hold.collect(),
            affected_rules: BTreeSet::new(),
        }
    }

    /// Adds the updates of the services in `snapshot` that Swarm has rolled back or paused.
    pub(super) fn with_updates(mut self, snapshot: &Snapshot, handle: &roo_docker::Handle) -> Self {
        let (current, deployments) =
            (snapshot.services.iter().filter(|_| snapshot.state == State::Watching), handle.deployments());
        self.failed_updates = current.filter_map(|service| deployment::failed_update(service, &deployments)).collect();
        self
    }

    /// Drops the outages that take no site down: the routes are paused, or other containers serve them. A service that no route
    /// leads to may still be reached by its name, so its outage stays, unless it has yielded its routes.
    pub(super) async fn retain_outages_of_routes(&mut self, store: &Store, state: &routes::State) {
        if self.outages.is_empty() {
            return;
        }
        let mut by_service: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for (key, route) in state.routes.iter().filter_map(|(key, stored)| Some((key, stored.route()?))) {
            for service in route.to.upstreams().iter().filter_map(|to| instances::service_of(&to.destination)) {
                by_service.entry(service).or_default().push((key, service_of(PLAIN_SOURCE_PREFIX, route)));
            }
        }
        for outage in std::mem::take(&mut self.outages) {
            let has_exited = outage.cause == OutageCause::Exited;
            let leading = by_service.get(&outage.service.to_ascii_lowercase()).map_or(&[][..], Vec::as_slice);
            let running = running_containers(store, &outage.service).await;
            let mut is_kept = leading.is_empty() && !has_exited && !self.stopped.contains(&outage.service);
            for (key, container) in leading {
                let Some(rule) = keys::rule_of(key.as_str()) else { continue };
                let (name, is_own) = (rule.to_string(), *container == Some(outage.service.as_str()));
                let is_served = is_own && running.iter().any(|instance| origins::may_serve(instance, &name));
                if (is_own || !has_exited) && !is_served && state.pauses.of(&rule).is_none() {
                    self.affected_rules.insert(name);
                    is_kept = true;
                }
            }
            self.outages.extend(is_kept.then_some(outage));
        }
    }

    /// The lock holder's report, as far as this node has it.
    pub(super) async fn read(store: &Store) -> Option<Self> {
        let entry = store.get(&keys::swarm_report(), ReadLevel::Stale).await.ok()??;
        serde_json::from_slice(&entry.value).ok()
    }

    /// The value to store; `None` if there is nothing to report.
    pub(super) fn into_value(mut self) -> Option<Bytes> {
        limit(&mut self.problems);
        limit(&mut self.conflicts);
        limit(&mut self.outages);
        limit(&mut self.failed_updates);
        limit(&mut self.on_hold);
        limit(&mut self.stopped);
        limit(&mut self.exposed_ports);
        (self != Self::default()).then(|| json!(self).to_string().into())
    }

    pub(super) fn extend(&mut self, other: Self) {
        self.problems.extend(other.problems);
        self.conflicts.extend(other.conflicts);
        self.outages.extend(other.outages);
        self.on_hold.extend(other.on_hold);
        self.stopped.extend(other.stopped);
        self.exposed_ports.extend(other.exposed_ports);
    }

    /// A clause about the ports that a service's image exposes, if its labels name another port.
    pub(crate) fn exposed_ports_of(&self, service: &str) -> Option<&str> {
        self.exposed_ports.iter().find(|(name, _)| name.eq_ignore_ascii_case(service)).map(|(_, ports)| ports.as_str())
    }

    /// Why the service behind a destination URL has no running task.
    pub(crate) fn outage_of(&self, destination: &str) -> Option<&OutageSummary> {
        let service = instances::service_of_url(destination)?;
        self.outages.iter().find(|outage| outage.service.eq_ignore_ascii_case(&service))
    }

    /// The label problems that keep an origin from getting a route.
    pub(crate) fn problems_of(&self, origin: &Origin) -> Vec<&LabelProblem> {
        let origin = origin.to_string();
        let is_of_origin = |rule: &str| rule.split('/').next() == Some(origin.as_str());
        let is_on_hold = |problem: &&LabelProblem| {
            let mut on_hold = self.on_hold.iter();
            problem.severity.as_deref() == Some("error")
                && on_hold.any(|(held, service)| is_of_origin(held) && problem.service == *service)
        };
        let conflicts = self.conflicts.iter().filter(|conflict| conflict.origin.as_deref().is_some_and(is_of_origin));
        self.problems.iter().filter(is_on_hold).chain(conflicts).collect()
    }
}

impl From<&roo_docker::Problem> for LabelProblem {
    fn from(problem: &roo_docker::Problem) -> Self {
        let roo_docker::Problem { service, label, message, severity, .. } = problem.clone();
        let (cause, fix) = problem.awaited_consent().map(|(cause, fix)| (cause.to_owned(), fix.to_owned())).unzip();
        Self { service, label, message, severity: Some(name_of(severity)), cause, fix, origin: None }
    }
}

impl From<&Conflict> for LabelProblem {
    fn from(conflict: &Conflict) -> Self {
        let Conflict { service, label, message, origin, problem, .. } = conflict.clone();
        let (cause, fix) = problem.map(|it| (it.cause, it.fix)).unzip();
        Self { service, label, message, severity: None, origin: Some(origin), cause, fix }
    }
}

impl LabelProblem {
    /// The ID by which a warning about this label is accepted.
    pub(crate) fn finding_id(&self) -> String {
        Check::Label.finding_id(None, Some(&format!("{}/{}", self.service, self.label)))
    }

    pub(crate) fn problem(&self) -> Problem {
        let Self { service, label, message, cause, fix, .. } = self.clone();
        let fix = fix.unwrap_or_else(|| {
            format!("correct the label {label} and deploy the service again; `roo check FILE` tests a Compose file")
        });
        Problem { cause: format!("service {service}: {}", cause.unwrap_or(message)), fix }
    }
}

/// The outages in a snapshot of this machine's daemon, each with its cause and its fix.
pub(super) fn explained_outages(snapshot: &Snapshot, is_container: bool) -> Vec<(OutageSummary, Problem)> {
    let mut explained = Vec::new();
    for service in snapshot.services.iter().filter(|_| snapshot.state == State::Watching) {
        let (Some(summary), Some(outage)) = (service.reported_outage(), &service.outage) else { continue };
        let cause = format!("service {}: {}", service.name, outage.reason);
        let fix = outage.fix.clone().unwrap_or_else(|| general_fix(&summary, is_container));
        explained.push((summary, Problem { cause, fix }));
    }
    explained
}

/// The cause and the fix of an outage of which only the summary is known.
pub(crate) fn outage_problem(outage: &OutageSummary, is_container: bool) -> Problem {
    Problem { cause: format!("service {}: {}", outage.service, outage.message), fix: general_fix(outage, is_container) }
}

fn general_fix(outage: &OutageSummary, is_container: bool) -> String {
    let service = &outage.service;
    match (outage.cause, is_container) {
        (OutageCause::NoSharedNetwork, true) => {
            format!(
                "add Roo's network to its `networks` in the Compose file, or run `docker network connect NETWORK CONTAINER`; \
                 {PUBLISHES}"
            )
        }
        (OutageCause::NoSharedNetwork, false) => {
            format!(
                "attach {service} and Roo to one network: `docker service update --network-add NETWORK {}`; {PUBLISHES}",
                ShellWord(service)
            )
        }
        (_, true) => {
            "`docker ps --all` shows the state of its containers, and `docker logs CONTAINER` their errors".to_owned()
        }
        (_, false) => format!("`docker service ps --no-trunc {}` shows its tasks and their errors", ShellWord(service)),
    }
}

/// The containers of this name that take requests, on any node.
async fn running_containers(store: &Store, service: &str) -> Vec<Instance> {
    let Ok(service) = service.parse() else { return Vec::new() };
    let page = store.scan(Scan::prefix(keys::service_prefix(&service)), ReadLevel::Stale).await;
    let entries = page.map(|page| page.entries).unwrap_or_default();
    let instances = entries.iter().filter_map(|(_, entry)| Instance::parse(&entry.value).ok());
    instances.filter(|it| it.source.as_str() == PLAIN_SOURCE && it.state == roo_discovery::State::Up).collect()
}

fn limit<T: Serialize>(list: &mut Vec<T>) {
    let mut free = LIST_BYTES_MAX;
    list.retain(|item| free.checked_sub(json!(item).to_string().len() + 1).map(|rest| free = rest).is_some());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_swarm_service_gets_swarm_commands() {
        use OutageCause::{NoReplicas, NoSharedNetwork, Starting, TaskFailed, Unhealthy};
        for cause in [NoReplicas, NoSharedNetwork, Starting, TaskFailed, Unhealthy] {
            let down = OutageSummary { service: "shop_web".to_owned(), cause, message: String::new() };
            for is_container in [false, true] {
                let fix = outage_problem(&down, is_container).fix;
                assert_eq!(fix.contains("docker service"), !is_container, "{cause:?}");
                assert_eq!(fix.contains("publishes the site"), cause == NoSharedNetwork, "{cause:?}");
            }
        }
    }

    #[test]
    fn a_network_problem_does_not_blame_the_label() {
        let conflict = Conflict { service: "web".to_owned(), message: "a; b".to_owned(), ..Conflict::default() };
        let reported = LabelProblem::from(&conflict.with_fix("connect it"));
        assert_eq!(reported.message, "a; b; connect it");
        assert_eq!(reported.problem(), Problem { cause: "service web: a; b".to_owned(), fix: "connect it".to_owned() });
    }

    #[test]
    fn a_stored_report_is_bounded_and_an_oversized_entry_hides_no_other() {
        let problem = |bytes: usize| LabelProblem { message: "x".repeat(bytes), ..LabelProblem::default() };
        let problems = [vec![problem(2 << 20)], vec![problem(1000); 5000]].concat();
        let value = Report { problems, ..Report::default() }.into_value().expect("a value");
        let stored: Report = serde_json::from_slice(&value).expect("a report");
        assert!(value.len() < LIST_BYTES_MAX + 100 && stored.problems.len() > 100);
        assert_eq!(Report::default().into_value(), None);
    }
}

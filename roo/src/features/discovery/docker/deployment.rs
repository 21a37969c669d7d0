//! The deployments of Docker services that are in progress, have failed or were refused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roo_docker::{Exposed, Service, Severity, Snapshot, State, Update};
use roo_route::ShellWord;
use serde::{Deserialize, Serialize};

use super::change::RouteWrite;
use super::desired_rules::{Conflict, Effect};
use super::document::BuiltRules;
use super::{PLAIN_SOURCE_PREFIX, SOURCE_PREFIX, SwarmState, document, level, plan, service_of};
use crate::features::discovery::model::{FailedUpdate, LabelProblem};
use crate::features::routes::Routes;
use crate::features::routes::stopped::Stopped;
use crate::model::readiness::Problem;
use crate::store::keys;

/// What one node's Docker daemon reports. Nodes send these three types to each other, so a change needs new topics.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Deployments {
    /// Whether the node reads the Swarm's services.
    pub(crate) is_manager: bool,
    /// The worst deployment of each rule, stored or not.
    pub(crate) by_rule: BTreeMap<String, Deployment>,
    /// An invalid label of a service whose hosts are unknown for that reason.
    pub(crate) unrouted: Option<Problem>,
}

/// A deployment that is not in effect.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Deployment {
    pub(crate) stage: Stage,
    pub(crate) service: String,
    pub(crate) problem: Problem,
}

/// From the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// Its labels are not in the store yet.
    Unstored,
    Updating,
    /// Its newest task has an error, but Swarm goes on.
    Stuck,
    /// Swarm has rolled it back or paused it.
    Failed,
    /// Its labels are invalid, or another source has its rule.
    Refused,
}

pub(super) fn failed_update(service: &Service, deployments: &roo_docker::Deployments) -> Option<FailedUpdate> {
    let Update::Failed(failure) = deployments.update(service)? else { return None };
    let what = match failure.state.as_str() {
        "paused" => "its update has failed and is paused",
        "rollback_started" => "its update is being rolled back",
        "rollback_paused" => "the rollback of its update has failed and is paused",
        _ => "its update was rolled back",
    };
    Some(FailedUpdate {
        service: service.name.clone(),
        state: failure.state.clone(),
        message: format!("{what} (Swarm reports: {})", failure.error),
        down: !service.awaited && service.outage.is_some(),
    })
}

impl FailedUpdate {
    pub(crate) fn problem(&self) -> Problem {
        let service = &self.service;
        let back =
            (self.state == "paused").then(|| format!(", or run `docker service rollback {}`", ShellWord(service)));
        Problem {
            cause: format!("service {service}: {}", self.message),
            fix: redeploy(service) + &back.unwrap_or_default(),
        }
    }
}

fn redeploy(service: &str) -> String {
    let service = ShellWord(service);
    format!("read `docker service ps --no-trunc {service}` and `docker service logs {service}`, then deploy again")
}

fn update_of(service: &Service, updates: &roo_docker::Deployments) -> Option<(Stage, Problem)> {
    let name = &service.name;
    if let Some(failed) = failed_update(service, updates) {
        Some((Stage::Failed, failed.problem()))
    } else if let Some(error) = updates.task_error(service) {
        let cause = format!("the update of service {name} is stuck (Swarm reports: {error})");
        Some((Stage::Stuck, Problem { cause, fix: redeploy(name) }))
    } else {
        let cause = || format!("the update of service {name} is in progress");
        let is_updating = updates.update(service).is_some() || updates.is_outdated(service);
        is_updating.then(|| (Stage::Updating, Problem { cause: cause(), fix: String::new() }))
    }
}

impl SwarmState {
    /// With `rescan`, it reads the Swarm's services now.
    pub(crate) async fn deployments(&self, rescan: bool) -> Deployments {
        let is_watching = |snapshot: &Arc<Snapshot>| snapshot.state == State::Watching;
        let mut services = Some(self.snapshots.borrow().clone()).filter(is_watching);
        if rescan && services.is_some() {
            services = self.handle.rescan().await.ok().filter(is_watching);
        }

        let stopped = Stopped::read(&self.store).await;
        let containers = self.containers.borrow().clone();
        let served = self.routes.state();
        let routes = &served.routes;
        let mut found = Deployments { is_manager: services.is_some(), ..Deployments::default() };
        found.add_labels(&containers, &self.plain_conflicts.borrow(), PLAIN_SOURCE_PREFIX, routes);
        let Some(snapshot) = services else { return found };

        // Otherwise the writer has planned the same, and its changes are stored at once.
        let plan = match rescan || !self.store.status().is_ready() {
            true => {
                let lag = level::lag(&self.store);
                plan::plan(&snapshot, routes, &served, &stopped, lag.as_ref(), &mut BuiltRules::default())
            }
            false => plan::Plan { changes: Vec::new(), conflicts: self.conflicts.borrow().clone() },
        };
        found.add_labels(&snapshot, &plan.conflicts, SOURCE_PREFIX, routes);
        for key in plan.changes.iter().map(RouteWrite::key) {
            let Some(rule) = keys::rule_of(key.as_str()) else { continue };
            let cause = format!("the new labels of route {rule} are not stored yet");
            found.add([rule.to_string()], Stage::Unstored, "", &Problem { cause, fix: String::new() });
        }

        let updates = self.handle.deployments();
        for service in &snapshot.services {
            let Some((stage, problem)) = update_of(service, &updates) else { continue };
            let rules = rules_of(service, SOURCE_PREFIX, routes, true);
            found.add(rules, stage, &service.name, &problem);
        }
        found
    }
}

impl Deployments {
    fn add(&mut self, rules: impl IntoIterator<Item = String>, stage: Stage, service: &str, problem: &Problem) {
        for rule in rules {
            if self.by_rule.get(&rule).is_none_or(|known| known.stage < stage) {
                self.by_rule.insert(rule, Deployment { stage, service: service.to_owned(), problem: problem.clone() });
            }
        }
    }

    /// A rule whose labels are invalid keeps its former route or is closed, so the deployment has had no effect on it.
    fn add_labels(&mut self, snapshot: &Snapshot, conflicts: &[Conflict], source: &str, routes: &Routes) {
        let service = |name: &str| snapshot.services.iter().find(|service| service.name == name && !service.is_gone);
        // The port of an image is known only once a node has pulled it.
        let lacks_image = snapshot.images.values().any(|exposed| matches!(exposed, Exposed::Unknown(_)));
        for problem in snapshot.problems.iter().filter(|it| it.severity == Severity::Error && it.label != NETWORK_LABEL)
        {
            let Some(service) = service(&problem.service) else { continue };
            let stage = if lacks_image && problem.label == "roo.port" { Stage::Unstored } else { Stage::Refused };
            let mut rules = if service.unclear { rules_of(service, source, routes, false) } else { BTreeSet::new() };
            rules.extend(service.faulty.iter().map(document::rule));
            let problem = LabelProblem::from(problem).problem();
            if rules.is_empty() && service.unclear {
                self.unrouted.get_or_insert_with(|| problem.clone());
            }
            self.add(rules, stage, &service.name, &problem);
        }
        for conflict in conflicts.iter().filter(|conflict| conflict.effect != Effect::Warning) {
            // A service that is down loses its rules to its successor.
            if service(&conflict.service).is_some_and(|it| conflict.effect == Effect::Refused || !it.is_down) {
                let problem = LabelProblem::from(conflict).problem();
                self.add([conflict.origin.clone()], Stage::Refused, &conflict.service, &problem);
            }
        }
    }
}

/// The label of the problems that are also outages.
pub(crate) const NETWORK_LABEL: &str = "roo.network";

/// The rules that a service asks for or has written, and perhaps those that lead to it.
fn rules_of(service: &Service, source: &str, routes: &Routes, with_leading: bool) -> BTreeSet<String> {
    let name = Some(service.name.to_ascii_lowercase());
    let stored = routes.iter().filter(|(_, stored)| {
        let mut destinations = stored.route().into_iter().flat_map(|route| route.to.upstreams());
        stored.source().and_then(|it| it.strip_prefix(source)) == Some(service.name.as_str())
            || with_leading && destinations.any(|to| service_of(&to.destination) == name)
    });
    let stored = stored.filter_map(|(key, _)| key.as_str().strip_prefix(keys::ROUTE_PREFIX).map(str::to_owned));
    stored.chain(service.routes.iter().map(document::rule)).collect()
}

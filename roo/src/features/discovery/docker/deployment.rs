//! Whether the last deployment of a host's Docker services is in progress, has failed or is done.

use std::collections::BTreeSet;
use std::sync::Arc;

use roo_docker::{Deployments, Exposed, LabelRoute, Service, Severity, Snapshot, State, Update};
use roo_proxy::RuleKey;
use serde::{Deserialize, Serialize};

use super::{Local, SOURCE_PREFIX, SwarmState, document, service_of};
use crate::features::discovery::model::FailedUpdate;
use crate::features::routes::{self, Stored};
use crate::store::keys;

/// What one node's Docker daemon reports about some rules. Nodes send it to each other, so a change needs a new topic.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// Whether the node has just read the Swarm's services.
    pub(crate) is_manager: bool,
    /// Why the deployment will not succeed.
    pub(crate) failure: Option<String>,
    /// What is still in progress.
    pub(crate) pending: Option<String>,
}

pub(super) fn failed_update(service: &Service, deployments: &Deployments) -> Option<FailedUpdate> {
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
    pub(crate) fn fix(&self) -> String {
        let service = &self.service;
        let back = if self.state == "paused" {
            format!(", or run `docker service rollback {service}`")
        } else {
            String::new()
        };
        format!(
            "read `docker service ps --no-trunc {service}` and `docker service logs {service}`, then deploy again{back}"
        )
    }
}

impl SwarmState {
    /// Reads the Swarm's services now, and reports on those behind the rules that `covers` accepts.
    pub(crate) async fn progress(&self, covers: impl Fn(&RuleKey) -> bool) -> Progress {
        let is_watching = |snapshot: &Arc<Snapshot>| snapshot.state == State::Watching;
        let was_manager = is_watching(&self.snapshots.borrow());
        let services = if was_manager { self.handle.rescan().await.ok().filter(is_watching) } else { None };
        let (containers, routes) = (self.containers.borrow().clone(), self.routes.state());
        let mut progress = Progress { is_manager: services.is_some(), ..Progress::default() };
        services.iter().chain([&containers]).for_each(|snapshot| progress.add_invalid_labels(snapshot, &covers));
        let Some(snapshot) = services else { return progress };

        let (names, deployments) = (services_behind(&routes, &covers), self.handle.deployments());
        let is_behind = |service: &&Service| {
            names.contains(&service.name.to_ascii_lowercase())
                || service.routes.iter().any(|it| is_covered(it, &covers))
        };
        for service in snapshot.services.iter().filter(is_behind) {
            if let Some(failed) = failed_update(service, &deployments) {
                progress.failure.get_or_insert(format!(
                    "service {}: {}; {}",
                    service.name,
                    failed.message,
                    failed.fix()
                ));
            } else if deployments.update(service).is_some() || deployments.is_outdated(service) {
                progress.pending = Some(format!("the update of service {} is in progress", service.name));
            }
        }
        let local = Local { node: self.store.status().node_id, services: Some(snapshot), containers: None };
        let changes = local.service_rules(&self.store, &routes.routes).unwrap_or_default();
        if let Some(rule) = changes.keys().filter_map(|key| keys::rule_of(key.as_str())).find(&covers) {
            progress.pending.get_or_insert(format!("the new labels of route {rule} are not in effect yet"));
        }
        progress
    }
}

fn is_covered(route: &LabelRoute, covers: impl Fn(&RuleKey) -> bool) -> bool {
    document::rule(route).parse().is_ok_and(|rule| covers(&rule))
}

impl Progress {
    /// A rule with an invalid label keeps its former route, so the deployment has had no effect on it.
    fn add_invalid_labels(&mut self, snapshot: &Snapshot, covers: impl Fn(&RuleKey) -> bool) {
        let is_faulty =
            |service: &&Service| !service.is_gone && service.faulty.iter().any(|it| is_covered(it, &covers));
        let faulty: Vec<&String> = snapshot.services.iter().filter(is_faulty).map(|service| &service.name).collect();
        // The port of an image is known only once a node has pulled it.
        let lacks_image = snapshot.images.values().any(|exposed| matches!(exposed, Exposed::Unknown(_)));
        for problem in
            snapshot.problems.iter().filter(|it| it.severity == Severity::Error && faulty.contains(&&it.service))
        {
            let text = if lacks_image && problem.label == "roo.port" { &mut self.pending } else { &mut self.failure };
            text.get_or_insert(format!("service {}: {}", problem.service, problem.message));
        }
    }
}

/// The services that the covered rules lead to or come from, in lower case.
fn services_behind(state: &routes::State, covers: impl Fn(&RuleKey) -> bool) -> BTreeSet<String> {
    let covered = state.routes.iter().filter(|(key, _)| keys::rule_of(key.as_str()).is_some_and(|rule| covers(&rule)));
    let services = |(_, stored): (_, &Stored)| -> Vec<String> {
        let source = stored.source().and_then(|source| source.strip_prefix(SOURCE_PREFIX));
        let destinations = stored.route().into_iter().flat_map(|route| &route.to);
        destinations.filter_map(|to| service_of(&to.destination)).chain(source.map(str::to_ascii_lowercase)).collect()
    };
    covered.flat_map(services).collect()
}

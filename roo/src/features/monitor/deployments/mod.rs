//! The deployments and rollbacks of Docker services.
//!
//! The node that sees a service writes its [`DeploymentHistory`] to the store ([`recorder`]). Each node then notes its routes'
//! traffic at that moment, so that a comparison can divide the minute of the deployment (`traffic::periods`).

mod findings;
mod record;
mod recorder;

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use roo_kv::{Event, Expect, Key, ReadLevel};

use self::record::DeploymentHistory;
use super::{Monitor, traffic};
use crate::context::Context;
use crate::features::discovery::docker::service_of;
use crate::features::routes::{State, Stored};
use crate::model::deployment::{Comparison, Deployment, RECENT_SECONDS};
use crate::store::clock::since_epoch;
use crate::store::{keys, scan_all, singleton};

/// A node that learns of a deployment later than this, in seconds, has already served the new version.
const SPLIT_DELAY_MAX: u64 = 10;
/// As long as the traffic history, in seconds.
const RETENTION: u64 = 30 * 86_400;
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);

pub(super) fn start(context: &mut Context<'_>, monitor: &Arc<Monitor>) {
    if let Some(swarm) = &monitor.swarm {
        context.spawn(recorder::follow_services(monitor.store.clone(), swarm.services()));
        context.spawn(recorder::follow_containers(monitor.store.clone(), swarm.containers()));
    }
    context.spawn(split_traffic(monitor.clone()));

    let monitor = monitor.clone();
    context.spawn(singleton::on_leader(monitor.store.clone(), move || prune(monitor.clone())));
}

/// The Docker services that a route may lead to, in lower case.
pub(super) fn services_of(stored: &Stored) -> impl Iterator<Item = String> {
    let upstreams = stored.route().into_iter().flat_map(|route| route.to.upstreams());
    upstreams.filter_map(|to| service_of(&to.destination))
}

pub(super) fn services_of_rule(state: &State, rule: &str) -> Vec<String> {
    let stored = rule.parse().ok().and_then(|rule| state.routes.get(&keys::rule(&rule)));
    stored.into_iter().flat_map(services_of).collect()
}

fn newest_first(records: impl IntoIterator<Item = DeploymentHistory>) -> Vec<Deployment> {
    let oldest = since_epoch().as_secs().saturating_sub(RETENTION);
    let mut deployments: Vec<Deployment> = records.into_iter().flat_map(|record| record.deployments).collect();
    deployments.retain(|deployment| deployment.time >= oldest);
    deployments.sort_by_key(|deployment| Reverse(deployment.time));
    deployments
}

impl Monitor {
    /// Those of all services, newest first.
    pub(crate) async fn all_deployments(&self) -> Vec<Deployment> {
        let entries = scan_all(&self.store, keys::DEPLOYMENT_PREFIX, ReadLevel::Stale).await.unwrap_or_default();
        newest_first(entries.iter().filter_map(|(_, entry)| DeploymentHistory::decode(&entry.value)))
    }

    /// Those of the services that these rules lead to, newest first.
    pub(crate) async fn deployments_of(&self, rules: &[String]) -> Vec<Deployment> {
        let state = self.routes.state();
        let services: BTreeSet<String> = rules.iter().flat_map(|rule| services_of_rule(&state, rule)).collect();

        let mut records = Vec::new();
        for service in services {
            records.extend(self.deployment_record(&service).await);
        }
        newest_first(records)
    }

    /// The traffic of a rule around the first of its `deployments`.
    pub(crate) async fn compare_traffic(&self, rule: &str, deployments: &[Deployment]) -> Option<Comparison> {
        let last = deployments.first()?;
        let previous = deployments.iter().skip(1).find(|deployment| deployment.service == last.service);
        Some(traffic::periods::compare(self, rule, previous, last).await)
    }

    /// The revision at which a service's last deployment was stored, if that deployment is recent.
    pub(super) async fn recent_deployment(&self, service: &str) -> Option<roo_kv::Revision> {
        let entry = self.store.get(&keys::deployments(service).ok()?, ReadLevel::Stale).await.ok()??;
        let last = DeploymentHistory::decode(&entry.value)?.deployments.pop()?;
        (last.time + RECENT_SECONDS >= since_epoch().as_secs()).then_some(entry.mod_revision)
    }

    async fn deployment_record(&self, service: &str) -> Option<DeploymentHistory> {
        let entry = self.store.get(&keys::deployments(service).ok()?, ReadLevel::Stale).await.ok()??;
        DeploymentHistory::decode(&entry.value)
    }
}

/// Notes the traffic of a service's routes whenever the service is deployed, and when a rollback has finished. Ends with the store.
async fn split_traffic(monitor: Arc<Monitor>) {
    let mut watch = monitor.store.watch(keys::DEPLOYMENT_PREFIX);
    while let Ok(batch) = watch.next().await {
        // A reset repeats what was written earlier.
        for event in batch.events.iter().filter(|_| !batch.reset) {
            let Event::Put { entry, .. } = event else { continue };
            let Some(last) = DeploymentHistory::decode(&entry.value).and_then(|mut it| it.deployments.pop()) else {
                continue;
            };
            let time = last.finished.unwrap_or(last.time);
            if since_epoch().as_secs().abs_diff(time) > SPLIT_DELAY_MAX {
                continue;
            }

            let state = monitor.routes.state();
            let service = last.service.to_ascii_lowercase();
            monitor.traffic.lock().split(time, |rule| services_of_rule(&state, rule).contains(&service));
        }
    }
}

/// Deletes what was stored about removed routes, and about services without a route or a recent deployment. Never returns.
async fn prune(monitor: Arc<Monitor>) {
    // A key must be unused in two rounds, because `docker compose down` removes routes only until the next `up`.
    let mut unused_before = HashSet::new();
    loop {
        tokio::time::sleep(PRUNE_INTERVAL).await;
        let unused = unused_keys(&monitor).await.unwrap_or_default();
        for (key, revision) in unused.intersection(&unused_before) {
            // The next round tries again.
            let _ = monitor.store.delete(key, Some(Expect::Revision(*revision))).await;
        }
        unused_before = unused;
    }
}

async fn unused_keys(monitor: &Monitor) -> Result<HashSet<(Key, roo_kv::Revision)>, roo_kv::Error> {
    let state = monitor.routes.state();
    let routed: HashSet<String> = state.routes.values().flat_map(services_of).collect();

    let mut records = scan_all(&monitor.store, keys::DEPLOYMENT_PREFIX, ReadLevel::Stale).await?;
    records.retain(|(key, entry)| {
        let service = &key.as_str()[keys::DEPLOYMENT_PREFIX.len()..];
        !routed.contains(service) && newest_first(DeploymentHistory::decode(&entry.value)).is_empty()
    });

    let mut roots = scan_all(&monitor.store, keys::WORKING_ROOT_PREFIX, ReadLevel::Stale).await?;
    roots.retain(|(key, _)| {
        let rule = key.as_str()[keys::WORKING_ROOT_PREFIX.len()..].parse();
        !rule.is_ok_and(|rule| state.routes.contains_key(&keys::rule(&rule)))
    });
    Ok(records.into_iter().chain(roots).map(|(key, entry)| (key, entry.mod_revision)).collect())
}

//! The health of a route's instances, merged from the views of all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use roo_kv::NodeId;
use roo_proxy::{RuleKey, UpstreamView};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Monitor;
use super::calls::{self, Node};

/// The question is a list of rules, and the answer has an optional [`View`] for each.
const TOPIC: &str = "route-health/1";

/// Keeps an answer below the size limit of calls. Routes beyond it have the state `unknown`.
const INSTANCES_MAX: usize = 5000;

/// One node's view of one route.
#[derive(Serialize, Deserialize)]
struct View {
    is_known: bool,
    is_scaled: bool,
    instances: Vec<Instance>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Instance {
    upstream: String,
    address: String,
    state: InstanceState,
    active: usize,
    cause: Option<String>,
}

/// From the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum InstanceState {
    In,
    Stopping,
    Ejected,
    Unhealthy,
}

/// An instance with its worst state on any node.
#[derive(Debug, Serialize)]
pub(crate) struct MergedInstance {
    #[serde(flatten)]
    instance: Instance,
    down_on: Vec<NodeId>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Summary {
    /// `up`, `degraded`, `down`, `sleeping`, `unknown` or `none`.
    state: &'static str,
    healthy: usize,
    total: usize,
}

/// The health of one route.
#[derive(Debug, Serialize)]
pub(crate) struct Health {
    #[serde(flatten)]
    pub(crate) summary: Summary,
    instances: Vec<MergedInstance>,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, rules: Vec<String>| async move {
        let mut free = INSTANCES_MAX;
        let view = |rule: &String| {
            let health = monitor.control.route_health(&rule.parse().ok()?)?;
            free = free.checked_sub(health.instances.len())?;
            let instances = health.instances.into_iter().map(Instance::from).collect();
            Some(View { is_known: health.is_known, is_scaled: health.is_scaled, instances })
        };
        rules.iter().map(view).collect::<Vec<_>>()
    });
}

impl From<UpstreamView> for Instance {
    fn from(view: UpstreamView) -> Self {
        let state = match view.state {
            "in" => InstanceState::In,
            "stopping" => InstanceState::Stopping,
            "ejected" => InstanceState::Ejected,
            _ => InstanceState::Unhealthy,
        };
        let UpstreamView { upstream, address, active, cause, .. } = view;
        Self { upstream: upstream.to_string(), address, state, active, cause }
    }
}

impl Monitor {
    /// The health of each rule, and the `nodes` field of the response.
    pub(crate) async fn health(&self, rules: &[String]) -> (Vec<Health>, Value) {
        let answers = calls::ask_all::<Vec<Option<View>>>(&self.store, TOPIC, &rules, calls::TIMEOUT).await;
        let table = self.routes.state().table;
        let health = |(index, rule): (usize, &String)| {
            let views = answers.answered.iter().filter_map(|(node, views)| Some((node, views.get(index)?.as_ref()?)));
            let mut health = merge(&views.collect::<Vec<_>>());
            match rule.parse::<RuleKey>().ok().and_then(|rule| table.rule(&rule)) {
                Some(route) if route.settings().closed.is_some() => health.summary.state = "down",
                Some(route) if route.to.is_empty() => health.summary.state = "none",
                _ => {}
            }
            health
        };
        (rules.iter().enumerate().map(health).collect(), answers.coverage())
    }
}

fn merge(views: &[(&Node, &View)]) -> Health {
    let mut merged = BTreeMap::new();
    for (node, view) in views {
        for seen in &view.instances {
            let new = || MergedInstance { instance: Instance { active: 0, ..seen.clone() }, down_on: Vec::new() };
            let MergedInstance { instance, down_on } =
                merged.entry((&seen.upstream, &seen.address)).or_insert_with(new);
            instance.active = instance.active.saturating_add(seen.active);
            if seen.state > instance.state {
                (instance.state, instance.cause) = (seen.state, seen.cause.clone());
            }
            if seen.state > InstanceState::Stopping {
                down_on.push(node.id);
            }
        }
    }
    let instances: Vec<MergedInstance> = merged.into_values().collect();
    let healthy = instances.iter().filter(|merged| merged.instance.state == InstanceState::In).count();
    let known = || views.iter().map(|(_, view)| view).filter(|view| view.is_known);
    let serves = |view: &&View| view.instances.iter().any(|instance| instance.state == InstanceState::In);
    let state = if instances.is_empty() && views.iter().any(|(_, view)| view.is_scaled) {
        "sleeping"
    } else if known().next().is_none() {
        "unknown"
    } else if !known().any(serves) {
        "down"
    } else if !known().all(serves) || instances.iter().any(|merged| !merged.down_on.is_empty()) {
        "degraded"
    } else {
        "up"
    };
    Health { summary: Summary { state, healthy, total: instances.len() }, instances }
}

//! The health of a route's instances, merged from the views of all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use roo_proxy::UpstreamView;
use roo_route::RuleKey;
use serde::{Deserialize, Serialize};

use super::calls::{self, Node};
use super::status::{RouteState, Rules, Status, Statuses};
use super::{Monitor, Selection};
use crate::model::Id;
use crate::model::check::Check;
use crate::model::traffic::{Health, InstanceHealth, RouteHealth, UpstreamState};

/// The question is a list of rules, and the answer has an optional [`View`] for each.
const TOPIC: &str = "route-health/1";
/// The question is a rule, and the answer the addresses of its instances that have responded.
const CONTACTED_TOPIC: &str = "route-contacted/1";
/// The question is a [`StandbyQuestion`], and the answer a [`StandbyView`].
const STANDBY_TOPIC: &str = "standby-instances/1";

/// Keeps an answer below the size limit of calls. Routes beyond it have the state `unknown`.
const INSTANCES_MAX: usize = 5000;

/// One node's view of one route.
#[derive(Serialize, Deserialize)]
struct View {
    is_known: bool,
    is_scaled: bool,
    instances: Vec<Instance>,
}

#[derive(Serialize, Deserialize)]
struct StandbyQuestion {
    rule: String,
}

/// One node's view of one route's standby.
#[derive(Default, Serialize, Deserialize)]
struct StandbyView {
    instances: Vec<Instance>,
    /// The addresses of those that have responded.
    contacted: Vec<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Instance {
    upstream: String,
    address: String,
    state: UpstreamState,
    active: usize,
    cause: Option<String>,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, CONTACTED_TOPIC, |monitor, rule: String| async move {
        rule.parse::<RuleKey>().map(|rule| monitor.control.contacted_instances(&rule)).unwrap_or_default()
    });
    calls::serve_json(monitor, STANDBY_TOPIC, |monitor, question: StandbyQuestion| async move {
        let instances = question.rule.parse::<RuleKey>().map(|rule| monitor.control.standby_instances(&rule));
        let mut view = StandbyView::default();
        for (instance, is_contacted) in instances.unwrap_or_default().into_iter().take(INSTANCES_MAX) {
            view.contacted.extend(is_contacted.then(|| instance.address.clone()));
            view.instances.push(instance.into());
        }
        view
    });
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
            "in" => UpstreamState::In,
            "stopping" => UpstreamState::Stopping,
            "ejected" | "stalled" => UpstreamState::Ejected,
            _ => UpstreamState::Unhealthy,
        };
        let UpstreamView { upstream, address, active, cause, .. } = view;
        Self { upstream: upstream.to_string(), address, state, active, cause }
    }
}

impl Monitor {
    /// The health of one rule, and which of its instances were contacted.
    pub(crate) async fn instances(&self, rule: String) -> RouteHealth {
        let statuses = self.statuses(&Selection::Rule(rule.clone()), Rules::named([&rule])).await;
        let contacted = calls::ask_all::<Vec<String>>(&self.store, CONTACTED_TOPIC, &rule, calls::TIMEOUT);
        let (mut health, contacted) = tokio::join!(self.health(std::slice::from_ref(&rule), &statuses), contacted);
        let mut health = health.remove(0);
        for instance in &mut health.instances {
            instance.contacted = contacted.answered.iter().any(|(_, addresses)| addresses.contains(&instance.address));
        }
        if statuses.facts(&rule).standby.is_some() {
            health.standby = self.standby_instances(rule).await;
        }
        health
    }

    async fn standby_instances(&self, rule: String) -> Vec<InstanceHealth> {
        let question = StandbyQuestion { rule };
        let answers = calls::ask_each(&self.store, calls::TIMEOUT, |node, timeout| {
            calls::ask_json::<StandbyView>(&self.store, node, STANDBY_TOPIC, &question, timeout)
        })
        .await;

        let views = &answers.answered;
        let mut instances = merge_instances(views.iter().map(|(node, view)| (node, &view.instances[..])));
        for instance in &mut instances {
            instance.contacted = views.iter().any(|(_, view)| view.contacted.contains(&instance.address));
        }
        instances
    }

    /// The health of each rule.
    pub(crate) async fn health(&self, rules: &[String], statuses: &Statuses) -> Vec<RouteHealth> {
        let answers = calls::ask_all::<Vec<Option<View>>>(&self.store, TOPIC, &rules, calls::TIMEOUT).await;
        let table = self.routes.state().table;
        let health = |(index, rule): (usize, &String)| {
            let views = answers.answered.iter().filter_map(|(node, views)| Some((node, views.get(index)?.as_ref()?)));
            let (mut summary, instances) = merge(&views.collect::<Vec<_>>(), &statuses.of(rule));
            let route = rule.parse::<RuleKey>().ok().and_then(|rule| table.rule(&rule));
            if route.is_some_and(|route| route.to.upstreams().is_empty() && route.settings().closed.is_none()) {
                summary.state = "none".to_owned();
            }
            RouteHealth { summary, instances, standby: Vec::new(), nodes: answers.coverage() }
        };
        rules.iter().enumerate().map(health).collect()
    }
}

fn merge_instances<'a>(views: impl Iterator<Item = (&'a Node, &'a [Instance])>) -> Vec<InstanceHealth> {
    let mut merged = BTreeMap::new();
    for (node, instances) in views {
        for seen in instances {
            let instance = merged.entry((&seen.upstream, &seen.address)).or_insert_with(|| {
                let Instance { upstream, address, state, cause, .. } = seen.clone();
                InstanceHealth { upstream, address, state, active: 0, cause, down_on: Vec::new(), contacted: false }
            });
            instance.active = instance.active.saturating_add(seen.active);
            if seen.state > instance.state {
                instance.state = seen.state;
                instance.cause = seen.cause.clone();
            }
            if seen.state > UpstreamState::Stopping {
                instance.down_on.push(Id::of(node.id));
            }
        }
    }
    merged.into_values().collect()
}

fn merge(views: &[(&Node, &View)], status: &Status) -> (Health, Vec<InstanceHealth>) {
    let instances = merge_instances(views.iter().map(|(node, view)| (*node, &view.instances[..])));
    let healthy = instances.iter().filter(|merged| merged.state == UpstreamState::In).count();
    let state = if status.verdict.state == RouteState::Closed {
        RouteState::Down.as_str()
    } else if let Some(verdict) = status.verdict_of(Check::Instances) {
        verdict.state.as_str()
    } else if instances.is_empty() && views.iter().any(|(_, view)| view.is_scaled) {
        RouteState::Sleeping.as_str()
    } else if !instances.is_empty() && views.iter().any(|(_, view)| view.is_known) {
        RouteState::Up.as_str()
    } else {
        "unknown"
    };
    (Health { state: state.to_owned(), healthy, total: instances.len() }, instances)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<String, Vec<String>>(CONTACTED_TOPIC);
        crate::store::topic_samples::check_json::<StandbyQuestion, StandbyView>(STANDBY_TOPIC);
        crate::store::topic_samples::check::<Vec<String>, Vec<Option<View>>>(TOPIC);
    }
}

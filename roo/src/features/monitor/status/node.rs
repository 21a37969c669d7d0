//! What only a node itself knows. It supplies all of it in one call.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use roo_docker::Outage;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::features::discovery::docker::SwarmState;
use crate::features::discovery::docker::deployment::Deployment;
use crate::features::monitor::finding::Finding;
use crate::features::monitor::traffic::Ranking;
use crate::features::monitor::{Monitor, Selection};
use crate::model::readiness::Problem;

/// The question is a [`Selection`] and the answer the [`NodeFacts`].
pub(super) const TOPIC: &str = "node-facts/1";
/// These two keep an answer below the size limit of calls. Rules are left out from the healthiest on.
pub(crate) const ITEMS_MAX: usize = 200;
const RULE_BYTES_MAX: usize = 750 << 10;
/// Rules that are down have their errors while this much is free. The others are still counted.
const ERROR_BYTES_MAX: usize = 300 << 10;
/// For new connections to failing instances, and for the workers' last errors. A slower result is in the next answer.
pub(super) const PROXY_TIMEOUT: Duration = Duration::from_millis(500);

static IS_IN_CONTAINER: LazyLock<bool> = LazyLock::new(roo_docker::has_own_loopback);

#[derive(Default, Serialize, Deserialize)]
pub(super) struct NodeFacts {
    /// About the node itself.
    pub(super) findings: Vec<Finding>,
    /// The ports that cannot be opened: `http`, `tcp` or `udp`, the number, and the error.
    pub(super) ports: Vec<(String, u16, String)>,
    /// Those that its Docker daemon reports.
    pub(super) outages: Vec<(Outage, Problem)>,
    pub(super) rules: HashMap<Arc<str>, Seen>,
}

/// What one node, or all together, have seen of a rule.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Seen {
    /// It lacks something that no instance can replace: an address list, the country database or its files.
    pub(super) unavailable: Option<Problem>,
    /// Its `files.root` cannot be opened, so its upstream gets all requests.
    pub(super) files_root: Option<Problem>,
    /// If it has an unhealthy instance or none: how many nodes see no healthy one.
    pub(super) down_on: Option<usize>,
    pub(super) instance_error: Option<Problem>,
    pub(super) deployment: Option<Deployment>,
    /// An instance has responded, or Roo responds itself.
    pub(super) is_contacted: bool,
    /// The recent requests and 5xx responses.
    pub(crate) requests: u64,
    pub(crate) errors: u64,
    /// The status and the error code of the last of those.
    pub(super) last_error: Option<(u16, String)>,
}

impl Seen {
    pub(super) fn add(&mut self, other: Self) {
        let own = std::mem::take(self);
        *self = Self {
            unavailable: own.unavailable.or(other.unavailable),
            files_root: own.files_root.or(other.files_root),
            down_on: own.down_on.into_iter().chain(other.down_on).reduce(usize::saturating_add),
            instance_error: own.instance_error.or(other.instance_error),
            deployment: own.deployment.max(other.deployment),
            is_contacted: own.is_contacted || other.is_contacted,
            requests: own.requests.saturating_add(other.requests),
            errors: own.errors.saturating_add(other.errors),
            last_error: own.last_error.or(other.last_error),
        };
    }

    pub(super) fn is_suspect(&self) -> bool {
        let lacks = self.unavailable.is_some() || self.files_root.is_some();
        lacks || self.down_on.is_some() || self.deployment.is_some() || self.errors > 0
    }
}

impl NodeFacts {
    /// Records one fact of each of these rules.
    pub(super) fn set<T>(&mut self, all: impl IntoIterator<Item = (Arc<str>, T)>, set: impl Fn(&mut Seen, T)) {
        all.into_iter().for_each(|(rule, value)| set(self.rules.entry(rule).or_default(), value));
    }
}

impl Monitor {
    pub(super) async fn own_facts(&self, selection: &Selection, reconnects: bool) -> NodeFacts {
        let control = &self.control;
        let is_server_error: roo_proxy::RequestFilter = Arc::new(|_, _, status| status >= 500);
        let reconnect = async {
            if reconnects {
                control.connect_to_failing_instances().await
            }
        };
        let (_, failures, directories) = tokio::join!(
            timeout(PROXY_TIMEOUT, reconnect),
            timeout(PROXY_TIMEOUT, control.tail(None, &is_server_error)),
            control.directory_faults()
        );
        let mut facts = NodeFacts { findings: self.own_findings(selection), ..NodeFacts::default() };
        let ports = self.failed_ports().into_iter();
        facts.ports = ports.map(|(kind, address, error)| (kind.to_owned(), address.port(), error)).collect();
        facts.outages = self.swarm.iter().flat_map(SwarmState::own_outages).take(ITEMS_MAX).collect();

        let problem = |(rule, cause, fix)| (rule, Problem { cause, fix });
        facts.set(directories.into_iter().map(problem), |seen, it| seen.files_root = Some(it));
        facts.set(control.unavailable_routes().into_iter().map(problem), |seen, it| seen.unavailable = Some(it));
        facts.set(control.unhealthy_routes(), |seen, is_down| seen.down_on = Some(is_down.into()));
        let errors = control.instance_errors(*IS_IN_CONTAINER).into_iter();
        facts.set(errors.map(problem), |seen, it| seen.instance_error = Some(it));
        facts.set(control.contacted_routes().into_iter().map(|rule| (rule, ())), |seen, ()| seen.is_contacted = true);
        facts.set(self.own_scores(Ranking::Requests), |seen, count| seen.requests = count);
        facts.set(self.own_scores(Ranking::Errors), |seen, count| seen.errors = count);
        let mut failures = failures.map(|batch| batch.requests).unwrap_or_default();
        failures.sort_by_key(|request| request.time);
        let failures = failures.into_iter().filter_map(|it| Some((it.rule?, (it.status, it.cause?.to_owned()))));
        facts.set(failures, |seen, it| seen.last_error = Some(it).filter(|_| seen.errors > 0));
        if let Some(swarm) = &self.swarm {
            let deployments = swarm.deployments(false).await.by_rule.into_iter().map(|(rule, it)| (rule.into(), it));
            facts.set(deployments, |seen, it| seen.deployment = Some(it));
        }

        let mut rules: Vec<_> = facts.rules.drain().filter(|(rule, _)| selection.includes(rule)).collect();
        rules.sort_unstable_by(|(a, own), (b, other)| (other.is_suspect(), a).cmp(&(own.is_suspect(), b)));
        let mut bytes = 0;
        for (rule, mut seen) in rules {
            seen.instance_error.take_if(|_| bytes > ERROR_BYTES_MAX);
            bytes += postcard::experimental::serialized_size(&(&rule, &seen)).unwrap_or_default();
            facts.rules.extend((bytes <= RULE_BYTES_MAX).then_some((rule, seen)));
        }
        facts
    }
}

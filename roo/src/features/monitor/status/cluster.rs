//! Asks all nodes for their facts, and adds them up.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use roo_docker::OutageSummary;
use roo_kv::{CallError, NodeId, Store};
use tokio::time::Instant;

use super::node::{self, NodeFacts, NodeResponse, Seen};
use super::reports;
use crate::features::monitor::Selection;
use crate::features::monitor::calls::{self, Node, NodeResponses};
use crate::features::monitor::finding::Finding;
use crate::features::monitor::reporting_nodes::ReportingNodes;
use crate::model::readiness::Problem;

/// The [`NodeFacts`] of all nodes.
pub(super) struct ClusterFacts {
    pub(super) nodes: NodeResponses<Vec<Finding>>,
    pub(super) reporting_nodes: ReportingNodes,
    pub(super) rules: HashMap<Arc<str>, Vec<Seen>>,
    pub(super) ports: Vec<(String, u16, String)>,
    pub(super) outages: Vec<(OutageSummary, Problem)>,
}

struct Received {
    facts: NodeFacts,
    at: Instant,
}

impl ClusterFacts {
    pub(super) async fn collect(store: &Store, selection: &Selection) -> Self {
        let mut responses =
            calls::ask_each(store, calls::TIMEOUT, |node, timeout| ask(store, node, selection, timeout)).await;
        add_reports(store, &mut responses.answered).await;
        let now = Instant::now();

        let mut cluster = Self {
            nodes: NodeResponses { answered: Vec::new(), missing: responses.missing },
            reporting_nodes: ReportingNodes::default(),
            rules: HashMap::new(),
            ports: Vec::new(),
            outages: Vec::new(),
        };
        for (node, received) in responses.answered {
            cluster.add(node, received.facts, now - received.at);
        }
        cluster.reporting_nodes.set_members(&cluster.nodes);
        cluster
    }

    /// `age` is the time that the facts have waited for those of slower nodes.
    fn add(&mut self, node: Node, facts: NodeFacts, age: Duration) {
        for finding in &facts.findings {
            self.reporting_nodes.add(&finding.check, finding.subject.as_deref().unwrap_or_default(), node.id);
        }
        for (rule, mut seen) in facts.rules {
            for check in seen.failed_checks() {
                self.reporting_nodes.add(check.name(), &rule, node.id);
            }
            seen.recent.add_age(age.as_millis() as u64);
            self.rules.entry(rule).or_insert_with(|| Vec::with_capacity(1)).push(seen);
        }

        self.ports.extend(facts.ports);
        self.outages.extend(facts.outages);
        self.nodes.answered.push((node, facts.findings));
    }
}

/// Adds each node's reports about the rules that have failures on any node.
async fn add_reports(store: &Store, answers: &mut [(Node, Received)]) {
    let mut is_failing = BTreeMap::<Arc<str>, bool>::new();
    for (rule, seen) in answers.iter().flat_map(|(_, received)| &received.facts.rules) {
        if seen.recent.has_failures() {
            *is_failing.entry(rule.clone()).or_default() |= seen.recent.is_failing_alone();
        }
    }
    // The last rules may be too many for one call.
    let mut rules: Vec<Arc<str>> = is_failing.keys().cloned().collect();
    rules.sort_by_key(|rule| !is_failing[rule]);

    let nodes: Vec<NodeId> = answers.iter().map(|(node, _)| node.id).collect();
    for ((_, received), reports) in answers.iter_mut().zip(reports::ask(store, &nodes, &rules).await) {
        let by_rule = rules.iter().zip(reports).filter_map(|(rule, report)| Some((rule.clone(), report?)));
        received.facts.set(by_rule, |seen, report| seen.recent.add_report(report));
    }
}

async fn ask(store: &Store, node: NodeId, selection: &Selection, timeout: Duration) -> Result<Received, CallError> {
    let response: NodeResponse = calls::ask(store, node, node::TOPIC, selection, timeout).await?;
    Ok(Received { facts: response.into(), at: Instant::now() })
}

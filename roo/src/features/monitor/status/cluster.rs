//! Asks all nodes for their facts, and adds them up.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roo_docker::OutageSummary;
use roo_kv::{CallError, NodeId, Store};
use tokio::time::Instant;

use super::node::{self, NodeFacts, NodeResponse, Question, Rules, Seen};
use super::{NAMED_RULES_MAX, reports};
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
    pub(super) async fn collect(store: &Store, question: &Question) -> Self {
        let mut responses =
            calls::ask_each(store, calls::TIMEOUT, |node, timeout| ask(store, node, question, timeout)).await;
        if matches!(question.rules, Rules::WithProblems) {
            add_healthy_rules(store, &question.scope, &mut responses.answered).await;
        }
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

/// Asks each node about the rules that have a problem only on other nodes. Its successes may outdate their failures.
async fn add_healthy_rules(store: &Store, scope: &Selection, answers: &mut [(Node, Received)]) {
    let all = answers.iter().flat_map(|(_, received)| &received.facts.rules);
    let suspects: BTreeSet<Arc<str>> =
        all.filter(|(_, seen)| seen.is_suspect()).map(|(rule, _)| rule.clone()).collect();

    let calls: Vec<_> =
        answers.iter_mut().map(|(node, received)| received.add_missing(store, node.id, scope, &suspects)).collect();
    join_all(calls).await;
}

impl Received {
    /// If the call fails, the node counts as one that has had no request for those rules.
    async fn add_missing(&mut self, store: &Store, node: NodeId, scope: &Selection, rules: &BTreeSet<Arc<str>>) {
        let missing = rules.iter().filter(|rule| !self.facts.rules.contains_key(*rule)).take(NAMED_RULES_MAX);
        let missing: BTreeSet<String> = missing.map(ToString::to_string).collect();
        if missing.is_empty() {
            return;
        }

        let question = Question { scope: scope.clone(), rules: Rules::Named(missing) };
        let Ok(later) = ask(store, node, &question, calls::TIMEOUT).await else { return };

        let elapsed = (later.at - self.at).as_millis() as u64;
        self.facts.rules.values_mut().for_each(|seen| seen.recent.add_age(elapsed));
        self.facts.rules.extend(later.facts.rules);
        self.at = later.at;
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

async fn ask(store: &Store, node: NodeId, question: &Question, timeout: Duration) -> Result<Received, CallError> {
    let response: NodeResponse = calls::ask(store, node, node::TOPIC, question, timeout).await?;
    Ok(Received { facts: response.into(), at: Instant::now() })
}

//! The call by which nodes exchange their requests and checks. It is made only for routes with recent failures.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roo_kv::{NodeId, Store};
use roo_proxy::evidence::{Report, Share};

use crate::features::monitor::calls::{self, Node};
use crate::features::monitor::{Monitor, now_millis};

/// The question is a list of rules, and the answer has an optional [`Report`] for each.
const TOPIC: &str = "route-reports/1";
/// Keeps an answer below the size limit of calls. For further rules, each node's own verdict counts.
const RULES_MAX: usize = 2000;
const LEARN_INTERVAL: Duration = Duration::from_secs(5);

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, rules: Vec<String>| async move {
        let report = |rule: &String| monitor.control.route_report(&rule.parse().ok()?);
        rules.iter().map(report).collect::<Vec<_>>()
    });
}

/// The reports of each node, in the order of `rules`. A list is empty if its node fails.
pub(super) async fn ask(store: &Store, nodes: &[NodeId], rules: &[Arc<str>]) -> Vec<Vec<Option<Report>>> {
    if rules.is_empty() {
        return Vec::new();
    }

    let rules = &rules[..rules.len().min(RULES_MAX)];
    let answers = join_all(nodes.iter().map(|node| calls::ask(store, *node, TOPIC, &rules, calls::TIMEOUT))).await;
    answers.into_iter().map(Result::unwrap_or_default).collect()
}

/// While this node has failures, it learns of the other nodes' successes. Otherwise those would be lost when the other nodes
/// restart, and failures that were over would count again. Never returns.
pub(crate) async fn learn_from_other_nodes(monitor: Arc<Monitor>) {
    loop {
        crate::task::tick(LEARN_INTERVAL).await;
        let nodes = Node::all(&monitor.store.status()).into_iter().filter(|node| node.is_reachable);
        let nodes: Vec<NodeId> = nodes.map(|node| node.id).collect();
        if nodes.len() < 2 {
            continue;
        }

        let rules = monitor.control.routes_with_failures();
        let mut answers = ask(&monitor.store, &nodes, &rules).await;
        for (index, rule) in rules.iter().enumerate().take(RULES_MAX) {
            let Ok(rule) = rule.parse() else { continue };
            let reports: Vec<Report> = answers.iter_mut().filter_map(|node| node.get_mut(index)?.take()).collect();
            let share = Share::of(reports.iter().flat_map(|report| &report.minutes), now_millis());
            monitor.control.learn_route_reports(&rule, &reports, &share);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<Vec<String>, Vec<Option<Report>>>(TOPIC);
    }
}

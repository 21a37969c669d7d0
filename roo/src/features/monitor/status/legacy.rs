//! The six calls by which nodes of 0.6.0 exchange their facts. They are used only to and from such nodes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use roo_kv::{CallError, NodeId, Store};

use super::node::{NodeFacts, Seen};
use crate::features::monitor::finding::Finding;
use crate::features::monitor::traffic::{Ranking, SCORES_TOPIC};
use crate::features::monitor::{Monitor, Selection, calls};
use crate::model::readiness::Problem;

const ATTENTION: &str = "attention/1";
const ROUTES: &str = "route-status/1";
const DIRECTORIES: &str = "route-directories/1";
const INSTANCES: &str = "instance-errors/1";

type ByRule<T> = Vec<(Arc<str>, T)>;
/// The node's findings, and whether each unhealthy rule is down.
type Attention = (Vec<Finding>, ByRule<bool>);
/// The unavailable rules, the contacted ones, and the ports.
type Routes = (ByRule<Problem>, Vec<Arc<str>>, Vec<(String, u16, String)>);

fn list<T>(facts: &NodeFacts, value: impl Fn(&Seen) -> Option<T>) -> ByRule<T> {
    facts.rules.iter().filter_map(|(rule, seen)| Some((rule.clone(), value(seen)?))).collect()
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, ATTENTION, |monitor, selection: Selection| async move {
        let facts = monitor.own_facts(&selection, true).await;
        (facts.findings.clone(), list(&facts, |seen| Some(seen.down_on? > 0)))
    });
    calls::serve(monitor, ROUTES, |monitor, selection: Selection| async move {
        let facts = monitor.own_facts(&selection, false).await;
        // A pair with `()` is encoded as its first item.
        (
            list(&facts, |seen| seen.unavailable.clone()),
            list(&facts, |seen| seen.is_contacted.then_some(())),
            facts.ports,
        )
    });
    calls::serve(monitor, DIRECTORIES, |monitor, selection: Selection| async move {
        list(&monitor.own_facts(&selection, false).await, |seen| seen.files_root.clone())
    });
    calls::serve(monitor, INSTANCES, |monitor, selection: Selection| async move {
        list(&monitor.own_facts(&selection, false).await, |seen| seen.instance_error.clone())
    });
}

pub(super) async fn ask(
    store: &Store,
    node: NodeId,
    of: &Selection,
    timeout: Duration,
) -> Result<NodeFacts, CallError> {
    let (attention, routes, directories, instances, requests, errors) = tokio::join!(
        calls::ask::<Attention>(store, node, ATTENTION, of, timeout),
        calls::ask::<Routes>(store, node, ROUTES, of, timeout),
        calls::ask::<ByRule<Problem>>(store, node, DIRECTORIES, of, timeout),
        calls::ask::<ByRule<Problem>>(store, node, INSTANCES, of, timeout),
        calls::ask::<HashMap<Arc<str>, u64>>(store, node, SCORES_TOPIC, &Ranking::Requests, timeout),
        calls::ask::<HashMap<Arc<str>, u64>>(store, node, SCORES_TOPIC, &Ranking::Errors, timeout),
    );
    let ((findings, unhealthy), (unavailable, contacted, ports)) = (attention?, routes.unwrap_or_default());
    let mut facts = NodeFacts { findings, ports, ..NodeFacts::default() };
    facts.set(unhealthy, |seen, is_down| seen.down_on = Some(is_down.into()));
    facts.set(unavailable, |seen, it| seen.unavailable = Some(it));
    facts.set(contacted.into_iter().map(|rule| (rule, ())), |seen, ()| seen.is_contacted = true);
    facts.set(directories.unwrap_or_default(), |seen, it| seen.files_root = Some(it));
    facts.set(instances.unwrap_or_default(), |seen, it| seen.instance_error = Some(it));
    facts.set(requests.unwrap_or_default(), |seen, count| seen.requests = count);
    facts.set(errors.unwrap_or_default(), |seen, count| seen.errors = count);
    Ok(facts)
}

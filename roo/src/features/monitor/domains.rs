//! Findings about the `domains.ask` endpoints that this node has called.

use super::Selection;
use super::finding::{Finding, Severity};
use crate::features::routes::RouteBook;

pub(super) fn findings(routes: &RouteBook, selection: &Selection) -> Vec<Finding> {
    let state = routes.state();
    let mut problems = routes.domain_problems.list();
    problems.retain(|(subject, problem)| {
        let is_current = |host| state.table.asking_hosts().any(|asking| asking == host);
        !state.domains.all.contains_key(subject.as_str())
            && problem.hosts.iter().all(|host| is_current(host) && selection.includes(&format!("{host}:https")))
    });
    let findings = problems.into_iter();
    findings.map(|(subject, it)| Finding::new("domain", Severity::Warning, it.message, it.fix).about(subject)).collect()
}

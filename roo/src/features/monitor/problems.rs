//! Findings from this node's problem registry.

use super::finding::{Finding, Severity};
use super::{Monitor, Selection};
use crate::model::check::Check;

impl Monitor {
    /// Set if this node has recently refused or closed transfers for lack of memory.
    pub(crate) fn memory_finding(&self) -> Option<Finding> {
        self.problems_of("this node", &Selection::All).into_iter().find(|finding| finding.check == Check::Memory)
    }

    pub(super) fn problems_of(&self, node: &str, selection: &Selection) -> Vec<Finding> {
        let state = self.routes.state();
        let findings = self.problems.list().into_iter().filter_map(|((check, subject), problem)| {
            let (hosts, line) = (&problem.hosts, problem.message.lines().next().unwrap_or_default());
            // A domain's problem ends when the domain is stored, or when a route no longer has `domains.ask`.
            let asks = |host| state.table.asking_hosts().any(|asking| asking == host);
            if check == Check::Domain && (state.domains.all.contains_key(subject.as_str()) || !hosts.iter().all(asks)) {
                return None;
            }
            let message = if hosts.is_empty() {
                (*selection == Selection::All).then(|| format!("{node} {line}"))
            } else {
                hosts.iter().all(|host| selection.includes(&format!("{host}:https"))).then(|| line.to_owned())
            };
            let finding = Finding::new(check, Severity::error_if(problem.is_error), message?, problem.fix);
            Some(if subject.is_empty() { finding } else { finding.about(subject) })
        });
        findings.collect()
    }
}

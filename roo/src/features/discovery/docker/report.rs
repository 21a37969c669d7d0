//! Label problems and outages. Only managers see them, so the lock holder publishes them in the store for all other nodes.

use bytes::Bytes;
use roo_docker::{Outage, Problem, Snapshot, State};
use roo_kv::{ReadLevel, Store};
use roo_proxy::Origin;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::wishes::Conflict;
use super::{document, instances};
use crate::features::discovery::model::LabelProblem;
use crate::model::name_of;
use crate::store::keys;

/// Each list is cut off at this size when stored, which keeps the whole below the limit for a value.
const LIST_BYTES_MAX: usize = 200 * 1024;

/// What is wrong with services and their labels.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub(crate) problems: Vec<LabelProblem>,
    pub(crate) conflicts: Vec<LabelProblem>,
    pub(crate) outages: Vec<Outage>,
    /// Origins that get no route because of a label problem, each with its service.
    on_hold: Vec<(String, String)>,
}

impl Report {
    pub(super) fn of(snapshot: &Snapshot, conflicts: &[Conflict]) -> Self {
        let current = snapshot.services.iter().filter(|_| snapshot.state == State::Watching);
        let on_hold = snapshot
            .services
            .iter()
            .flat_map(|service| service.faulty.iter().map(|route| (document::rule(route), service.name.clone())));
        let problem = |problem: &Problem| {
            let Problem { service, label, message, severity } = problem.clone();
            LabelProblem { service, label, message, severity: Some(name_of(severity)), origin: None }
        };
        let conflict = |conflict: &Conflict| {
            let Conflict { service, label, message, origin } = conflict.clone();
            LabelProblem { service, label, message, severity: None, origin: Some(origin) }
        };
        Self {
            problems: snapshot.problems.iter().map(problem).collect(),
            conflicts: conflicts.iter().map(conflict).collect(),
            outages: current.filter_map(|service| service.outage.clone()).collect(),
            on_hold: on_hold.collect(),
        }
    }

    /// The lock holder's report, as far as this node has it.
    pub(super) async fn read(store: &Store) -> Option<Self> {
        let entry = store.get(&keys::swarm_report(), ReadLevel::Stale).await.ok()??;
        serde_json::from_slice(&entry.value).ok()
    }

    /// The value to store; `None` if there is nothing to report.
    pub(super) fn into_value(mut self) -> Option<Bytes> {
        limit(&mut self.problems);
        limit(&mut self.conflicts);
        limit(&mut self.outages);
        limit(&mut self.on_hold);
        (self != Self::default()).then(|| json!(self).to_string().into())
    }

    pub(super) fn extend(&mut self, other: Self) {
        self.problems.extend(other.problems);
        self.conflicts.extend(other.conflicts);
        self.outages.extend(other.outages);
        self.on_hold.extend(other.on_hold);
    }

    /// Why the service behind a destination URL has no running task.
    pub(crate) fn outage_of(&self, destination: &str) -> Option<&Outage> {
        let service = instances::service_of_url(destination)?;
        self.outages.iter().find(|outage| outage.service.eq_ignore_ascii_case(&service))
    }

    /// The label problems that keep an origin from getting a route.
    pub(crate) fn problems_of(&self, origin: &Origin) -> Vec<&LabelProblem> {
        let origin = origin.to_string();
        let is_of_origin = |rule: &str| rule.split('/').next() == Some(origin.as_str());
        let is_on_hold = |problem: &&LabelProblem| {
            let mut on_hold = self.on_hold.iter();
            problem.severity.as_deref() == Some("error")
                && on_hold.any(|(held, service)| is_of_origin(held) && problem.service == *service)
        };
        let conflicts = self.conflicts.iter().filter(|conflict| conflict.origin.as_deref().is_some_and(is_of_origin));
        self.problems.iter().filter(is_on_hold).chain(conflicts).collect()
    }
}

fn limit<T: Serialize>(list: &mut Vec<T>) {
    let mut free = LIST_BYTES_MAX;
    list.retain(|item| free.checked_sub(json!(item).to_string().len() + 1).map(|rest| free = rest).is_some());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_report_is_bounded_and_an_oversized_entry_hides_no_other() {
        let problem = |bytes: usize| LabelProblem { message: "x".repeat(bytes), ..LabelProblem::default() };
        let problems = [vec![problem(2 << 20)], vec![problem(1000); 5000]].concat();
        let value = Report { problems, ..Report::default() }.into_value().expect("a value");
        let stored: Report = serde_json::from_slice(&value).expect("a report");
        assert!(value.len() < LIST_BYTES_MAX + 100 && stored.problems.len() > 100);
        assert_eq!(Report::default().into_value(), None);
    }
}

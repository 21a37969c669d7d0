//! The findings that an administrator has accepted. Each acceptance is a key in the store, named by the finding's ID.

use std::collections::BTreeMap;

use roo_kv::{ReadLevel, Scan, Store};

use super::finding::{Finding, Severity};
use super::model::accepted::Acceptance;
use crate::features::discovery::model::LabelProblem;
use crate::store::keys;

/// The acceptances that this node has, by ID. Reading them needs no quorum.
pub(crate) struct Acceptances(BTreeMap<String, Acceptance>);

impl Acceptances {
    /// If the store has stopped, nothing counts as accepted.
    pub(crate) async fn read(store: &Store) -> Self {
        let mut all = BTreeMap::new();
        let mut scan = Scan::prefix(keys::ACCEPTED_PREFIX);
        while let Ok(page) = store.scan(scan.clone(), ReadLevel::Stale).await {
            let readable = page.entries.iter().filter_map(|(_, entry)| serde_json::from_slice(&entry.value).ok());
            all.extend(readable.map(|acceptance: Acceptance| (acceptance.id.clone(), acceptance)));
            if !page.more {
                break;
            }
            scan.after = page.entries.last().map(|(key, _)| key.clone());
        }
        Self(all)
    }

    /// Sorted by ID.
    pub(super) fn into_list(self) -> Vec<Acceptance> {
        self.0.into_values().collect()
    }

    /// The acceptance of a warning does not cover an error with the same ID.
    pub(super) fn of(&self, finding: &Finding) -> Option<&Acceptance> {
        let acceptance = self.0.get(finding.id.as_deref()?)?;
        (acceptance.severity == Severity::Error || finding.severity == Severity::Warning).then_some(acceptance)
    }

    pub(crate) fn covers(&self, finding: &Finding) -> bool {
        self.of(finding).is_some()
    }

    pub(crate) fn covers_label(&self, problem: &LabelProblem) -> bool {
        problem.severity.as_deref() == Some("warning") && self.0.contains_key(&problem.finding_id())
    }
}

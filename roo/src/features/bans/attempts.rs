//! Reports how the updates of CrowdSec's decisions, address lists and the country database fare.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The updates of this node whose last attempt has failed. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Failures(Arc<Mutex<BTreeMap<String, String>>>);

impl Failures {
    /// Each error, by what cannot be updated.
    pub(crate) fn list(&self) -> BTreeMap<String, String> {
        self.0.lock().clone()
    }

    pub(super) fn attempts(&self, subject: String, metric: &'static str) -> Attempts {
        Attempts { failures: self.clone(), subject, metric }
    }
}

/// Counts the results of one kind of update, and logs each change between success and failure.
pub(super) struct Attempts {
    failures: Failures,
    subject: String,
    metric: &'static str,
}

impl Attempts {
    /// Returns whether it is a success.
    pub(super) fn note(&self, result: Result<(), String>) -> bool {
        metrics::counter!(self.metric, "result" => if result.is_ok() { "ok" } else { "error" }).increment(1);
        let mut failures = self.failures.0.lock();
        match &result {
            Ok(()) if failures.remove(&self.subject).is_some() => tracing::info!("updated {} again", self.subject),
            Err(error) if failures.insert(self.subject.clone(), error.clone()).as_ref() != Some(error) => {
                tracing::warn!(error, "cannot update {}; any former version stays in use", self.subject);
            }
            _ => {}
        }
        result.is_ok()
    }
}

/// The node has lost the lock, and another one reports from now on.
impl Drop for Attempts {
    fn drop(&mut self) {
        self.failures.0.lock().remove(&self.subject);
    }
}

//! Reports how the updates of CrowdSec's decisions, address lists and the country database fare.

use crate::context::problems::{Problems, TaskProblem};
use crate::model::check::Check;

const CHECK: Check = Check::Update;
const FIX: &str = "correct the source or its setting; until then any former version stays in use";

/// Counts the results of one kind of update, and logs each change between success and failure.
pub(super) struct Attempts {
    problems: Problems,
    subject: String,
    metric: &'static str,
}

impl Attempts {
    pub(super) fn new(problems: Problems, subject: String, metric: &'static str) -> Self {
        Self { problems, subject, metric }
    }

    /// Returns whether it is a success.
    pub(super) fn note(&self, result: Result<(), String>) -> bool {
        metrics::counter!(self.metric, "result" => if result.is_ok() { "ok" } else { "error" }).increment(1);
        let subject = &self.subject;
        if let Err(error) = &result {
            let problem = TaskProblem {
                message: format!("cannot update {subject}: {error}"),
                fix: FIX,
                ..TaskProblem::default()
            };
            if self.problems.set(CHECK, subject, problem.clone()) != Some(problem) {
                tracing::warn!(error, "cannot update {subject}; any former version stays in use");
            }
        } else if self.problems.clear(CHECK, subject) {
            tracing::info!("updated {subject} again");
        }
        result.is_ok()
    }
}

/// The node has lost the lock, and another one reports from now on.
impl Drop for Attempts {
    fn drop(&mut self) {
        self.problems.clear(CHECK, &self.subject);
    }
}

//! The result of a manual renewal request. One request can take several attempts, with each challenge type and at each CA.

use std::collections::BTreeSet;

use jiff::SignedDuration;
use serde::{Deserialize, Serialize};

use crate::schedule::attempts::Attempts;
use crate::schedule::failure::Failure;
use crate::schedule::request::Wish;

/// A request has failed if its next attempt starts later than this.
const NEXT_ATTEMPT_WITHIN: SignedDuration = SignedDuration::from_secs(30);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RequestResult {
    errors: Vec<String>,
    /// The directories of the CAs that have failed.
    failed_cas: BTreeSet<String>,
    /// Later attempts are ordinary retries, and add no errors.
    is_final: bool,
}

impl Attempts {
    /// The errors of the attempts for `request`. `None` while the request has yet to try a challenge type or a CA.
    pub fn request_error(&self, request: &Wish) -> Option<String> {
        if !self.count_for(Some(request)) {
            return None;
        }

        match &self.request {
            Some(result) => result.is_final.then(|| result.errors.join("; ")),
            // An earlier release has stored the attempt.
            None => Some(self.last_error.clone()),
        }
    }

    /// Adds the `errors` of the last attempt to the pending request, if there is one. The name can use `ca_count` CAs.
    pub(crate) fn note_request_errors(&mut self, failure: &Failure, errors: Vec<String>, ca_count: usize) {
        let Some(result) = self.request.as_mut().filter(|result| !result.is_final) else { return };

        for error in errors {
            if !result.errors.contains(&error) {
                result.errors.push(error);
            }
        }
        result.failed_cas.extend(failure.ca.clone());

        let has_next_type = failure.challenge.is_some() && self.untried > 0;
        let has_next_ca = failure.ca.is_some() && result.failed_cas.len() < ca_count;
        let is_soon = self.next_at.duration_since(self.last_at) <= NEXT_ATTEMPT_WITHIN;
        result.is_final = !(is_soon && (has_next_type || has_next_ca));
    }
}

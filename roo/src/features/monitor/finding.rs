//! A problem and its fix.

use std::collections::HashMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(crate) use crate::model::check::Severity;
use crate::model::check::{Check, Row};
use crate::model::readiness::Problem;

/// The most findings of one check in a response.
pub(crate) const PER_CHECK_MAX: usize = 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Finding {
    pub(crate) check: String,
    pub(crate) severity: Severity,
    /// The node ID, rule, name or service that it is about.
    pub(crate) subject: Option<String>,
    pub(crate) message: String,
    pub(crate) fix: String,
}

impl Finding {
    pub(crate) fn new(check: Check, severity: Severity, message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { check: check.to_string(), severity, subject: None, message: message.into(), fix: fix.into() }
    }

    pub(super) fn of(check: Check, severity: Severity, Problem { cause, fix }: Problem) -> Self {
        Self::new(check, severity, cause, fix)
    }

    /// The row of its check.
    pub(crate) fn row(&self) -> &'static Row {
        Row::named(&self.check)
    }

    pub(super) fn problem(&self) -> Problem {
        Problem { cause: self.message.clone(), fix: self.fix.clone() }
    }

    pub(super) fn about(self, subject: impl ToString) -> Self {
        Self { subject: Some(subject.to_string()), ..self }
    }
}

/// A bounded list, errors first.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Findings {
    pub(crate) findings: Vec<Finding>,
    /// Findings beyond 20 per check.
    pub(crate) omitted: usize,
}

impl From<Vec<Finding>> for Findings {
    fn from(mut findings: Vec<Finding>) -> Self {
        let (total, mut counts) = (findings.len(), HashMap::<String, usize>::new());
        findings.sort_by_key(|finding| finding.severity);
        findings.retain(|finding| {
            let count = counts.entry(finding.check.clone()).or_default();
            *count += 1;
            *count <= PER_CHECK_MAX
        });
        Self { omitted: total - findings.len(), findings }
    }
}

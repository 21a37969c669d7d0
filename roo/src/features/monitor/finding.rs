//! A problem and its fix.

use std::collections::HashMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(crate) use crate::model::check::Severity;
use crate::model::check::{Check, Row};
use crate::model::readiness::Problem;

/// The most findings of one check in a response.
pub(crate) const PER_CHECK_MAX: usize = 20;

// Nodes send it to each other in postcard, so its serialized fields cannot change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "FindingWithoutId", inline)]
pub(crate) struct Finding {
    pub(crate) check: String,
    pub(crate) severity: Severity,
    /// The node ID, rule, name or service that it is about.
    pub(crate) subject: Option<String>,
    pub(crate) message: String,
    pub(crate) fix: String,
    /// Set if an administrator may accept it. A message in postcard has no ID, and one in JSON uses [`with_ids`].
    #[serde(skip)]
    pub(crate) id: Option<String>,
}

impl Finding {
    pub(crate) fn new(check: Check, severity: Severity, message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { check: check.to_string(), severity, subject: None, message: message.into(), fix: fix.into(), id: None }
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

    /// Whether only the IDs may differ.
    pub(super) fn is_same_problem(&self, other: &Self) -> bool {
        let Self { check, severity, subject, message, fix, id: _ } = other;
        (&self.check, &self.severity, &self.subject, &self.message, &self.fix)
            == (check, severity, subject, message, fix)
    }

    pub(super) fn about(self, subject: impl ToString) -> Self {
        Self { subject: Some(subject.to_string()), ..self }
    }

    /// Gives it the ID of its check and its subject. See [`Check::finding_id`] for `kind`.
    pub(super) fn acceptable(self, kind: Option<&str>) -> Self {
        let Ok(check) = self.check.parse::<Check>() else { return self };
        let id = check.finding_id(kind, self.subject.as_deref());
        self.acceptable_as(id)
    }

    /// Gives it this ID, unless the row of its check forbids accepting a finding of this severity.
    pub(super) fn acceptable_as(self, id: String) -> Self {
        Self { id: self.row().acceptable.includes(self.severity).then_some(id), ..self }
    }
}

/// A problem and its fix.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Finding")]
pub(crate) struct ListedFinding {
    #[serde(flatten)]
    finding: Finding,
    /// The name by which an administrator accepts it. Absent if it cannot be accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    id: Option<String>,
}

impl From<&Finding> for ListedFinding {
    fn from(finding: &Finding) -> Self {
        Self { id: finding.id.clone(), finding: finding.clone() }
    }
}

/// Writes and reads findings with their IDs, as the API lists them and as nodes send them in JSON.
pub(super) mod with_ids {
    use serde::{Deserialize, Deserializer, Serializer};

    use super::{Finding, ListedFinding};

    pub(crate) fn serialize<S: Serializer>(findings: &[Finding], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(findings.iter().map(ListedFinding::from))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Finding>, D::Error> {
        let listed = Vec::<ListedFinding>::deserialize(deserializer)?;
        Ok(listed.into_iter().map(|ListedFinding { finding, id }| Finding { id, ..finding }).collect())
    }
}

/// A bounded list, errors first.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Findings {
    #[serde(with = "with_ids")]
    #[schemars(with = "Vec<ListedFinding>")]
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

//! A notification and its text.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::features::monitor::finding::Finding;
use crate::input::printable;

/// These two keep a message below ntfy's limit of 4,096 bytes.
const PROBLEMS_MAX: usize = 10;
const TEXT_BYTES_MAX: usize = 380;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    Firing,
    Resolved,
    Test,
}

/// The problems that appeared, or that ended, in one check. It is stored, so new fields need a default.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Message {
    pub(super) status: Status,
    /// Unix seconds.
    pub(super) time: i64,
    pub(super) problems: Vec<Finding>,
    pub(super) omitted: usize,
}

impl Message {
    pub(super) fn new(status: Status, mut problems: Vec<Finding>) -> Self {
        let omitted = problems.len().saturating_sub(PROBLEMS_MAX);
        problems.truncate(PROBLEMS_MAX);
        Self { status, time: Timestamp::now().as_second(), problems, omitted }
    }

    /// One line of ASCII.
    pub(super) fn title(&self) -> String {
        let count = self.problems.len() + self.omitted;
        let problems = if count == 1 { "problem".to_owned() } else { format!("{count} problems") };
        match self.status {
            Status::Firing => format!("Roo: {problems}"),
            Status::Resolved => format!("Roo: {problems} resolved"),
            Status::Test => "Roo: test".to_owned(),
        }
    }

    pub(super) fn body(&self) -> String {
        let line = |mark, problem: &Finding| format!("{mark}{}", problem.message);
        let mut lines = match (self.status, &self.problems[..]) {
            (Status::Test, _) => vec!["Notifications from Roo arrive here.".to_owned()],
            (Status::Firing, [only]) => vec![line("", only), format!("Fix: {}", only.fix)],
            (Status::Firing, all) => all.iter().map(|problem| line("", problem)).collect(),
            (Status::Resolved, all) => all.iter().map(|problem| line("Resolved: ", problem)).collect(),
        };
        if self.omitted > 0 {
            lines.push(format!("and {} more", self.omitted));
        }
        lines.join("\n")
    }
}

/// A finding with texts of one bounded line. They may quote a CA or an upstream.
pub(super) fn shortened(finding: &Finding) -> Finding {
    let short = |text: &str| {
        let text = printable(text);
        let end = text.floor_char_boundary(TEXT_BYTES_MAX);
        if end < text.len() { format!("{}…", &text[..end]) } else { text }
    };
    Finding { message: short(&finding.message), fix: short(&finding.fix), ..finding.clone() }
}

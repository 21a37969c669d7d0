//! Why a node is not ready, and how to fix that.

use std::fmt;

/// Separates the two parts in the text of a [`Wait`].
const SEPARATOR: &str = ". Fix: ";

/// The command line that runs Roo, unless an [`Installation`] has another.
pub(crate) const DEFAULT_PROGRAM: &str = "roo";

/// What a node waits for, and what ends the wait.
///
/// Its text is `REASON. Fix: FIX`. That is also the form of [`Phase::Forming`](crate::Phase::Forming) and of the errors of
/// an [`Orchestrator`](crate::Orchestrator).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    reason: String,
    fix: String,
    /// The byte offset of [`DEFAULT_PROGRAM`] in `fix`, if the fix has a command.
    program_at: Option<usize>,
}

impl Wait {
    /// `reason` continues "waiting for".
    pub fn new(reason: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { reason: reason.into(), fix: fix.into(), program_at: None }
    }

    /// A wait whose fix has a subcommand of Roo between the texts `before` and `after`.
    pub(crate) fn with_command(reason: impl Into<String>, before: &str, subcommand: &str, after: &str) -> Self {
        let start = format!("{before} `");
        let fix = format!("{start}{DEFAULT_PROGRAM} {subcommand}` {after}");
        Self { reason: reason.into(), fix, program_at: Some(start.len()) }
    }

    /// Makes the fix's command, if it has one, begin with `program`.
    pub(crate) fn for_program(mut self, program: &str) -> Self {
        if let Some(at) = self.program_at.take() {
            self.fix.replace_range(at..at + DEFAULT_PROGRAM.len(), program);
        }
        self
    }

    /// A step of a normal start.
    pub(crate) fn brief(reason: impl Into<String>) -> Self {
        Self::new(reason, "none is needed unless this lasts; then check that the nodes reach each other's Raft port")
    }

    /// Decodes the error of an [`Orchestrator`](crate::Orchestrator) that implements only the methods that return text. A
    /// text without a fix gets a reference to the log.
    pub(crate) fn from_orchestrator(text: String) -> Self {
        let (reason, fix) = text.rsplit_once(SEPARATOR).unwrap_or((&text, "read this node's log"));
        Self::new(reason, fix)
    }

    /// What the node waits for. It continues "waiting for".
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// What the operator can do.
    #[must_use]
    pub fn fix(&self) -> &str {
        &self.fix
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{SEPARATOR}{}", self.reason, self.fix)
    }
}

/// How an operator handles a node that an orchestrator runs. The fix of a [`Wait`] uses it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installation {
    pub(crate) machine: String,
    pub(crate) program: String,
    pub(crate) reset_steps: String,
}

impl Installation {
    /// `machine` names where the node runs, `program` is the command line that runs `roo` there, and `reset_steps` say how
    /// to restart the node without its data.
    #[must_use]
    pub fn new(machine: String, program: String, reset_steps: String) -> Self {
        Self { machine, program, reset_steps }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_uses_the_program_of_the_installation() {
        let wait = Wait::with_command("a leader", "run", "rescue", "on one node");
        assert_eq!(wait.to_string(), "a leader. Fix: run `roo rescue` on one node");
        assert_eq!(wait.for_program("docker exec a roo").fix(), "run `docker exec a roo rescue` on one node");
    }
}

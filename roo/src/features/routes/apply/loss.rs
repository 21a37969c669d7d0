//! What an apply takes from a route or a named policy.

use std::fmt;

use roo_route::RuleKey;
use roo_route::policy::PolicyName;

use crate::features::routes::host_policies::Effect;
use crate::features::routes::protections::Loss;

/// As text, it describes an apply that has not been written yet. A client confirms it with that text.
#[derive(Debug, PartialEq)]
pub(crate) enum EntryLoss {
    Policy(PolicyName, Loss),
    Route(RuleKey, Effect),
    /// Only for the requests that `successor` takes from `rule`.
    Taken {
        rule: RuleKey,
        successor: RuleKey,
        loss: Loss,
    },
    /// With the short names of its protections.
    Removed(RuleKey, String),
}

impl EntryLoss {
    /// Describes the change for an apply that has been written.
    pub(super) fn describe_applied(&self) -> String {
        match self {
            Self::Policy(name, loss) => format!("policy {name} {}", loss.describe_applied()),
            Self::Route(rule, effect) => format!("route {rule} {}", effect.describe_applied()),
            Self::Taken { rule, successor, loss } => {
                format!("route {rule} {} for the requests that the new {successor} takes", loss.describe_applied())
            }
            Self::Removed(rule, protections) => format!("route {rule} was removed with its protection: {protections}"),
        }
    }
}

impl fmt::Display for EntryLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Policy(name, loss) => write!(f, "policy {name} {loss}"),
            Self::Route(rule, effect) => write!(f, "route {rule} {effect}"),
            Self::Taken { rule, successor, loss } => {
                write!(f, "route {rule} {loss} for the requests that the new {successor} takes")
            }
            Self::Removed(rule, protections) => {
                write!(f, "route {rule} would be removed with its protection: {protections}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_written_loss_changes_its_verb_and_not_its_reason() {
        let rule: RuleKey = "a.test:http".parse().unwrap();
        let loss = EntryLoss::Route(rule, Effect::Closed("it would be unsafe".to_owned()));
        assert_eq!(loss.to_string(), "route a.test:http would be closed: it would be unsafe");
        assert_eq!(loss.describe_applied(), "route a.test:http is closed and answers 503: it would be unsafe");
    }
}

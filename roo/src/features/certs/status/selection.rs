//! Selects certificate names: by search and state, and those with a problem.

use roo_acme::Facts;

use super::{CertificateBook, ENDING, Standing, is_ending, is_imported};
use crate::store::clock;
use crate::store::vault::Vault;

/// What is wrong with the certificate of a routed name.
pub(crate) struct Problem {
    pub(crate) name: String,
    /// Whether clients still get a valid certificate.
    pub(crate) is_served: bool,
    pub(crate) is_imported: bool,
    /// Continues the phrase "the certificate of NAME".
    pub(crate) description: String,
}

impl CertificateBook {
    /// The names that contain `search` and are in `state`: those with a certificate, then those that wait for one.
    pub(crate) async fn matching(&self, search: &str, state: Option<&str>, vault: &Vault) -> Vec<String> {
        let mut names = self.names();
        names.retain(|name| name.contains(search));
        if let Some(state) = state {
            let mut failed = self.failed(vault).await;
            names.retain(|name| self.standing_after(name, failed.remove(name), None).state() == state);
        }
        names
    }

    /// The routed names whose certificate fails, waits for a rate limit, expires soon, has expired, is revoked or cannot be ordered.
    pub(crate) async fn problems(&self, vault: &Vault) -> Vec<Problem> {
        let mut failed = self.failed(vault).await;
        let wanted = self.wanted.borrow().clone();
        let mut problems = Vec::new();
        for name in wanted.keys() {
            // Most names are healthy, which takes no read of the store to see.
            let known = self.standing_after(name, failed.remove(name), None);
            if self.describe(&known).is_none() && self.held(name, &known).is_none() {
                continue;
            }
            let standing = self.standing(name, vault).await;
            problems.extend(self.describe(&standing).map(|description| Problem {
                description,
                name: name.clone(),
                is_served: standing.state() == "ready" || standing.served_by.is_some(),
                is_imported: standing.facts.as_ref().is_some_and(is_imported),
            }));
        }
        problems
    }

    fn describe(&self, standing: &Standing<'_>) -> Option<String> {
        if standing.attempts.is_some() || standing.held.is_some() {
            let verb = match standing.state() {
                "revoked" => "is revoked; ",
                "expired" => "has expired; ",
                _ if standing.held.is_some() || standing.waits.is_some() => "is ",
                _ => "",
            };
            return Some(format!("{verb}{}", standing.note()));
        }
        if standing.served_by.is_some() {
            return None;
        }
        let Some(facts) = &standing.facts else {
            let why = standing.unprovable.as_ref().filter(|_| !self.orders_visited)?;
            return Some(format!("cannot be ordered: {why}"));
        };
        match standing.state() {
            "revoked" => Some("is revoked".to_owned()),
            "expired" => Some(format!("expired at {}", facts.not_after)),
            _ => (is_ending(facts) || is_overdue(facts)).then(|| format!("expires at {}", facts.not_after)),
        }
    }
}

/// Whether it is in its last two weeks and the last sixth of its life, long after a renewal was due.
fn is_overdue(facts: &Facts) -> bool {
    let life = facts.not_after.duration_since(facts.not_before);
    facts.not_after.duration_since(clock::now()) < ENDING.min(life / 6)
}

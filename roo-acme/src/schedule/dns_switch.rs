//! When a change in the DNS ends the backoff of a name that has failed validation: pure decisions.
//!
//! Each node checks the addresses directly at the zone's name servers if it can reach them. A name that reaches another
//! server, or has not changed, as with split DNS, keeps waiting.

use std::collections::BTreeSet;
use std::net::IpAddr;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::probe::reachability::Reachability;
use crate::schedule::attempts::{Attempts, Cause};
use crate::schedule::next_attempt::next_validation;

/// Early attempts of each kind between two certificates, so that flapping DNS cannot spend the CA's limits.
const EARLY_ATTEMPTS_MAX: u8 = 2;

/// Where a failing name pointed at the last check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DnsState {
    addresses: BTreeSet<IpAddr>,
    /// Why it did not reach this cluster.
    problem: Option<String>,
    /// Early attempts after the name has reached this cluster.
    confirmed: u8,
    /// Early attempts after it has moved to addresses that do not respond to this node.
    unconfirmed: u8,
}

impl DnsState {
    /// The state at the first failed validation.
    pub(crate) fn new(name: &str, addresses: &[IpAddr]) -> Self {
        let problem = addresses.is_empty().then(|| Reachability::no_address(name)).and_then(Reachability::problem);
        Self { addresses: addresses.iter().copied().collect(), problem, ..Self::default() }
    }
}

impl Attempts {
    /// What Roo waits for in order to retry before [`Attempts::next_at`], as a phrase that follows "waiting for".
    pub fn waits_for(&self) -> Option<String> {
        let problem = self.dns.as_ref().filter(|_| self.is_watched())?.problem.as_ref()?;
        Some(format!("the name to reach this cluster: {problem}"))
    }

    /// The name's addresses at the last check after a failed validation. Empty if the probe is off.
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.dns.iter().flat_map(|dns| &dns.addresses).copied().collect()
    }

    /// Whether a DNS switch would end the backoff.
    pub(crate) fn is_watched(&self) -> bool {
        self.cause == Some(Cause::Validation) && self.dns.as_ref().is_some_and(|dns| dns.confirmed < EARLY_ATTEMPTS_MAX)
    }

    /// Takes in a check of the name, and makes the next attempt due if the name was switched to this cluster.
    pub(crate) fn observe(&mut self, addresses: &[IpAddr], reach: Reachability, now: Timestamp) {
        let Some(dns) = &mut self.dns else { return };
        let addresses: BTreeSet<IpAddr> = addresses.iter().copied().collect();
        let has_moved = addresses != dns.addresses;
        let soon = now.max(next_validation(self.validations_until, self.last_at)).min(self.next_at);
        match reach {
            // With split DNS the name is right here all along, which says nothing about the CA's view.
            Reachability::Cluster if has_moved || dns.problem.is_some() => {
                dns.confirmed += 1;
                // The CA may have cached the old address, so the backoff starts over.
                (self.next_at, self.challenge, self.refusals) = (soon, None, 0);
                self.other_types_at = soon;
            }
            // Without hairpin NAT only the CA can tell. The attempt replaces the scheduled one.
            Reachability::Unknown(_) if has_moved && dns.unconfirmed < EARLY_ATTEMPTS_MAX => {
                dns.unconfirmed += 1;
                (self.next_at, self.challenge) = (soon, None);
                self.other_types_at = soon;
            }
            _ => {}
        }
        (dns.addresses, dns.problem) = (addresses, reach.problem());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 100 checks make an attempt due, if every attempt fails. `check` gives the last byte of the address.
    fn early_attempts(check: impl Fn(u8) -> (u8, Reachability)) -> usize {
        let (now, ip) = (Timestamp::UNIX_EPOCH, |last| [IpAddr::from([192, 0, 2, last])]);
        let dns = Some(Box::new(DnsState::new("a.example", &ip(0))));
        let mut attempts = Attempts { dns, cause: Some(Cause::Validation), ..Attempts::at_the_beginning(now) };
        let is_due = |(last, reach)| {
            attempts.next_at = Timestamp::MAX;
            if attempts.is_watched() {
                attempts.observe(&ip(last), reach, now);
            }
            usize::from(attempts.next_at == now)
        };
        (0..100).map(check).map(is_due).sum()
    }

    #[test]
    fn only_a_switch_ends_the_backoff_and_flapping_is_bounded() {
        let (elsewhere, unknown) = (|| Reachability::Elsewhere(String::new()), || Reachability::Unknown(String::new()));
        assert_eq!(early_attempts(|_| (0, Reachability::Cluster)), 0, "split DNS");
        assert_eq!(early_attempts(|_| (0, unknown())), 0, "a closed port");
        assert_eq!(early_attempts(|n| (n, elsewhere())), 0, "the old host rotates its addresses");
        assert_eq!(early_attempts(|_| (1, Reachability::Cluster)), 1, "a switch");
        assert_eq!(early_attempts(|_| (1, unknown())), 1, "a switch without hairpin NAT");
        assert_eq!(
            early_attempts(|n| (0, if n < 50 { elsewhere() } else { Reachability::Cluster })),
            1,
            "a CDN's origin"
        );
        assert_eq!(early_attempts(|n| (n, unknown())), 2);
        assert_eq!(early_attempts(|n| (0, if n % 2 == 0 { elsewhere() } else { Reachability::Cluster })), 2);
    }
}

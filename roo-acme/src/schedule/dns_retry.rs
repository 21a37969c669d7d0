//! Retries of dns-01: pure decisions.
//!
//! A failed write at the DNS provider costs no validation, so the provider is retried with the short backoff of an outage.
//! The name's other challenge types keep the long backoff of failed validations.

use std::time::Duration;

use jiff::Timestamp;

use crate::config::challenge::Challenges;
use crate::config::rate_limits::later;
use crate::schedule::attempts::Attempts;
use crate::schedule::backoff;
use crate::schedule::failure::Failure;
use crate::schedule::next_attempt::next_validation;
use crate::schedule::request::Wish;

/// From when Roo sees a TXT record until the validation, by the number of records that the CA has missed.
const DELAYS: [Duration; 3] = [Duration::from_secs(10), Duration::from_mins(1), AUTOMATIC_DELAY_MAX];
pub(crate) const AUTOMATIC_DELAY_MAX: Duration = Duration::from_mins(3);

/// How long a visible TXT record may take to reach the name servers that the CA queries.
///
/// Zero if the user has set the delay, or has turned the propagation check off.
pub(crate) fn automatic_delay(challenges: &Challenges, txt_misses: u8) -> Duration {
    let Some(dns) = challenges.dns() else { return Duration::ZERO };
    let is_configured = challenges.dns_delay.is_some() || dns.wait.is_zero();
    if is_configured || txt_misses == 0 && !dns.writer.is_hosted() {
        return Duration::ZERO;
    }

    DELAYS.get(usize::from(txt_misses)).copied().unwrap_or(AUTOMATIC_DELAY_MAX)
}

impl Attempts {
    /// Whether the CA has missed a TXT record, and the next dns-01 attempt would wait longer than that attempt did.
    pub(crate) fn has_longer_delay(&self, challenges: &Challenges) -> bool {
        automatic_delay(challenges, self.txt_misses) > automatic_delay(challenges, self.txt_misses.saturating_sub(1))
    }

    /// Whether an attempt may spend a validation on another challenge type after the DNS provider has failed.
    pub(crate) fn allows_other_types(&self, wish: Option<&Wish>, now: Timestamp) -> bool {
        self.other_types_at <= now || !self.count_for(wish)
    }

    /// Schedules the next attempt after the `failure` of a challenge, in an attempt that began with an error of the provider.
    pub(crate) fn retry_provider(&mut self, earlier: Option<&Self>, failure: &Failure, spread: f64) {
        let now = self.last_at;
        let earliest = next_validation(self.validations_until, now);

        if failure.is_validation {
            // One step above the backoff of an untried challenge type, whose attempt includes the provider.
            let step = self.failures.saturating_sub(self.refusals).saturating_add(2);
            let provider_at = later(now, backoff::UNREACHABLE.delay(step, spread));
            self.other_types_at = self.next_at;
            self.next_at = self.next_at.min(provider_at.max(earliest));
        } else if let Some(earlier) = earlier.filter(|earlier| earlier.other_types_at > earlier.last_at) {
            // Only the provider was tried. The rotation of the other types and the watch for a DNS switch continue.
            self.challenge = earlier.challenge;
            self.cause = earlier.cause;
            self.next_at = self.next_at.min(self.other_types_at.max(earliest));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dns::{DnsConfig, DnsProvider, DnsWriter};

    #[test]
    fn the_delay_at_a_hosted_provider_starts_at_10_s_and_is_bounded() {
        let provider = DnsProvider::configure("desec", &|_| Ok(Some("token".to_owned()))).expect("a provider");
        let writer = DnsWriter::Provider(provider);
        let dns =
            DnsConfig { wait: writer.propagation_timeout(), writer, resolver: None, servers: Vec::new(), port: 53 };
        let challenges = Challenges::default().with_dns(dns);

        assert_eq!([0, 1, 2, 200].map(|misses| automatic_delay(&challenges, misses).as_secs()), [10, 60, 180, 180]);
        assert_eq!(automatic_delay(&challenges.with_dns_delay(Duration::ZERO), 0), Duration::ZERO);
    }
}

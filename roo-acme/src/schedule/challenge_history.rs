//! The last result of each challenge type for one name. Unlike its failures, this outlasts a new certificate.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::config::challenge::Challenge;
use crate::error::OrderErrorKind;
use crate::storage::record::{self, RecordError};
use crate::storage::timestamp;

/// The validations of one name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChallengeHistory {
    /// One for each type that was tried, the oldest first.
    pub results: Vec<ChallengeResult>,
    /// The type that last worked, even if it has failed since.
    pub worked: Option<Challenge>,
    /// The types that have failed since then.
    failing: Vec<Challenge>,
}

/// The last result of one challenge type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChallengeResult {
    /// The type.
    pub challenge: Challenge,
    /// When it ended.
    #[serde(with = "timestamp")]
    pub at: Timestamp,
    /// One line that names the type; `None` if it worked.
    pub error: Option<String>,
    #[serde(default)]
    pub(crate) error_kind: OrderErrorKind,
}

/// Earlier releases read the record as a map of objects by CA, and ignore this entry.
#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(default)]
    challenges: ChallengeHistory,
}

impl ChallengeHistory {
    pub(crate) fn encode(self) -> Vec<u8> {
        record::encode(&Stored { challenges: self })
    }

    /// Reads any stored version of [`crate::Item::Spent`].
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        record::decode(bytes).map(|stored: Stored| stored.challenges)
    }

    pub(crate) fn note(&mut self, challenge: Challenge, error: Option<(OrderErrorKind, String)>, at: Timestamp) {
        let (kind, error) = error.unzip();
        match error {
            None => (self.worked, self.failing) = (Some(challenge), Vec::new()),
            Some(_) if self.failing.contains(&challenge) => {}
            Some(_) => self.failing.push(challenge),
        }
        self.results.retain(|result| result.challenge != challenge);
        self.results.push(ChallengeResult { challenge, at, error, error_kind: kind.unwrap_or_default() });
    }

    /// Whether `challenge` has failed since the last successful validation.
    pub(crate) fn has_failed(&self, challenge: Challenge) -> bool {
        self.failing.contains(&challenge)
    }

    /// The result of each type that has failed since the last successful validation. The error to fix comes first.
    pub(crate) fn failures(&self) -> Vec<&ChallengeResult> {
        let mut failures: Vec<_> = self.results.iter().filter(|result| self.has_failed(result.challenge)).collect();
        failures.sort_by_key(|result| self.rank(result));
        failures
    }

    fn rank(&self, result: &ChallengeResult) -> u8 {
        match (result.challenge, result.error_kind) {
            // A CAA record blocks every type.
            (_, OrderErrorKind::Caa) => 0,
            (challenge, _) if self.worked == Some(challenge) => 1,
            // With a DNS provider, closed ports are often intended.
            (Challenge::Dns01, kind) if kind != OrderErrorKind::DnsZone => 2,
            (Challenge::Http01, OrderErrorKind::WrongResponse) => 3,
            (Challenge::Dns01, _) => 4,
            (Challenge::Http01, _) => 5,
            (Challenge::TlsAlpn01, _) => 6,
        }
    }

    /// The error of the last dns-01 attempt, if the DNS provider failed in that attempt and no type has worked since.
    pub(crate) fn provider_error(&self) -> Option<&str> {
        self.failures().into_iter().find(|result| result.error_kind.is_provider_outage())?.error.as_deref()
    }

    /// The first of `kinds` that was never tried, or else the type whose last attempt is the oldest.
    pub(crate) fn least_recent(&self, kinds: &[Challenge]) -> Option<Challenge> {
        kinds.iter().copied().min_by_key(|kind| self.results.iter().position(|result| result.challenge == *kind))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn this_and_earlier_releases_read_each_others_record() {
        #[derive(Deserialize)]
        struct Spent {
            #[serde(with = "timestamp", default)]
            exact: Timestamp,
        }
        let old = br#"{"https://ca.example/dir":{"exact":"2026-01-02T03:04:05Z","failures":"2026-01-02T03:04:05Z"}}"#;
        let mut history = ChallengeHistory::decode(&[&[1], &old[..]].concat()).unwrap();
        assert_eq!(history, ChallengeHistory::default());
        history.note(Challenge::Dns01, None, Timestamp::MAX);
        let new = history.clone().encode();
        assert_eq!(ChallengeHistory::decode(&new).unwrap(), history);
        let read_by_old: BTreeMap<String, Spent> = record::decode(&new).unwrap();
        assert!(read_by_old.values().all(|spent| spent.exact == Timestamp::UNIX_EPOCH));
    }

    #[test]
    fn a_success_outlasts_failures_and_ends_the_errors_before_it() {
        let mut history = ChallengeHistory::default();
        let mut note = |challenge, error: Option<&str>| {
            history.note(challenge, error.map(|text| (OrderErrorKind::Other, text.to_owned())), Timestamp::UNIX_EPOCH);
            let errors: Vec<_> = history.failures().iter().filter_map(|result| result.error.clone()).collect();
            (errors.join(" "), history.worked)
        };
        note(Challenge::TlsAlpn01, Some("a"));
        assert_eq!(note(Challenge::Http01, Some("b")), ("b a".to_owned(), None));
        assert_eq!(note(Challenge::Dns01, None), (String::new(), Some(Challenge::Dns01)));
        assert_eq!(note(Challenge::Http01, Some("c")), ("c".to_owned(), Some(Challenge::Dns01)));
        assert_eq!(note(Challenge::Dns01, Some("d")), ("d c".to_owned(), Some(Challenge::Dns01)));
    }
}

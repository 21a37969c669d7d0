//! The last result of each challenge type for one name. Unlike its failures, this outlasts a new certificate.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::config::challenge::Challenge;
use crate::storage::record::{self, RecordError};
use crate::storage::timestamp;

/// The validations of one name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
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
#[non_exhaustive]
pub struct ChallengeResult {
    /// The type.
    pub challenge: Challenge,
    /// When it ended.
    #[serde(with = "timestamp")]
    pub at: Timestamp,
    /// One line that names the type; `None` if it worked.
    pub error: Option<String>,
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

    pub(crate) fn note(&mut self, challenge: Challenge, error: Option<String>, at: Timestamp) {
        match error {
            None => (self.worked, self.failing) = (Some(challenge), Vec::new()),
            Some(_) if self.failing.contains(&challenge) => {}
            Some(_) => self.failing.push(challenge),
        }
        self.results.retain(|result| result.challenge != challenge);
        self.results.push(ChallengeResult { challenge, at, error });
    }

    /// The error of each type that has failed since the last successful validation, in the default order of types.
    pub(crate) fn errors(&self) -> impl Iterator<Item = &str> {
        let failing = Challenge::ALL.into_iter().filter(|challenge| self.failing.contains(challenge));
        failing.filter_map(|challenge| self.results.iter().find(|it| it.challenge == challenge)?.error.as_deref())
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
            history.note(challenge, error.map(str::to_owned), Timestamp::UNIX_EPOCH);
            (history.errors().collect::<Vec<_>>().join(" "), history.worked)
        };
        note(Challenge::TlsAlpn01, Some("a"));
        assert_eq!(note(Challenge::Http01, Some("b")), ("b a".to_owned(), None));
        assert_eq!(note(Challenge::Dns01, None), (String::new(), Some(Challenge::Dns01)));
        assert_eq!(note(Challenge::Http01, Some("c")), ("c".to_owned(), Some(Challenge::Dns01)));
        assert_eq!(note(Challenge::Dns01, Some("d")), ("c d".to_owned(), Some(Challenge::Dns01)));
    }
}

//! When changed ACME or DNS settings end the backoff of a failing name: pure decisions.
//!
//! Each set of settings ends the backoff once. So neither restarts nor nodes with different settings repeat an attempt.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::config::fingerprint::Fingerprint;
use crate::schedule::attempts::{AtCa, Attempts};
use crate::schedule::next_attempt::next_validation;

/// Bounds the early attempts if a credential is different at every start.
const FINGERPRINTS_MAX: usize = 16;

/// The settings with which a name has been tried since its last certificate.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TriedSettings {
    /// Empty in a record of an older release.
    fingerprints: Vec<Fingerprint>,
    /// Rate limits and `Retry-After` by directory. They outlast a change of the settings.
    ca_waits: BTreeMap<String, AtCa>,
    /// Whether the settings have changed since the last failure.
    pub(crate) have_changed: bool,
}

impl TriedSettings {
    /// Returns whether `fingerprint` was added.
    fn insert(&mut self, fingerprint: Fingerprint) -> bool {
        let is_added = !self.fingerprints.contains(&fingerprint) && self.fingerprints.len() < FINGERPRINTS_MAX;
        if is_added {
            self.fingerprints.push(fingerprint);
        }
        is_added
    }
}

impl Attempts {
    /// Records the settings with which the last attempt has failed.
    pub(crate) fn note_settings(&mut self, fingerprint: Fingerprint) {
        self.settings.insert(fingerprint);
        self.settings.have_changed = false;
    }

    /// Records until when the CA at `directory` has asked Roo to wait, in its response to the last attempt.
    pub(crate) fn note_ca_wait(&mut self, directory: &str, until: Option<Timestamp>) {
        self.settings.ca_waits.remove(directory);
        if let Some(until) = until {
            let wait = AtCa { failures: 1, next_at: until.min(self.next_at), wait: self.wait };
            self.settings.ca_waits.insert(directory.to_owned(), wait);
        }
    }

    /// Ends the backoff if the name has not been tried with these settings. Returns whether the settings are new.
    pub(crate) fn adopt_settings(&mut self, fingerprint: Fingerprint, now: Timestamp) -> bool {
        if self.revocation || self.settings.fingerprints.is_empty() || !self.settings.insert(fingerprint) {
            return false;
        }

        let earliest = now.max(next_validation(self.validations_until, self.last_at));
        self.next_at = self.next_at.min(earliest);
        self.cas = self.settings.ca_waits.clone();

        self.settings.have_changed = true;
        self.other_types_at = Timestamp::UNIX_EPOCH;
        self.challenge = None;
        self.txt_misses = 0;
        true
    }
}

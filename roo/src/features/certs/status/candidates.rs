//! The names whose certificate may have a problem, so that a poll for problems can leave out the other names.

use std::collections::BTreeSet;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use roo_acme::Names;
use tokio::sync::watch;

use super::{CertificateBook, Inventory, Ledgers, Wishes};
use crate::store::clock;

/// After this time all names are searched again, because a renewal may have become due and be held by a rate limit.
const LIFETIME: SignedDuration = SignedDuration::from_secs(60);

pub(super) struct Candidates {
    /// Without the names whose only problem is a failed order.
    pub(super) names: BTreeSet<String>,
    /// Whether a certificate of the internal CA is in use.
    has_internal: bool,
    valid: std::ops::Range<Timestamp>,
    have: watch::Receiver<Inventory>,
    wanted: watch::Receiver<Names>,
    wishes: watch::Receiver<Wishes>,
    ledgers: watch::Receiver<Ledgers>,
}

impl CertificateBook {
    /// Whether a certificate of the internal CA is in use.
    pub(crate) fn uses_internal(&self) -> bool {
        self.candidates().has_internal
    }

    pub(super) fn candidates(&self) -> Arc<Candidates> {
        let now = clock::now();
        let mut known = self.candidates.lock();
        known.take_if(|candidates| !candidates.is_current(now));
        known.get_or_insert_with(|| Arc::new(self.search_all_names(now))).clone()
    }

    fn search_all_names(&self, now: Timestamp) -> Candidates {
        let mut found = Candidates {
            names: BTreeSet::new(),
            has_internal: false,
            valid: now..now.checked_add(LIFETIME).unwrap_or(Timestamp::MAX),
            have: marked_as_seen(&self.have),
            wanted: marked_as_seen(&self.wanted),
            wishes: marked_as_seen(&self.wishes),
            ledgers: marked_as_seen(&self.ledgers),
        };

        for (name, expiry) in self.in_use() {
            found.has_internal |= self.is_internal(&name);
            // The end of a wildcard's certificate is a problem of all names below it.
            if found.valid.contains(&expiry.at) {
                found.valid.end = expiry.at;
            }
            found.names.extend(expiry.is_due(found.valid.end).then_some(name));
        }

        let wanted = self.wanted.borrow().clone();
        for name in wanted.keys() {
            let standing = self.standing_after(name, None, None);
            if standing.state() == "waiting" || self.has_problem(name, &standing) {
                found.names.insert(name.clone());
            }
        }
        found
    }
}

impl Candidates {
    fn is_current(&self, now: Timestamp) -> bool {
        let changes =
            [self.have.has_changed(), self.wanted.has_changed(), self.wishes.has_changed(), self.ledgers.has_changed()];
        self.valid.contains(&now) && changes.iter().all(|has_changed| matches!(has_changed, Ok(false)))
    }
}

fn marked_as_seen<T>(receiver: &watch::Receiver<T>) -> watch::Receiver<T> {
    let mut receiver = receiver.clone();
    receiver.mark_unchanged();
    receiver
}

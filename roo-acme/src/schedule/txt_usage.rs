//! What dns-01 orders share: the cache of the CA's resolver, and the single TXT value of a dynamic DNS service.
//!
//! `shop.example` and `*.shop.example` use the same record name. If Roo orders both together, it waits until both
//! values are visible. If the second order comes later, it first waits for the record's TTL, up to 5 minutes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::config::rate_limits::later;
use crate::dns::{DnsRecord, TxtSet};
use crate::schedule::removed_txt::RemovedTxt;
use crate::storage::timestamp;

/// A longer TTL is not waited out: CAs limit their caches.
const TTL_MAX: Duration = Duration::from_mins(5);
/// From the request to validate until the CA's query.
const QUERY_DELAY: Duration = Duration::from_secs(3);
/// What a turn needs besides propagation: a TTL and an attempt.
const TURN_MARGIN: Duration = Duration::from_mins(9);

/// Stored in a ledger, since the issuer lock changes hands while orders wait.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TxtUsage {
    /// By record name: the validation that has filled the CA's cache, and the values that it got.
    cached: BTreeMap<String, (Use, BTreeSet<String>)>,
    /// One for all names: DuckDNS shares its value among subdomains.
    turn: Option<Use>,
    #[serde(skip_serializing_if = "RemovedTxt::is_empty")]
    pub(crate) removed: RemovedTxt,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Use {
    name: String,
    #[serde(with = "timestamp")]
    since: Timestamp,
    #[serde(with = "timestamp")]
    until: Timestamp,
}

impl Use {
    fn new(name: &str, now: Timestamp, duration: Duration) -> Self {
        Self { name: name.to_owned(), since: now, until: later(now, duration) }
    }

    /// An entry from a clock that was far ahead does not count.
    fn is_current(&self, now: Timestamp) -> bool {
        now < self.until && self.since < later(now, TTL_MAX)
    }
}

impl TxtUsage {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Notes that the CA is about to query `record` for `name` and get `set`. Returns `false` instead if it may still have
    /// a response without the record's value from the validation of another name.
    pub(crate) fn try_validate(&mut self, name: &str, record: &DnsRecord, set: TxtSet, now: Timestamp) -> bool {
        self.cached.retain(|_, (used, _)| used.is_current(now));
        let new = (Use::new(name, now, set.ttl.min(TTL_MAX) + QUERY_DELAY), set.values);
        let (used, values) = self.cached.entry(record.name.clone()).or_insert(new);
        used.name == name || values.contains(&record.value)
    }

    /// The name other than `name` whose order is using the single value.
    pub(crate) fn other_turn(&self, name: &str, now: Timestamp) -> Option<String> {
        self.turn.as_ref().filter(|turn| turn.name != name && turn.is_current(now)).map(|turn| turn.name.clone())
    }

    /// Gives `name` the turn, or returns the name that has it.
    pub(crate) fn take_turn(&mut self, name: &str, now: Timestamp, propagation: Duration) -> Option<String> {
        let other = self.other_turn(name, now);
        if other.is_none() {
            self.turn = Some(Use::new(name, now, propagation.saturating_add(TURN_MARGIN)));
        }
        other
    }

    pub(crate) fn end_turn(&mut self, name: &str) {
        self.turn.take_if(|turn| turn.name == name);
    }
}

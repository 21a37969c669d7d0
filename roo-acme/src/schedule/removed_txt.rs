//! The TXT values that Roo has lately asked a provider to remove. Some providers report success and keep the value.
//!
//! A name may also have values of other programs, so Roo only ever touches those that it remembers here.

use std::collections::VecDeque;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::config::rate_limits::later;
use crate::dns::{DnsRecord, TxtSet};
use crate::storage::timestamp;

/// The list is stored with each order, so it is short. A provider that keeps values keeps those of every name.
const REMOVALS_MAX: usize = 64;

/// The oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RemovedTxt(VecDeque<Removal>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Removal {
    record: DnsRecord,
    #[serde(with = "timestamp")]
    at: Timestamp,
}

impl RemovedTxt {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, record: &DnsRecord, now: Timestamp) {
        self.forget(record);
        self.0.push_back(Removal { record: record.clone(), at: now });
        if self.0.len() > REMOVALS_MAX {
            self.0.pop_front();
        }
    }

    /// A CA may hand out a pending challenge again, and Roo then needs the same value again.
    pub(crate) fn forget(&mut self, record: &DnsRecord) {
        self.0.retain(|removal| removal.record != *record);
    }

    /// The records whose removal has had `propagation` to reach all name servers.
    pub(crate) fn settled(&self, now: Timestamp, propagation: Duration) -> impl Iterator<Item = &DnsRecord> {
        self.0.iter().filter(move |removal| later(removal.at, propagation) <= now).map(|removal| &removal.record)
    }

    /// The name servers have `set` at `name`. Forgets the values that are gone, and returns those that should be. These count
    /// as removed again `now`.
    pub(crate) fn take_left_over(
        &mut self,
        name: &str,
        set: &TxtSet,
        now: Timestamp,
        propagation: Duration,
    ) -> Vec<DnsRecord> {
        let at_name = self.settled(now, propagation).filter(|record| record.name == name).cloned();
        let (left_over, gone): (Vec<_>, Vec<_>) = at_name.partition(|record| set.values.contains(&record.value));

        gone.iter().for_each(|record| self.forget(record));
        left_over.iter().for_each(|record| self.add(record, now));
        left_over
    }
}

//! Decides when a problem has appeared or ended.
//!
//! A check that differs from what was reported counts up, and one that agrees counts down. So a service that is down most
//! of the time is reported once, and one that keeps changing is not reported again and again.

use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Debounce {
    threshold: u32,
    counts: BTreeMap<String, u32>,
}

impl Debounce {
    pub(super) fn new(threshold: u32) -> Self {
        Self { threshold, counts: BTreeMap::new() }
    }

    /// Takes the problems whose state differs from the reported one, and returns those to report now.
    pub(super) fn check(&mut self, differing: BTreeSet<String>) -> Vec<String> {
        self.counts.retain(|key, count| {
            *count -= u32::from(!differing.contains(key));
            *count > 0
        });
        for key in differing {
            *self.counts.entry(key).or_default() += 1;
        }
        self.counts.extract_if(.., |_, count| *count >= self.threshold).map(|(key, _)| key).collect()
    }
}

//! Limits a log line about a rule's requests to one for each version of the rule.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

#[derive(Default)]
pub(crate) struct LogOnce(AtomicBool);

impl LogOnce {
    /// True for the first call. Later calls only read, so that workers do not contend.
    pub(crate) fn is_first(&self) -> bool {
        !self.0.load(Relaxed) && !self.0.swap(true, Relaxed)
    }
}

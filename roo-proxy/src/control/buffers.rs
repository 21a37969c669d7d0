//! The memory and disk space for slow clients.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::Control;
use crate::net::spool::Disk;

impl Control {
    /// For tests: replaces [`Config::memory_budget`](crate::Config::memory_budget) while transfers are under way.
    #[doc(hidden)]
    pub fn set_memory_budget(&self, bytes: usize) {
        self.0.budget.set_limit(bytes);
    }

    /// For tests: replaces the 10 s after which a transfer counts as stopped. A new transfer waits three times as long.
    #[doc(hidden)]
    pub fn set_stopped_after(&self, time: Duration) {
        self.0.budget.set_stopped_after(time);
    }

    /// Lets buffered bodies take `bytes_max` in unlinked files in `directory`, while more than `reserve` bytes are free
    /// there. Until the first call, bodies are buffered only in memory.
    pub fn set_buffer_directory(&self, directory: PathBuf, bytes_max: u64, reserve: u64) {
        self.0.spools.disk.store(Some(Arc::new(Disk { directory, bytes_max, reserve })));
    }

    /// The bytes that buffered bodies take in memory and on disk.
    pub fn buffered_bytes(&self) -> u64 {
        self.0.spools.memory_bytes() + self.0.spools.disk_bytes()
    }

    /// How many uploads were refused or streamed so far, because there was no space to buffer them.
    pub fn buffer_shortages(&self) -> u64 {
        self.0.spools.shortages.load(Relaxed)
    }

    /// How many transfers were refused or closed so far, because the [memory budget](crate::Config::memory_budget) was full.
    pub fn memory_shortages(&self) -> u64 {
        self.0.budget.lost_transfers()
    }

    /// The part of the [memory budget](crate::Config::memory_budget) that is in use.
    pub fn stalled_bytes(&self) -> usize {
        self.0.budget.used()
    }
}

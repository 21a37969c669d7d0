//! Where the issuer takes the time from.

use std::fmt;
use std::sync::Arc;

use jiff::Timestamp;

/// The wall clock of an [`crate::Issuer`]. A copy costs nothing and tells the same time.
#[derive(Clone)]
pub struct Clock {
    now: Arc<dyn Fn() -> Timestamp + Send + Sync>,
    has_skipped: fn(Timestamp) -> bool,
}

impl Clock {
    /// A clock that tells what `now` returns, for instance in a simulation.
    pub fn new(now: impl Fn() -> Timestamp + Send + Sync + 'static) -> Self {
        Self { now: Arc::new(now), has_skipped: |_| false }
    }

    /// The same clock, which reports whether a past time was passed by a jump that may yet be corrected. Nothing is deleted for
    /// having expired at such a time.
    #[must_use]
    pub fn with_jumps(self, has_skipped: fn(Timestamp) -> bool) -> Self {
        Self { has_skipped, ..self }
    }

    pub(crate) fn has_skipped(&self, time: Timestamp) -> bool {
        (self.has_skipped)(time)
    }

    /// The present time.
    pub fn now(&self) -> Timestamp {
        (self.now)()
    }
}

impl Default for Clock {
    /// The machine's clock.
    fn default() -> Self {
        Self::new(Timestamp::now)
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Clock({})", self.now())
    }
}

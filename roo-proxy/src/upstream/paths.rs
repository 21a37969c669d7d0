//! Distinguishes one broken path from a broken instance.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};

use tokio::time::Instant;

use super::Upstreams;
use super::instance::Instance;

const HASHED_BYTES_MAX: usize = 32;

/// How long a success on another path shows that the instance works.
const SUCCESS_VALID_MS: u64 = 60_000;

/// A hash of the start of a path. It skips digits, so `/orders/7` and `/orders/8` are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PathId(pub(super) u32);

impl PathId {
    pub(crate) const NONE: PathId = PathId(0);

    #[inline]
    pub(crate) fn of(path_and_query: &str) -> PathId {
        let path = path_and_query.bytes().take(HASHED_BYTES_MAX).take_while(|byte| *byte != b'?');
        let letters = path.filter(|byte| !byte.is_ascii_digit());
        PathId(letters.fold(1, |hash: u32, byte| hash.wrapping_mul(33) ^ u32::from(byte)))
    }
}

/// The paths of an instance's last success and last failure.
#[derive(Default)]
pub(super) struct RecentPaths {
    succeeded: AtomicU32,
    succeeded_at: AtomicU64,
    failed: AtomicU32,
}

impl Instance {
    /// Records the path of the response that was just passed to [`Upstreams::record_response`].
    #[inline]
    pub(crate) fn record_success(&self, path: PathId) {
        self.paths.succeeded.store(path.0, Relaxed);
        self.paths.succeeded_at.store(self.progress.answered_at(), Relaxed);
    }
}

impl Upstreams {
    /// Records the path of an error status, and returns whether it counts against the instance. It does not if the same path
    /// failed last time, another path worked recently, and this path is not the last success of any instance.
    pub(crate) fn blames_instance(&self, instance: &Instance, path: PathId, now: Instant) -> bool {
        let is_repeated = instance.paths.failed.swap(path.0, Relaxed) == path.0 && instance.failures() > 0;
        let succeeded_at = instance.paths.succeeded_at.load(Relaxed);
        let has_worked = succeeded_at != 0 && self.clock(now) < succeeded_at + SUCCESS_VALID_MS;
        let group = self.group();
        let mut members = group.iter().flat_map(|group| &group.members);
        !is_repeated || !has_worked || members.any(|member| member.instance.paths.succeeded.load(Relaxed) == path.0)
    }
}

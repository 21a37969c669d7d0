//! Notes that a route may have a new problem, so that a search for problems can leave out the other routes.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use super::group::{Group, Member};

/// How many times the flag of any route was raised.
static RAISED: AtomicU64 = AtomicU64::new(0);

/// Raised while a route is among the [`ProblemCandidates`](crate::ProblemCandidates), or waits to be added to them.
#[derive(Default)]
pub(crate) struct CandidateFlag(AtomicBool);

impl CandidateFlag {
    /// Changes whenever a route that was no candidate has had a failure.
    pub(crate) fn raised_count() -> u64 {
        RAISED.load(SeqCst)
    }

    /// Call it after the failure is recorded.
    pub(crate) fn raise(&self) {
        if !self.0.swap(true, SeqCst) {
            RAISED.fetch_add(1, SeqCst);
        }
    }

    /// Sets the flag to the result of `is_candidate`. It is lowered first, so that a failure during that call is not lost.
    pub(crate) fn update(&self, is_candidate: impl FnOnce() -> bool) -> bool {
        // A swap, because it makes visible what was recorded before the flag was raised.
        self.0.swap(false, SeqCst);

        let is_candidate = is_candidate();
        if is_candidate {
            self.0.store(true, SeqCst);
        }
        is_candidate
    }
}

impl Group {
    /// Whether it has instances, all are healthy, and it waits for nothing. Time alone cannot make such a group unhealthy.
    pub(crate) fn is_healthy(&self) -> bool {
        let has_failed = |member: &Member| {
            let instance = &member.instance;
            member.is_unhealthy() || instance.is_out() || instance.is_refusing() || instance.readiness.fails_probe()
        };
        self.taking() > 0 && !self.members.iter().any(has_failed) && !self.awaits && self.unanswered().is_empty()
    }
}

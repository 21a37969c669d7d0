//! One request on one instance, from the pick to the end of the response body.

use std::sync::Arc;

use super::Upstreams;
use super::instance::{Cause, Instance};
use super::scaled::UsageGuard;
use super::stall::Sample;
use crate::message::failure::Failure;

/// Counts a request as in flight until it is dropped, and gives it at most one outcome.
pub(crate) struct InFlight(pub(crate) Arc<Instance>, State, Option<Box<Sample>>, Option<Box<UsageGuard>>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// Dropping it now gives no outcome, as when the client leaves.
    Incomplete,
    /// Dropping it now records a success.
    Complete,
    Failed,
}

impl InFlight {
    /// The caller has counted the request.
    #[inline(always)]
    pub(super) fn new(instance: Arc<Instance>) -> InFlight {
        InFlight(instance, State::Incomplete, None, None)
    }

    /// Keeps a scaled service awake until the request ends.
    pub(crate) fn keep(&mut self, usage: Option<UsageGuard>) {
        self.3 = usage.map(Box::new);
    }

    /// Makes the request a sample for stall detection.
    pub(crate) fn sample(&mut self, upstreams: &Upstreams, now: u64) {
        self.2 = Some(Box::new(upstreams.begin_sample(&self.0.progress, now)));
    }

    /// Records whether the request waits for its client, which is not the instance's fault.
    #[inline(always)]
    pub(crate) fn waits_for_client(&mut self, waits: bool) {
        if let Some(sample) = &mut self.2 {
            sample.set_paused(&self.0.progress, waits);
        }
    }

    /// The response is a stream. It can still fail, but no longer counts as unfinished.
    pub(crate) fn begin_stream(&mut self) {
        self.end_sample(Some(true));
    }

    /// Records whether the instance has sent all that it owes.
    #[inline(always)]
    pub(crate) fn set_complete(&mut self, is_complete: bool) {
        if self.1 != State::Failed {
            self.1 = if is_complete { State::Complete } else { State::Incomplete };
        }
    }

    /// Returns whether this is the request's first failure.
    pub(crate) fn fail(&mut self, cause: Cause) -> bool {
        self.end_sample((cause != Cause::Unanswered(Failure::Timeout)).then_some(false));
        std::mem::replace(&mut self.1, State::Failed) != State::Failed
    }

    #[inline(never)]
    fn end_sample(&mut self, has_succeeded: Option<bool>) {
        if let Some(sample) = self.2.take() {
            sample.end(&self.0.progress, has_succeeded);
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        if self.2.is_some() {
            self.end_sample((self.1 == State::Complete).then_some(true));
        }
        if self.0.outcomes() != 0 && self.1 == State::Complete {
            self.0.succeeded();
        }
        self.0.end();
    }
}

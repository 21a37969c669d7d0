//! Latency limits: which instances are too slow, and what follows from that.
//!
//! An instance over the hard limit is ejected and probed like one that fails. It stays ejected only while some instance in
//! the rotation is within its hard limit: if all are too slow, fewer of them would be slower still.
//!
//! Each node and each agent measures the latency itself.

use std::sync::PoisonError;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::time::Duration;

use tokio::time::Instant;

use super::group::{Group, Member};
use super::instance::{Cause, Chosen, Instance};
use super::{Up, Upstreams};
use crate::services::LatencyLimits;

/// Consecutive responses over the soft limit before another instance is requested.
const SLOW_STREAK: u32 = 3;

/// How the last responses of an instance compare with its limits.
#[derive(Default)]
pub(crate) struct Slowness {
    /// Consecutive responses over the soft limit.
    over_soft: AtomicU32,
    is_over_hard: AtomicBool,
}

/// A latency limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum LatencyLimit {
    /// When all instances are over it, another one is requested.
    Soft,
    /// An instance over it is ejected.
    Hard,
}

impl LatencyLimit {
    /// `soft` or `hard`.
    pub fn as_str(self) -> &'static str {
        match self {
            LatencyLimit::Soft => "soft",
            LatencyLimit::Hard => "hard",
        }
    }
}

impl Slowness {
    pub(crate) fn record(&self, latency: Duration, limits: LatencyLimits) {
        let is_over = |limit: Option<Duration>| limit.is_some_and(|limit| latency > limit);
        let streak = if is_over(limits.soft) { self.over_soft.load(Relaxed).saturating_add(1) } else { 0 };
        self.over_soft.store(streak, Relaxed);
        self.is_over_hard.store(is_over(limits.hard), Relaxed);
    }

    /// The highest limit that the last response exceeded.
    pub(crate) fn exceeded(&self) -> Option<LatencyLimit> {
        if self.is_over_hard.load(Relaxed) {
            return Some(LatencyLimit::Hard);
        }
        (self.over_soft.load(Relaxed) > 0).then_some(LatencyLimit::Soft)
    }
}

impl Group {
    /// The limits of the service that the instance belongs to.
    pub(crate) fn limits_of(&self, instance: &Instance) -> LatencyLimits {
        self.limits.get(instance.upstream.place).copied().unwrap_or_default()
    }

    /// Whether the instance has been over the soft limit for a while, and so are the others of its destination.
    pub(crate) fn are_all_slow(&self, instance: &Instance) -> bool {
        let mut others = self.in_rotation().filter(|other| other.upstream.place == instance.upstream.place);
        instance.slowness.over_soft.load(Relaxed) >= SLOW_STREAK
            && others.all(|other| other.slowness.exceeded().is_some())
    }

    /// Returns the instances that were ejected for their latency to the rotation, unless a better one is in it.
    pub(super) fn readmit_slow(&self) {
        if !self.has_one_within_hard_limit() {
            let now = Instant::now();
            let is_slow = |member: &&Member| member.instance.out(now).is_some_and(|out| out.cause == Some(Cause::Slow));
            for member in self.members.iter().filter(is_slow) {
                member.instance.answered(Chosen::Probe, now);
            }
        }
    }

    fn has_one_within_hard_limit(&self) -> bool {
        self.in_rotation().any(|instance| instance.slowness.exceeded() != Some(LatencyLimit::Hard))
    }

    pub(super) fn in_rotation(&self) -> impl Iterator<Item = &Instance> + Clone {
        self.members.iter().filter(|member| member.takes() && !member.instance.is_out()).map(|member| &*member.instance)
    }
}

impl Upstreams {
    /// Whether a service of the route has a latency limit.
    #[inline(always)]
    pub(crate) fn has_latency_limits(&self) -> bool {
        self.has_limits.load(Relaxed)
    }

    /// Handles a response over the hard limit. Returns the new count of healthy instances, unless nothing has changed.
    pub(crate) fn over_hard_limit(&self, instance: &Instance, chosen: Chosen, now: Instant) -> Option<Up> {
        // The usual case under overload, which must not take the lock.
        if self.out.load(Relaxed) == 0 && !self.group().as_deref()?.has_one_within_hard_limit() {
            return None;
        }
        let _changing = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let group = self.group.load_full()?;
        if group.has_one_within_hard_limit() && (chosen == Chosen::Probe || !instance.is_out()) {
            instance.eject(Cause::Slow, &self.ejection, false, now);
            tracing::info!(
                route = %self.origin, address = %instance.address, "ejected an instance that is over the hard latency limit"
            );
        }
        Some(self.count(&group))
    }
}

//! Applies the [rule](super::outlier) to unfinished requests. Times are milliseconds of [`Upstreams::clock`].
//!
//! There is no timer. At intervals, a request that is about to go to an instance compares it with its peers, and becomes a sample.
//!
//! A stall takes at least two late requests on the instance, and a successful request on a peer during the same time.
//! An unfinished request is late after 1.5 times the median response time, and a finished one after 3 times the peers'
//! median. At most about 100 requests per second are measured on each instance.
//!
//! A stalled instance gets its first probe after `ejection.backoff`, or after twice that time if it stalls again soon
//! after recovering. Further probes follow every `ejection.backoff_max`. If the peers have slow requests too, one late
//! probe proves little, so probes follow at half of `ejection.backoff`.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use tokio::time::Instant;

use super::Upstreams;
use super::group::Group;
use super::instance::{Instance, millis};
use super::outlier::{Outcomes, WINDOW, is_clearly_worse};

/// The shortest waits after which an unfinished and a finished request are late.
const OVERDUE_MIN: u64 = 75;
const SLOW_MIN: u64 = 1000;

/// A slot holds the start of a request and, in these low bits, its duration or one of the three states.
const DURATION_BITS: u32 = 24;
const UNFINISHED: u64 = (1 << DURATION_BITS) - 1;
const FAILED: u64 = UNFINISHED - 1;
const IGNORED: u64 = UNFINISHED - 2;

/// How one instance keeps up with its requests.
#[derive(Default)]
pub(crate) struct Progress {
    slots: OnceLock<Box<[AtomicU64; WINDOW]>>,
    sampled: AtomicUsize,
    /// A running estimate of the median duration.
    usual: AtomicU64,
    finished_at: AtomicU64,
    check_at: AtomicU64,
    /// Zero unless it is stalled.
    stalled_at: AtomicU64,
    probe_at: AtomicU64,
    recovered_at: AtomicU64,
}

/// Measures how long one request waits for its instance.
pub(super) struct Sample {
    slot: usize,
    value: u64,
    epoch: Instant,
    paused_at: Option<u64>,
}

impl Sample {
    fn times(&self) -> (u64, u64) {
        (self.value >> DURATION_BITS, millis(self.epoch.elapsed()) + 1)
    }

    /// Changes nothing if a newer sample has taken the slot.
    fn write(&mut self, progress: &Progress, start: u64, duration: u64) {
        let old = std::mem::replace(&mut self.value, (start << DURATION_BITS) | duration);
        let _ = progress.slots()[self.slot].compare_exchange(old, self.value, Relaxed, Relaxed);
    }

    /// Leaves out the time in which the request waits for its client.
    pub(super) fn set_paused(&mut self, progress: &Progress, is_paused: bool) {
        if is_paused != self.paused_at.is_some() {
            let (start, now) = self.times();
            let pause = std::mem::replace(&mut self.paused_at, is_paused.then_some(now)).map_or(0, |at| now - at);
            self.write(progress, start + pause, if is_paused { IGNORED } else { UNFINISHED });
        }
    }

    /// Without an outcome, a request that is already overdue stays unfinished.
    pub(super) fn end(mut self, progress: &Progress, has_succeeded: Option<bool>) {
        let ((start, now), usual) = (self.times(), progress.usual.load(Relaxed));
        let waited = self.paused_at.unwrap_or(now).saturating_sub(start).clamp(1, IGNORED - 1);
        match has_succeeded {
            Some(true) => {
                // Slow requests outlast the others when a stall begins, and must not pass for usual ones then.
                let step = 1 + usual / if waited > slow_after(usual) { 64 } else { 4 };
                let usual = if usual == 0 { waited } else { waited.clamp(usual * 4 / 5, usual + step) };
                progress.usual.store(usual, Relaxed);
                progress.finished_at.store(now, Relaxed);
                self.write(progress, start, waited);
            }
            Some(false) => self.write(progress, start, FAILED),
            None if waited <= overdue_after(usual) => self.write(progress, start, IGNORED),
            None => {}
        }
    }
}

fn overdue_after(usual: u64) -> u64 {
    (usual * 3 / 2).max(OVERDUE_MIN)
}

fn slow_after(usual: u64) -> u64 {
    (usual * 3).max(SLOW_MIN)
}

fn outcomes<T>(oldest_first: impl Iterator<Item = (T, u64, bool)>) -> Outcomes {
    oldest_first.fold(0, |outcomes, (.., is_late)| (outcomes << 1) | Outcomes::from(is_late))
}

impl Progress {
    pub(crate) fn is_stalled(&self) -> bool {
        self.stalled_at.load(Relaxed) != 0
    }

    fn slots(&self) -> &[AtomicU64; WINDOW] {
        self.slots.get_or_init(|| Box::new([const { AtomicU64::new(IGNORED) }; WINDOW]))
    }

    /// The samples that are known to be late or on time, oldest first, with their starts. An unfinished one is late after
    /// `overdue`, and a finished one after `slow`. A peer's failures count as late, so that they attract no requests.
    fn samples(
        &self,
        now: u64,
        overdue: u64,
        slow: u64,
        is_peer: bool,
    ) -> impl Iterator<Item = (&AtomicU64, u64, bool)> {
        let (newer, older) = self.slots().split_at(self.sampled.load(Relaxed) % WINDOW);
        older.iter().chain(newer).filter_map(move |slot| {
            let value = slot.load(Relaxed);
            match (value >> DURATION_BITS, value & UNFINISHED) {
                (_, IGNORED) => None,
                (start, FAILED) => is_peer.then_some((slot, start, true)),
                (start, UNFINISHED) => (now > start + overdue).then_some((slot, start, true)),
                (start, duration) => Some((slot, start, duration > slow)),
            }
        })
    }
}

impl Upstreams {
    pub(super) fn begin_sample(&self, progress: &Progress, now: u64) -> Sample {
        let (slot, value) = (progress.sampled.fetch_add(1, Relaxed) % WINDOW, (now << DURATION_BITS) | UNFINISHED);
        progress.slots()[slot].store(value, Relaxed);
        Sample { slot, value, epoch: self.created, paused_at: None }
    }

    /// The time, if the caller is to check the instance. With this interval the window outlasts a usual request at any rate.
    pub(crate) fn claim_check(&self, Instance { progress, .. }: &Instance) -> Option<u64> {
        let now = self.clock(Instant::now());
        let next = |due| (due <= now).then(|| now + (overdue_after(progress.usual.load(Relaxed)) / 8).min(SLOW_MIN));
        progress.check_at.try_update(Relaxed, Relaxed, next).ok().map(|_| now)
    }

    /// The time until the next probe if the peers have slow requests too, so that one late probe proves little.
    pub(crate) fn short_probe_pause(&self, group: &Group, instance: &Instance, now: u64) -> Option<Duration> {
        let has_slow = |(Instance { progress, .. }, _): (&Instance, f64)| {
            let usual = progress.usual.load(Relaxed);
            progress.samples(now, 2 * overdue_after(usual), slow_after(usual), false).any(|(.., is_late)| is_late)
        };
        group.peers(instance).any(has_slow).then(|| self.ejection.backoff / 2)
    }

    /// Decides whether the instance is stalled. Returns whether it may have the caller's request, if only as a probe.
    pub(crate) fn check_stall(&self, group: &Group, instance: &Instance, may_probe: bool, now: u64) -> bool {
        let own = &instance.progress;
        let stalled_at = own.stalled_at.load(Relaxed);
        let own_usual = own.usual.load(Relaxed);
        if stalled_at == 0 && !own.samples(now, OVERDUE_MIN, SLOW_MIN, false).any(|(.., is_late)| is_late) {
            return true;
        }

        let peers: Vec<_> = group.peers(instance).map(|(peer, share)| (&peer.progress, share)).collect();
        let usual = peers.iter().map(|(peer, _)| peer.usual.load(Relaxed)).max().unwrap_or_default();
        let slow = slow_after(usual);
        // An instance may always be somewhat slower than its peers.
        let overdue = overdue_after(if own_usual < slow { usual.max(own_usual) } else { usual });

        let samples = |limit| own.samples(now, limit, slow, false);
        let late = || samples(overdue).filter(|(.., is_late)| *is_late);
        let of_peer = |peer: &Progress, limit| outcomes(peer.samples(now, overdue, limit, true));
        let of_peers = |limit| peers.iter().map(|(peer, share)| (of_peer(peer, limit), *share)).collect::<Vec<_>>();
        let is_worse = |limit| is_clearly_worse(outcomes(samples(limit)), 1, &of_peers(limit));

        if stalled_at == 0 {
            let is_overtaken = |start| peers.iter().any(|(peer, _)| peer.finished_at.load(Relaxed) >= start);
            let is_new = late().any(|(_, start, _)| start >= own.recovered_at.load(Relaxed) && is_overtaken(start));
            if !is_new || !is_worse(overdue) && !is_worse(slow) {
                return true;
            }
            own.stalled_at.store(now, Relaxed);
            let is_relapse = own.recovered_at.load(Relaxed) > now.saturating_sub(millis(self.ejection.backoff_max));
            own.probe_at.store(now + millis(self.ejection.time_out(1 + u32::from(is_relapse))), Relaxed);
        } else if samples(overdue).any(|(_, start, is_late)| start >= stalled_at && !is_late) {
            // Two are kept, so that an instance that serves only some paths stalls again with its next late request.
            late().skip(2).for_each(|(slot, ..)| slot.store(IGNORED, Relaxed));
            own.recovered_at.store(now, Relaxed);
            own.stalled_at.store(0, Relaxed);
            return true;
        } else if !is_worse(slow) && !is_worse(overdue) {
            own.stalled_at.store(0, Relaxed);
            return true;
        }

        let is_probe = may_probe && now >= own.probe_at.load(Relaxed);
        if is_probe {
            let pause = self.short_probe_pause(group, instance, now).unwrap_or(self.ejection.time_out(u32::MAX));
            own.probe_at.store(now + millis(pause), Relaxed);
            tracing::info!(route = %self.origin, address = %instance.address, "avoiding a stalled instance");
        }
        is_probe
    }
}

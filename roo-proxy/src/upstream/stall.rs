//! Stall detection: an instance that leaves requests unanswered while its peers answer gets no new ones.
//!
//! There is no timer. Requests and responses update counters, and an instance is examined when the load balancing chooses it.
//! Workers may overwrite each other's updates, which delays a decision by one request.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::time::Duration;

use tokio::time::Instant;

use super::Upstreams;
use super::group::Group;
use super::instance::{Instance, millis};
use super::paths::PathId;

/// Unanswered requests in a row that make a stall. One may be a long poll.
const UNANSWERED_MIN: u32 = 2;
/// The same, however many long requests the peers have.
const UNANSWERED_MAX: u32 = 12;
/// The shortest stall. A wrong decision is cheap, since the next timely response ends it.
const SILENCE_MIN_MS: u64 = 75;
/// A stall lasts at least this many times the normal latency.
const LATENCY_FACTOR: u64 = 3;
/// A response that took this long does not end a stall.
const LATE_MS: u64 = 1000;
/// The pause after a failed probe, in multiples of `ejection.backoff`.
const PROBE_PAUSE_FACTOR: u64 = 3;

/// How one instance keeps up with its requests. Times are milliseconds of [`Upstreams::clock`].
#[derive(Default)]
pub(crate) struct Progress {
    /// Requests since its last response. One counts only if a peer has responded since the previous one, so a burst counts once.
    unanswered: AtomicU32,
    /// The time of the route's last response when `unanswered` last grew.
    counted_at: AtomicU64,
    /// When `unanswered` last grew, up to its minimum, and the path of that request.
    silent_since: AtomicU64,
    silent_path: AtomicU32,
    /// The time and latency of its last response, and how many other requests it had then.
    answered_at: AtomicU64,
    latency: AtomicU64,
    backlog: AtomicU32,
    average_latency: AtomicU64,
    /// When the next probe is due; zero unless it is stalled.
    probe_at: AtomicU64,
    is_logged: AtomicBool,
}

/// An instance that has stopped responding.
#[derive(Clone, Copy)]
struct Suspect {
    unanswered: u32,
    silence: u64,
    average_latency: u64,
}

/// The last response of a peer, if it came during the silence.
#[derive(Clone, Copy)]
struct PeerResponse {
    latency: u64,
    backlog: u32,
}

/// Long polls and slow paths leave a backlog on the peers too. The larger it is, the likelier is a run of them by chance.
fn is_stall(suspect: Suspect, peers: impl Iterator<Item = PeerResponse>) -> bool {
    let exceeds = |latency: u64| suspect.silence > latency.saturating_mul(LATENCY_FACTOR).max(SILENCE_MIN_MS);
    let needed = |peer: PeerResponse| peer.backlog.saturating_add(1).saturating_mul(UNANSWERED_MIN).min(UNANSWERED_MAX);
    exceeds(suspect.average_latency)
        && peers.filter(|peer| exceeds(peer.latency)).map(needed).max().is_some_and(|run| suspect.unanswered >= run)
}

impl Progress {
    /// Whether it needs [`Upstreams::update_stall`] before it gets a request.
    #[inline(always)]
    pub(crate) fn is_suspect(&self) -> bool {
        self.unanswered.load(Relaxed) >= UNANSWERED_MIN
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.probe_at.load(Relaxed) != 0
    }

    /// The time of its last response; zero before the first.
    pub(super) fn answered_at(&self) -> u64 {
        self.answered_at.load(Relaxed)
    }

    #[inline(always)]
    pub(super) fn reset(&self) {
        self.unanswered.store(0, Relaxed);
        self.probe_at.store(0, Relaxed);
    }
}

impl Upstreams {
    /// Records that a request now waits only for the instance.
    #[inline]
    pub(crate) fn record_request(&self, instance: &Instance, path: PathId, arrived: Instant) {
        let (progress, answered_at) = (&instance.progress, self.answered_at.load(Relaxed));
        let unanswered = progress.unanswered.load(Relaxed);
        // A peer with a small weight responds rarely, so up to the minimum a pause ends a burst too.
        let follows_pause = || self.clock(arrived) > progress.silent_since.load(Relaxed) + SILENCE_MIN_MS;
        let is_burst = unanswered > 0 && progress.counted_at.load(Relaxed) == answered_at;
        if !self.options.detects_stalls || is_burst && (unanswered >= UNANSWERED_MIN || !follows_pause()) {
            return;
        }
        if unanswered == 0 {
            progress.silent_since.store(self.clock(arrived), Relaxed);
        } else if unanswered == UNANSWERED_MIN - 1 {
            progress.silent_since.store(self.clock(Instant::now()), Relaxed);
            progress.silent_path.store(path.0, Relaxed);
            progress.is_logged.store(false, Relaxed);
        }
        progress.counted_at.store(answered_at, Relaxed);
        // Fails if a response has come meanwhile.
        let _ = progress.unanswered.compare_exchange(unanswered, unanswered.saturating_add(1), Relaxed, Relaxed);
    }

    /// Records a response. A peer that fails quickly must not attract requests, so an error counts as infinitely slow.
    #[inline]
    pub(crate) fn record_response(&self, instance: &Instance, latency: Duration, is_error: bool, now: Instant) {
        let (progress, latency, now) = (&instance.progress, millis(latency), self.clock(now));
        progress.answered_at.store(now, Relaxed);
        progress.latency.store(if is_error { u64::MAX } else { latency }, Relaxed);
        progress.backlog.store(u32::try_from(instance.in_flight().saturating_sub(1)).unwrap_or(u32::MAX), Relaxed);
        if latency >= LATE_MS && progress.is_stalled() {
            progress.silent_since.store(now.saturating_sub(latency), Relaxed);
            return;
        }
        let average = (3 * progress.average_latency.load(Relaxed) + latency.min(LATE_MS)) / 4;
        progress.average_latency.store(average, Relaxed);
        progress.reset();
        if self.answered_at.load(Relaxed) != now {
            self.answered_at.store(now, Relaxed);
        }
    }

    /// Whether the instance has sent no response since `began`.
    pub(crate) fn is_silent_since(&self, instance: &Instance, began: Instant) -> bool {
        instance.progress.answered_at() <= self.clock(began)
    }

    /// Decides whether a suspect instance is stalled. Returns whether a stall has just begun.
    pub(crate) fn update_stall(&self, group: &Group, instance: &Instance, now: Instant) -> bool {
        let (progress, now) = (&instance.progress, self.clock(now));
        let since = progress.silent_since.load(Relaxed);
        let suspect = Suspect {
            unanswered: progress.unanswered.load(Relaxed),
            silence: now.saturating_sub(since),
            average_latency: progress.average_latency.load(Relaxed),
        };
        let peers = group.in_rotation().filter(|peer| !std::ptr::eq(*peer, instance)).map(|peer| &peer.progress);
        let responses = peers
            .filter(|peer| !peer.is_stalled() && peer.answered_at() >= since)
            .map(|peer| PeerResponse { latency: peer.latency.load(Relaxed), backlog: peer.backlog.load(Relaxed) });
        // Once a stall has lasted a while, a brief backlog on one peer must not end it.
        let is_confirmed = progress.is_stalled() && suspect.silence >= LATE_MS;
        let holds = is_confirmed && responses.clone().any(|peer| is_stall(suspect, std::iter::once(peer)));
        if !holds && !is_stall(suspect, responses) {
            progress.probe_at.store(0, Relaxed);
            return false;
        }
        if suspect.silence >= LATE_MS && !progress.is_logged.swap(true, Relaxed) {
            tracing::info!(route = %self.origin, address = %instance.address, "avoiding a stalled instance");
        }
        progress.probe_at.compare_exchange(0, now + millis(self.ejection.backoff), Relaxed, Relaxed).is_ok()
    }

    /// Whether the caller's request is to probe a stalled instance. The first request for another path does so at once,
    /// since the unanswered ones may be slow by nature.
    pub(crate) fn try_stall_probe(&self, instance: &Instance, path: PathId, now: Instant) -> bool {
        let (progress, clock) = (&instance.progress, self.clock(now));
        let (due, silent_path) = (progress.probe_at.load(Relaxed), progress.silent_path.load(Relaxed));
        let is_other_path = silent_path != PathId::NONE.0 && silent_path != path.0;
        let is_probing = instance.is_probing(now);
        if due == 0 || !is_probing && !is_other_path && clock < due {
            return false;
        }
        // A probe in flight postpones the next one, so the pause counts from its end.
        let next = clock + PROBE_PAUSE_FACTOR * millis(self.ejection.backoff);
        let is_granted = progress.probe_at.compare_exchange(due, next, Relaxed, Relaxed).is_ok() && !is_probing;
        if is_granted && is_other_path {
            progress.silent_path.store(PathId::NONE.0, Relaxed);
        }
        is_granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_needs_a_much_faster_peer() {
        for (case, (unanswered, silence, average_latency), peers, expected) in [
            ("frozen", (2, 100, 2), &[(2, 0)][..], true),
            ("one long poll", (1, 30_000, 2), &[(2, 0)], false),
            ("a short pause", (9, 50, 2), &[(2, 0)], false),
            ("no peer responds", (9, 5000, 2), &[], false),
            ("slow everywhere", (9, 5000, 2), &[(3000, 0)], false),
            ("always slower than its peer", (9, 300, 200), &[(2, 0)], false),
            ("the peer only fails", (9, 5000, 2), &[(u64::MAX, 0)], false),
            ("long polls on a peer too", (5, 5000, 2), &[(2, 0), (2, 2)], false),
            ("frozen among long polls", (12, 100, 2), &[(2, 1000)], true),
        ] {
            let peers = peers.iter().map(|&(latency, backlog)| PeerResponse { latency, backlog });
            assert_eq!(is_stall(Suspect { unanswered, silence, average_latency }, peers), expected, "{case}");
        }
    }
}

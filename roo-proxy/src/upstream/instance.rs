//! One address that a route leads to, and how it fares. Shared by all workers.
//!
//! An ejected instance gets its first probe after `ejection.backoff`. Each further ejection doubles that wait, up to
//! `ejection.backoff_max`, and the wait varies randomly by 10 %. Every 10 s in which the instance stays healthy halve
//! the wait again. A probe without a response is repeated sooner than usual if the peers have slow requests too.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use roo_route::Ejection;
use tokio::time::Instant;

use super::Upstream;
use super::address::Address;
use super::affinity::Identity;
use super::backlog::Backlog;
use super::connect_failure::ConnectFailure;
use super::health::Health;
use super::in_flight::InFlight;
use super::latency::Latency;
use super::limits::Slowness;
use super::options::Options;
use super::outlier::Outcomes;
use super::queue::{Queue, WaitList};
use super::readiness::InstanceReadiness;
use super::stall::Progress;
use crate::message::failure::Failure;

/// An address of a destination. It outlives changes of its neighbours.
pub(crate) struct Instance {
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) address: Address,
    pub(crate) identity: Identity,
    /// Set if the route has active health checks or slow start.
    pub(crate) health: Option<Arc<Health>>,
    pub(crate) readiness: InstanceReadiness,
    pub(crate) backlog: Backlog,
    /// Its own clock begins here.
    born: Instant,
    /// Requests whose response is not complete.
    in_flight: AtomicUsize,
    in_flight_max: Option<u32>,
    queue: Option<Arc<Queue>>,
    /// Queued requests that no other instance may serve.
    pub(crate) line: WaitList,
    pub(crate) progress: Progress,
    /// Attempts on it that were followed by a retry.
    pub(crate) retried: AtomicU64,
    /// Whether the last connection attempt failed.
    is_refusing: AtomicBool,
    /// Why a connection attempt last failed.
    pub(crate) connect_error: parking_lot::Mutex<Option<ConnectFailure>>,
    /// Its age at its last failure, in milliseconds.
    failed_at: AtomicU64,
    /// Whether it has closed a new connection without a response, and not responded since.
    has_reset: AtomicBool,
    /// Which of its last requests failed.
    outcomes: AtomicU64,
    /// Whether it was last ejected for failed requests, and has had no outcome in the rotation since.
    is_outlier: AtomicBool,
    pub(crate) latency: Latency,
    pub(crate) slowness: Slowness,
    /// Whether it has ever responded to this node.
    has_answered: AtomicBool,
    /// Failed requests in a row.
    failures: AtomicU32,
    /// Zero while it is in. Else out: until one request has found out, which may be tried from this age on, in
    /// milliseconds.
    out_until: AtomicU64,
    /// Changed when it goes out and comes back; no request that succeeds looks at it otherwise.
    history: Mutex<History>,
}

#[derive(Clone, Copy, Default)]
struct History {
    /// Ejections that count.
    ejections: u32,
    /// The age at which it came back.
    back_at: Duration,
    cause: Option<Cause>,
}

/// What an instance did wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// There was no connection: nothing was sent.
    Unconnected(Failure),
    /// The request was sent, and its response is missing or incomplete.
    Unanswered(Failure),
    /// It answered that it can't.
    Status(u16),
    /// Its response was over the hard latency limit.
    Slow,
}

impl Cause {
    /// As in `Roo-Error`, or the status.
    pub(crate) fn reason(self) -> String {
        match self {
            Cause::Unconnected(failure) | Cause::Unanswered(failure) => failure.reason().to_owned(),
            Cause::Status(status) => format!("status-{status}"),
            Cause::Slow => "latency".to_owned(),
        }
    }

    pub(crate) fn is_unconnected(self) -> bool {
        matches!(self, Cause::Unconnected(_))
    }
}

/// How an instance that is out is seen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Out {
    /// Until it is tried again; zero if the next request may.
    pub(crate) left: Duration,
    pub(crate) cause: Option<Cause>,
    pub(crate) ejections: u32,
}

impl Instance {
    pub(crate) fn new(
        upstream: Arc<Upstream>,
        address: Address,
        health: Option<Arc<Health>>,
        options: &Options,
        now: Instant,
    ) -> Instance {
        Instance {
            identity: Identity::new(&upstream.url, &address),
            health,
            upstream,
            address,
            readiness: InstanceReadiness::default(),
            backlog: Backlog::default(),
            born: now,
            in_flight: AtomicUsize::new(0),
            in_flight_max: options.instance_limit,
            queue: options.queue.clone(),
            line: WaitList::default(),
            progress: Progress::default(),
            retried: AtomicU64::new(0),
            is_refusing: AtomicBool::new(false),
            connect_error: parking_lot::Mutex::default(),
            failed_at: AtomicU64::new(0),
            has_reset: AtomicBool::new(false),
            outcomes: AtomicU64::new(0),
            is_outlier: AtomicBool::new(false),
            latency: Latency::default(),
            slowness: Slowness::default(),
            has_answered: AtomicBool::new(false),
            failures: AtomicU32::new(0),
            out_until: AtomicU64::new(0),
            history: Mutex::default(),
        }
    }

    pub(crate) fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.born)
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Counts a request until the result is dropped. `None` if the instance is at its limit.
    #[inline(always)]
    pub(crate) fn begin(self: &Arc<Self>) -> Option<InFlight> {
        match self.in_flight_max {
            None => self.in_flight.fetch_add(1, Ordering::Relaxed),
            Some(max) => {
                let add = |count| (count < max as usize).then_some(count + 1);
                self.in_flight.try_update(Ordering::SeqCst, Ordering::SeqCst, add).ok()?
            }
        };
        Some(InFlight::new(self.clone()))
    }

    #[inline(always)]
    pub(super) fn end(&self) {
        self.in_flight.fetch_sub(1, Ordering::SeqCst);
        if let Some(queue) = &self.queue {
            queue.release();
        }
    }

    pub(crate) fn has_capacity(&self) -> bool {
        self.in_flight_max.is_none_or(|max| self.in_flight() < max as usize)
    }

    /// Records that it has accepted a connection.
    pub(crate) fn connected(&self) {
        self.is_refusing.store(false, Ordering::Relaxed);
        self.readiness.set_started();
        self.readiness.set_fails_probe(false);
    }

    pub(crate) fn is_refusing(&self) -> bool {
        self.is_refusing.load(Ordering::Relaxed)
    }

    /// Records that it has closed a new connection without a response.
    pub(crate) fn reset_connection(&self) {
        self.has_reset.store(true, Ordering::Relaxed);
    }

    /// Whether its last connection suggests that no server listens.
    pub(crate) fn may_be_down(&self) -> bool {
        self.is_refusing() || self.has_reset.load(Ordering::Relaxed)
    }

    /// Whether it is ejected or stalled.
    pub(crate) fn is_avoided(&self) -> bool {
        self.is_out() || self.progress.is_stalled()
    }

    /// Whether it is ejected and accepts no connection, so that its sessions must move. Late or failed requests never count:
    /// one user could cause them.
    pub(crate) fn is_gone(&self) -> bool {
        self.is_out() && self.is_refusing()
    }

    pub(super) fn is_out_for_failures(&self) -> bool {
        self.is_out() && self.is_outlier.load(Ordering::Relaxed) && !self.is_refusing()
    }

    #[inline(always)]
    pub(super) fn outcomes(&self) -> Outcomes {
        self.outcomes.load(Ordering::Relaxed)
    }

    /// Whether requests pass it over.
    pub(crate) fn is_out(&self) -> bool {
        self.out_until.load(Ordering::Relaxed) != 0
    }

    /// How it is out, if it is.
    pub(crate) fn out(&self, now: Instant) -> Option<Out> {
        let until = self.out_until.load(Ordering::Relaxed);
        let history = *self.history.lock().unwrap_or_else(PoisonError::into_inner);
        (until != 0).then(|| Out {
            left: Duration::from_millis(until).saturating_sub(self.age(now)),
            cause: history.cause,
            ejections: history.ejections,
        })
    }

    pub(super) fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }

    /// Whether it has responded to a request or passed a health check.
    pub(crate) fn is_contacted(&self) -> bool {
        self.has_answered() || self.health.as_ref().is_some_and(|health| health.was_healthy())
    }

    /// Milliseconds since its last failure.
    pub(crate) fn failure_age(&self, now: Instant) -> u64 {
        millis(self.age(now)).saturating_sub(self.failed_at.load(Ordering::Relaxed))
    }

    pub(crate) fn failures(&self) -> u32 {
        self.failures.load(Ordering::Relaxed)
    }

    /// Whether its time out is over and the caller is the one to find out how it is. Nobody else is for a while.
    pub(crate) fn try_probe(&self, now: Instant) -> bool {
        let (until, age) = (self.out_until.load(Ordering::Relaxed), millis(self.age(now)));
        let next = age.saturating_add(millis(PROBE_AGAIN_AFTER));
        until != 0
            && until <= age
            && self.out_until.compare_exchange(until, next, Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }

    /// Brings the next probe of an ejected instance forward.
    pub(crate) fn probe_again_within(&self, pause: Duration) {
        self.out_until.fetch_min(millis(self.age(Instant::now()) + pause).max(1), Ordering::Relaxed);
    }

    /// Records response headers of any status.
    #[inline(always)]
    pub(crate) fn responded(&self) {
        if !self.has_answered.load(Ordering::Relaxed) || self.has_reset.load(Ordering::Relaxed) {
            self.has_answered.store(true, Ordering::Relaxed);
            self.has_reset.store(false, Ordering::Relaxed);
        }
    }

    /// Records a complete response. The first one after an ejection cancels the run of failures that has now ended.
    #[cold]
    pub(super) fn succeeded(&self) {
        self.failures.store(0, Ordering::Relaxed);
        let is_back = !self.is_out() && self.is_outlier.swap(false, Ordering::Relaxed);
        self.update_outcomes(|outcomes| (if is_back { outcomes & outcomes.wrapping_add(1) } else { outcomes }) << 1);
    }

    fn update_outcomes(&self, update: impl Fn(Outcomes) -> Outcomes) {
        let _ = self.outcomes.try_update(Ordering::Relaxed, Ordering::Relaxed, |outcomes| Some(update(outcomes)));
    }

    /// It has answered. Whether that brings it back in.
    pub(crate) fn answered(&self, chosen: Chosen, now: Instant) -> bool {
        // What was sent before it went out says nothing about now.
        if chosen == Chosen::Turn || !self.is_out() {
            return false;
        }
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        history.back_at = self.age(now);
        self.out_until.swap(0, Ordering::Relaxed) != 0
    }

    /// Records a failure. Returns whether it may lead to an ejection: only a probe prolongs one.
    pub(crate) fn failed(&self, cause: Cause, chosen: Chosen, rules: &Ejection) -> bool {
        self.failed_at.store(millis(self.age(Instant::now())), Ordering::Relaxed);
        if cause.is_unconnected() {
            self.is_refusing.store(true, Ordering::Relaxed);
        } else if rules.failures > 0 {
            if !self.is_out() {
                self.is_outlier.store(false, Ordering::Relaxed);
            }
            self.failures.fetch_add(1, Ordering::Relaxed);
            self.update_outcomes(|outcomes| (outcomes << 1) | 1);
        }
        rules.failures > 0 && (!self.is_out() || chosen == Chosen::Probe)
    }

    /// Takes it out, or keeps it out for longer; for a moment only if it is `starting`, which nobody is blamed for.
    pub(crate) fn eject(&self, cause: Cause, rules: &Ejection, starting: bool, now: Instant) {
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        let age = self.age(now);
        let before = if self.is_out() {
            history.ejections
        } else {
            rules.remembered(history.ejections, age.saturating_sub(history.back_at))
        };
        *history = History { ejections: before.saturating_add(u32::from(!starting)), cause: Some(cause), ..*history };
        // Spread, so that nodes that put it out together do not try it together for ever.
        let time_out = if starting { STARTS_ANY_MOMENT } else { rules.time_out(history.ejections) };
        let time_out = time_out.mul_f64(0.9 + 0.2 * fastrand::f64());
        self.out_until.store(millis(age + time_out).max(1), Ordering::Relaxed);
        self.is_outlier.store(matches!(cause, Cause::Unanswered(_) | Cause::Status(_)), Ordering::Relaxed);
    }
}

/// How an instance came to be chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Chosen {
    /// It is in, and it was its turn.
    Turn,
    /// It is out, and this request finds out whether it should be.
    Probe,
    /// All are out: any may do.
    Panic,
}

/// Until somebody looks again whether a task listens that has just been started.
const STARTS_ANY_MOMENT: Duration = Duration::from_millis(200);

/// A request that finds out may be lost. Another one is sent after this time.
const PROBE_AGAIN_AFTER: Duration = Duration::from_secs(8);

#[inline(always)]
pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use roo_route::Route;

    use super::*;
    use crate::upstream::Upstreams;

    const SECOND: Duration = Duration::from_secs(1);
    const REFUSED: Cause = Cause::Unconnected(Failure::Refused);

    fn instance() -> Arc<Instance> {
        let route: Route = "http://192.0.2.1".parse().unwrap();
        let upstream = Upstreams::new(&route, "shop.test:http".into()).list[0].clone();
        Arc::new(Instance::new(
            upstream,
            Address::Ip(([192, 0, 2, 1], 80).into()),
            None,
            &Options::default(),
            Instant::now(),
        ))
    }

    fn fails(instance: &Instance, cause: Cause, chosen: Chosen) -> bool {
        let (rules, now) = (Ejection { backoff_max: 60 * SECOND, ..Ejection::default() }, Instant::now());
        let is_due = instance.failed(cause, chosen, &rules);
        if is_due {
            instance.eject(cause, &rules, false, now);
        }
        is_due
    }

    /// The seconds that it is out for, give or take the spread.
    fn out(instance: &Instance) -> f64 {
        instance.out(Instant::now()).unwrap().left.as_secs_f64()
    }

    #[tokio::test(start_paused = true)]
    async fn who_accepts_nothing_is_out_at_once_and_longer_each_time() {
        let instance = instance();
        assert!(fails(&instance, REFUSED, Chosen::Turn));
        for seconds in [2.0, 4.0, 8.0, 16.0, 32.0, 60.0, 60.0] {
            let left = out(&instance);
            assert!((seconds * 0.89..seconds * 1.11).contains(&left), "{left} of {seconds}");
            assert!(!instance.try_probe(Instant::now()));
            tokio::time::advance(instance.out(Instant::now()).unwrap().left).await;
            // One finds out, and nobody else meanwhile.
            assert!(instance.try_probe(Instant::now()));
            assert!(!instance.try_probe(Instant::now()));
            assert!(instance.is_out());
            assert!(fails(&instance, REFUSED, Chosen::Probe));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn who_answers_is_back_and_its_past_is_forgotten_in_time() {
        let instance = instance();
        for _ in 0..3 {
            assert!(fails(&instance, REFUSED, Chosen::Turn));
            assert!(instance.answered(Chosen::Probe, Instant::now()));
            assert!(!instance.is_out());
        }
        assert!(fails(&instance, REFUSED, Chosen::Turn));
        assert!((14.0..18.0).contains(&out(&instance)));
        assert!(instance.answered(Chosen::Panic, Instant::now()));
        tokio::time::advance(20 * SECOND).await;
        assert!(fails(&instance, REFUSED, Chosen::Turn));
        assert!((7.0..9.0).contains(&out(&instance)), "two of four are forgotten, this is the third");
    }

    #[tokio::test(start_paused = true)]
    async fn news_from_before_changes_nothing() {
        let instance = instance();
        assert!(fails(&instance, REFUSED, Chosen::Turn));
        let left = out(&instance);
        assert!(!instance.answered(Chosen::Turn, Instant::now()));
        assert!(!fails(&instance, REFUSED, Chosen::Turn) && !fails(&instance, REFUSED, Chosen::Panic));
        assert_eq!(out(&instance), left);
        assert!(instance.is_out());
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_probe_is_followed_by_another() {
        let instance = instance();
        assert!(fails(&instance, REFUSED, Chosen::Turn));
        tokio::time::advance(3 * SECOND).await;
        assert!(instance.try_probe(Instant::now()));
        tokio::time::advance(PROBE_AGAIN_AFTER - Duration::from_millis(1)).await;
        assert!(!instance.try_probe(Instant::now()));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(instance.try_probe(Instant::now()));
    }

    #[tokio::test(start_paused = true)]
    async fn no_failures_to_count_means_never_out() {
        let (instance, never) = (instance(), Ejection { failures: 0, ..Ejection::default() });
        assert!(!instance.failed(REFUSED, Chosen::Turn, &never));
        assert!(!instance.is_out());
    }

    #[test]
    fn requests_are_counted_until_they_end() {
        let instance = instance();
        let (one, two) = (instance.begin(), instance.begin());
        assert_eq!(instance.in_flight(), 2);
        drop(one);
        drop(two);
        assert_eq!(instance.in_flight(), 0);
    }
}

//! Classifies the end of an attempt, and reports it to the passive health checks.

use std::time::Duration;

use tokio::time::Instant;

use super::attempt::{Attempt, Lost};
use super::{Answered, Missed, Sending};
use crate::forward::pick::Picked;
use crate::forward::slow;
use crate::message::failure::Failure;
use crate::net::deadline::Phase;
use crate::route::Balance;
use crate::telemetry::event::Event;
use crate::upstream::connection::ConnectError;
use crate::upstream::instance::{Cause, Chosen};

/// A request has failed if its client gives up after this time, and the instance has answered no other meanwhile.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);
const PROBE_ABANDONED_AFTER: Duration = Duration::from_secs(1);

impl Sending<'_> {
    /// What is left of an attempt whose response has a head of this length.
    #[inline(always)]
    pub(super) fn heard(&mut self, mut attempt: Attempt<'_>, head: usize, picked: &Picked) -> Answered {
        let now = Instant::now();
        self.answered(picked, &attempt, now);
        attempt.upload.lacks_leave = Self::keeps_waiting(&attempt);
        let Attempt { mut connection, mut upload, .. } = attempt;
        connection.stop_probing();
        connection.activity.enter(Phase::Exchange);
        if upload.is_over() {
            upload.release_buffer(&self.worker.buffers);
        }
        Answered { connection, upload, head, place: picked.instance().upstream.place, answered: now }
    }

    #[inline(always)]
    fn answered(&mut self, picked: &Picked, attempt: &Attempt<'_>, now: Instant) {
        let (instance, upstreams) = (picked.instance(), &self.entry.upstreams);
        let took = now.saturating_duration_since(attempt.began);
        self.entry.measures().upstream_duration.record(took.as_secs_f64());
        // A client that uploads slowly must not be able to eject an instance.
        let latency = || attempt.resumed.map_or(took, |resumed| now.saturating_duration_since(resumed));
        let status = status(&attempt.connection.input).unwrap_or_default();
        upstreams.end_outage();
        if let Some(path) = picked.path {
            upstreams.record_response(instance, latency(), status >= 500, now);
            if status < 500 {
                instance.record_success(path);
            }
        }
        if upstreams.has_latency_limits() {
            if slow::record(self.worker, self.entry, picked, latency(), now) {
                return;
            }
        } else if upstreams.balance == Balance::Latency {
            instance.latency.record(took, instance.age(now));
        }
        if matches!(status, 502..=504) {
            self.error_status = Some(status);
        } else if let Some(up) = upstreams.answered(instance, picked.chosen, now) {
            self.entry.measures().up(up);
        }
    }

    pub(super) fn not_connected(&self, picked: &Picked, fault: &ConnectError) -> Missed {
        let instance = picked.instance();
        tracing::debug!(
            route = %self.entry.origin, destination = %instance.upstream.url, address = %instance.address,
            %fault, "upstream connection failed"
        );
        if let ConnectError::Forbidden(why) = fault {
            self.worker.shared.events.tell(Event::UpstreamForbidden {
                origin: self.entry.origin.clone(),
                destination: instance.upstream.url.clone(),
                address: instance.address.to_string(),
                why,
            });
        }
        let failure = fault.failure();
        if failure == Failure::Timeout {
            self.log_timeout(picked, "connect_timeout", self.connect_timeout());
        }
        self.failed(picked, Cause::Unconnected(failure), Instant::now());
        // Whatever the fault: nothing of the request was sent.
        Missed::Unsent(failure)
    }

    #[cold]
    pub(super) fn missed(&mut self, lost: Lost, mut attempt: Attempt<'_>, picked: &Picked, reused: bool) -> Missed {
        // There was a connection: the next one gets its whole time.
        self.restart_connect_timeout();
        let missed = match (self.missed_http2(&lost, &mut attempt), lost) {
            (Some(missed), _) => missed,
            (None, Lost::Client(failure)) => return Missed::Over(failure),
            (None, Lost::Gone) => return self.abandoned(&attempt, picked),
            (None, Lost::Late) if attempt.upload.starved && !Self::keeps_waiting(&attempt) => {
                return Missed::Over(Failure::RequestTimeout);
            }
            (None, Lost::Late) => {
                self.log_timeout(picked, "response_timeout", self.response_timeout());
                Missed::Over(Failure::Timeout)
            }
            (None, Lost::Malformed(what)) => Missed::Over(Failure::of_response(what)),
            (None, Lost::Unreachable) => return self.unreachable(attempt, picked),
            (None, Lost::Closed) if !attempt.upload.written => {
                *self.body = attempt.upload.into_body();
                Missed::Unsent(Failure::Reset)
            }
            (None, Lost::Closed) if attempt.connection.input.is_empty() && self.may_repeat(&mut attempt.upload) => {
                Missed::Unheard(Failure::Reset)
            }
            (None, Lost::Closed) => Missed::Over(Failure::Reset),
        };
        match missed {
            // A stale pooled connection says nothing about the instance.
            Missed::Unsent(_) | Missed::Unheard(_) if reused => {}
            Missed::Unsent(failure) | Missed::Unheard(failure) | Missed::Over(failure) => {
                if attempt.connection.http2().is_none_or(|exchange| exchange.blames_instance()) {
                    self.failed(picked, Cause::Unanswered(failure), Instant::now());
                }
            }
            Missed::Outdated | Missed::Gone => {}
        }
        missed
    }

    /// Ejects an instance whose machine has stopped acknowledging packets, as if it accepted no connection.
    fn unreachable(&mut self, mut attempt: Attempt<'_>, picked: &Picked) -> Missed {
        self.worker.pool.discard(&picked.instance().address);
        self.failed(picked, Cause::Unconnected(Failure::Timeout), Instant::now());
        if attempt.connection.input.is_empty() && self.may_repeat(&mut attempt.upload) {
            Missed::Unheard(Failure::Timeout)
        } else {
            Missed::Over(Failure::Timeout)
        }
    }

    /// Clients may give up before `response_timeout`, which would then never eject a frozen instance.
    fn abandoned(&self, attempt: &Attempt<'_>, picked: &Picked) -> Missed {
        let (now, sent) = (Instant::now(), attempt.resumed.unwrap_or(attempt.began));
        let limit = if picked.chosen == Chosen::Probe { PROBE_ABANDONED_AFTER } else { ABANDONED_AFTER };
        let upstreams = &self.entry.upstreams;
        if upstreams.options.detects_stalls
            && picked.path.is_some()
            && attempt.upload.is_complete()
            && now >= sent + limit
            && upstreams.is_silent_since(picked.instance(), sent)
        {
            self.failed(picked, Cause::Unanswered(Failure::Timeout), now);
        }
        Missed::Gone
    }

    /// Names the field that sets the timeout. The event limits the rate of the line.
    fn log_timeout(&self, picked: &Picked, field: &str, timeout: Duration) {
        let (origin, instance) = (self.entry.origin.clone(), picked.instance());
        let (destination, reason) = (instance.upstream.url.clone(), Failure::Timeout.reason());
        if self.worker.shared.events.tell(Event::UpstreamFailed { origin, destination, reason }) {
            tracing::warn!(
                route = %self.entry.origin, address = %instance.address,
                "the upstream did not respond within the route's {field} of {timeout:?}"
            );
        }
    }

    pub(super) fn failed(&self, picked: &Picked, cause: Cause, now: Instant) {
        if let Some(up) = self.entry.upstreams.failed(picked.instance(), picked.chosen, cause, now) {
            self.entry.measures().ejected(&self.entry.origin, cause);
            self.entry.measures().up(up);
        }
    }

    /// Whether it was the upstream that kept the client from sending its body, by never giving the leave that it waits for.
    fn keeps_waiting(attempt: &Attempt<'_>) -> bool {
        attempt.needs_leave && attempt.interims == 0 && !attempt.upload.begun
    }
}

/// The status in a response head.
fn status(head: &[u8]) -> Option<u16> {
    let digit = |byte: u8| byte.is_ascii_digit().then(|| u16::from(byte - b'0'));
    let &[a, b, c] = head.get(9..12)?.as_array()?;
    Some(100 * digit(a)? + 10 * digit(b)? + digit(c)?)
}

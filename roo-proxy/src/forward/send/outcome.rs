//! Classifies the end of an attempt, and reports it to the passive health checks.
//!
//! The gRPC statuses `UNKNOWN`, `INTERNAL` and `DATA_LOSS` are shown as `status-500`, `UNIMPLEMENTED` as 501,
//! `UNAVAILABLE` as 503 and `DEADLINE_EXCEEDED` as 504.

use std::time::Duration;

use roo_route::Balance;
use tokio::time::Instant;

use super::attempt::{Attempt, AttemptError};
use super::{Missed, PendingResponse, Sending};
use crate::forward::pick::{Picked, is_member};
use crate::forward::{report, slow};
use crate::message::failure::Failure;
use crate::message::grpc;
use crate::net::deadline::Phase;
use crate::telemetry::event::Event;
use crate::upstream::connection::ConnectError;
use crate::upstream::instance::{Cause, Chosen};

impl Sending<'_> {
    /// Ends a successful attempt. `head` is the length of the response head.
    #[inline(always)]
    pub(super) fn on_response_head(
        &mut self,
        mut attempt: Attempt<'_>,
        head: usize,
        picked: &mut Picked,
    ) -> PendingResponse {
        let now = Instant::now();
        self.answered(picked, &attempt, head, now);
        attempt.upload.lacks_continue = Self::withholds_continue(&attempt);
        let Attempt { mut connection, mut upload, .. } = attempt;
        connection.stop_probing();
        connection.activity.enter(Phase::Exchange);
        if upload.is_over() {
            upload.release_buffer(&self.worker.buffers);
        }
        PendingResponse { connection, upload, head, place: picked.instance().upstream.route_place, answered: now }
    }

    #[inline(always)]
    fn answered(&mut self, picked: &mut Picked, attempt: &Attempt<'_>, head: usize, now: Instant) {
        let instance = picked.instance();
        let upstreams = &self.entry.upstreams;
        let took = now.saturating_duration_since(attempt.began);
        self.entry.measures().upstream_duration.record(took.as_secs_f64());

        // A client that uploads slowly must not be able to eject an instance.
        let latency = || attempt.resumed.map_or(took, |resumed| now.saturating_duration_since(resumed));
        let mut status = status(&attempt.connection.input).unwrap_or_default();
        let mut chosen = picked.chosen;

        upstreams.load().record_response(status, latency(), self.outgoing.request);
        upstreams.end_outage();
        if attempt.is_reused {
            instance.backlog.record_reused(took);
        }

        if upstreams.has_latency_limits() {
            if slow::record(self.worker, self.entry, picked, latency(), now) {
                // This response must not end the ejection that it has caused.
                chosen = Chosen::Turn;
            }
        } else if upstreams.balance == Balance::Latency {
            instance.latency.record(took, instance.age(now));
        }

        if picked.has_peers {
            match status {
                101 => picked.in_flight.begin_stream(),
                200 if self.outgoing.request.method == "POST" => {
                    status = grpc::server_error_in_head(&attempt.connection.input[..head]).unwrap_or(status);
                }
                500.. => self.error_status = Some(status),
                _ => {}
            }
        }
        report::responded(self.entry, &mut picked.in_flight, chosen, status, now);
    }

    pub(super) fn not_connected(&self, picked: &mut Picked, fault: &ConnectError) -> Missed {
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
        match failure {
            Failure::Timeout => {
                report::record_connect_error(instance, fault);
                self.log_timeout(picked, "connect_timeout", self.connect_timeout());
            }
            Failure::Forbidden => report::record_connect_error(instance, fault),
            _ => report::log_connect_error(self.worker, self.entry, instance, fault),
        }
        self.failed(picked, Cause::Unconnected(failure));

        if fault.suggests_restart() {
            Missed::Down(failure)
        } else if is_member(self.worker, self.entry, picked.instance()) {
            Missed::Unsent(failure)
        } else {
            // The service has moved meanwhile. Its new address gets a whole connect timeout.
            Missed::Outdated
        }
    }

    #[cold]
    pub(super) fn on_attempt_error(
        &mut self,
        lost: AttemptError,
        mut attempt: Attempt<'_>,
        picked: &mut Picked,
    ) -> Missed {
        let reused = attempt.is_reused;
        // There was a connection: the next one gets its whole time.
        self.restart_connect_timeout();
        if !reused && matches!(lost, AttemptError::Closed) && attempt.connection.input.is_empty() {
            picked.instance().reset_connection();
        }

        let missed = match (self.missed_http2(&lost, &mut attempt), lost) {
            (Some(missed), _) => missed,
            (None, AttemptError::Client(failure)) => return Missed::Over(failure),
            (None, AttemptError::Gone) => return Missed::Gone,
            (None, AttemptError::Late) if attempt.upload.waits_for_client && !Self::withholds_continue(&attempt) => {
                return Missed::Over(Failure::RequestTimeout);
            }
            (None, AttemptError::Late) => {
                self.log_timeout(picked, "response_timeout", self.response_timeout());
                Missed::Over(Failure::Timeout)
            }
            (None, AttemptError::Malformed(what)) => Missed::Over(Failure::of_response(what)),
            (None, AttemptError::Unreachable) => return self.unreachable(attempt, picked),
            (None, AttemptError::Closed) if !attempt.upload.written => {
                *self.body = attempt.upload.into_body();
                Missed::Unsent(Failure::Reset)
            }
            (None, AttemptError::Closed)
                if attempt.connection.input.is_empty() && self.may_repeat(&mut attempt.upload) =>
            {
                Missed::Unheard(Failure::Reset)
            }
            (None, AttemptError::Closed) => Missed::Over(Failure::Reset),
        };

        match missed {
            // A stale pooled connection says nothing about the instance.
            Missed::Unsent(_) | Missed::Unheard(_) if reused => {}
            Missed::Unsent(failure) | Missed::Unheard(failure) | Missed::Over(failure) => {
                if attempt.connection.http2().is_none_or(|exchange| exchange.blames_instance()) {
                    self.failed(picked, Cause::Unanswered(failure));
                } else {
                    // Without an outcome, it would stay a late request for stall detection.
                    picked.in_flight.fail(Cause::Unanswered(failure));
                }
            }
            Missed::Down(_) | Missed::Outdated | Missed::Gone => {}
        }
        missed
    }

    /// Ejects an instance whose machine has stopped acknowledging packets, as if it accepted no connection.
    fn unreachable(&mut self, mut attempt: Attempt<'_>, picked: &mut Picked) -> Missed {
        self.worker.pool.discard(&picked.instance().address);
        report::record_connect_error(picked.instance(), &ConnectError::Timeout);
        self.failed(picked, Cause::Unconnected(Failure::Timeout));
        if attempt.connection.input.is_empty() && self.may_repeat(&mut attempt.upload) {
            Missed::Unheard(Failure::Timeout)
        } else {
            Missed::Over(Failure::Timeout)
        }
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

    fn failed(&self, picked: &mut Picked, cause: Cause) {
        let was_refusing = picked.instance().is_refusing();
        report::failed(self.entry, &mut picked.in_flight, picked.chosen, cause);
        if cause.is_unconnected() && !was_refusing {
            self.worker.shared.probes.watch(self.entry);
        }
    }

    /// Whether the client has not sent its body because the upstream never sent `100 Continue`.
    fn withholds_continue(attempt: &Attempt<'_>) -> bool {
        attempt.client_expects_continue && attempt.interims == 0 && !attempt.upload.begun
    }
}

/// The status in a response head.
fn status(head: &[u8]) -> Option<u16> {
    let digit = |byte: u8| byte.is_ascii_digit().then(|| u16::from(byte - b'0'));
    let &[a, b, c] = head.get(9..12)?.as_array()?;
    Some(100 * digit(a)? + 10 * digit(b)? + digit(c)?)
}

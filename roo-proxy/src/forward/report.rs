//! Reports responses and failures to the passive health checks, the metrics and the log.

use std::io::ErrorKind;

use tokio::time::Instant;

use crate::router::Entry;
use crate::telemetry::event::Event;
use crate::upstream::address::Address;
use crate::upstream::connect_failure::ConnectFailure;
use crate::upstream::connection::{ConnectError, Connection};
use crate::upstream::in_flight::InFlight;
use crate::upstream::instance::{Cause, Chosen, Instance};
use crate::worker::Worker;

/// Records response headers. Without an error status the request succeeds, unless its body [fails](body_failed).
#[inline(always)]
pub(super) fn responded(entry: &Entry, request: &mut InFlight, chosen: Chosen, status: u16, now: Instant) {
    request.0.responded();
    if status >= 500 {
        return failed(entry, request, chosen, Cause::Status(status));
    }
    request.set_complete(true);
    if chosen != Chosen::Turn
        && let Some(up) = entry.upstreams.answered(&request.0, chosen, now)
    {
        entry.measures().up(up);
    }
}

#[cold]
pub(super) fn failed(entry: &Entry, request: &mut InFlight, chosen: Chosen, cause: Cause) {
    if request.fail(cause) {
        instance_failed(entry, &request.0, chosen, cause);
    }
}

/// Records a failure after the response headers. A lost HTTP/2 connection counts against its instance once.
#[cold]
pub(crate) fn body_failed(entry: &Entry, connection: &mut Connection, cause: Cause) {
    let is_blamed = connection.http2().is_none_or(|exchange| exchange.blames_instance());
    if let Some(request) = &mut connection.in_flight
        && request.fail(cause)
        && is_blamed
    {
        instance_failed(entry.owner_of(&request.0.upstream), &request.0, Chosen::Turn, cause);
    }
}

pub(super) fn instance_failed(entry: &Entry, instance: &Instance, chosen: Chosen, cause: Cause) {
    let now = Instant::now();
    if let Some(up) = entry.upstreams.failed(instance, chosen, cause, now) {
        entry.measures().ejected(&entry.origin, cause);
        entry.measures().up(up);
    }
    if let Some(up) = entry.upstreams.readmit(now) {
        entry.measures().up(up);
    }
}

/// Keeps the system's own error for the route's status. A concurrent attempt records the same, so this never waits.
pub(crate) fn record_connect_error(instance: &Instance, error: &ConnectError) {
    if let Some(mut last) = instance.connect_error.try_lock() {
        *last = Some(ConnectFailure::of(error));
    }
}

/// Logs the system's own error, which `Roo-Error` does not reveal. The event limits the rate of the line.
pub(super) fn log_connect_error(worker: &Worker, entry: &Entry, instance: &Instance, error: &ConnectError) {
    record_connect_error(instance, error);
    let (origin, destination) = (entry.origin.clone(), instance.upstream.url.clone());
    if !worker.shared.events.tell(Event::UpstreamFailed { origin, destination, reason: error.failure().reason() }) {
        return;
    }
    let advice = match (error, &instance.address) {
        (ConnectError::Refused(error), Address::Unix(_)) if error.kind() == ErrorKind::PermissionDenied => {
            "; add Roo's user to the socket's group, under systemd with SupplementaryGroups="
        }
        _ => "",
    };
    tracing::warn!(route = %entry.origin, address = %instance.address, "upstream connection failed: {error}{advice}");
}

//! The attempt step for one instance: a pooled connection first, then a new one.
//!
//! If the destination is a Unix socket whose queue of pending connections is full, Roo keeps trying to connect for
//! `connect_timeout`.
//!
//! With HTTP/1, a request that is repeated after an idle connection has closed uses a new connection.
//!
//! A published Docker port may take a second to close a connection that no application serves. So during a restart, a
//! request that has a body or cannot be repeated is sent only once its connection has stayed open for 1.5 s, or once
//! another request has received a response. Connections with TLS need no such wait.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use tokio::time::Instant;

use super::attempt::{Attempt, AttemptError};
use super::blocked::unblock;
use super::{Missed, PendingResponse, Sending, attended};
use crate::codec::HeadEnd;
use crate::forward::connect;
use crate::forward::pick::{self, Picked};
use crate::forward::upload::{Downstream, Upload};
use crate::message::failure::Failure;
use crate::net::budget::admission;
use crate::net::idle_timeouts::Patience;
use crate::upstream::address::Address;
use crate::upstream::connection::{ConnectError, Connection};
use crate::upstream::pool::Key;
use crate::worker::client::boxed;

/// For a connection to a task that is being replaced, or was just started.
const CHANGING_CONNECT_WITHIN: Duration = Duration::from_secs(1);

/// Application servers close idle connections after as little as 2 s. Idle time is counted in ticks of up to a second, so a
/// connection below this value has been idle for less than that.
const SAFE_IDLE_MAX: Duration = Duration::from_millis(1500);

/// A published Docker port without a server behind it closes a connection within this time.
pub(crate) const CONFIRM_AFTER: Duration = Duration::from_millis(100);

/// Time for a server that closes its connections to close its listener too.
const STOP_DELAY: Duration = Duration::from_millis(20);

impl<'a> Sending<'a> {
    pub(super) async fn attempt<D: Downstream>(
        &mut self,
        picked: &mut Picked,
        client: &mut D,
    ) -> Result<PendingResponse, Missed> {
        let instance = picked.instance();
        if let Some(note) = self.note.as_mut() {
            note.tries(&instance.upstream.url, &instance.address);
        }
        let key = connect::key(self.worker, &instance.upstream, &instance.address, self.outgoing.peer);
        if instance.upstream.is_http2 {
            return boxed(|| self.attempt_http2(key, picked, client)).await;
        }
        if instance.upstream.is_fastcgi {
            return boxed(|| self.attempt_fastcgi(key, picked, client)).await;
        }
        while let Some(connection) = self.worker.pool.take(&key).filter(|connection| self.may_reuse(connection)) {
            // As `send_and_read_head`, but inlined: nearly all requests take this path.
            let mut attempt = self.begin(connection, self.head(picked), true);
            let missed = match poll_fn(|context| poll_attempt(&mut attempt, picked, context, client)).await {
                Ok(head) => return Ok(self.on_response_head(attempt, head, picked)),
                Err(lost) => self.on_attempt_error(lost, attempt, picked),
            };
            self.retry_same_instance(missed, picked)?;
        }
        boxed(|| self.attempt_new_connection(key, picked, client)).await
    }

    /// A request that cannot be repeated must not cross the upstream's close of an idle connection.
    #[inline(always)]
    fn may_reuse(&self, connection: &Connection) -> bool {
        let request = self.outgoing.request;
        if self.is_repeat {
            return false;
        }
        request.framing.is_empty() && request.is_idempotent()
            || connection.activity.quiet_for() < SAFE_IDLE_MAX
            || connection.idle_timeout.is_some()
            || connection.kept_for.get().is_some()
            || self.outgoing.peer.is_pinned.get()
    }

    async fn attempt_new_connection<D: Downstream>(
        &mut self,
        key: Key,
        picked: &mut Picked,
        client: &mut D,
    ) -> Result<PendingResponse, Missed> {
        // The first bytes that need the server's attention are those of the TLS handshake, or else the request.
        let (worker, instance) = (self.worker, picked.instance().clone());
        let is_tls = instance.upstream.tls.is_some();
        let mut connection = unblock(worker, &instance, is_tls, pin!(self.new_connection(key, picked, client))).await?;
        if !self.outgoing.request.framing.is_empty() {
            connection.set_socket_options();
        }
        let head = self.head(picked);
        let response = pin!(self.send_and_read_head(connection, head, picked, client, false));
        let mut response = unblock(worker, &instance, !is_tls, response).await?;

        response.connection.accepted = Some(instance.backlog.record_accepted(instance.age(response.answered)));
        Ok(response)
    }

    pub(super) async fn new_connection<D: Downstream>(
        &mut self,
        key: Key,
        picked: &mut Picked,
        client: &mut D,
    ) -> Result<Box<Connection>, Missed> {
        let began = Instant::now();
        let deadline = self.connect_deadline(picked, began);
        let (upstream, ends) = (&picked.instance().upstream, &self.outgoing.peer.ends);
        // Boxed, so that its memory is freed before the response is awaited.
        let connecting = boxed(|| connect::connect(self.worker, upstream, ends, key, deadline));
        let connected = attended(client, connecting).await.map_err(|_| Missed::Gone)?;
        let mut connection = connected.map_err(|error| self.not_connected(picked, &error))?;
        let opened = Instant::now();
        let mut confirmation = self.confirmation(picked, opened);
        while let Some(wait) = confirmation {
            let closed = boxed(|| tokio::time::timeout(wait, poll_fn(|context| connection.poll_refusal(context))));
            if attended(client, closed).await.map_err(|_| Missed::Gone)?.is_ok() {
                let error = std::io::Error::other("the port accepts connections and closes them at once");
                return Err(self.not_connected(picked, &ConnectError::Refused(error)));
            }
            confirmation =
                confirmation.filter(|_| opened.elapsed() < SAFE_IDLE_MAX && self.awaits_end_of_restart(picked));
        }
        connection.unreachable_after = self.connect_timeout();
        self.connected(picked, began)?;
        Ok(connection)
    }

    /// How long a new connection must stay open before the request is written, if the instance may be down.
    fn confirmation(&self, picked: &Picked, now: Instant) -> Option<Duration> {
        let (upstreams, is_last) = (&self.entry.upstreams, picked.left == 1);
        let may_be_down = picked.instance().may_be_down() && (is_last || upstreams.ejection.failures > 0);
        if may_be_down || upstreams.is_restarting(now) {
            // A task is reached directly, not through a published port.
            let has_alternative = upstreams.may_restart() || self.route.standby.is_some();
            (has_alternative && !upstreams.is_changing(now)).then_some(CONFIRM_AFTER)
        } else {
            (self.is_repeat && self.tried[0].is_none()).then_some(STOP_DELAY)
        }
    }

    /// While its container joins the network, a published port keeps connections open for a second and then closes them. A request
    /// that would be lost then waits until another one has got a response. A TLS handshake is proof enough.
    fn awaits_end_of_restart(&self, picked: &Picked) -> bool {
        let (request, instance) = (self.outgoing.request, picked.instance());
        let may_repeat = !self.is_repeat && request.framing.is_empty() && request.is_idempotent();
        let may_be_published = matches!(instance.address, Address::Ip(_)) && instance.upstream.tls.is_none();
        !may_repeat && may_be_published && self.entry.upstreams.is_restarting(Instant::now())
    }

    /// Begins a connection attempt, and returns its deadline.
    pub(super) fn connect_deadline(&mut self, picked: &Picked, now: Instant) -> Instant {
        let is_changing = self.entry.upstreams.is_changing(now);
        self.awaited_start = (is_changing || self.entry.upstreams.is_restarting(now)) && self.hold_reason().is_some();
        let deadline = share(now, self.connect_by(now), picked.left);
        if is_changing { deadline.min(now + CHANGING_CONNECT_WITHIN) } else { deadline }
    }

    /// Connecting is a wait too: a retransmitted SYN can reach the next owner of the address.
    pub(super) fn connected(&mut self, picked: &Picked, began: Instant) -> Result<(), Missed> {
        picked.instance().connected();
        if let Some(note) = self.note.as_mut() {
            note.connected(began.elapsed());
        }
        self.check_current(picked)
    }

    fn check_current(&self, picked: &Picked) -> Result<(), Missed> {
        let is_current = pick::is_member(self.worker, self.entry, picked.instance()) && !(self.is_rerouted)();
        if is_current { Ok(()) } else { Err(Missed::Outdated) }
    }

    /// Decides whether a failure on a pooled connection is retried on another connection to the same instance.
    #[cold]
    pub(super) fn retry_same_instance(&mut self, missed: Missed, picked: &Picked) -> Result<(), Missed> {
        match missed {
            // Its machine is unreachable: another instance is the better chance.
            Missed::Unheard(Failure::Timeout) if picked.left > 1 => Err(missed),
            // It may be dying, and the request has only one repeat.
            Missed::Unheard(_) if !picked.has_affinity && self.has_healthy_peer(picked.instance()) => Err(missed),
            Missed::Unheard(failure) if !self.entry.upstreams.may_retry() => Err(Missed::Over(failure)),
            Missed::Unsent(_) | Missed::Unheard(_) => {
                self.count_retry(picked.instance());
                self.check_current(picked)
            }
            Missed::Down(_) | Missed::Over(_) | Missed::Outdated | Missed::Gone => Err(missed),
        }
    }

    /// The request's head for this instance.
    pub(super) fn head(&self, picked: &Picked) -> BytesMut {
        let mut head = self.worker.buffers.take();
        self.outgoing.write(&mut head, &picked.instance().upstream);
        head
    }

    /// Begins to send a head and the body that follows it.
    #[inline(always)]
    pub(super) fn begin(&mut self, mut connection: Box<Connection>, head: BytesMut, is_reused: bool) -> Attempt<'a> {
        // A tunnel sizes its buffers itself, and expects automatic buffers at its start.
        if admission::must_wait() && self.outgoing.upgrade.is_none() {
            connection.make_buffer_small();
        } else {
            connection.make_buffer_automatic();
        }

        connection.activity.allow(Patience::of(&self.entry.route, &self.worker.timeouts()));
        connection.activity.await_response(self.response_timeout());
        let client_expects_continue = self.outgoing.expects();
        Attempt {
            buffers: &self.worker.buffers,
            connection,
            upload: Upload::new(head, std::mem::take(self.body)),
            end: HeadEnd::default(),
            interims: 0,
            interim_bytes: 0,
            client_expects_continue,
            may_continue: client_expects_continue && !*self.entry.route.settings().await_continue,
            // Without a wait in between it is still the moment at which the request came.
            began: self.connect_by.map_or(self.outgoing.began, |_| Instant::now()),
            resumed: None,
            is_reused,
        }
    }

    /// Sends the request on one connection, and reads the response head.
    pub(super) async fn send_and_read_head<D: Downstream>(
        &mut self,
        connection: Box<Connection>,
        head: BytesMut,
        picked: &mut Picked,
        client: &mut D,
        reused: bool,
    ) -> Result<PendingResponse, Missed> {
        let mut attempt = self.begin(connection, head, reused);
        match poll_fn(|context| poll_attempt(&mut attempt, picked, context, client)).await {
            Ok(head) => Ok(self.on_response_head(attempt, head, picked)),
            Err(lost) => Err(self.on_attempt_error(lost, attempt, picked)),
        }
    }
}

#[inline(always)]
pub(super) fn poll_attempt<D: Downstream>(
    attempt: &mut Attempt<'_>,
    picked: &mut Picked,
    context: &mut Context<'_>,
    client: &mut D,
) -> Poll<Result<usize, AttemptError>> {
    let polled = attempt.poll(context, client);
    if polled.is_pending() {
        picked.in_flight.waits_for_client(attempt.upload.waits_for_client);
    }
    polled
}

/// When a try to connect ends: an even part of the time that is left, so that an address that says
/// nothing leaves enough to those after it. The last of them has all the rest.
fn share(now: Instant, connect_by: Instant, left: usize) -> Instant {
    match u32::try_from(left).unwrap_or(u32::MAX) {
        0 | 1 => connect_by.max(now),
        left => now + connect_by.saturating_duration_since(now) / left,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tries_share_the_time_evenly() {
        let now = Instant::now();
        let after = |seconds| now + Duration::from_secs(seconds);
        assert_eq!(share(now, after(6), 3), after(2));
        assert_eq!(share(after(2), after(6), 2), after(4));
        assert_eq!(share(after(2), after(6), 1), after(6));
        assert_eq!(share(after(7), after(6), 2), after(7));
    }
}

//! The attempt step for one instance: a pooled connection first, then a new one.

use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use tokio::time::Instant;

use super::attempt::{Attempt, Lost};
use super::{Answered, Missed, Sending, attended};
use crate::codec::HeadEnd;
use crate::fields::keys;
use crate::forward::connect;
use crate::forward::pick::{self, Picked};
use crate::forward::upload::{Downstream, Upload};
use crate::message::failure::Failure;
use crate::net::idle_timeouts::Patience;
use crate::upstream::connection::Connection;
use crate::upstream::pool::Key;
use crate::worker::client::apart;

/// For a connection to a task that is being replaced, or was just started.
const CHANGING_CONNECT_WITHIN: Duration = Duration::from_secs(1);

/// Application servers close idle connections after as little as 2 s. Idle time is counted in ticks of up to a second, so a
/// connection below this value has been idle for less than that.
const SAFE_IDLE_MAX: Duration = Duration::from_millis(1500);

impl<'a> Sending<'a> {
    pub(super) async fn attempt<D: Downstream>(&mut self, picked: &Picked, client: &mut D) -> Result<Answered, Missed> {
        let instance = picked.instance();
        if let Some(note) = self.note.as_mut() {
            note.tries(&instance.upstream.url, &instance.address);
        }
        if let Some(path) = picked.path.filter(|_| self.outgoing.request.framing.is_empty()) {
            self.entry.upstreams.record_request(instance, path, self.outgoing.began);
        }
        let key = connect::key(self.worker, &instance.upstream, &instance.address, self.outgoing.peer);
        if instance.upstream.is_http2 {
            return apart(|| self.attempt_http2(key, picked, client)).await;
        }
        if instance.upstream.is_fastcgi {
            return apart(|| self.attempt_fastcgi(key, picked, client)).await;
        }
        while let Some(connection) = self.worker.pool.take(&key).filter(|connection| self.may_reuse(connection)) {
            // As `converse`, but in place: nearly all requests go this way.
            let mut attempt = self.begin(connection, self.head(picked));
            let missed = match poll_fn(|context| self.poll_attempt(&mut attempt, picked, context, client)).await {
                Ok(head) => return Ok(self.heard(attempt, head, picked)),
                Err(lost) => self.missed(lost, attempt, picked, true),
            };
            let was_sent = matches!(missed, Missed::Unheard(_));
            self.retry_same_instance(missed, picked)?;
            if was_sent {
                // The other pooled connections may be closed too, and the request has few repeats.
                break;
            }
        }
        apart(|| self.attempt_new_connection(key, picked, client)).await
    }

    /// A request that cannot be repeated must not cross the upstream's close of an idle connection.
    #[inline(always)]
    fn may_reuse(&self, connection: &Connection) -> bool {
        let request = self.outgoing.request;
        request.framing.is_empty() && request.is_idempotent()
            || connection.activity.quiet_for() < SAFE_IDLE_MAX
            || connection.idle_timeout.is_some()
            || connection.kept_for.get().is_some()
            || self.outgoing.peer.is_pinned.get()
    }

    async fn attempt_new_connection<D: Downstream>(
        &mut self,
        key: Key,
        picked: &Picked,
        client: &mut D,
    ) -> Result<Answered, Missed> {
        let connection = self.new_connection(key, picked, client).await?;
        self.converse(connection, self.head(picked), picked, client, false).await
    }

    pub(super) async fn new_connection<D: Downstream>(
        &mut self,
        key: Key,
        picked: &Picked,
        client: &mut D,
    ) -> Result<Box<Connection>, Missed> {
        let began = Instant::now();
        let deadline = self.connect_deadline(picked, began);
        let (upstream, ends) = (&picked.instance().upstream, &self.outgoing.peer.ends);
        // Boxed, so that its memory is freed before the response is awaited.
        let connecting = apart(|| connect::connect(self.worker, upstream, ends, key, deadline));
        let connected = attended(client, connecting).await.map_err(|_| Missed::Gone)?;
        let mut connection = connected.map_err(|error| self.not_connected(picked, &error))?;
        connection.unreachable_after = self.connect_timeout();
        self.connected(picked, began)?;
        Ok(connection)
    }

    pub(super) fn connect_deadline(&mut self, picked: &Picked, now: Instant) -> Instant {
        let deadline = share(now, self.connect_by(), picked.left);
        if self.entry.upstreams.is_changing() { deadline.min(now + CHANGING_CONNECT_WITHIN) } else { deadline }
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
            Missed::Unheard(failure) if !self.entry.upstreams.may_retry() => Err(Missed::Over(failure)),
            Missed::Unsent(_) | Missed::Unheard(_) => {
                self.count_retry(picked.instance());
                self.check_current(picked)
            }
            Missed::Over(_) | Missed::Outdated | Missed::Gone => Err(missed),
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
    fn begin(&mut self, connection: Box<Connection>, head: BytesMut) -> Attempt<'a> {
        connection.activity.allow(Patience::of(&self.entry.route, &self.worker.shared.config.timeouts));
        connection.activity.await_response(self.response_timeout());
        let needs_leave = self.outgoing.expects();
        Attempt {
            buffers: &self.worker.buffers,
            connection,
            upload: Upload::new(head, std::mem::take(self.body)),
            end: HeadEnd::default(),
            interims: 0,
            needs_leave,
            may_continue: needs_leave && !self.entry.route.get(keys::AWAIT_CONTINUE),
            // Without a wait in between it is still the moment at which the request came.
            began: self.connect_by.map_or(self.outgoing.began, |_| Instant::now()),
            resumed: None,
        }
    }

    /// One request on one connection, until the head of its response.
    pub(super) async fn converse<D: Downstream>(
        &mut self,
        connection: Box<Connection>,
        head: BytesMut,
        picked: &Picked,
        client: &mut D,
        reused: bool,
    ) -> Result<Answered, Missed> {
        let mut attempt = self.begin(connection, head);
        match poll_fn(|context| self.poll_attempt(&mut attempt, picked, context, client)).await {
            Ok(head) => Ok(self.heard(attempt, head, picked)),
            Err(lost) => Err(self.missed(lost, attempt, picked, reused)),
        }
    }

    /// A request with a body counts towards a stall only once it is sent, so that slow clients cannot cause one.
    #[inline(always)]
    fn poll_attempt<D: Downstream>(
        &self,
        attempt: &mut Attempt<'_>,
        picked: &Picked,
        context: &mut Context<'_>,
        client: &mut D,
    ) -> Poll<Result<usize, Lost>> {
        let was_sent = attempt.upload.is_complete();
        let polled = attempt.poll(context, client);
        if let Some(path) = picked.path
            && !was_sent
            && !self.outgoing.request.framing.is_empty()
            && attempt.upload.is_complete()
        {
            self.entry.upstreams.record_request(picked.instance(), path, attempt.began);
        }
        polled
    }
}

/// When a try to connect ends: an even part of the time that is left, so that an address that says
/// nothing leaves enough to those after it. The last of them has all the rest.
fn share(now: Instant, connect_by: Instant, left: usize) -> Instant {
    let left = u32::try_from(left).unwrap_or(u32::MAX).max(1);
    now + connect_by.saturating_duration_since(now) / left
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

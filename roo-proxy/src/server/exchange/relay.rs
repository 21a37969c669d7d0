//! Streams both bodies after the response head.

use std::future::poll_fn;
use std::task::{Context, Poll, ready};

use tokio::time::Instant;

use super::read_ahead::{self, ReadAhead, UpstreamEnd};
use super::{Abort, Responder, admission};
use crate::codec::{Decoder, Framing, Response, Step};
use crate::forward::{More, PendingResponse, Upload, UploadFault, report};
use crate::message::failure::Failure;
use crate::message::streaming;
use crate::net::budget::{Memory, Reservation, Stall, admission::reserve};
use crate::net::buffer::BUFFER_BYTES;
use crate::net::deadline::Phase;
use crate::net::fairness::{TRANSFER_TURN_BYTES, ZERO_COPY_TURN_BYTES, yield_to_sockets};
use crate::net::idle_timeouts::Patience;
use crate::net::keepalive;
use crate::net::pipe::{LARGE_PIPE_BYTES, Pipe, ZERO_COPY_BYTES_MIN};
use crate::net::stream::Wire;
use crate::pipeline::TransformedBody;
use crate::router::Entry;
use crate::telemetry::access_log::End;
use crate::upstream::connection::Connection;
use crate::upstream::instance::Cause;
use crate::worker::client::Client;
use crate::worker::request_record::Record;

const TRUNCATED: Cause = Cause::Unanswered(Failure::Reset);

pub(super) struct Relay {
    upstream: Box<Connection>,
    upload: Upload,
    body: Decoder,
    /// Set if a policy transforms the body.
    transformed: Option<Box<TransformedBody>>,
    /// Whether the upstream would take another request.
    reusable: bool,
    /// Whether the end of the response is queued.
    has_ended: bool,
    /// When the response head arrived.
    answered: Instant,
    kind: BodyKind,
    /// Whether the client has not taken the last bytes that it was offered.
    is_blocked: bool,
    /// The last value of [`Responder::bytes_ahead`].
    bytes_ahead: u64,
    /// The size of the last read.
    room: usize,
    /// How many bytes the last read has brought.
    last_read: usize,
    /// Bytes on their way by `splice`. `body` has counted them, and they come before the upstream's input and spool.
    pipe: Option<Pipe>,
    /// For a large body, until it has a charge.
    reservation: Option<Reservation>,
    slow: Option<Box<SlowClient>>,
}

/// What the response headers say about buffering and timeouts.
#[derive(Clone, Copy)]
pub(super) struct BodyKind {
    framing: Framing,
    is_stream: bool,
    is_event_stream: bool,
    is_media: bool,
    is_audio_or_video: bool,
    may_buffer: bool,
}

impl BodyKind {
    #[inline(never)]
    pub(super) fn of(response: &Response<'_>, framing: Framing) -> BodyKind {
        let is_stream = streaming::is_stream(&response.fields);
        let may_buffer = !is_stream && !streaming::forbids_buffering(&response.fields);
        let is_event_stream = is_stream && streaming::is_event_stream(&response.fields);
        let is_media = streaming::is_media(response);
        let is_audio_or_video = is_media && streaming::has_type(&response.fields, &streaming::AUDIO_AND_VIDEO);
        BodyKind { framing, is_stream, is_event_stream, is_media, is_audio_or_video, may_buffer }
    }
}

/// The state of a response whose client has blocked at least once.
struct SlowClient {
    stall: Stall,
    read_ahead: Option<ReadAhead>,
    permit: Option<read_ahead::Permit>,
}

/// The idle timeouts of a response that is a stream, audio or video.
#[derive(Clone, Copy)]
struct StreamTimeouts {
    /// While the client does not read.
    blocked: Patience,
    /// While the upstream sends nothing.
    silent: Patience,
}

impl Relay {
    pub(super) fn new(
        answered: PendingResponse,
        kind: BodyKind,
        transformed: Option<Box<TransformedBody>>,
        reusable: bool,
        has_ended: bool,
    ) -> Relay {
        let PendingResponse { connection: upstream, mut upload, answered, .. } = answered;
        upload.forget_kept();
        let body = Decoder::tolerant(kind.framing);
        Relay {
            room: upstream.input.capacity(),
            last_read: upstream.input.len(),
            pipe: None,
            upstream,
            upload,
            body,
            transformed,
            reusable,
            has_ended,
            answered,
            kind,
            is_blocked: false,
            bytes_ahead: 0,
            reservation: admission::is_large(kind.framing).then(reserve),
            slow: None,
        }
    }

    /// Sends the response body and the rest of the request body, then releases the upstream connection.
    pub(super) async fn run<D: Responder>(
        mut self: Box<Self>,
        connection: &Client,
        entry: &Entry,
        record: &mut Record,
        client: &mut D,
    ) {
        let worker = &*connection.worker;
        let stream_timeouts = self.prepare_timeouts(Patience::of(&entry.route, &worker.timeouts()), entry);
        let _waiting = (D::HAS_END_STREAM && stream_timeouts.is_some()).then(|| connection.activity.wait());
        if let Some(StreamTimeouts { silent, .. }) = stream_timeouts.filter(|_| !D::HAS_END_STREAM) {
            connection.activity.allow(silent);
        }
        if self.kind.is_audio_or_video {
            connection.activity.allow_player_pauses();
        }

        // Saves reading the clock if nothing has to be waited for.
        record.ended = Some(self.answered);
        let sent = poll_fn(|context| {
            let polled = self.poll_bodies(context, connection, client);
            if polled.is_ready() {
                return polled;
            }
            record.ended = None;
            self.poll_waiting(context, connection, entry, client, stream_timeouts).map(Err)
        })
        .await;

        self.report_progress();
        if let Some(cause) = self.upstream_failure(&sent) {
            report::body_failed(entry, &mut self.upstream, cause);
            record.record_failed_body(cause);
        }
        self.slow = None;
        self.reusable &= self.upstream.spool.take().is_none();
        record.received = client.received();
        record.sent = self.transformed.as_ref().map_or(self.passed_bytes(), |transformed| transformed.sent());
        record.end = sent.map_or_else(End::from, |()| End::Whole);
        if let Err(Abort::Truncated(Some(malformed))) = sent {
            record.invalid_body(malformed);
        }
        // Bytes in a pipe are unsent although the upstream's input is empty. Without an upstream, `finish` assumes unsent bytes.
        let has_pipe = self.pipe.take().is_some();
        client.finish(record.end, (!has_pipe).then_some(&mut *self.upstream)).await;

        if sent.is_ok() && self.upload.has_rest(record.status) {
            // The duration of a request ends with its response.
            record.ended.get_or_insert_with(Instant::now);
            // The upstream may never read what is written now, and close the connection over it.
            self.reusable = false;
            self.upstream.activity.await_rest();
            poll_fn(|context| self.poll_rest_of_upload(context, client)).await;
            record.received = client.received();
        }

        worker.buffers.give(self.upload.take_buffer());
        let is_complete = sent.is_ok() && self.upload.is_complete() && !self.body.is_irregular();
        worker.release(self.upstream, is_complete && self.reusable);
    }

    /// Enables TCP keepalive if it is needed. Returns `None` if the body timeout applies to both sides.
    fn prepare_timeouts(&mut self, patience: Patience, entry: &Entry) -> Option<StreamTimeouts> {
        // Otherwise the body timeout notices a dead upstream before TCP keepalive would.
        if self.kind.is_stream || patience.body > keepalive::TIMEOUT {
            self.upstream.set_socket_options();
        }

        // A player may pause, but the application must still send.
        if self.kind.is_audio_or_video {
            return Some(StreamTimeouts { blocked: patience.with_long_pauses(), silent: patience });
        }

        // A stream may be silent for as long as a WebSocket, but its client must still read.
        (self.kind.is_stream && entry.route.body_timeout.is_none())
            .then(|| StreamTimeouts { blocked: patience, silent: patience.with_long_pauses() })
    }

    /// Runs while the response cannot move. Ready if the client aborts, a timeout expires or the response is evicted.
    #[inline(always)]
    fn poll_waiting<D: Responder>(
        &mut self,
        context: &mut Context<'_>,
        connection: &Client,
        entry: &Entry,
        client: &mut D,
        stream_timeouts: Option<StreamTimeouts>,
    ) -> Poll<Abort> {
        self.report_progress();
        if self.upload.is_over() {
            self.upload.release_buffer(&connection.worker.buffers);
        }
        self.upstream.gather(context);
        if let Poll::Ready(abort) = client.poll_aborted(context) {
            return Poll::Ready(abort);
        }

        if self.is_blocked && client.bytes_ahead() > self.bytes_ahead {
            self.bytes_ahead = client.bytes_ahead();
            self.upstream.activity.moved();
        }
        if !self.is_blocked {
            self.upstream.note_drained();
        }
        if self.is_blocked || self.upstream.spool.is_some() {
            if self.poll_slow_client(context, connection, entry, client.queued_bytes()).is_ready() {
                return Poll::Ready(Abort::Timeout);
            }
        } else if let Some(slow) = &mut self.slow {
            slow.stall.clear();
        }

        if let Some(StreamTimeouts { blocked, silent }) = stream_timeouts {
            self.upstream.activity.allow(if self.is_blocked { blocked } else { silent });
        }
        self.upstream.activity.poll_expired(context).map(|()| Abort::Timeout)
    }

    /// What the upstream did wrong after the response head, if anything.
    fn upstream_failure(&mut self, sent: &Result<(), Abort>) -> Option<Cause> {
        match sent {
            // Many applications cut their event streams after a while, and browsers then reconnect.
            Err(Abort::Truncated(_)) if self.kind.is_event_stream => None,
            Err(Abort::Truncated(_)) => Some(TRUNCATED),
            Err(Abort::Timeout)
                if !self.waits_for_client() && !self.kind.is_stream && self.upstream.spool.is_none() =>
            {
                Some(Cause::Unanswered(Failure::Timeout))
            }
            _ => self.upstream.http2()?.server_error.map(Cause::Status),
        }
    }

    fn piped_bytes(&self) -> usize {
        self.pipe.as_ref().map_or(0, Pipe::len)
    }

    /// The upstream's bytes that were passed on.
    fn passed_bytes(&self) -> u64 {
        self.body.content() - self.piped_bytes() as u64
    }

    fn waits_for_client(&self) -> bool {
        self.is_blocked || self.upload.waits_for_client && !self.upload.is_over()
    }

    /// Tells the passive health checks what the response waits for. A body without a length is a stream once it has begun,
    /// and a stream that its client ends has succeeded.
    fn report_progress(&mut self) {
        let waits_for_client = self.waits_for_client();
        let Some(request) = &mut self.upstream.in_flight else { return };
        let has_length = matches!(self.kind.framing, Framing::Length(_));
        let is_stream = !self.kind.may_buffer || !has_length && self.body.content() > 0;
        if is_stream {
            request.begin_stream();
        }
        request.waits_for_client(waits_for_client);
        request.set_complete(self.has_ended || is_stream);
    }

    /// Reads ahead, and charges the buffers to the memory budget. Ready if the response is evicted.
    #[inline(never)]
    fn poll_slow_client(
        &mut self,
        context: &mut Context<'_>,
        connection: &Client,
        entry: &Entry,
        queued: usize,
    ) -> Poll<()> {
        let worker = &*connection.worker;
        let has_length = matches!(self.kind.framing, Framing::Length(_));
        let piped = self.piped_bytes();
        let progress = self.passed_bytes() + self.bytes_ahead;
        let slow = self.slow.get_or_insert_with(|| {
            let limit = read_ahead::limit(&entry.route, self.kind.framing, self.kind.is_media);
            let reads_ahead = limit > 0 && self.kind.may_buffer && self.upstream.http2().is_none();
            let read_ahead = reads_ahead.then(|| ReadAhead::new(limit, has_length));
            self.upstream.receive_buffer.restart();
            self.reservation = None;
            Box::new(SlowClient { stall: Stall::default(), read_ahead, permit: None })
        });
        if slow.read_ahead.is_some() && slow.permit.is_none() {
            slow.permit = read_ahead::permit(connection);
        }

        let idle_since = self.upstream.activity.idle_since();
        if let Some(read_ahead) = slow.read_ahead.as_mut().filter(|_| self.upload.is_over())
            && slow.permit.is_some()
            && let Poll::Ready(ending) = read_ahead.poll(context, &worker.shared.spools, &mut self.upstream, &self.body)
        {
            if !read_ahead.is_whole(ending) {
                report::body_failed(entry, &mut self.upstream, TRUNCATED);
            } else if let Some(request) = &mut self.upstream.in_flight {
                request.set_complete(true);
            }

            slow.read_ahead = None;
            let activity = worker.sweep.activity();
            activity.allow(Patience::of(&entry.route, &worker.timeouts()));
            activity.enter(Phase::Exchange);
            let response = Box::new(self.upstream.split_off_response(activity, ending == UpstreamEnd::Failed));
            let reusable =
                std::mem::take(&mut self.reusable) && ending == UpstreamEnd::Complete && self.upload.is_complete();
            worker.release(std::mem::replace(&mut self.upstream, response), reusable);
        }
        if self.is_blocked {
            // Reading ahead is no progress of the client.
            self.upstream.activity.set_idle_since(idle_since);
        }

        let input = &self.upstream.input;
        // What was taken from the front of the buffer is freed only with the rest.
        let buffered = if input.is_empty() { input.capacity() } else { input.capacity().max(self.room) };
        let expected = if has_length { self.body.expects().saturating_sub(input.len() as u64) } else { u64::MAX };
        if admission::is_large(Framing::Length(expected)) {
            self.upstream.limit_buffer_growth();
        }
        let unread = expected.min(self.upstream.unread_bytes() as u64) as usize;
        let spooled = self.upstream.spool.as_ref().map_or(0, |spool| spool.memory_bytes());
        let transformed = self.transformed.as_ref().map_or(0, |transformed| transformed.held_bytes());
        let held = admission::EXCHANGE_BYTES + unread + spooled + buffered + piped + transformed + queued;
        slow.stall.poll_evicted(context, progress, held)
    }

    /// Ready once the response is sent.
    fn poll_bodies<D: Responder>(
        &mut self,
        context: &mut Context<'_>,
        connection: &Client,
        client: &mut D,
    ) -> Poll<Result<(), Abort>> {
        match self.upload.poll(context, client, &mut self.upstream.stream) {
            Poll::Ready(Err(UploadFault::Client(_))) => return Poll::Ready(Err(Abort::ClientGone)),
            // The upstream has responded without the rest.
            Poll::Ready(Err(UploadFault::Upstream)) => self.upload.refuse(),
            Poll::Ready(Ok(())) | Poll::Pending => {}
        }

        let buffers = &connection.worker.buffers;
        let turn_start = self.body.content();
        let mut turn_bytes = TRANSFER_TURN_BYTES;
        while !self.has_ended {
            if self.pipe.is_some() {
                ready!(self.poll_empty_pipe(context, client))?;
                turn_bytes = ZERO_COPY_TURN_BYTES;
            }

            self.is_blocked = false;
            if let Some(transformed) = &mut self.transformed {
                match transformed.poll_output(context, buffers, &mut self.body, &mut self.upstream) {
                    Poll::Ready(Ok(More::Yes)) => {
                        self.is_blocked = true;
                        ready!(client.poll_send_transformed(context, transformed))?;
                        self.upstream.activity.moved();
                    }
                    Poll::Ready(Ok(More::No)) => self.end(client)?,
                    Poll::Ready(Err(truncated)) => return Poll::Ready(Err(Abort::Truncated(truncated.0))),
                    Poll::Pending => return self.poll_idle(context, client),
                }
                continue;
            }
            match self.body.step(&mut self.upstream.input)? {
                Step::Content(bytes) => {
                    self.is_blocked = true;
                    let before = self.body.content();
                    let sent = client.poll_send_body(context, &mut self.body, &mut self.upstream.input, bytes);
                    if self.body.content() > before {
                        self.upstream.activity.moved();
                    }
                    self.has_ended = ready!(sent)? == More::No;
                }
                Step::End => self.end(client)?,
                Step::More if self.body.content() - turn_start >= turn_bytes => return yield_to_sockets(context),
                Step::More => {
                    ready!(self.poll_wants_more(context, connection, client))?;
                    // Reads grow with what the client has taken.
                    let proven = (connection.activity.bytes().1 / 2).max(2 * BUFFER_BYTES as u64);
                    self.room = buffers.room(self.expected_bytes().min(client.read_bytes_max()).min(proven));
                    if self.room >= ZERO_COPY_BYTES_MIN && self.fill_pipe(client, proven)? {
                        // A slow client must not hold the empty buffer beside the pipe.
                        buffers.give(std::mem::take(&mut self.upstream.input));
                        continue;
                    }

                    match self.upstream.poll_read_body(buffers, context, self.room) {
                        // Only an orderly close ends a body without a length.
                        Poll::Ready(Ok(0)) if self.body.closed() => self.end(client)?,
                        Poll::Ready(Ok(0) | Err(_)) => return Poll::Ready(Err(Abort::Truncated(None))),
                        Poll::Ready(Ok(bytes)) => self.last_read = bytes,
                        Poll::Pending => return self.poll_idle(context, client),
                    }
                }
            }
        }

        self.is_blocked = true;
        client.poll_flush(context)
    }

    /// How much the next read may bring. The size of a chunk says nothing about the chunks behind it, so a large read of
    /// a chunked body is followed by a larger one.
    fn expected_bytes(&self) -> u64 {
        if self.kind.framing == Framing::Chunked && self.last_read >= BUFFER_BYTES / 2 {
            return self.body.expects().max(4 * self.last_read.next_power_of_two() as u64);
        }
        self.body.expects()
    }

    /// Takes up to `bytes_max` bytes by `splice`, if both connections allow that. `false` if they must be read instead.
    fn fill_pipe(&mut self, client: &mut impl Responder, bytes_max: u64) -> Result<bool, Abort> {
        if !matches!(self.kind.framing, Framing::Length(_)) || self.upstream.spool.is_some() {
            return Ok(false);
        }
        let size = client.zero_copy_bytes(self.body.expects()).min(bytes_max.min(LARGE_PIPE_BYTES as u64) as usize);
        let Some(stream) = self.upstream.stream.plain().filter(|_| size > 0) else { return Ok(false) };

        self.pipe = stream.fill_pipe(size).map_err(|_| Abort::Truncated(None))?;
        self.body.took(self.piped_bytes());
        Ok(self.pipe.is_some())
    }

    #[inline(never)]
    fn poll_empty_pipe(&mut self, context: &mut Context<'_>, client: &mut impl Responder) -> Poll<Result<(), Abort>> {
        self.is_blocked = true;
        while let Some(pipe) = &mut self.pipe {
            if ready!(client.poll_send_with(context, |socket| pipe.send(socket)))? == 0 {
                return Poll::Ready(Err(Abort::ClientGone));
            }
            self.upstream.activity.moved();
            self.pipe = self.pipe.take().and_then(Pipe::or_release);
        }
        Poll::Ready(Ok(()))
    }

    /// Ready once the next bytes should be read from the upstream.
    #[inline(always)]
    fn poll_wants_more<D: Responder>(
        &mut self,
        context: &mut Context<'_>,
        connection: &Client,
        client: &mut D,
    ) -> Poll<Result<(), Abort>> {
        if Memory::current() == Memory::Short && self.upstream.input.is_empty() {
            // A buffer that has grown while memory was roomy would be filled again.
            connection.worker.buffers.give(std::mem::take(&mut self.upstream.input));
        }

        let polled = client.poll_wants_more(context);
        self.is_blocked = polled.is_pending();
        polled
    }

    fn poll_idle<D: Responder>(&self, context: &mut Context<'_>, client: &mut D) -> Poll<Result<(), Abort>> {
        client.poll_upstream_idle(context, self.upload.is_over()).map(|()| Err(Abort::ClientGone))
    }

    fn end<D: Responder>(&mut self, client: &mut D) -> Result<(), Abort> {
        self.has_ended = true;
        client.send_end(self.body.take_trailers())
    }

    /// Ready once the upload after a complete response has ended, for whatever reason.
    fn poll_rest_of_upload<D: Responder>(&mut self, context: &mut Context<'_>, client: &mut D) -> Poll<()> {
        if self.upload.poll_rest(context, client, &mut self.upstream).is_ready() || client.is_truncated() {
            return Poll::Ready(());
        }
        client.poll_aborted(context).map(|_| ())
    }
}

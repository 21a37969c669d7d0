//! Writes the response to an HTTP/1 connection, and decides on keep-alive.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use http::HeaderMap;
use roo_route::Route;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::AfterResponse;
use super::downstream::Http1Downstream;
use super::local::write_local;
use crate::codec::{Decoder, Encoder, Framing, Kind, Request, Response, items};
use crate::forward::buffer::BufferedBody;
use crate::forward::{
    BodyRules, Downstream, Incoming, More, PendingResponse, client_framing, tunnel, upgrade_wanted, write_interim,
};
use crate::message::failure::Failure;
use crate::message::request_id::RequestId;
use crate::message::websocket::WEBSOCKET;
use crate::net::budget::Memory;
use crate::net::buffer::{BUFFER_BYTES, consume};
use crate::net::deadline::Phase;
use crate::net::stream::Wire;
use crate::pipeline::TransformedBody;
use crate::server::exchange::{Abort, LocalResponse, Responder, UpstreamResponse};
use crate::telemetry::access_log::End;
use crate::upstream::connection::{Connection, UpstreamStream};
use crate::worker::client::Client;
use crate::worker::request_record::Record;

impl<S: Wire> Http1Downstream<'_, S> {
    /// Returns the output buffer to the pool, and decides what happens to the connection.
    #[inline(always)]
    pub(super) fn release(&mut self, end: End) -> AfterResponse {
        self.connection.client.worker.buffers.give(std::mem::take(&mut self.output));
        match self.after {
            _ if end != End::Whole => AfterResponse::Abort,
            // The rest of a body must never be parsed as a request.
            AfterResponse::KeepAlive if !self.body.is_end() => AfterResponse::LingeringClose,
            AfterResponse::Close if !self.is_last_request() => AfterResponse::LingeringClose,
            after => after,
        }
    }

    /// Whether both sides would use the connection again.
    fn allows_keep_alive(&self) -> bool {
        let client = &self.connection.client;
        if client.activity.is_draining() {
            client.worker.asked_last.set(Some(Instant::now()));
            return false;
        }
        self.asks_for_keep_alive()
    }

    fn asks_for_keep_alive(&self) -> bool {
        self.request.fields.keeps(self.request.is_http10())
    }

    /// Whether the client has announced that nothing follows this head, and nothing has. Never in a drain: the network may
    /// end with the process, before the response has arrived.
    fn is_last_request(&self) -> bool {
        let is_announced = self.request.framing.is_empty() && !self.asks_for_keep_alive();
        is_announced && self.connection.input.is_empty() && !self.connection.client.activity.is_draining()
    }

    /// Sends the rest of a body that the upstream has not waited for before its 101. Returns whether all was sent.
    async fn finish_upload(&mut self, upstream: &mut PendingResponse) -> bool {
        poll_fn(|context| {
            if upstream.upload.poll(context, self, &mut upstream.connection.stream).is_ready() || self.is_truncated {
                return Poll::Ready(());
            }
            self.connection.client.activity.poll_expired(context)
        })
        .await;
        upstream.upload.is_complete()
    }
}

impl<S: Wire> Responder for Http1Downstream<'_, S> {
    const HAS_END_STREAM: bool = false;

    fn read_bytes_max(&self) -> u64 {
        u64::MAX
    }

    fn received(&self) -> u64 {
        self.body.content()
    }

    fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    #[inline(always)]
    fn begin_forwarding(&mut self, body_rules: Option<Rc<BodyRules>>, route: &Route) {
        (self.body_rules, self.skips_disconnect_check, self.closed) = (body_rules, true, None);
        self.passes_interim = *route.settings().interim_responses;
    }

    fn body_rules(&self) -> Option<Rc<BodyRules>> {
        self.body_rules.clone()
    }

    fn arrived(&mut self) -> usize {
        self.connection.input.len()
    }

    fn buffered(&mut self) -> &mut Option<Box<BufferedBody>> {
        &mut self.buffered
    }

    #[inline(always)]
    fn upgrade<'r>(&self, request: &Request<'r>) -> Option<&'r [u8]> {
        upgrade_wanted(request)
    }

    #[inline(always)]
    fn check_upgrade(&self, response: &Response<'_>) -> Result<bool, Failure> {
        match response.status {
            101 if upgrade_wanted(self.request).is_some_and(|asked| switches_to(response, asked)) => Ok(true),
            101 => Err(Failure::InvalidResponse { why: "the status 101 names no protocol that the client asked for" }),
            _ => Ok(false),
        }
    }

    #[cold]
    fn send_upgrade<'r>(&mut self, _: &'r Client, response: Response<'r>, id: &RequestId) -> Result<u16, Abort> {
        write_interim(&mut self.output, &response, Some(id));
        Ok(response.status)
    }

    async fn tunnel(&mut self, client: &Client, record: &mut Record, mut upstream: PendingResponse, closes_idle: bool) {
        let is_uploaded = self.request.framing.is_empty() || self.finish_upload(&mut upstream).await;
        record.received = self.received();
        if is_uploaded && client.permit.resume() && self.connection.flush(&mut self.output).await {
            record.end = End::Whole;
            client.worker.buffers.give(std::mem::take(&mut self.output));
            let is_websocket =
                upgrade_wanted(self.request).is_some_and(|asked| asked.eq_ignore_ascii_case(WEBSOCKET.as_bytes()));
            let input = std::mem::take(&mut self.connection.input);
            tunnel(client, &mut self.connection.stream, input, upstream.connection, is_websocket && closes_idle).await;
            client.activity.enter(Phase::Untimed);
        }
    }

    fn send_local(&mut self, mut local: LocalResponse<'_>) -> Result<(), Abort> {
        let is_http10 = self.request.is_http10();
        local.streamed = local.streamed.map(|framing| client_framing(framing, is_http10));
        let ends_by_close = local.streamed == Some(Framing::UntilClose);
        local.closes = local.closes || ends_by_close || !self.allows_keep_alive() || !self.discard_body();
        let client = &self.connection.client;
        if self.output.capacity() == 0 {
            self.output = client.worker.buffers.take();
        }
        write_local(&mut self.output, &local, is_http10);
        match local.streamed.filter(|_| !local.is_head) {
            Some(framing) => {
                client.activity.resets.set(ends_by_close);
                self.response_framing = framing;
            }
            None => {
                client.activity.ends.set(local.closes);
                client.permit.release();
            }
        }
        self.after = if local.closes { AfterResponse::LingeringClose } else { AfterResponse::KeepAlive };
        Ok(())
    }

    #[inline(always)]
    fn send_response(&mut self, response: UpstreamResponse<'_>) -> Result<(), Abort> {
        let UpstreamResponse { head, id, date, framing, body, upstream, reusable } = response;
        let (client, is_http10) = (&self.connection.client, self.request.is_http10());
        let framing = client_framing(framing, is_http10);
        // An HTTP/1 upstream that closes wants no more of the request. The end of an HTTP/2 response does not imply that.
        let reads_on = || reusable || matches!(upstream.connection.stream, UpstreamStream::Http2(_));
        let keeps = if upstream.upload.has_rest(Some(head.status)) && reads_on() {
            // Many clients stop uploading on `Connection: close`, so not even a drain announces it here.
            self.asks_for_keep_alive()
        } else {
            upstream.upload.is_complete() && self.allows_keep_alive()
        };
        let keeps = keeps && framing != Framing::UntilClose;
        if self.output.capacity() == 0 {
            self.output = client.worker.buffers.take();
        }
        Incoming { response: head, id, framing, is_http10, keeps, date }.write(&mut self.output);
        let closing = if let Some(body) = body {
            self.output.extend_from_slice(body);
            client.activity.ends.set(!keeps);
            client.permit.release();
            AfterResponse::Close
        } else {
            // An orderly close, even by a panic, would pass for the end of such a body.
            client.activity.resets.set(framing == Framing::UntilClose);
            (self.response_framing, self.skips_disconnect_check, self.closed) = (framing, false, None);
            AfterResponse::LingeringClose
        };
        self.after = if keeps { AfterResponse::KeepAlive } else { closing };
        Ok(())
    }

    /// The first piece goes out in one write with the head.
    fn poll_send_body(
        &mut self,
        context: &mut Context<'_>,
        body: &mut Decoder,
        input: &mut BytesMut,
        bytes: usize,
    ) -> Poll<Result<More, Abort>> {
        ready!(self.poll_room(context))?;
        if self.is_chunked() {
            return self.poll_send_chunks(context, body, input, bytes).map_ok(|()| More::Yes);
        }

        let taken = if let direct @ 1.. = self.direct_bytes(bytes, body.expects()) {
            match ready!(Pin::new(&mut self.connection.stream).poll_write(context, &input[..direct])) {
                Ok(0) | Err(_) => return Poll::Ready(Err(Abort::ClientGone)),
                Ok(taken) => taken,
            }
        } else {
            let taken = bytes.min(BUFFER_BYTES);
            self.queue_content(&input[..taken]);
            taken
        };
        consume(input, taken);
        body.took(taken);
        if !body.is_end() && (self.output.len() >= BUFFER_BYTES || input.is_empty()) {
            ready!(self.poll_write_output(context))?;
        }
        Poll::Ready(Ok(More::Yes))
    }

    fn poll_send_transformed(
        &mut self,
        context: &mut Context<'_>,
        body: &mut TransformedBody,
    ) -> Poll<Result<(), Abort>> {
        ready!(self.poll_room(context))?;
        self.queue_content(&body.take(self.piece_bytes_max()));
        Poll::Ready(Ok(()))
    }

    fn poll_send_local(&mut self, context: &mut Context<'_>, piece: &mut Bytes, sent: u64) -> Poll<Result<(), Abort>> {
        ready!(self.poll_room(context))?;
        let rest = match self.response_framing {
            Framing::Length(length) => length.saturating_sub(sent),
            _ => u64::MAX,
        };

        if let direct @ 1.. = self.direct_bytes(piece.len(), rest) {
            match ready!(Pin::new(&mut self.connection.stream).poll_write(context, &piece[..direct])) {
                Ok(0) | Err(_) => return Poll::Ready(Err(Abort::ClientGone)),
                Ok(taken) => piece.advance(taken),
            }
        } else {
            let queued = piece.split_to(piece.len().min(self.piece_bytes_max()));
            self.queue_content(&queued);
            if queued.len() as u64 == rest {
                self.connection.client.permit.release();
            }
        }
        Poll::Ready(Ok(()))
    }

    fn zero_copy_bytes(&mut self, rest: u64) -> usize {
        if self.connection.stream.plain().is_none() || !matches!(self.response_framing, Framing::Length(_)) {
            return 0;
        }
        self.without_queued_end(usize::try_from(rest).unwrap_or(usize::MAX), rest)
    }

    fn poll_send_with(
        &mut self,
        context: &mut Context<'_>,
        send: impl FnMut(&TcpStream) -> io::Result<usize>,
    ) -> Poll<Result<usize, Abort>> {
        ready!(self.poll_room(context))?;
        ready!(self.poll_write_output(context))?;
        match self.connection.stream.plain() {
            Some(stream) => stream.poll_send_with(context, send).map_err(|_| Abort::ClientGone),
            None => Poll::Ready(Ok(0)),
        }
    }

    fn send_end(&mut self, trailers: Option<HeaderMap>) -> Result<(), Abort> {
        Encoder::new(self.response_framing).end(&mut self.output, trailers.as_ref());
        self.connection.client.permit.release();
        Ok(())
    }

    #[inline(always)]
    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Abort>> {
        self.connection.poll_flush(context, &mut self.output).map_err(|_| Abort::ClientGone)
    }

    fn unsent(&self) -> usize {
        self.output.len()
    }

    /// The request's head keeps its buffer too.
    fn queued_bytes(&self) -> usize {
        self.output.capacity() + BUFFER_BYTES
    }

    fn bytes_ahead(&self) -> u64 {
        self.connection.stream.bytes_ahead()
    }

    fn poll_upstream_idle(&mut self, context: &mut Context<'_>, is_upload_over: bool) -> Poll<()> {
        if ready!(self.poll_flush(context)).is_err() {
            return Poll::Ready(());
        }
        if self.output.capacity() > 0 {
            self.connection.client.worker.buffers.give(std::mem::take(&mut self.output));
        }

        self.set_request_sent(is_upload_over);
        // During an upload, reading the body notices a disconnect.
        if is_upload_over || self.is_truncated { self.poll_gone(context) } else { Poll::Pending }
    }

    fn poll_aborted(&mut self, context: &mut Context<'_>) -> Poll<Abort> {
        if self.has_responded && self.response_framing == Framing::UntilClose {
            // A half-close ends the response while the upload goes on. The next read reports any error.
            let _ = Pin::new(&mut self.connection.stream).poll_shutdown(context);
        }
        self.connection.client.activity.poll_expired(context).map(|()| Abort::Timeout)
    }

    async fn finish(&mut self, end: End, upstream: Option<&mut Connection>) {
        if end == End::Broken {
            // The client still gets what has arrived, if the socket takes it at once.
            let _ = poll_fn(|context| Poll::Ready(self.poll_flush(context))).await;
        }
        let client = &self.connection.client;
        let has_unsent = !self.output.is_empty() || upstream.is_none_or(|upstream| !upstream.input.is_empty());
        match end {
            End::Whole => client.activity.resets.set(false),
            // After a plain close the kernel would keep the send buffer for minutes. With roomy memory that is affordable,
            // and serves one that only reads slowly.
            End::Stuck if has_unsent && Memory::current() == Memory::Short => client.activity.resets.set(true),
            _ => {}
        }
        self.has_responded = end == End::Whole;
        client.worker.buffers.give(std::mem::take(&mut self.output));
    }
}

/// Whether a response switches only to protocols that the client asked for (RFC 9110 §7.8).
fn switches_to(response: &Response<'_>, asked: &[u8]) -> bool {
    /// The client's list is scanned for each.
    const LAYERS_MAX: usize = 8;
    let chosen = || response.fields.of_kind(Kind::Upgrade).flat_map(items);
    (1..=LAYERS_MAX).contains(&chosen().count())
        && chosen().all(|chosen| items(asked).any(|asked| asked.eq_ignore_ascii_case(chosen)))
}

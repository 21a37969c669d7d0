//! Sends the response on a stream of HTTP/2 or HTTP/3.

use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http::header::{CONTENT_LENGTH, DATE};
use http::{HeaderMap, HeaderValue, StatusCode};
use roo_route::Route;

use super::{Head, Headers, RequestStream, StreamDownstream, StreamError, websocket};
use crate::codec::{Decoder, Framing, Request, Response, Step};
use crate::forward::buffer::BufferedBody;
use crate::forward::{BodyRules, Downstream, More, PendingResponse};
use crate::message::failure::Failure;
use crate::message::request_id::RequestId;
use crate::message::websocket::{ACCEPT, WEBSOCKET};
use crate::pipeline::TransformedBody;
use crate::server::exchange::{Abort, LocalResponse, Responder, UpstreamResponse};
use crate::telemetry::access_log::End;
use crate::upstream::connection::Connection;
use crate::worker::client::Client;
use crate::worker::request_record::Record;

impl From<StreamError> for Abort {
    fn from(_: StreamError) -> Abort {
        Abort::ClientGone
    }
}

impl<S: RequestStream> Responder for StreamDownstream<'_, S> {
    const HAS_END_STREAM: bool = true;

    fn read_bytes_max(&self) -> u64 {
        self.stream.read_bytes_max() as u64
    }

    fn received(&self) -> u64 {
        self.content
    }

    fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    fn begin_forwarding(&mut self, body_rules: Option<Rc<BodyRules>>, _: &Route) {
        self.body_rules = body_rules;
    }

    fn body_rules(&self) -> Option<Rc<BodyRules>> {
        self.body_rules.clone()
    }

    fn arrived(&mut self) -> usize {
        self.stream.arrived()
    }

    fn buffered(&mut self) -> &mut Option<Box<BufferedBody>> {
        &mut self.buffered
    }

    fn upgrade<'r>(&self, _: &Request<'r>) -> Option<&'r [u8]> {
        self.websocket_key.map(|_| WEBSOCKET.as_bytes())
    }

    #[inline(always)]
    fn check_upgrade(&self, response: &Response<'_>) -> Result<bool, Failure> {
        match (self.websocket_key, response.status) {
            (Some(key), _) => websocket::is_agreed(response, key),
            (None, 101) => {
                Err(Failure::InvalidResponse { why: "the status is 101, but the client asked for no upgrade" })
            }
            (None, _) => Ok(false),
        }
    }

    #[cold]
    fn send_upgrade<'r>(
        &mut self,
        client: &'r Client,
        mut response: Response<'r>,
        id: &RequestId,
    ) -> Result<u16, Abort> {
        client.announce_http3(&mut response);
        response.fields.retain(|field| !field.name.eq_ignore_ascii_case(ACCEPT.as_bytes()));
        let date = client.worker.date.borrow();
        let headers = Headers::Upstream { response: &response, framing: Framing::None, date: Some(&date) };
        self.stream.send_head(Head { status: StatusCode::OK, headers, id: Some(id) }, false)?;
        Ok(StatusCode::OK.as_u16())
    }

    async fn tunnel(&mut self, client: &Client, record: &mut Record, upstream: PendingResponse, closes_idle: bool) {
        record.end = End::Whole;
        websocket::tunnel(client, &mut self.stream, upstream.connection, closes_idle).await;
    }

    fn send_local(&mut self, local: LocalResponse<'_>) -> Result<(), Abort> {
        let (mut parts, body) = local.response.into_parts();
        match local.streamed {
            Some(Framing::Length(length)) => drop(parts.headers.insert(CONTENT_LENGTH, length.into())),
            None if local.is_head && !matches!(parts.status.as_u16(), 204 | 304) || !body.is_empty() => {
                parts.headers.insert(CONTENT_LENGTH, body.len().into());
            }
            _ => {}
        }
        if let Ok(date) = HeaderValue::from_str(local.date) {
            parts.headers.entry(DATE).or_insert(date);
        }
        let has_body = !local.is_head && !body.is_empty();
        let head = Head { status: parts.status, headers: Headers::Local(parts.headers), id: Some(local.id) };
        self.stream.send_head(head, local.is_head || !has_body && local.streamed.is_none())?;
        if has_body {
            self.stream.send_data(body, true)?;
        }
        Ok(())
    }

    #[inline(always)]
    fn send_response(&mut self, response: UpstreamResponse<'_>) -> Result<(), Abort> {
        let UpstreamResponse { head, id, date, framing, body, .. } = response;
        // The parser accepts only statuses from 100 to 999.
        let status = StatusCode::from_u16(head.status).unwrap_or(StatusCode::BAD_GATEWAY);
        let headers = Headers::Upstream { response: head, framing, date: Some(date) };
        self.stream.send_head(Head { status, headers, id: Some(id) }, body.is_some_and(<[u8]>::is_empty))?;
        if let Some(body @ [_, ..]) = body {
            self.stream.send_data(Bytes::copy_from_slice(body), true)?;
        }
        Ok(())
    }

    fn poll_send_body(
        &mut self,
        context: &mut Context<'_>,
        body: &mut Decoder,
        input: &mut BytesMut,
        bytes: usize,
    ) -> Poll<Result<More, Abort>> {
        let room = ready!(self.stream.poll_room(context, input.len()))?;
        let (data, next) = body.take_joined(input, bytes, room);
        // The last DATA frame also ends the stream.
        let (trailers, is_end) = (body.take_trailers(), next == Ok(Step::End));
        self.stream.send_data(data, is_end && trailers.is_none())?;
        if let Some(trailers) = trailers {
            self.stream.send_trailers(trailers)?;
        }
        next?;
        Poll::Ready(Ok(if is_end { More::No } else { More::Yes }))
    }

    fn poll_send_transformed(
        &mut self,
        context: &mut Context<'_>,
        body: &mut TransformedBody,
    ) -> Poll<Result<(), Abort>> {
        let room = ready!(self.stream.poll_room(context, body.available()))?;
        Poll::Ready(Ok(self.stream.send_data(body.take(room), false)?))
    }

    fn poll_send_local(&mut self, context: &mut Context<'_>, piece: &mut Bytes, _: u64) -> Poll<Result<(), Abort>> {
        let room = ready!(self.stream.poll_room(context, piece.len()))?;
        Poll::Ready(Ok(self.stream.send_data(piece.split_to(room.min(piece.len())), false)?))
    }

    fn send_end(&mut self, trailers: Option<HeaderMap>) -> Result<(), Abort> {
        match trailers {
            Some(trailers) => Ok(self.stream.send_trailers(trailers)?),
            None => Ok(self.stream.send_data(Bytes::new(), true)?),
        }
    }

    /// The connection sends what is queued, also after the exchange.
    fn poll_flush(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Abort>> {
        Poll::Ready(Ok(()))
    }

    fn unsent(&self) -> usize {
        0
    }

    fn queued_bytes(&self) -> usize {
        self.stream.queued_bytes()
    }

    fn poll_wants_more(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Abort>> {
        self.stream.poll_wants_more(context).map_err(Abort::from)
    }

    fn bytes_ahead(&self) -> u64 {
        self.stream.bytes_ahead()
    }

    fn poll_upstream_idle(&mut self, _: &mut Context<'_>, _: bool) -> Poll<()> {
        // Leaves the connection's window to other streams.
        self.stream.release_room();
        Poll::Pending
    }

    /// The connection's timeouts do not apply: one stalled stream says nothing about the others.
    fn poll_aborted(&mut self, context: &mut Context<'_>) -> Poll<Abort> {
        self.poll_gone(context).map(|()| Abort::ClientGone)
    }

    async fn finish(&mut self, end: End, upstream: Option<&mut Connection>) {
        if end != End::Whole {
            self.stream.reset(upstream.and_then(|upstream| upstream.http2()?.reset())).await;
        }
    }
}

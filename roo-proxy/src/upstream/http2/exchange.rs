//! One exchange on a stream of HTTP/2, as a connection of HTTP/1 that ends with it.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use h2::client::ResponseFuture;
use h2::ext::Protocol;
use h2::{Reason, SendStream};
use http::HeaderMap;
use roo_route::Scheme;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use super::abandoned::RESET_AFTER;
use super::waits::Wait;
use super::{FIELD_BYTES, SHARED_FIELDS_BYTES_MAX, Turn, head};
use crate::codec::{Decoder, Encoder, Framing, Malformed, Request, Step};
use crate::message::grpc;
use crate::message::websocket::WEBSOCKET;
use crate::net::buffer::BUFFER_BYTES;
use crate::net::deadline::Activity;
use crate::net::h2_recv::Inflow;
use crate::net::h2_send::poll_room;
use crate::net::h2_window::ReadRate;

/// A stream that takes what HTTP/1 would send behind a request's head, and gives what HTTP/1 would have answered.
/// Dropped before its end it is reset, so that the upstream hears of it (`CANCEL`), but not within [`RESET_AFTER`].
pub(crate) struct Exchange {
    request: RequestSide,
    response: ResponseSide,
    /// What has come, until it is read.
    input: BytesMut,
    activity: Rc<Activity>,
    lost: Option<Lost>,
    /// The HTTP equivalent of a gRPC server error in the trailers.
    pub(crate) server_error: Option<u16>,
    /// Whether the connection knows that the request's body waits for room.
    waits: bool,
    began: Instant,
    read_rate: ReadRate,
    /// Frees the place on the connection last.
    turn: Turn,
}

/// How a stream ended before its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lost {
    /// Whether the upstream has done nothing with the request (RFC 9113 §8.7).
    pub(crate) unprocessed: bool,
    /// What the upstream said of it, if it did.
    pub(crate) reason: Option<Reason>,
    /// Whether this side has reset the stream, because the response is malformed or its headers are too large.
    pub(crate) is_invalid: bool,
    /// Whether the whole connection went with it.
    with_connection: bool,
}

struct RequestSide {
    stream: SendStream<Bytes>,
    /// The body's coding in `coded`.
    body: Decoder,
    coded: BytesMut,
    /// What was taken so far, as long as all of it is kept: should the upstream refuse the stream, another may get it.
    kept: Option<BytesMut>,
    /// Whether any content was passed on.
    has_begun: bool,
    is_ended: bool,
    /// Whether the head has left without the end.
    is_late: bool,
    /// They were not passed on, and the exchange is over.
    has_large_trailers: bool,
}

enum ResponseSide {
    /// With the key of a client that asks for a WebSocket.
    Head(ResponseFuture, Option<Vec<u8>>),
    Body(Inflow, Encoder),
    End,
}

/// Bytes of a body that are kept until the response begins.
const KEPT_BYTES_MAX: usize = 64 * 1024;

/// Room for a usual head and a small message, so that the buffer need not grow.
const INPUT_BYTES_MIN: usize = 512;

/// How many frames are taken to be on their way when an exchange ends in the middle of its request.
const FRAMES_UNDER_WAY: usize = 8;

impl Exchange {
    /// Begins an exchange with a request whose head is given in HTTP/1. The request may ask for a WebSocket only if the
    /// upstream takes WebSockets, and for no other upgrade.
    ///
    /// # Errors
    ///
    /// If the head can't be said in HTTP/2; `None` if the connection takes nothing any more.
    pub(crate) fn begin(
        turn: Turn,
        head: &[u8],
        scheme: Scheme,
        activity: Rc<Activity>,
    ) -> Result<Option<Exchange>, Malformed> {
        let head = Request::parse_own(head).map_err(|_| Malformed("the request line or headers are not valid"))?;
        let key = head::websocket_key(&head);
        let protocol = key.map(|_| Protocol::from_static(WEBSOCKET));
        let request = head::request(&head, scheme, protocol, &turn.link().header_cache)?;
        let is_end = head.framing.is_empty() && key.is_none();
        let Ok((response, stream)) = turn.link().send(request, is_end) else { return Ok(None) };
        let request = RequestSide {
            stream,
            // Behind a WebSocket's request everything is its content.
            body: Decoder::new(if key.is_some() { Framing::UntilClose } else { head.framing }),
            coded: BytesMut::new(),
            kept: Some(BytesMut::new()),
            has_begun: false,
            is_ended: is_end,
            is_late: false,
            has_large_trailers: false,
        };
        let response = ResponseSide::Head(response, key.map(<[u8]>::to_vec));
        Ok(Some(Exchange {
            request,
            response,
            input: BytesMut::new(),
            activity,
            lost: None,
            server_error: None,
            waits: false,
            began: Instant::now(),
            read_rate: ReadRate::default(),
            turn,
        }))
    }

    /// What the upstream may send before it is read.
    pub(crate) fn window_bytes(&self) -> usize {
        self.turn.link().window().bytes() as usize
    }

    /// How it was lost, if it was.
    pub(crate) fn lost(&self) -> Option<Lost> {
        self.lost
    }

    /// Whether it has failed since the request's trailers are more than a shared connection may carry.
    pub(crate) fn has_large_trailers(&self) -> bool {
        self.request.has_large_trailers
    }

    /// Whether its failure is to be held against the instance; to be asked once.
    pub(crate) fn blames_instance(&self) -> bool {
        match self.lost {
            Some(Lost { with_connection: true, .. }) => self.turn.link().blame(),
            _ => !self.has_large_trailers(),
        }
    }

    /// The body as far as it was taken, if that is all still there and another upstream may have it.
    pub(crate) fn take_kept(&mut self) -> Option<BytesMut> {
        self.request.kept.take()
    }

    /// Whether nothing follows what was read.
    pub(crate) fn is_at_end(&self) -> bool {
        self.input.is_empty() && matches!(self.response, ResponseSide::End)
    }

    /// The reason that the upstream gave for breaking off, if it did.
    pub(crate) fn reset(&self) -> Option<Reason> {
        self.lost.and_then(|lost| lost.reason)
    }

    /// Ready once the upstream takes no more of the request, because it has reset the stream or is gone.
    pub(crate) fn poll_reset(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.request.stream.poll_reset(context).map(|_| ())
    }

    /// See [`Inflow::gather`].
    pub(crate) fn gather(&mut self, context: &mut Context<'_>) {
        if let ResponseSide::Body(body, _) = &mut self.response {
            body.gather(context);
        }
    }

    /// The connection has not kept a deadline.
    pub(crate) fn doubt(&self) {
        self.turn.link().late();
    }

    /// Reads more into `input`; `false` at the end.
    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<Result<bool, h2::Error>> {
        match &mut self.response {
            ResponseSide::Head(response, key) => {
                if let Poll::Ready(Some(interim)) = response.poll_informational(context) {
                    let (interim, ()) = interim?.into_parts();
                    head::write_interim(&mut self.input, &interim);
                    return Poll::Ready(Ok(true));
                }
                let (head, body) = ready!(Pin::new(response).poll(context))?.into_parts();
                let is_end = body.is_end_stream();
                self.input.reserve(INPUT_BYTES_MIN);
                let coding = match key {
                    Some(key) if head.status.is_success() => {
                        head::write_websocket(&mut self.input, &head, key);
                        Framing::UntilClose
                    }
                    _ => {
                        let coding = head::coding(&head, is_end);
                        head::write_response(&mut self.input, &head, coding);
                        coding
                    }
                };
                self.request.kept = None;
                self.response = if is_end {
                    ResponseSide::End
                } else {
                    ResponseSide::Body(Inflow::new(body), Encoder::new(coding))
                };
                Poll::Ready(Ok(true))
            }
            ResponseSide::Body(body, encoder) => match ready!(body.poll_data(context))? {
                Some(data) => {
                    self.activity.read(data.len());
                    self.turn.link().window().record_read(&self.read_rate, data.len());
                    encoder.content(&mut self.input, &data);
                    Poll::Ready(Ok(true))
                }
                None => {
                    let trailers = ready!(body.poll_trailers(context))?;
                    self.server_error = trailers.as_ref().and_then(grpc::server_error_in_trailers);
                    encoder.end(&mut self.input, trailers.as_ref());
                    self.response = ResponseSide::End;
                    Poll::Ready(Ok(true))
                }
            },
            ResponseSide::End => Poll::Ready(Ok(false)),
        }
    }

    fn note(&mut self, wait: Wait) {
        let waits = wait == Wait::Begins;
        if std::mem::replace(&mut self.waits, waits) != waits {
            self.turn.link().waits().note(wait);
        }
    }

    fn lose(&mut self, fault: &h2::Error) -> io::Error {
        self.lost = Some(Lost::of(fault));
        io::Error::other(fault.to_string())
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.note(Wait::GivenUp);
        if self.request.is_late {
            self.turn.link().wear(if self.request.is_ended { 1 } else { FRAMES_UNDER_WAY });
        }
        if let ResponseSide::Head(response, _) = std::mem::replace(&mut self.response, ResponseSide::End)
            && self.lost.is_none()
            && self.began.elapsed() < RESET_AFTER
        {
            self.turn.link().abandoned().add(response);
        }
    }
}

impl Lost {
    fn of(fault: &h2::Error) -> Lost {
        let refused = fault.is_reset() && fault.reason() == Some(Reason::REFUSED_STREAM);
        let unprocessed = fault.is_remote() && (refused || fault.is_go_away());
        let reason = fault.reason().filter(|_| fault.is_remote() && fault.is_reset());
        let is_invalid = fault.is_library() && fault.is_reset() && fault.reason() == Some(Reason::PROTOCOL_ERROR);
        Lost { unprocessed, reason, is_invalid, with_connection: !fault.is_reset() }
    }
}

impl RequestSide {
    /// Passes on what has come of the body, as far as the upstream takes it. Ready once nothing is left.
    fn poll_pour(&mut self, context: &mut Context<'_>, activity: &Activity) -> Poll<Result<(), h2::Error>> {
        if self.has_large_trailers {
            return Poll::Ready(Err(Reason::CANCEL.into()));
        }
        while !self.is_ended {
            match self.body.step(&mut self.coded) {
                Ok(Step::Content(bytes)) => {
                    let room = ready!(self.poll_room(context))?;
                    let (data, next) = self.body.take_joined(&mut self.coded, bytes, room);
                    activity.wrote(data.len());
                    let at_end = next == Ok(Step::End);
                    let trailers = if at_end { self.body.take_trailers() } else { None };
                    self.stream.send_data(data, at_end && trailers.is_none())?;
                    match trailers {
                        Some(_) => self.end(trailers)?,
                        None => self.is_ended = at_end,
                    }
                }
                Ok(Step::End) => {
                    // The response timeout starts now, even if the last message was sent long ago.
                    activity.wrote(0);
                    let trailers = self.body.take_trailers();
                    self.end(trailers)?;
                }
                Ok(Step::More) => {
                    // Room that was asked for and not needed is the other streams'.
                    self.stream.reserve_capacity(0);
                    break;
                }
                // We have coded it ourselves.
                Err(_) => return Poll::Ready(Err(Reason::INTERNAL_ERROR.into())),
            }
        }

        if self.coded.is_empty() {
            self.coded = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }

    /// How much content may be passed on. The first piece does not wait: a stream gets room only once its head has left,
    /// and an upstream that answers to the head alone takes content behind it for a fault.
    fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<Result<usize, h2::Error>> {
        if std::mem::replace(&mut self.has_begun, true) {
            poll_room(&mut self.stream, context, self.coded.len())
        } else {
            Poll::Ready(Ok(self.coded.len()))
        }
    }

    fn end(&mut self, trailers: Option<HeaderMap>) -> Result<(), h2::Error> {
        let bytes = trailers.iter().flatten().map(|(name, value)| name.as_str().len() + value.len() + FIELD_BYTES);
        if bytes.sum::<usize>() > SHARED_FIELDS_BYTES_MAX {
            self.has_large_trailers = true;
            return Err(Reason::CANCEL.into());
        }
        self.is_ended = true;
        match trailers {
            Some(trailers) => self.stream.send_trailers(trailers),
            None => self.stream.send_data(Bytes::new(), true),
        }
    }

    fn keep(&mut self, bytes: &[u8]) {
        if let Some(kept) = &mut self.kept {
            if kept.len() + bytes.len() > KEPT_BYTES_MAX {
                self.kept = None;
            } else {
                kept.extend_from_slice(bytes);
            }
        }
    }
}

impl AsyncRead for Exchange {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.has_large_trailers() {
            return Poll::Ready(Err(io::ErrorKind::InvalidInput.into()));
        }
        self.request.is_late |= !self.request.is_ended;
        while self.input.is_empty() {
            match self.poll_input(context) {
                Poll::Ready(Ok(true)) => self.turn.link().hears(),
                Poll::Ready(Ok(false)) => return Poll::Ready(Ok(())),
                Poll::Ready(Err(fault)) => return Poll::Ready(Err(self.lose(&fault))),
                Poll::Pending => {
                    // A stream that waits for its next message keeps no buffer.
                    self.input = BytesMut::new();
                    return Poll::Pending;
                }
            }
        }
        let bytes = self.input.len().min(buffer.remaining());
        buffer.put_slice(&self.input[..bytes]);
        self.input.advance(bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Exchange {
    /// Takes a buffer's worth once the one before is gone: what the upstream does not take holds the client up.
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.as_mut().poll_flush(context))?;
        let taken = &bytes[..bytes.len().min(BUFFER_BYTES)];
        self.request.coded.extend_from_slice(taken);
        self.request.keep(taken);
        // It is taken, whatever comes of it: a fault is told to the next who asks.
        let _ = self.as_mut().poll_flush(context);
        Poll::Ready(Ok(taken.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Exchange { request, activity, .. } = &mut *self;
        let poured = request.poll_pour(context, activity);
        self.note(if poured.is_pending() { Wait::Begins } else { Wait::Served });
        if self.has_large_trailers() {
            // Whoever waits for the response is to hear of it.
            context.waker().wake_by_ref();
        }
        // How the stream ended, if it did, the response's side tells.
        poured.map_err(io::Error::other)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(context))?;
        if !self.request.is_ended {
            self.request.end(None).map_err(io::Error::other)?;
        }
        Poll::Ready(Ok(()))
    }
}

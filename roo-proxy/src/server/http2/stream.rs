//! One stream of HTTP/2, as the shared exchange uses it.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use h2::ext::Protocol;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::header::COOKIE;
use http::{HeaderMap, Method, Request, Response};
use tokio::time::{Instant, timeout};

use super::batch::Batch;
use super::outflow::{Outflow, SendQuota};
use super::uploads::Uploads;
use crate::codec::{self, FIELDS_MAX, Fields, Framing};
use crate::forward::{SendError, each_header, header_map};
use crate::message::grpc;
use crate::message::header_cache::{HeaderCache, HeaderList};
use crate::message::request_id::{NAME, RequestId};
use crate::message::websocket::{self, KEY, WEBSOCKET};
use crate::net::budget::Stall;
use crate::net::h2_recv::Inflow;
use crate::server::exchange;
use crate::server::multiplexed::{Head, Headers, RequestStream, StreamDownstream, StreamError, Writer, frame, hold};
use crate::telemetry::access_log::End;
use crate::worker::client::{Client, boxed};

/// Answers one request. Dropping the future means that the client is gone; the upstream is let go.
pub(super) async fn answer(
    client: Rc<Client>,
    request: Request<RecvStream>,
    respond: SendResponse<Bytes>,
    uploads: Rc<Uploads>,
    batch: Rc<Batch>,
    quota: Rc<SendQuota>,
) {
    let key = websocket_key(&request);
    let (parts, body) = request.into_parts();

    // One too many is enough to see that there are too many.
    let may_be_too_many = parts.headers.len() > FIELDS_MAX;
    let mut others = 0;
    let lines = parts.headers.iter().take_while(|(name, _)| {
        others += usize::from(may_be_too_many && *name != COOKIE);
        others <= FIELDS_MAX + 1
    });
    let lines = lines.filter(|(name, _)| key.is_none() || *name != KEY);
    let lines = lines.map(|(name, value)| (name.as_str(), value.as_bytes()));

    let mut request = codec::Request {
        // What is an extended CONNECT here is a GET in HTTP/1 (RFC 8441 §5).
        method: if key.is_some() { "GET" } else { parts.method.as_str() },
        version: parts.version,
        scheme: parts.uri.scheme_str(),
        authority: parts.uri.authority().map(http::uri::Authority::as_str),
        path: parts.uri.path_and_query().map_or("/", |path| path.as_str()).into(),
        framing: Framing::None,
        fields: Fields::with_capacity(
            parts.headers.len(),
            lines.chain(key.as_deref().into_iter().flat_map(websocket::handshake_headers)),
        ),
    };
    let body = Inflow::new(body);
    let mut checked = frame(&request, body.has_ended(), key.is_some()).map(|framing| request.framing = framing);

    let outflow = Outflow::new(quota, respond.stream_id().as_u32());
    outflow.writer.open(&request.fields);
    let mut stream = Stream {
        unread: (!body.has_ended()).then(Stall::default),
        body,
        respond,
        sending: None,
        outflow,
        is_blocked: false,
        is_refused: false,
        uploads,
        batch,
        header_cache: &client.worker.header_cache,
    };
    let mut _reservation = None;
    if hold::applies(&stream, &request) {
        match hold::wait(&mut stream).await {
            Ok(reservation) => _reservation = Some(reservation),
            Err(SendError::Failed(failure)) => checked = checked.and(Err(failure)),
            Err(_) => return,
        }
    }
    let mut downstream = StreamDownstream::new(stream, request.framing, key.as_deref());

    let end = pin!(exchange::serve(&client, &request, checked, &mut downstream)).await;
    if downstream.stream.outflow.is_end_queued() {
        downstream.stream.send_rest().await;
    }
    if end == End::Stuck && downstream.stream.is_blocked && downstream.stream.outflow.writer.is_last() {
        // The connection's own body timeout is due within a tick. Which of the two fires first must make no difference.
        client.activity.expire();
    }

    let body = &mut downstream.stream.body;
    if !body.has_ended() && !body.is_end() && end == End::Whole && key.is_none() && !grpc::is_call(&request.fields) {
        boxed(|| discard(body)).await;
    }
}

/// How long the rest of a request is discarded after the response, and how long it may pause.
const LINGER_MAX: Duration = Duration::from_secs(30);
const LINGER_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Reads the rest of a request that was answered early. RFC 9113 §8.1 allows a reset at once, but curl and Node.js then
/// lose the response.
async fn discard(body: &mut Inflow) {
    let deadline = Instant::now() + LINGER_MAX;
    while Instant::now() < deadline
        && matches!(timeout(LINGER_PAUSE_MAX, poll_fn(|context| body.poll_data(context))).await, Ok(Ok(Some(_))))
    {}
}

/// A key towards the upstream, since the client sends none, if a WebSocket is what a request asks for.
fn websocket_key(request: &Request<RecvStream>) -> Option<String> {
    if request.method() != Method::CONNECT {
        return None;
    }
    let protocol = request.extensions().get::<Protocol>()?;
    (protocol.as_str() == WEBSOCKET).then(websocket::key)
}

struct Stream<'a> {
    body: Inflow,
    respond: SendResponse<Bytes>,
    /// Set once the response head is sent.
    sending: Option<SendStream<Bytes>>,
    outflow: Outflow,
    /// Whether the client has left no room for the last bytes that were offered.
    is_blocked: bool,
    /// Charges the request body until its first read. From then on, its reader does.
    unread: Option<Stall>,
    /// Whether the memory budget had no room for that body.
    is_refused: bool,
    uploads: Rc<Uploads>,
    batch: Rc<Batch>,
    header_cache: &'a HeaderCache,
}

impl Stream<'_> {
    /// After the exchange: waits until the rest of a complete response has had its turns, the client has cancelled it, or
    /// it is evicted. Dropping the stream then resets it.
    async fn send_rest(&mut self) {
        let mut stall = Stall::default();
        poll_fn(|context| {
            self.gather(context);
            if self.poll_reset(context).is_ready() || !self.outflow.is_end_queued() {
                return Poll::Ready(());
            }
            stall.poll_evicted(context, self.outflow.writer.progress(), self.outflow.queued_bytes())
        })
        .await;
    }

    /// Tells the connection and the memory budget how much of the request body waits for its reader.
    #[inline(never)]
    fn report_unread(&mut self, context: &Context<'_>) {
        let bytes = self.body.arrived();
        self.uploads.record_unread(bytes);
        if let Some(stall) = self.unread.as_mut().filter(|_| bytes > 0) {
            self.is_refused |= stall.poll_refused(context, bytes).is_ready();
        }
    }
}

impl From<h2::Error> for StreamError {
    #[cold]
    fn from(error: h2::Error) -> StreamError {
        match error.reason() {
            Some(Reason::NO_ERROR | Reason::CANCEL) => StreamError::Cancelled,
            _ => StreamError::Failed,
        }
    }
}

/// The headers of an upstream's response that go to the client.
struct Forwarded<'a> {
    response: &'a codec::Response<'a>,
    framing: Framing,
    date: Option<&'a str>,
}

impl HeaderList for Forwarded<'_> {
    #[inline(always)]
    fn key(&self) -> usize {
        self.response.fields.iter().fold(0, |key, field| key.wrapping_mul(33).wrapping_add(field.name.len()))
    }

    #[inline(always)]
    fn for_each(&self, header: impl FnMut(&[u8], &[u8])) {
        each_header(self.response, self.framing, self.date, header);
    }
}

#[inline(always)]
fn response(head: Head<'_>, cache: &HeaderCache) -> Response<()> {
    let headers = match (head.headers, head.id.and_then(RequestId::value)) {
        (Headers::Upstream { response, framing, date }, Some(id)) => {
            cache.map(&Forwarded { response, framing, date }, Some((NAME, id)))
        }
        (Headers::Upstream { response, framing, date }, None) => header_map(response, framing, date),
        (Headers::Local(mut headers), id) => {
            if let Some(id) = id {
                headers.insert(NAME, id);
            }
            headers
        }
    };
    let mut response = Response::new(());
    *response.status_mut() = head.status;
    *response.headers_mut() = headers;
    response
}

impl RequestStream for Stream<'_> {
    fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, StreamError>> {
        self.unread = None;
        let polled = self.body.poll_data(context);
        if let Poll::Ready(Ok(Some(data))) = &polled {
            self.uploads.record_read(data.len());
        }
        polled.map_err(Into::into)
    }

    fn poll_trailers(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<HeaderMap>, StreamError>> {
        self.body.poll_trailers(context).map_err(Into::into)
    }

    fn is_end(&self) -> bool {
        self.body.is_end()
    }

    fn arrived(&mut self) -> usize {
        self.body.arrived()
    }

    fn note_upload(&mut self, bytes: u64) {
        self.uploads.took(bytes);
    }

    fn gather(&mut self, context: &mut Context<'_>) {
        self.body.gather(context);
        if self.unread.is_some() || !self.body.has_ended() {
            self.report_unread(context);
        }
    }

    fn send_interim(&mut self, head: Head<'_>) {
        // A client that has left the stream is told apart elsewhere.
        let _ = self.respond.send_informational(response(head, self.header_cache));
    }

    #[inline(always)]
    fn send_head(&mut self, head: Head<'_>, is_end: bool) -> Result<(), StreamError> {
        self.sending = Some(self.respond.send_response(response(head, self.header_cache), is_end)?);
        Ok(())
    }

    fn poll_room(&mut self, context: &mut Context<'_>, wanted: usize) -> Poll<Result<usize, StreamError>> {
        let sending = self.sending.as_mut().ok_or(StreamError::Failed)?;
        let polled = self.outflow.poll_room(context, sending, wanted);
        self.is_blocked = polled.is_pending();
        polled.map_err(Into::into)
    }

    fn poll_wants_more(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        let sending = self.sending.as_mut().ok_or(StreamError::Failed)?;
        self.outflow.poll_wants_more(context, sending).map_err(Into::into)
    }

    fn read_bytes_max(&self) -> usize {
        self.outflow.read_bytes_max()
    }

    fn queued_bytes(&self) -> usize {
        self.outflow.queued_bytes()
    }

    fn writer(&self) -> &Writer {
        &self.outflow.writer
    }

    fn release_room(&mut self) {
        if let Some(sending) = &mut self.sending {
            sending.reserve_capacity(self.outflow.queued_bytes());
        }
    }

    fn send_data(&mut self, data: Bytes, is_end: bool) -> Result<(), StreamError> {
        let sending = self.sending.as_mut().ok_or(StreamError::Failed)?;
        Ok(self.outflow.send_data(sending, data, is_end)?)
    }

    fn send_trailers(&mut self, trailers: HeaderMap) -> Result<(), StreamError> {
        let sending = self.sending.as_mut().ok_or(StreamError::Failed)?;
        Ok(self.outflow.send_trailers(sending, trailers)?)
    }

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        let Some(sending) = &mut self.sending else { return Poll::Ready(Ok(())) };
        self.outflow.poll_flush(context, sending).map_err(Into::into)
    }

    fn poll_reset(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.is_refused {
            return Poll::Ready(());
        }
        let Some(sending) = &mut self.sending else { return self.respond.poll_reset(context).map(|_| ()) };
        match self.outflow.poll_flush(context, sending) {
            Poll::Ready(Err(_)) => Poll::Ready(()),
            _ => sending.poll_reset(context).map(|_| ()),
        }
    }

    async fn reset(&mut self, reason: Option<Reason>) {
        if let Some(sending) = &mut self.sending {
            self.outflow.abort(sending);
        }
        // A stream that is reset loses what is still queued for it, and that is the client's all the same.
        self.batch.flush().await;
        if let Some(sending) = &mut self.sending {
            sending.send_reset(reason.unwrap_or(Reason::INTERNAL_ERROR));
        }
    }
}

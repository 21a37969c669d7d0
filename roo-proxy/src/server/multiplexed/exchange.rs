//! One request of HTTP/2 or HTTP/3 and its response.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;

use bytes::Bytes;
use http::header::{ALT_SVC, CONTENT_LENGTH, DATE};
use http::{HeaderValue, Response, StatusCode};
use tokio::time::Instant;

use super::downstream::Downlink;
use super::relay::Relay;
use super::stream::{Head, Headers, RequestStream};
use super::websocket;
use crate::codec::{self, FIELDS_MAX, Framing, Kind};
use crate::forward::{Answered, Final, Outgoing, Unanswered, send};
use crate::message::failure::Failure;
use crate::message::request_id::RequestId;
use crate::message::websocket::{ACCEPT, WEBSOCKET};
use crate::net::buffer::consume;
use crate::pipeline::{PolicyRun, Verdict, enter_route, failure_reply, judge};
use crate::router::Entry;
use crate::router::target::Target;
use crate::telemetry::access_log::End;
use crate::worker::client::{Client, apart};
use crate::worker::request_record::Record;

/// Answers one request. `checked` is the result of the protocol's own checks, and `key` is set for a WebSocket.
pub(crate) async fn answer<S: RequestStream>(
    client: &Rc<Client>,
    request: &codec::Request<'_>,
    checked: Result<(), Failure>,
    key: Option<&str>,
    downlink: &mut Downlink<S>,
) {
    let mut id = RequestId::of(&request.fields, client.peer.trusted);
    let mut record = Record::begin(client.clone(), Some(request), &id);
    let mut judged = checked.and_then(|()| judge(client, request, &id));
    if let Ok(Verdict::Forward { entry, .. }) = &judged {
        enter_route(&mut record, entry, request, &mut id);
    }
    let mut exchange = Exchange { client, request, id: &id, downlink };
    let mut began = record.began;
    let failure = loop {
        break match judged {
            Ok(Verdict::Forward { entry, target }) => {
                let mut run = PolicyRun::start(client, request, (&entry, &target), &id);
                let unanswered = 'forward: {
                    if let Some(run) = &mut run {
                        match apart(|| run.on_request(&mut record, exchange.downlink)).await {
                            Ok(rules) => exchange.downlink.body_rules = rules,
                            Err(unanswered) => break 'forward unanswered,
                        }
                    }
                    let forwarded =
                        pin!(exchange.forward(&mut record, (&entry, &target), (key, began), run.as_deref_mut())).await;
                    match forwarded {
                        Ok(()) => return,
                        Err(unanswered) => unanswered,
                    }
                };
                match (&mut run, unanswered) {
                    (Some(run), _) => {
                        let Some(rerouted) = run.take_reroute() else {
                            return apart(|| exchange.policy_reply(run, &mut record, unanswered)).await;
                        };
                        if let Ok(Verdict::Forward { entry, .. }) = &rerouted {
                            record.routed(entry.clone());
                        }
                        (judged, began) = (rerouted, Instant::now());
                        continue;
                    }
                    (None, Unanswered::Failed(failure)) => failure,
                    // A stream that was reset has nobody who could be told.
                    (None, _) => return,
                }
            }
            Ok(Verdict::Answer(response)) => return exchange.own(&mut record, response),
            Err(failure) => failure,
        };
    };
    record.failed(failure);
    exchange.own(&mut record, failure_reply(failure, request, &id));
}

/// Refuses more fields than HTTP/1 may have, where cookies are one, however many pieces they came in (RFC 9113 §8.2.3). The
/// length that the client has given, none if there is no body, and otherwise the end of the stream. What follows a request
/// for a WebSocket is no body.
pub(crate) fn frame(request: &codec::Request<'_>, is_end: bool, is_websocket: bool) -> Result<Framing, Failure> {
    let fields = &request.fields;
    if fields.len() > FIELDS_MAX && fields.iter().filter(|field| field.kind != Kind::Cookie).count() > FIELDS_MAX {
        return Err(Failure::HeaderTooLarge);
    }
    Ok(match request.fields.content_length()? {
        Some(_) if is_websocket => {
            return Err(Failure::BadRequest { why: "an upgrade request must not have a body" });
        }
        None if is_websocket => Framing::None,
        // Only chunks have a place for trailers. That the length is kept to, the stream checks.
        Some(_) if !is_end && fields.iter().any(|field| field.name == b"trailer") => Framing::Chunked,
        Some(length) => Framing::Length(length),
        None if is_end => Framing::None,
        None => Framing::Chunked,
    })
}

struct Exchange<'a, S> {
    client: &'a Rc<Client>,
    request: &'a codec::Request<'a>,
    id: &'a RequestId,
    downlink: &'a mut Downlink<S>,
}

/// What a response head leads to.
enum Begun {
    /// A response of which all is there and was sent.
    Whole,
    /// A body.
    Relay(Box<Relay>),
    /// A WebSocket.
    Tunnel(Answered),
}

impl<S: RequestStream> Exchange<'_, S> {
    /// Gives an answer of our own; for HEAD with the length of the body that it leaves out.
    fn own(&mut self, record: &mut Record, response: Response<Bytes>) {
        let alt_svc = self.client.local_alt_svc(&response);
        let (mut parts, mut body) = response.into_parts();
        parts.headers.extend(alt_svc.map(|value| (ALT_SVC, value.clone())));
        if self.request.is_head() && !matches!(parts.status.as_u16(), 204 | 304) || !body.is_empty() {
            parts.headers.insert(CONTENT_LENGTH, body.len().into());
        }
        if self.request.is_head() {
            body.clear();
        }
        if let Ok(date) = HeaderValue::from_str(&self.client.worker.date.borrow()) {
            parts.headers.insert(DATE, date);
        }
        record.status = Some(parts.status.as_u16());
        let bytes = body.len();
        let head = Head { status: parts.status, headers: Headers::Local(parts.headers), id: Some(self.id) };
        let stream = &mut self.downlink.stream;
        let said = stream.send_head(head, bytes == 0).is_ok() && (bytes == 0 || stream.send_data(body, true).is_ok());
        record.said(bytes, said);
    }

    /// Sends the local reply to a request that has no upstream response, on a route with policies.
    async fn policy_reply(&mut self, run: &mut PolicyRun<'_>, record: &mut Record, unanswered: Unanswered) {
        if let Some(response) = run.local_reply(unanswered, record, self.downlink).await {
            self.own(record, response);
        }
    }

    /// Has an upstream answer. `key` is that of a WebSocket, if one is asked for.
    ///
    /// # Errors
    ///
    /// If none did; the client has been told nothing yet.
    async fn forward(
        &mut self,
        record: &mut Record,
        (entry, target): (&Entry, &Target),
        (key, began): (Option<&str>, Instant),
        run: Option<&mut PolicyRun<'_>>,
    ) -> Result<(), Unanswered> {
        let client = self.client;
        let upgrade = key.map(|_| WEBSOCKET.as_bytes());
        let mut outgoing = Outgoing::new(client, self.request, target, self.id, upgrade, record.trace.as_ref(), began);
        if let Some(run) = &run {
            run.edit_request(&mut outgoing);
        }
        let answered = {
            // Until the head is there, the upstream's timeouts are the client's as well.
            let _waiting = client.activity.wait();
            pin!(send(&client.worker, &outgoing, entry, self.downlink, record.note.as_deref_mut())).await
        };
        record.received = self.downlink.content();
        let answered = answered?;
        record.answered(answered.place);
        let blamed = answered.place;
        let begun = self.respond(record, answered, key, run);
        match begun.inspect_err(|unanswered| unanswered.report(&client.worker, entry, blamed))? {
            Begun::Whole => {}
            // Boxed: it is larger, and rarer.
            Begun::Relay(relay) => apart(|| self.relay(record, *relay)).await,
            Begun::Tunnel(answered) => apart(|| self.tunnel(record, answered)).await,
        }
        Ok(())
    }

    /// Reads the upstream's head and begins the response with it.
    fn respond(
        &mut self,
        record: &mut Record,
        answered: Answered,
        key: Option<&str>,
        mut run: Option<&mut PolicyRun<'_>>,
    ) -> Result<Begun, Unanswered> {
        let mut answered = answered;
        // What ends with its head is to end so here as well: for gRPC there is a difference.
        let connection = &mut answered.connection;
        let ends =
            connection.input.len() == answered.head && connection.http2().is_some_and(|exchange| exchange.is_at_end());
        let Final { mut response, framing, reusable } = match answered.read(self.request.is_head()) {
            Ok(head) => head,
            Err(_) => {
                answered.repair()?;
                answered.read_again(self.request.is_head())?
            }
        };
        let length = answered.head;
        let is_agreed = key.map(|key| websocket::is_agreed(&response, key)).transpose()?.unwrap_or_default();
        let framing = if ends || is_agreed { Framing::None } else { framing };
        // To another protocol nobody can change here.
        let status = if is_agreed { Some(StatusCode::OK) } else { StatusCode::from_u16(response.status).ok() };
        let status = status.filter(|status| *status != StatusCode::SWITCHING_PROTOCOLS);
        let status =
            status.ok_or(Failure::InvalidResponse { why: "the status is 101, but the client asked for no upgrade" })?;
        let edited = match &mut run {
            Some(run) => run.on_response(&mut response, framing, &answered),
            None => Some(framing),
        };
        let Some(edited) = edited else {
            answered.discard(&self.client.worker, framing, reusable);
            return Err(Unanswered::Intercepted);
        };
        self.client.announce_http3(&mut response);
        if is_agreed {
            response.fields.retain(|field| !field.name.eq_ignore_ascii_case(ACCEPT.as_bytes()));
        }
        record.status = Some(status.as_u16());
        let (worker, stream) = (&self.client.worker, &mut self.downlink.stream);
        let whole = if is_agreed { None } else { answered.whole(edited) };
        let sent = {
            let date = worker.date.borrow();
            let headers = Headers::Upstream { response: &response, framing: edited, date: Some(&date) };
            let is_end = whole.map_or(ends && !is_agreed, |bytes| bytes == 0);
            stream.send_head(Head { status, headers, id: Some(self.id) }, is_end)
        };
        if is_agreed {
            sent.map_err(|_| Failure::Reset)?;
            consume(&mut answered.connection.input, length);
            return Ok(Begun::Tunnel(answered));
        }
        let Some(bytes) = whole else {
            consume(&mut answered.connection.input, length);
            if sent.is_err() {
                return Ok(Begun::Whole);
            }
            let mut relay = Box::new(Relay::new(worker.clone(), answered, framing, reusable));
            relay.is_ended = ends;
            relay.transformed = run.and_then(PolicyRun::take_transform);
            return Ok(Begun::Relay(relay));
        };
        let Answered { mut connection, upload, answered: at, .. } = answered;
        let body = Bytes::copy_from_slice(&connection.input[length..length + bytes]);
        consume(&mut connection.input, length + bytes);
        worker.release(connection, reusable && upload.is_complete());
        record.ended = Some(at);
        record.said(bytes, sent.is_ok() && (bytes == 0 || stream.send_data(body, true).is_ok()));
        Ok(Begun::Whole)
    }

    /// Passes on the rest of both bodies.
    async fn relay(&mut self, record: &mut Record, mut relay: Relay) {
        record.end = poll_fn(|context| relay.poll(context, self.downlink)).await;
        (record.received, record.sent) = (self.downlink.content(), relay.sent());
        if record.end == End::Whole {
            // The time of an exchange is that of its response.
            record.ended = Some(Instant::now());
            relay.rest(record.status, self.downlink).await;
            record.received = self.downlink.content();
        } else {
            if let Some(malformed) = relay.invalid {
                record.invalid_body(malformed);
            }
            self.downlink.stream.reset(relay.reset_reason()).await;
        }
        relay.release(record.end);
    }

    /// Changes the protocol, for as long as the stream lasts.
    async fn tunnel(&mut self, record: &mut Record, answered: Answered) {
        record.end = End::Whole;
        websocket::tunnel(self.client, &mut self.downlink.stream, answered.connection).await;
    }
}

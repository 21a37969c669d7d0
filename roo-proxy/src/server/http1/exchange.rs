//! One request and its response.

use std::future::poll_fn;
use std::pin::pin;

use bytes::{Buf, Bytes, BytesMut};
use http::{HeaderValue, Response};
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;

use super::downstream::{Downlink, poll_send};
use super::relay::{Broken, Relay};
use super::{Connection, Fate};
use crate::codec::{self, Decoder, Framing, Kind, Request, Step, items, write_field, write_number};
use crate::forward::{
    Answered, Final, Incoming, Outgoing, Unanswered, client_framing, send, tunnel, upgrade_wanted, write_connection,
    write_interim, write_status,
};
use crate::message::failure::Failure;
use crate::message::local_reply::{self, Form};
use crate::message::request_id::RequestId;
use crate::net::buffer::consume;
use crate::net::deadline::Phase;
use crate::net::stream::Wire;
use crate::pipeline::{PolicyRun, Verdict, enter_route, failure_reply, judge};
use crate::router::Entry;
use crate::router::target::Target;
use crate::telemetry::access_log::End;
use crate::upstream::connection::UpstreamStream;
use crate::worker::client::apart;
use crate::worker::load::Crowd;
use crate::worker::request_record::Record;

impl<S> Connection<S>
where
    S: Wire,
{
    /// Answers the request whose head is at the front of the input.
    pub(super) async fn exchange(&mut self) -> Fate {
        let head = std::mem::take(&mut self.input);
        let fate = match Request::parse_front(&head) {
            Ok((request, length)) => {
                self.keep(&head[length..]);
                // Pinned where it is made: what is awaited as it is, is moved twice before, here and further down.
                pin!(self.answer(&request)).await
            }
            Err(fault) => apart(|| self.refuse(fault.into())).await,
        };
        self.body_rules = None;
        self.client.worker.buffers.give(head);
        fate
    }

    /// What was read behind a head stays in the input.
    fn keep(&mut self, rest: &[u8]) {
        if !rest.is_empty() {
            self.input = self.client.worker.buffers.take();
            self.input.extend_from_slice(rest);
        }
    }

    /// Answers what is no request.
    pub(super) async fn refuse(&mut self, failure: Failure) -> Fate {
        let id = RequestId::new();
        let mut record = Record::begin(self.client.clone(), None, &id);
        record.failed(failure);
        let response = local_reply::failure(failure, Form::Text, &id);
        record.status = Some(response.status().as_u16());
        let mut out = self.client.worker.buffers.take();
        write_answer(
            &mut out,
            &response,
            &id,
            &How { is_http10: false, is_head: false, keeps: false, alt_svc: None },
            &self.date(),
        );
        let fate = self.say(out, false).await;
        record.said(response.body().len(), fate != Fate::Cut);
        fate
    }

    async fn answer(&mut self, request: &Request<'_>) -> Fate {
        let client = self.client.clone();
        let mut id = RequestId::of(&request.fields, client.peer.trusted);
        let mut record = Record::begin(client.clone(), Some(request), &id);
        let (mut judged, mut began) = (judge(&client, request, &id), record.began);
        let failure = loop {
            break match judged {
                Ok(Verdict::Forward { entry, target }) => {
                    enter_route(&mut record, &entry, request, &mut id);
                    let mut run = PolicyRun::start(&client, request, (&entry, &target), &id);
                    let unanswered = 'forward: {
                        if let Some(run) = &mut run
                            && let Err(unanswered) = apart(|| self.request_phase(run, &mut record, request)).await
                        {
                            break 'forward unanswered;
                        }
                        let forwarded = pin!(self.forward(
                            &mut record,
                            request,
                            (&entry, &target),
                            (&id, began),
                            run.as_deref_mut()
                        ))
                        .await;
                        match forwarded {
                            Ok(fate) => return fate,
                            Err(unanswered) => unanswered,
                        }
                    };
                    match (&mut run, unanswered) {
                        (Some(run), _) => {
                            if let Some(rerouted) = run.take_reroute() {
                                (judged, began) = (rerouted, Instant::now());
                                continue;
                            }
                            return apart(|| self.policy_reply(run, &mut record, (request, &id), unanswered)).await;
                        }
                        (None, Unanswered::Failed(failure)) => failure,
                        (None, _) => return Fate::Cut,
                    }
                }
                Ok(Verdict::Answer(response)) => {
                    return apart(|| self.own(&mut record, request, &response, &id, true)).await;
                }
                Err(failure) => failure,
            };
        };
        record.failed(failure);
        let response = failure_reply(failure, request, &id);
        apart(|| self.own(&mut record, request, &response, &id, !failure.closes())).await
    }

    /// Gives an answer of our own. The connection goes on if it `may` and the request is wholly read.
    pub(super) async fn own(
        &mut self,
        record: &mut Record,
        request: &Request<'_>,
        response: &Response<Bytes>,
        id: &RequestId,
        may: bool,
    ) -> Fate {
        record.status = Some(response.status().as_u16());
        let is_http10 = request.is_http10();
        let keeps = may && self.keeps(request) && self.has_body(request);
        let mut out = std::mem::take(&mut self.unsaid);
        let alt_svc = self.client.local_alt_svc(response);
        write_answer(
            &mut out,
            response,
            id,
            &How { is_http10, is_head: request.is_head(), keeps, alt_svc },
            &self.date(),
        );
        let fate = self.say(out, keeps).await;
        record.said(if request.is_head() { 0 } else { response.body().len() }, fate != Fate::Cut);
        fate
    }

    /// Whether both sides would use the connection again.
    fn keeps(&self, request: &Request<'_>) -> bool {
        if self.client.activity.is_draining() {
            self.client.worker.asked_last.set(Some(Instant::now()));
            return false;
        }
        request.fields.keeps(request.is_http10())
    }

    /// Whether the client has said that nothing follows this head, and nothing has. In a drain it is waited for all the same:
    /// the network may end with the process, before the response has arrived.
    fn is_last(&self, request: &Request<'_>) -> bool {
        let says_so = request.framing.is_empty() && !request.fields.keeps(request.is_http10());
        says_so && self.input.is_empty() && !self.client.activity.is_draining()
    }

    /// Whether the request's body has already come. It is dropped then.
    fn has_body(&mut self, request: &Request<'_>) -> bool {
        let mut body = self.unread.take().unwrap_or_else(|| Decoder::new(request.framing));
        loop {
            match body.step(&mut self.input) {
                Ok(Step::Content(bytes)) => {
                    self.input.advance(bytes);
                    body.took(bytes);
                }
                Ok(Step::End) => return true,
                Ok(Step::More) | Err(_) => return false,
            }
        }
    }

    async fn say(&mut self, mut out: BytesMut, keeps: bool) -> Fate {
        self.client.activity.ends.set(!keeps);
        let said = async {
            self.stream.write_all_buf(&mut out).await?;
            self.stream.flush().await
        };
        let said = tokio::select! {
            said = said => said.is_ok(),
            () = self.client.activity.expired() => false,
        };
        self.client.worker.buffers.give(out);
        match (said, keeps) {
            (false, _) => Fate::Cut,
            (true, true) => Fate::Keep,
            (true, false) => Fate::Close,
        }
    }

    fn date(&self) -> String {
        self.client.worker.date.borrow().clone()
    }

    /// Has an upstream answer.
    ///
    /// # Errors
    ///
    /// If none did; the client has been told nothing yet.
    async fn forward(
        &mut self,
        record: &mut Record,
        request: &Request<'_>,
        (entry, target): (&Entry, &Target),
        (id, began): (&RequestId, Instant),
        run: Option<&mut PolicyRun<'_>>,
    ) -> Result<Fate, Unanswered> {
        let client = self.client.clone();
        let upgrade = upgrade_wanted(request);
        let mut outgoing = Outgoing::new(&client, request, target, id, upgrade, record.trace.as_ref(), began);
        if let Some(run) = &run {
            run.edit_request(&mut outgoing);
        }
        let mut downlink = Downlink::new(self, request);
        let answered = {
            // Until the head is there, the upstream's timeouts are the client's as well.
            let _waiting = client.activity.wait();
            pin!(send(&client.worker, &outgoing, entry, &mut downlink, record.note.as_deref_mut())).await
        };
        let (body, mut out) = (downlink.body, downlink.output);
        record.received = body.content();
        let begun = answered.and_then(|answered| {
            record.answered(answered.place);
            let blamed = answered.place;
            let begun = self.begin(record, request, (id, upgrade), answered, &mut out, run);
            begun.inspect_err(|unanswered| unanswered.report(&client.worker, entry, blamed))
        });
        match begun {
            Ok(Begun::Whole(keeps)) => {
                let fate = pin!(self.send(record, out, keeps)).await;
                Ok(if fate == Fate::Close && self.is_last(request) { Fate::Done } else { fate })
            }
            // Boxed: it is larger, and rarer.
            Ok(Begun::Relay(relay, keeps)) => {
                Ok(apart(|| self.relay(record, request, *relay, (body, out), keeps)).await)
            }
            Ok(Begun::Tunnel(answered)) => Ok(apart(|| self.change(record, request, answered, (body, out))).await),
            Err(unanswered) => {
                // The answer that follows goes on where this ended, on both sides.
                (self.unread, self.unsaid) = (Some(body), out);
                Err(unanswered)
            }
        }
    }

    /// Reads the upstream's head and begins the response with it.
    fn begin(
        &mut self,
        record: &mut Record,
        request: &Request<'_>,
        (id, upgrade): (&RequestId, Option<&[u8]>),
        mut answered: Answered,
        out: &mut BytesMut,
        mut run: Option<&mut PolicyRun<'_>>,
    ) -> Result<Begun, Unanswered> {
        let worker = &self.client.worker;
        if out.capacity() == 0 {
            *out = worker.buffers.take();
        }
        let Final { mut response, framing, reusable } = match answered.read(request.is_head()) {
            Ok(head) => head,
            Err(_) => {
                answered.repair()?;
                answered.read_again(request.is_head())?
            }
        };
        // To a protocol that nobody asked for nothing more can be made of it.
        if response.status == 101 && !upgrade.is_some_and(|asked| changes_to(&response, asked)) {
            let why = "the status 101 names no protocol that the client asked for";
            return Err(Failure::InvalidResponse { why }.into());
        }
        let edited = match &mut run {
            Some(run) => run.on_response(&mut response, framing, &answered),
            None => Some(framing),
        };
        let Some(edited) = edited else {
            answered.discard(worker, framing, reusable);
            return Err(Unanswered::Intercepted);
        };
        if response.status == 101 {
            record.status = Some(101);
            write_interim(out, &response, Some(id));
            answered.connection.input.advance(answered.head);
            return Ok(Begun::Tunnel(answered));
        }
        let is_http10 = request.is_http10();
        let status = response.status;
        let towards = client_framing(edited, is_http10);
        // Who ends the connection with its answer wants no more. A stream of HTTP/2 always ends: that says nothing.
        let listens = reusable || matches!(answered.connection.stream, UpstreamStream::Http2(_));
        let keeps = if listens && answered.upload.has_rest(Some(status)) {
            // Many clients stop sending once they are told that nothing can follow. So they are not, even in a drain.
            // That is seen to when they have sent the rest.
            request.fields.keeps(is_http10)
        } else {
            answered.upload.is_complete() && self.keeps(request)
        };
        let keeps = keeps && towards != Framing::UntilClose;
        self.client.announce_http3(&mut response);
        let date = worker.date.borrow();
        Incoming { response: &response, id, framing: towards, is_http10, keeps, date: &date }.write(out);
        record.status = Some(status);
        let Some(bytes) = answered.whole(edited) else {
            answered.connection.input.advance(answered.head);
            let mut relay = Box::new(Relay::new(answered, framing, towards, reusable));
            relay.transformed = run.and_then(PolicyRun::take_transform);
            return Ok(Begun::Relay(relay, keeps));
        };
        let Answered { mut connection, upload, head, answered: at, .. } = answered;
        out.extend_from_slice(&connection.input[head..head + bytes]);
        consume(&mut connection.input, head + bytes);
        (record.sent, record.ended) = (bytes as u64, Some(at));
        worker.release(connection, reusable && upload.is_complete());
        Ok(Begun::Whole(keeps))
    }

    /// Sends a whole response. It counts as sent as far as it could be.
    async fn send(&mut self, record: &mut Record, mut out: BytesMut, keeps: bool) -> Fate {
        let activity = self.client.activity.clone();
        activity.ends.set(!keeps);
        let stream = &mut self.stream;
        let sent = poll_fn(|context| {
            let polled = poll_send(stream, context, &mut out);
            if polled.is_ready() {
                return polled.map_err(|_| Broken::Client);
            }
            record.ended = None;
            activity.poll_expired(context).map(|()| Err(Broken::Stuck))
        })
        .await;
        record.end = sent.map_or_else(End::from, |()| End::Whole);
        record.sent = record.sent.saturating_sub(out.len() as u64);
        self.client.worker.buffers.give(out);
        match sent {
            Err(_) => Fate::Cut,
            Ok(()) if keeps => Fate::Keep,
            Ok(()) => Fate::Close,
        }
    }

    /// Passes on the rest of both bodies.
    async fn relay(
        &mut self,
        record: &mut Record,
        request: &Request<'_>,
        mut relay: Relay,
        (body, out): (Decoder, BytesMut),
        keeps: bool,
    ) -> Fate {
        let worker = self.client.worker.clone();
        let activity = self.client.activity.clone();
        // However it breaks off then, by a panic even: an orderly end would pass for that of the response.
        activity.resets.set(relay.ends_by_close());
        let mut downlink = Downlink::resume(self, request, body, out);
        // A small response is passed on as soon as its head is there.
        record.ended = Some(relay.began);
        let ended = poll_fn(|context| {
            let polled = relay.poll(context, &worker.buffers, &mut downlink);
            if polled.is_ready() {
                return polled;
            }
            record.ended = None;
            relay.connection.gather(context);
            // A body that has stopped moving, on either side.
            if activity.poll_expired(context).is_ready() || relay.connection.activity.poll_expired(context).is_ready() {
                return std::task::Poll::Ready(Err(Broken::Stuck));
            }
            polled
        })
        .await;
        (record.received, record.sent) = (downlink.body.content(), relay.sent());
        record.end = ended.map_or_else(End::from, |()| End::Whole);
        if let Err(Broken::Invalid(malformed)) = ended {
            record.invalid_body(malformed);
        }
        if record.end == End::Stuck && relay.is_untaken(&downlink) && Crowd::of(&worker) != Crowd::Few {
            // The system would keep what it holds for a client that reads no more, for minutes. Among few clients that
            // is much for each, and may be on its way to one that only reads slowly.
            activity.resets.set(true);
        }
        worker.buffers.give(std::mem::take(&mut downlink.output));
        if ended.is_ok() {
            activity.resets.set(false);
            // The time of an exchange is that of its response.
            record.ended.get_or_insert_with(Instant::now);
            relay.rest(record.status, &mut downlink).await;
            record.received = downlink.body.content();
        }
        let is_read = downlink.body.is_end();
        relay.release(&worker);
        match ended {
            Err(_) => Fate::Cut,
            // What is left of a body must never pass for a request.
            Ok(()) if keeps && is_read => Fate::Keep,
            Ok(()) => Fate::Close,
        }
    }

    /// Changes the protocol, for as long as the connection lasts.
    async fn change(
        &mut self,
        record: &mut Record,
        request: &Request<'_>,
        mut answered: Answered,
        (body, out): (Decoder, BytesMut),
    ) -> Fate {
        if !request.framing.is_empty() && !self.finish_upload(record, request, &mut answered, body).await {
            return Fate::Cut;
        }
        if self.say(out, true).await == Fate::Keep {
            record.end = End::Whole;
            let client = self.client.clone();
            tunnel(&client, &mut self.stream, &mut self.input, answered.connection).await;
            client.activity.enter(Phase::Untimed);
        }
        Fate::Cut
    }

    /// Sends the rest of a body that the upstream has not waited for. Returns whether all of it was sent.
    async fn finish_upload(
        &mut self,
        record: &mut Record,
        request: &Request<'_>,
        answered: &mut Answered,
        body: Decoder,
    ) -> bool {
        let activity = self.client.activity.clone();
        let mut downlink = Downlink::resume(self, request, body, BytesMut::new());
        poll_fn(|context| {
            if answered.upload.poll(context, &mut downlink, &mut answered.connection.stream).is_ready()
                || downlink.is_lost
            {
                return std::task::Poll::Ready(());
            }
            activity.poll_expired(context)
        })
        .await;
        record.received = downlink.body.content();
        answered.upload.is_complete()
    }
}

/// What a response head leads to.
enum Begun {
    /// A response of which all is there and put down to be sent, and whether the connection goes on after it.
    Whole(bool),
    /// A body, and whether the connection goes on after it.
    Relay(Box<Relay>, bool),
    /// Another protocol.
    Tunnel(Answered),
}

/// Whether a response changes to one of the protocols that were asked for, and to no other (RFC 9110 §7.8).
fn changes_to(response: &codec::Response<'_>, asked: &[u8]) -> bool {
    let mut chosen = response.fields.of_kind(Kind::Upgrade).flat_map(items).peekable();
    chosen.peek().is_some() && chosen.all(|chosen| items(asked).any(|asked| asked.eq_ignore_ascii_case(chosen)))
}

/// How an answer is written.
struct How<'a> {
    is_http10: bool,
    is_head: bool,
    keeps: bool,
    alt_svc: Option<&'a HeaderValue>,
}

/// Appends an answer of our own; for HEAD with the length of the body that it leaves out.
fn write_answer(out: &mut BytesMut, response: &Response<Bytes>, id: &RequestId, how: &How<'_>, date: &str) {
    write_status(out, how.is_http10, response.status().as_u16(), b"");
    for (name, value) in response.headers() {
        write_field(out, name.as_str(), value.as_bytes());
    }
    if let Some(value) = how.alt_svc {
        write_field(out, "alt-svc", value.as_bytes());
    }
    write_field(out, "date", date.as_bytes());
    id.write(out);
    write_connection(out, how.is_http10, how.keeps);
    if !matches!(response.status().as_u16(), 204 | 304) {
        write_number(out, "content-length", response.body().len() as u64);
    }
    out.extend_from_slice(b"\r\n");
    if !how.is_head {
        out.extend_from_slice(response.body());
    }
}

/// The bytes of an answer to whoever has asked nothing yet.
pub(super) fn unasked(failure: Failure) -> BytesMut {
    let (id, mut out) = (RequestId::new(), BytesMut::new());
    let response = local_reply::failure(failure, Form::Text, &id);
    let date = httpdate::fmt_http_date(std::time::SystemTime::now());
    write_answer(
        &mut out,
        &response,
        &id,
        &How { is_http10: false, is_head: false, keeps: false, alt_svc: None },
        &date,
    );
    out
}

//! The request loop: routing, policies, forwarding and the response, for every HTTP version.
//!
//! Each version parses its request, implements [`Responder`] and calls [`serve`].

mod admission;
mod buffering;
mod read_ahead;
mod relay;
mod responder;
mod streamed;
#[cfg(test)]
mod window_test;

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Response;
use http::header::{ALT_SVC, CONTENT_TYPE};
use tokio::time::Instant;

use crate::codec::{self, Framing, Request};
use crate::forward::{Body, FinalHead, Outgoing, PendingResponse, Routed, SendError, send};
use crate::message::failure::Failure;
use crate::message::request_id::RequestId;
use crate::message::streaming;
use crate::net::buffer::consume;
use crate::pipeline::{
    PolicyRun, RouteAction, enter_route, failure_reply, has_route_changed, node_health, route_again, route_request,
    route_unknown_host,
};
use crate::router::Entry;
use crate::router::target::Target;
use crate::telemetry::access_log::End;
use crate::worker::client::{Client, boxed};
use crate::worker::request_record::{Observed, Record};
pub(super) use admission::NO_MEMORY;
use relay::{BodyKind, Relay};
pub(super) use responder::{Abort, LocalResponse, Responder, UpstreamResponse};

/// Serves one request, and returns how its response ended. `checked` is the result of the protocol's own validation.
pub(super) async fn serve<D: Responder>(
    client: &Rc<Client>,
    request: &Request<'_>,
    checked: Result<(), Failure>,
    downstream: &mut D,
) -> End {
    let mut observed = Observed::begin(client, request);
    let Observed { record, id, .. } = &mut observed;
    let version = Cell::new(client.worker.shared.routes.version());
    let mut body = Body::untouched(!request.framing.is_empty(), request.is_idempotent());

    let mut routed = checked.and_then(|()| route_request(client, request, id));
    let mut began = record.began;
    if matches!(routed, Err(Failure::UnknownHost)) {
        routed = boxed(|| route_unknown_host(client, request, id)).await;
    }

    let (reply, closes) = loop {
        let (entry, target) = match routed {
            Ok(RouteAction::Forward { entry, target }) => (entry, target),
            Ok(RouteAction::Respond(reply)) => break (reply, false),
            Err(failure) => {
                if let Some(reply) = node_health::reply(client, request, failure) {
                    record.is_traffic = false;
                    break (reply, false);
                }
                record.failed(failure);
                break (failure_reply(failure, request, id), failure.closes());
            }
        };
        enter_route(record, &entry, request, id);
        let mut run = PolicyRun::start(client, request, (&entry, &target), id);
        let mut exchange = Exchange { client, request, id, record, downstream: &mut *downstream };
        let has_changed = || has_route_changed(client, request, id, &entry, &version);
        let route = Routed { entry: &entry, has_changed: &has_changed };
        // Pinned in place: awaiting the future directly would copy it.
        let Err(unanswered) = pin!(exchange.forward((&route, &target), began, &mut body, run.as_deref_mut())).await
        else {
            return record.end;
        };
        routed = match (&mut run, unanswered) {
            (_, SendError::Rerouted) => {
                began = Instant::now();
                route_again(client, request, id, &entry, &version)
            }
            (Some(run), _) => {
                let Some(rerouted) = run.take_reroute() else {
                    return boxed(|| exchange.send_policy_reply(run, unanswered)).await;
                };
                began = Instant::now();
                rerouted
            }
            (None, SendError::Failed(failure)) => Err(failure),
            (None, _) => return End::Left,
        };
    };

    let mut exchange = Exchange { client, request, id, record, downstream };
    boxed(|| exchange.send_local(reply, None, closes)).await
}

/// Runs a response or a tunnel until it ends, its client is banned, or its session is revoked.
fn while_admitted(
    client: &Client,
    request: &Request<'_>,
    run: Option<&PolicyRun<'_>>,
    stream: impl Future<Output = ()> + Unpin,
) -> impl Future<Output = ()> {
    client.until_banned(request, client.worker.shared.sessions.until_revoked(run.and_then(PolicyRun::login), stream))
}

struct Exchange<'a, D> {
    client: &'a Client,
    request: &'a Request<'a>,
    id: &'a RequestId,
    record: &'a mut Record,
    downstream: &'a mut D,
}

/// The work that remains after the response head is queued.
enum AfterHead {
    /// The whole response is queued.
    Flush,
    Relay(Box<Relay>),
    Tunnel(Box<PendingResponse>),
}

impl<D: Responder> Exchange<'_, D> {
    /// Runs the request phase, forwards the request and sends the upstream's response.
    ///
    /// # Errors
    ///
    /// If no final response has been sent to the client.
    async fn forward(
        &mut self,
        (routed, target): (&Routed<'_>, &Target),
        began: Instant,
        body: &mut Body,
        mut run: Option<&mut PolicyRun<'_>>,
    ) -> Result<(), SendError> {
        let client = self.client;
        let request = self.request;
        let body_rules = match &mut run {
            Some(run) => boxed(|| run.on_request(routed, self.record, self.downstream)).await?,
            None => None,
        };
        self.downstream.begin_forwarding(body_rules, &routed.entry.route);
        let fetched = match &mut run {
            Some(run) if run.is_cache_miss() => boxed(|| run.fetch(routed, self.record, self.downstream)).await?,
            _ => None,
        };

        let upgrade = self.downstream.upgrade(request);
        let trace = self.record.trace.as_ref();
        let mut outgoing = Outgoing::new(client, request, target, self.id, upgrade, trace, began);
        if let Some(run) = &run {
            run.edit_request(&mut outgoing);
            self.id = run.response_id(self.id);
        }

        let _upload = if admission::is_large(request.framing) {
            Some(boxed(|| admission::admit_upload(client, self.downstream)).await?)
        } else {
            None
        };

        // The dispatch listener has no slow clients, and no route that could switch buffering off.
        if !request.framing.is_empty()
            && !client.is_dispatch()
            && let Some(plan) = buffering::plan(self.downstream, &mut outgoing, routed)?
        {
            boxed(|| buffering::read(client, self.downstream, &mut self.record.received, plan, &mut outgoing, routed))
                .await?;
        }

        let answered = if let Some(answered) = fetched {
            Ok(*answered)
        } else {
            // Until the response head arrives, only the upstream's timeouts apply.
            let _waiting = client.activity.wait();
            pin!(send(&client.worker, &outgoing, routed, self.downstream, body, &mut self.record.note)).await
        };
        self.record.received = self.downstream.received();
        let mut answered = answered?;
        if admission::delays_response(request) {
            boxed(|| admission::admit_response(client, self.downstream, &mut answered)).await?;
        }
        let place = answered.place;
        self.record.answered(place);
        self.record.received_response(answered.instance(), answered.answered);

        // The rare cases are boxed to keep this future small.
        match self
            .respond(answered, routed, run.as_deref_mut())
            .inspect_err(|unanswered| unanswered.report(&client.worker, routed.entry, place))?
        {
            AfterHead::Flush => poll_fn(|context| self.poll_flush(context)).await,
            AfterHead::Relay(relay) => self.run_relay(relay, routed.entry, run.as_deref()).await,
            AfterHead::Tunnel(answered) => self.run_tunnel(answered, routed.entry, run.as_deref()).await,
        }
        Ok(())
    }

    #[inline(always)]
    fn run_relay(&mut self, relay: Box<Relay>, entry: &Entry, run: Option<&PolicyRun<'_>>) -> impl Future<Output = ()> {
        let relaying = boxed(|| relay.run(self.client, entry, self.record, self.downstream));
        while_admitted(self.client, self.request, run, relaying)
    }

    #[inline(always)]
    fn run_tunnel(
        &mut self,
        answered: Box<PendingResponse>,
        entry: &Entry,
        run: Option<&PolicyRun<'_>>,
    ) -> impl Future<Output = ()> {
        let closes_idle = !*entry.route.settings().keep_websockets;
        let tunnel = boxed(|| self.downstream.tunnel(self.client, self.record, *answered, closes_idle));
        while_admitted(self.client, self.request, run, tunnel)
    }

    /// Parses the upstream's response head, runs the response phase, and queues the head with a small body.
    #[inline(always)]
    fn respond(
        &mut self,
        mut answered: PendingResponse,
        routed: &Routed<'_>,
        mut run: Option<&mut PolicyRun<'_>>,
    ) -> Result<AfterHead, SendError> {
        let worker = &self.client.worker;
        let is_head = self.request.is_head();
        let ends_with_head = D::HAS_END_STREAM && answered.ends_with_head();
        let FinalHead { mut response, framing, reusable } = match answered.read(is_head) {
            Ok(head) => head,
            Err(_) => {
                answered.repair_or_report(routed.entry, is_head)?;
                answered.read_again(is_head)?
            }
        };

        let is_upgrade = self.downstream.check_upgrade(&response)?;
        self.record.record_response(routed.entry, self.request, &response, answered.answered);
        let framing = if ends_with_head { Framing::None } else { framing };
        self.client.drop_alt_svc(&mut response);
        let edited = match &mut run {
            Some(run) => run.on_response(&mut response, framing, &answered, self.record),
            None => Some(framing),
        };
        let Some(edited) = edited else {
            answered.discard(worker, framing, reusable);
            return Err(SendError::Intercepted);
        };

        if is_upgrade {
            let status = self.downstream.send_upgrade(self.client, response, self.id);
            self.record.status = Some(status.map_err(|_| SendError::Gone)?);
            consume(&mut answered.connection.input, answered.head);
            return Ok(AfterHead::Tunnel(Box::new(answered)));
        }

        self.client.announce_http3(&mut response);
        self.record.status = Some(response.status);
        let whole = answered.complete_body_bytes(edited);
        let body_bytes = whole.or(ends_with_head.then_some(0));
        let sent = self.queue_response(&response, &answered, edited, body_bytes, reusable);

        let Some(bytes) = whole else {
            let kind = BodyKind::of(&response, framing);
            consume(&mut answered.connection.input, answered.head);
            sent?;
            let transformed = run.and_then(PolicyRun::take_transform);
            return Ok(AfterHead::Relay(Box::new(Relay::new(answered, kind, transformed, reusable, ends_with_head))));
        };
        consume(&mut answered.connection.input, answered.head + bytes);
        self.record.ended = Some(answered.answered);
        worker.release(answered.connection, reusable && answered.upload.is_complete());
        sent?;
        self.record.sent = bytes as u64;
        Ok(AfterHead::Flush)
    }

    /// Queues the response head. `body_bytes` is set if the whole body has arrived, which is then queued too.
    #[inline(always)]
    fn queue_response(
        &mut self,
        head: &codec::Response<'_>,
        answered: &PendingResponse,
        framing: Framing,
        body_bytes: Option<usize>,
        reusable: bool,
    ) -> Result<(), SendError> {
        let sent = self.downstream.send_response(UpstreamResponse {
            head,
            id: self.id,
            date: &self.client.worker.date.borrow(),
            framing,
            body: body_bytes.map(|bytes| &answered.connection.input[answered.head..][..bytes]),
            upstream: answered,
            reusable,
        });
        sent.map_err(|_| SendError::Gone)
    }

    /// Sends the local reply to a request without an upstream response, on a route with policies.
    async fn send_policy_reply(&mut self, run: &mut PolicyRun<'_>, unanswered: SendError) -> End {
        self.id = run.response_id(self.id);
        let closes = matches!(unanswered, SendError::Failed(failure) if failure.closes());
        let mut reply = run.local_reply(unanswered, self.record, self.downstream).await;

        let mut _reservation = None;
        if reply.is_some() && run.streamed_body().is_some_and(|body| admission::is_large(body.source_framing())) {
            match admission::admit_local(self.client, self.request, self.downstream).await {
                Ok(reservation) => _reservation = Some(reservation),
                Err(refused) => {
                    run.take_streamed_body();
                    reply = run.local_reply(refused, self.record, self.downstream).await;
                }
            }
        }

        match reply {
            Some(reply) => self.send_local(reply, Some(run), closes).await,
            None => End::Left,
        }
    }

    async fn send_local(
        &mut self,
        mut response: Response<Bytes>,
        mut run: Option<&mut PolicyRun<'_>>,
        closes: bool,
    ) -> End {
        let body = run.as_mut().and_then(|run| run.take_streamed_body());
        if let Some(value) = self.client.local_alt_svc(&response) {
            response.headers_mut().insert(ALT_SVC, value.clone());
        }

        let content_type = response.headers().get(CONTENT_TYPE);
        if content_type.is_some_and(|it| streaming::starts_with_any(it.as_bytes(), &streaming::AUDIO_AND_VIDEO)) {
            self.client.activity.allow_player_pauses();
        }

        let is_head = self.request.is_head();
        let bytes = if is_head { 0 } else { response.body().len() };
        self.record.status = Some(response.status().as_u16());
        self.record.responded = body.is_some().then(Instant::now);

        let date = &self.client.worker.date;
        let streamed = body.as_ref().map(|body| body.framing());
        let sent = self.downstream.send_local(LocalResponse {
            response,
            id: self.id,
            date: &date.borrow(),
            is_head,
            closes,
            streamed,
        });

        match (sent, body.filter(|_| !is_head)) {
            (Ok(()), Some(body)) => {
                let sending = boxed(|| streamed::send(body, self.client, self.record, self.downstream));
                while_admitted(self.client, self.request, run.as_deref(), sending).await;
            }
            (Ok(()), None) => {
                self.record.sent = bytes as u64;
                poll_fn(|context| self.poll_flush(context)).await;
            }
            (Err(_), _) => {}
        }
        self.record.end
    }

    /// Writes a response that is queued whole, and records how that ended.
    #[inline(always)]
    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let abort = match self.downstream.poll_flush(context) {
            Poll::Ready(Ok(())) => {
                self.record.end = End::Whole;
                return Poll::Ready(());
            }
            Poll::Ready(Err(abort)) => abort,
            Poll::Pending => {
                self.record.responded.get_or_insert_with(Instant::now);
                self.record.ended = None;
                ready!(self.downstream.poll_aborted(context))
            }
        };
        self.record.end = abort.into();
        self.record.sent = self.record.sent.saturating_sub(self.downstream.unsent() as u64);
        Poll::Ready(())
    }
}

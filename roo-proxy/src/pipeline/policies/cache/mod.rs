//! A shared cache (RFC 9111). It is the last policy, so every guard runs before a hit, and a hit wakes no service.
//!
//! It stores the upstream's response as it was before the response phase, which then runs for each client.
//!
//! | module | job |
//! |---|---|
//! | [`request`] | which requests may use the cache, and their key |
//! | [`lookup`] | finds a response, or waits for another request's fetch |
//! | [`miss`] | what becomes of the upstream's response, by the rules in [`freshness`] |
//! | [`body`] | reads a body into the cache at the upstream's pace, while clients read it at theirs |
//! | [`reply`] | conditional and range requests |
//! | [`refresh`] | `stale-while-revalidate` |
//! | [`codings`] | keeps what `compress` has computed |

mod body;
mod codings;
mod freshness;
mod lookup;
mod miss;
mod refresh;
mod reply;
mod request;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use http::{HeaderName, HeaderValue};

pub(in crate::pipeline) use self::codings::reuse_coding;
use self::miss::{Miss, Received, Sent};
use self::reply::{Conditions, Content};
use super::{Decision, Policy};
use crate::codec::{Framing, Response};
use crate::fields::keys;
use crate::forward::PendingResponse;
use crate::message::cache_status::CacheStatus;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::pipeline::response::ResponseHead;
use crate::router::Entry;
use crate::worker::cache::{Head, Phase, Stored};
use crate::worker::request_record::Record;

const CACHE_STATUS: HeaderName = HeaderName::from_static("cache-status");

/// The headers that name a response's tags. Clients do not get them.
const TAG_HEADERS: [HeaderName; 2] = [HeaderName::from_static("cache-tag"), HeaderName::from_static("surrogate-key")];

struct Cache(Arc<Settings>);

struct Settings {
    ttl: Option<Duration>,
    stale: Duration,
    body_bytes_max: usize,
    ignored_cookies: Vec<String>,
    /// Request headers by which the route itself makes requests differ.
    keyed_headers: Vec<HeaderName>,
    has_login: bool,
}

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let route = &entry.route;
    route.has_cache().then(|| {
        Box::new(Cache(Arc::new(Settings {
            ttl: route.get(keys::CACHE_TTL),
            stale: route.get(keys::CACHE_STALE),
            body_bytes_max: route.get(keys::CACHE_MAX_BODY).min(1 << 30) as usize,
            ignored_cookies: route.get(keys::CACHE_IGNORE_COOKIES),
            keyed_headers: request::keyed_headers(route),
            has_login: route.settings().auth.is_some() || route.has(keys::OIDC) || !route.auth_services().is_empty(),
        }))) as _
    })
}

impl Policy for Cache {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        explainer
            .effect("cache", "answers GET and HEAD from the cache, if it has a response that the client may share");
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let mut future = Box::pin(lookup::run(&self.0, context));
        match future.as_mut().now_or_never() {
            Some(Ok(())) => Decision::Continue,
            Some(Err(reply)) => Decision::Reply(reply),
            None => Decision::Wait(future),
        }
    }

    fn on_response(&self, context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        if let Some(state) = &context.cache {
            response.headers.append(CACHE_STATUS, HeaderValue::from_static(state.status.header()));
        }
    }
}

/// The cache's part of one request that has passed the guards.
pub(in crate::pipeline) struct State {
    status: CacheStatus,
    conditions: Conditions,
    /// The response that the reply is made from.
    pub(in crate::pipeline) served: Option<Arc<Head>>,
    next: Next,
}

/// What is left to do.
enum Next {
    Nothing,
    /// Examine the upstream's response.
    Receive(Box<Miss>),
    /// Read its body.
    Fill(Box<body::Fill>),
    /// Fetch in the background.
    Refresh(Box<Miss>),
}

impl State {
    fn new(status: CacheStatus, conditions: Conditions, next: Next) -> Box<State> {
        Box::new(State { status, conditions, served: None, next })
    }

    /// Whether the reply was fetched for another request.
    pub(in crate::pipeline) fn is_hit(&self) -> bool {
        self.status.is_hit()
    }

    fn reply(&mut self, context: &mut RequestContext<'_>, head: Arc<Head>, content: Content) -> LocalReply {
        let reply = reply::build(context, &head, content, &self.conditions, self.status.is_hit());
        self.served = Some(head);
        reply
    }

    fn reply_stored(&mut self, context: &mut RequestContext<'_>, stored: Stored) -> LocalReply {
        self.reply(context, stored.head, Content::Whole(stored.body))
    }
}

/// What the cache does with an upstream's response.
pub(in crate::pipeline) enum Verdict {
    /// It goes to the client as without a cache.
    Pass,
    /// It is discarded for this reply.
    Reply(LocalReply),
    /// The cache reads the body: continue with [`fill`].
    Fill,
}

/// The hook for an upstream's response, before the response phase.
pub(in crate::pipeline) fn on_upstream_response(
    context: &mut RequestContext<'_>,
    (response, framing): (&mut Response<'_>, Framing),
    answered: &PendingResponse,
    record: &mut Record,
) -> Verdict {
    let Some(mut state) = context.cache.take() else { return Verdict::Pass };
    let (client, request, target, entry) = (context.client, context.request, context.target, context.entry);
    let cache = &client.worker.shared.cache;
    if response.status < 400 && !matches!(request.method, "GET" | "HEAD" | "OPTIONS" | "TRACE") {
        cache.invalidate(target.host.as_str(), &request.path);
    }
    let mut verdict = Verdict::Pass;
    if let Next::Receive(miss) = std::mem::replace(&mut state.next, Next::Nothing) {
        let sent = Sent { worker: &client.worker, entry, target, request, edits: &context.edits.headers };
        let (status, received) = miss.receive(&sent, response, framing, answered);
        state.status = status;
        match received {
            Received::Pass => {}
            Received::Stored(stored) => {
                let mut reply = state.reply_stored(context, stored);
                reply.reason = (status == CacheStatus::StaleIfError).then_some("upstream-status");
                verdict = Verdict::Reply(reply);
            }
            Received::Body(fill) => (state.next, verdict) = (Next::Fill(fill), Verdict::Fill),
        }
    }
    if matches!(verdict, Verdict::Pass) {
        response.fields.retain(|field| !TAG_HEADERS.iter().any(|name| field.name.eq_ignore_ascii_case(name.as_ref())));
    }
    record.cached(state.status);
    context.cache = Some(state);
    verdict
}

/// Takes over the upstream's connection after [`Verdict::Fill`], and returns the reply for the client.
pub(in crate::pipeline) fn fill(
    context: &mut RequestContext<'_>,
    answered: PendingResponse,
    (framing, reusable): (Framing, bool),
    record: &Record,
) -> Option<LocalReply> {
    let (client, entry) = record.owners()?;
    let mut state = context.cache.take()?;
    let Next::Fill(fill) = std::mem::replace(&mut state.next, Next::Nothing) else { return None };
    let source = body::Source::new(client.worker.clone(), entry, answered, framing, reusable);
    let (head, content) = fill.start(source);
    let reply = state.reply(context, head, content);
    context.cache = Some(state);
    Some(reply)
}

/// The hook for a reply of Roo's own. An expired response replaces one that reports a failed upstream.
pub(in crate::pipeline) fn on_local_reply(
    context: &mut RequestContext<'_>,
    reply: &mut LocalReply,
    record: &mut Record,
) {
    let Some(mut state) = context.cache.take() else { return };
    match std::mem::replace(&mut state.next, Next::Nothing) {
        Next::Receive(miss) => {
            let stale = miss.stale_if_error(&context.client.worker.shared.cache);
            if let Some(stale) = stale.filter(|_| reply.response.status().is_server_error()) {
                state.status = CacheStatus::StaleIfError;
                // The reason stays, for the log and the metrics.
                reply.response = state.reply_stored(context, stale).response;
            }
            miss.fetch.end(Phase::Failed);
        }
        Next::Refresh(miss) => refresh::spawn(context, record, *miss),
        Next::Nothing | Next::Fill(_) => {}
    }
    record.cached(state.status);
    context.cache = Some(state);
}

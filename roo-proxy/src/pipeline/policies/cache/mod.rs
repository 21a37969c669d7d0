//! A shared cache (RFC 9111). Every guard runs before it. Only `max_in_flight` and the waking of a service come after it,
//! so a hit needs neither.
//!
//! It stores the upstream's response as it was before the response phase, which then runs for each client. [`Phase`] is
//! the state of one request, and the lookup leads to any of its variants.
//!
//! | module | job |
//! |---|---|
//! | [`settings`] | what the route says about caching |
//! | [`request`] | which requests may use the cache, and their key |
//! | [`lookup`] | finds a response, or waits for a fetch that is in flight |
//! | [`version`] | whether a response is from the version of the application that runs now |
//! | [`mod@fetch`] | sends a miss to the upstream, in a task that no client owns |
//! | [`miss`] | what becomes of the upstream's response, by the rules in [`freshness`] |
//! | [`body`] | reads a body into the cache at the upstream's pace, while clients read it at theirs |
//! | [`reply`] | conditional and range requests |
//! | [`copies`] | keeps what `compress` has computed |

mod body;
pub(in crate::pipeline) mod copies;
mod fetch;
mod freshness;
mod lookup;
mod miss;
mod reply;
mod request;
mod settings;
mod version;

use std::sync::Arc;

use http::header::{CONTENT_LOCATION, LOCATION};
use http::{HeaderName, HeaderValue};
use tokio::sync::watch;
use tokio::time::Instant;

pub(in crate::pipeline) use self::fetch::{Fetched, fetch};
use self::miss::Miss;
use self::settings::Settings;
use super::{Decision, Policy};
use crate::codec::Response;
use crate::message::cache_status::CacheStatus;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::pipeline::response::ResponseHead;
use crate::router::Entry;
use crate::worker::cache::{Head, Progress};
use crate::worker::request_record::Record;

const CACHE_STATUS: HeaderName = HeaderName::from_static("cache-status");

/// The headers that name a response's tags. Clients do not get them.
const TAG_HEADERS: [HeaderName; 2] = [HeaderName::from_static("cache-tag"), HeaderName::from_static("surrogate-key")];

/// Of a header's or cookie's name in `Cache-Status`.
const NAME_BYTES_MAX: usize = 64;

/// The cache's part of one request that has passed the guards.
pub(in crate::pipeline) struct State<'a> {
    phase: Phase,
    status: CacheStatus,
    /// The header or cookie that restricts what the request may share.
    name: &'a [u8],
}

enum Phase {
    /// The request waits for another request's fetch. It ends in `Reply`, or else repeats the lookup.
    Wait(Box<Miss>, watch::Receiver<Progress>),
    /// The request begins a [`mod@fetch`] once `max_in_flight` admits it and the service is awake. It ends in `Reply` or `Pass`.
    Miss(Box<Miss>),
    /// The reply is made from this response.
    Reply(Arc<Head>),
    /// The client gets the upstream's response or Roo's error, and nothing is stored from it.
    Pass,
}

impl State<'_> {
    /// Whether the reply was fetched for another request.
    pub(in crate::pipeline) fn is_hit(&self) -> bool {
        self.status.is_hit()
    }

    pub(in crate::pipeline) fn is_miss(&self) -> bool {
        matches!(self.phase, Phase::Miss(_))
    }

    /// When a miss stops waiting, and gets the expired response.
    pub(in crate::pipeline) fn deadline(&self) -> Option<Instant> {
        let Phase::Miss(miss) = &self.phase else { return None };
        miss.deadline()
    }

    fn take_phase(&mut self) -> Phase {
        std::mem::replace(&mut self.phase, Phase::Pass)
    }
}

fn enter(context: &mut RequestContext<'_>, phase: Phase, status: CacheStatus) {
    if let Some(state) = &mut context.cache {
        (state.phase, state.status) = (phase, status);
    }
}

struct Cache(Arc<Settings>);

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    entry.route.settings().cache.on().map(|cache| Box::new(Cache(Arc::new(Settings::of(entry, cache)))) as _)
}

impl Policy for Cache {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        explainer
            .effect("cache", "answers GET and HEAD from the cache, if it has a response that the client may share");
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        lookup::run(&self.0, context)
    }

    fn on_response(&self, context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        let Some(state) = &context.cache else { return };
        let mut value = HeaderValue::from_static(state.status.header());
        match state.status {
            CacheStatus::Header | CacheStatus::Cookie | CacheStatus::Credentials if !state.name.is_empty() => {
                let is_plain = |byte: &&u8| byte.is_ascii_graphic() && !b"\"\\".contains(byte);
                let name: Vec<u8> = state.name.iter().filter(is_plain).take(NAME_BYTES_MAX).copied().collect();
                value = [value.as_bytes(), b"; name=\"", &name, b"\""].concat().try_into().unwrap_or(value);
            }
            CacheStatus::Method if response.status < 400 && response.instance.is_some() => {
                self.invalidate(context, response)
            }
            _ => {}
        }
        response.headers.append(CACHE_STATUS, value);
    }
}

impl Cache {
    /// Drops the URLs that an unsafe method has changed (RFC 9111 §4.4). Earlier policies have made `Location` public.
    fn invalidate(&self, context: &RequestContext<'_>, response: &ResponseHead<'_>) {
        let (host, path) = (context.target.host.as_str(), &*context.request.path);
        if matches!(context.request.method, "OPTIONS" | "TRACE") {
            return;
        }
        let names = [LOCATION, CONTENT_LOCATION];
        let named = names.iter().filter_map(|name| resolve(response.header(name).next()?, host, path));
        for target in named.chain([path.to_owned()]) {
            let target = request::without_parameters(&target, &request::ignored_parameters(&self.0, &target));
            context.client.worker.shared.cache.invalidate(host, &target);
        }
    }
}

/// The path and query that `reference` names from the page at `base`. `None` if it is on another host.
fn resolve(reference: &[u8], host: &str, base: &str) -> Option<String> {
    let reference = std::str::from_utf8(reference).ok()?.split('#').next()?;
    let path = base.split('?').next()?;
    Some(match reference.split_once("//") {
        Some(("http:" | "https:" | "", rest)) => {
            let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
            let name = authority.rsplit_once(':').filter(|_| !authority.ends_with(']')).map_or(authority, |it| it.0);
            name.eq_ignore_ascii_case(host).then(|| format!("/{}", target.strip_prefix('/').unwrap_or(target)))?
        }
        _ if reference.starts_with('/') => reference.to_owned(),
        _ if reference.starts_with('?') => [path, reference].concat(),
        _ => [&path[..=path.rfind('/')?], reference.trim_start_matches("./")].concat(),
    })
}

/// The hook for an upstream's response that goes to the client, before the response phase.
pub(in crate::pipeline) fn on_upstream_response(state: &State<'_>, response: &mut Response<'_>, record: &mut Record) {
    response.fields.retain(|field| !TAG_HEADERS.iter().any(|name| field.name.eq_ignore_ascii_case(name.as_ref())));
    record.cached(state.status);
}

/// The hook for a reply of Roo's own. An expired response replaces the refusal of a miss. Returns the response that the
/// reply is made from.
pub(in crate::pipeline) fn on_local_reply(
    context: &mut RequestContext<'_>,
    reply: &mut LocalReply,
    record: &mut Record,
) -> Option<Arc<Head>> {
    if context.cache.as_ref()?.is_miss()
        && let Phase::Miss(miss) = context.cache.as_mut()?.take_phase()
    {
        if let Some(fallback) = miss.fallback.as_ref().filter(|_| reply.response.status().is_server_error())
            && let Some(stale) = fallback.reply(context, reply.reason)
        {
            *reply = stale;
        }
        miss.fetch.fail();
    }
    let state = context.cache.as_mut()?;
    record.cached(state.status);
    if let Phase::Reply(head) = state.take_phase() { Some(head) } else { None }
}

//! `rate_limit`: refuses requests above a rate with 429 and `Retry-After`.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use http::StatusCode;
use http::header::RETRY_AFTER;
use roo_route::policy::{LimitBy, LimitScope, RateLimit, duration_text};

use super::{Decision, Policy, counters};
use crate::message::failure::Refusal;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::router::Entry;
use crate::worker::rate::cluster::LimitId;
use crate::worker::rate::{Limiter, Rate};

pub(super) const RATE_LIMITED: Refusal =
    Refusal { status: StatusCode::TOO_MANY_REQUESTS, reason: "rate-limited", message: "too many requests" };

/// Sets IPv4 keys apart from IPv6 prefixes: this one is multicast, so no client has it.
const IPV4_KEYS: u64 = 0xffff_ffff << 32;

/// The limits by client address, which run before authentication.
pub(super) fn compile_by_address(entry: &Entry) -> Option<Box<dyn Policy>> {
    compile(entry, |by| *by == LimitBy::Client)
}

/// The other limits. They run after authentication, which names the user and may set the header; and a client that is
/// refused there does not use up the route's limit.
pub(super) fn compile_by_user(entry: &Entry) -> Option<Box<dyn Policy>> {
    compile(entry, |by| *by != LimitBy::Client)
}

fn compile(entry: &Entry, is_selected: fn(&LimitBy) -> bool) -> Option<Box<dyn Policy>> {
    let mut limits: Vec<Limit> = Vec::new();
    for settings in entry.route.settings().rate_limits.iter().filter(|limit| is_selected(&limit.by)) {
        let rate = Rate::of(settings);
        // Named policies may repeat a limit.
        let is_same = |Limit { rate: own, settings: known, .. }: &Limit| {
            (*own, &known.by, known.scope) == (rate, &settings.by, settings.scope)
        };
        if !limits.iter().any(is_same) {
            let limiter = counters::shared(entry, (rate, settings.by.clone(), settings.scope));
            limits.push(Limit { rate, settings: settings.clone(), limiter });
        }
    }
    // A limit counts a request even if a later one refuses it, so shared and long-term limits come last.
    limits.sort_by_key(|limit| (limit.settings.by == LimitBy::Route, limit.rate));
    (!limits.is_empty()).then(|| Box::new(RateLimits(limits)) as _)
}

struct RateLimits(Vec<Limit>);

struct Limit {
    rate: Rate,
    settings: RateLimit,
    /// Set by the first request.
    limiter: Arc<OnceLock<Arc<Limiter>>>,
}

impl Policy for RateLimits {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        for Limit { settings: limit, .. } in &self.0 {
            let by = match &limit.by {
                LimitBy::Client => "for each client".to_owned(),
                LimitBy::Header(name) => format!("for each value of {name}"),
                LimitBy::User => "for each user".to_owned(),
                LimitBy::Route => "for all clients together".to_owned(),
            };
            let scope = if limit.scope == LimitScope::Cluster { "across the cluster" } else { "on each node" };
            let (requests, period, burst) = (limit.requests, duration_text(limit.period), limit.burst);
            explainer.effect(
                "rate_limit",
                format!("429 above {requests} requests per {period} (burst {burst}) {by}, {scope}"),
            );
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        match self.0.iter().try_for_each(|limit| limit.admit(context)) {
            Ok(()) => Decision::Continue,
            Err(wait) => Decision::Reply(refuse(context, &RATE_LIMITED, wait)),
        }
    }
}

impl Limit {
    #[inline]
    fn admit(&self, context: &RequestContext<'_>) -> Result<(), Duration> {
        let limiter = self.limiter.get_or_init(|| self.new_limiter(context));
        let by_address = || limiter.admit(address_key(context.client_ip()));
        match &self.settings.by {
            LimitBy::Client => by_address(),
            LimitBy::Route => limiter.admit(0),
            LimitBy::User => {
                context.user.as_ref().map_or_else(by_address, |user| limiter.admit(text_key(user.as_bytes())))
            }
            LimitBy::Header(name) => {
                let mut values = context.header(name).filter(|value| !value.is_empty());
                let Some(first) = values.next() else { return by_address() };
                limiter.admit(text_key(first))?;
                // Of a repeated header, some upstreams read the first value and others the last.
                values.last().filter(|last| *last != first).map_or(Ok(()), |last| limiter.admit(text_key(last)))
            }
        }
    }

    #[cold]
    fn new_limiter(&self, context: &RequestContext<'_>) -> Arc<Limiter> {
        if self.settings.scope == LimitScope::Node {
            return Arc::new(Limiter::new(self.rate, LimitScope::Node));
        }
        let by = match &self.settings.by {
            LimitBy::Client => "client".to_owned(),
            LimitBy::Header(name) => format!("header:{name}"),
            LimitBy::User => "user".to_owned(),
            LimitBy::Route => "route".to_owned(),
        };
        let id = LimitId { rule: context.entry.origin.to_string(), by, rate: self.rate };
        context.client.worker.shared.cluster_limiters.get(&id)
    }
}

/// An IPv4 address, or the /64 of an IPv6 address: one subscriber has all of that.
#[inline]
pub(super) fn address_key(address: IpAddr) -> u64 {
    match address.to_canonical() {
        IpAddr::V4(address) => IPV4_KEYS | u64::from(address.to_bits()),
        IpAddr::V6(address) => (address.to_bits() >> 64) as u64,
    }
}

/// The same on all nodes. A client cannot find a text that has another client's key.
fn text_key(text: &[u8]) -> u64 {
    digest(&SHA256, text).as_ref().first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

#[cold]
pub(super) fn refuse(context: &RequestContext<'_>, refusal: &'static Refusal, wait: Duration) -> LocalReply {
    let mut reply = context.refuse(refusal);
    let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
    reply.response.headers_mut().insert(RETRY_AFTER, seconds.into());
    reply
}

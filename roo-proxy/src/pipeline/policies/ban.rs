//! `ban`: asks the proxy's owner to ban clients after failures, or for a trap path.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use http::StatusCode;
use http::header::WWW_AUTHENTICATE;
use ipnet::IpNet;
use roo_route::policy::{self, duration_text};

use super::rate_limit::{RATE_LIMITED, address_key, refuse};
use super::{Decision, Policy};
use crate::codec::{Kind, Request};
use crate::message::failure::Refusal;
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::{Explainer, listed};
use crate::pipeline::response::ResponseHead;
use crate::router::Entry;
use crate::router::spelling::{below, canonical, cleaned};
use crate::worker::admission::bans::{BANNED, BanCause, BanRequest};
use crate::worker::rate::cluster::LimitId;
use crate::worker::rate::{Limiter, Rate};

const TRAP: Refusal =
    Refusal { status: StatusCode::FORBIDDEN, reason: "trap-path", message: "this path is not allowed" };

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings = entry.route.settings().ban.as_deref()?.clone();
    Some(Box::new(Ban {
        traps: settings.paths.iter().map(|path| canonical(path.as_bytes())).collect(),
        settings,
        failures: OnceLock::new(),
        cross_site_failures: OnceLock::new(),
        tokens: OnceLock::new(),
    }))
}

/// Kept by an authentication method for a 401 that is no failure: a session is missing, or a valid token has expired.
pub(super) struct NeedsLogin;

struct Ban {
    settings: policy::Ban,
    /// The trap paths, in canonical spelling.
    traps: Vec<String>,
    /// Admits one failure less than `after`. Set by the first failure.
    failures: OnceLock<Arc<Limiter>>,
    /// A link with a password in it must not get a visitor banned, and a header must not buy unlimited guesses. So wrong
    /// credentials from other sites are only limited to the same rate.
    cross_site_failures: OnceLock<Arc<Limiter>>,
    /// Admits each pair of a client and a refused token once per period.
    tokens: OnceLock<Arc<Limiter>>,
}

impl Policy for Ban {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let Ban { settings, traps, .. } = self;
        let scope = if *explainer.entry.route.scoped { " from this route" } else { "" };
        let bans = format!(
            "{} a client{scope} for {}",
            if *settings.dry_run { "would ban" } else { "bans" },
            duration_text(settings.duration)
        );
        if !traps.is_empty() {
            explainer.effect("ban.paths", format!("{bans} that requests {}", listed(traps)));
            if !*settings.dry_run && self.trap(explainer.request).is_some() {
                explainer.refuse(&TRAP);
            }
        }
        let statuses = settings.statuses().map(|range| match (range.start(), range.end()) {
            (first, last) if first == last => format!("status {first}"),
            (first, last) => format!("status {first}-{last}"),
        });
        let failures: Vec<_> =
            settings.counts_auth().then(|| "wrong credentials".to_owned()).into_iter().chain(statuses).collect();
        if !failures.is_empty() {
            let (count, period) = settings.failures_per_period();
            let period = duration_text(period);
            explainer.response_effect(
                "ban.after",
                format!("{bans} after {count} failures per {period}: {}", listed(&failures)),
            );
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        if refuses_banned(context) {
            return Decision::Reply(context.refuse(&BANNED));
        }
        let refusal = match self.trap(context.request) {
            Some(path) => {
                if let Some(client) = bannable(context).filter(|_| !is_from_browser(context)) {
                    self.request_ban(context, client, "path", format!("requested {path}"));
                }
                Some(context.refuse(&TRAP))
            }
            None => self.cross_site_wait(context).map(|wait| refuse(context, &RATE_LIMITED, wait)),
        };
        refusal.filter(|_| !*self.settings.dry_run).map_or(Decision::Continue, Decision::Reply)
    }

    fn on_response(&self, context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        let Some(trigger) = self.failure(context, response) else { return };
        let Some(client) = bannable(context) else { return };
        let (count, period) = self.settings.failures_per_period();
        if trigger == "auth" && may_be_cross_site(context) {
            let _ = self.cross_site_failures(context).admit(key(client));
            return;
        }
        let failures = self.failures.get_or_init(|| limiter(context, Rate::of_failures(count, period, count - 1)));
        if failures.admit(key(client)).is_err() {
            let last =
                if trigger == "auth" { "wrong credentials".to_owned() } else { format!("status {}", response.status) };
            let reason = format!("{count} failures per {}, the last with {last}", duration_text(period));
            self.request_ban(context, client, trigger, reason);
        }
    }
}

impl Ban {
    fn cross_site_failures(&self, context: &RequestContext<'_>) -> &Limiter {
        let (count, period) = self.settings.failures_per_period();
        self.cross_site_failures.get_or_init(|| limiter(context, Rate::of_failures(count, period, count)))
    }

    /// How long the client must wait before it may send credentials from another site again.
    fn cross_site_wait(&self, context: &RequestContext<'_>) -> Option<Duration> {
        if !(self.settings.counts_auth() && has_credentials(context) && may_be_cross_site(context)) {
            return None;
        }
        self.cross_site_failures(context).wait(key(bannable(context)?))
    }

    fn trap(&self, request: &Request<'_>) -> Option<&str> {
        let path = request.path.split('?').next()?;
        let path: Cow<'_, str> = if path.contains('%') { canonical(path.as_bytes()).into() } else { path.into() };
        let find = |path: &str| self.traps.iter().map(String::as_str).find(|trap| below(path, trap).is_some());
        find(&path).or_else(|| cleaned(&path).iter().find_map(|path| find(path)))
    }

    /// The trigger that this response counts for.
    fn failure(&self, context: &RequestContext<'_>, response: &ResponseHead<'_>) -> Option<&'static str> {
        if response.status == 401 {
            if context.kept::<NeedsLogin>().is_some() {
                return None;
            }
            let has_credentials = has_credentials(context);
            if has_credentials && self.settings.counts_auth() && !self.repeats_token(context) {
                return Some("auth");
            }
            // Every browser gets a challenge before it asks for the password.
            if !has_credentials && response.header(&WWW_AUTHENTICATE).any(is_basic) {
                return None;
            }
        }
        let is_listed = self.settings.statuses().any(|range| range.contains(&response.status));
        (is_listed && (!is_from_browser(context) || is_from_own_page(context))).then_some("status")
    }

    /// A page sends the same stale token with each of its calls. A browser does not repeat a refused password.
    fn repeats_token(&self, context: &RequestContext<'_>) -> bool {
        let mut values = context.request.fields.of_kind(Kind::Authorization);
        let (Some(token), None) = (values.next().filter(|value| !is_basic(value)), values.next()) else { return false };
        let hash = digest(&SHA256, &[&key(context.client_ip().to_canonical()).to_be_bytes()[..], token].concat());
        let tokens = self
            .tokens
            .get_or_init(|| limiter(context, Rate::of_failures(1, self.settings.failures_per_period().1, 1)));
        hash.as_ref().first_chunk().is_some_and(|key| tokens.admit(u64::from_be_bytes(*key)).is_err())
    }

    #[cold]
    fn request_ban(&self, context: &RequestContext<'_>, client: IpAddr, trigger: &'static str, reason: String) {
        let whole_subnet = IpNet::new(client, 64).ok().filter(|_| translated(client).is_none());
        let request = BanRequest {
            network: whole_subnet.map_or(client.into(), |network| network.trunc()),
            rule: context.entry.origin.clone(),
            trigger,
            reason,
            duration: self.settings.duration,
            is_dry_run: *self.settings.dry_run,
            is_route_only: *context.entry.route.scoped,
        };
        let _ = context.client.worker.shared.admission.bans.requests.try_send(request);
    }
}

/// Whether the client is banned from this route. If so, a refusal is counted.
fn refuses_banned(context: &RequestContext<'_>) -> bool {
    let bans = &context.client.worker.shared.admission.bans;
    let of_routes = bans.of_routes.load();
    let Some(networks) = of_routes.get(&*context.entry.origin) else { return false };
    let is_banned = bannable(context).is_some_and(|client| networks.contains(client));
    if is_banned {
        bans.count_refusal(BanCause::Automatic);
    }
    is_banned
}

fn limiter(context: &RequestContext<'_>, rate: Rate) -> Arc<Limiter> {
    context.client.worker.shared.cluster_limiters.get(&LimitId::of_failures(&context.entry.origin, rate))
}

/// The key under which the failures of a client are counted.
pub(crate) fn key(client: IpAddr) -> u64 {
    address_key(translated(client).map_or(client, IpAddr::V4))
}

fn is_basic(value: &[u8]) -> bool {
    value.get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"basic"))
}

fn has_credentials(context: &RequestContext<'_>) -> bool {
    context.request.fields.of_kind(Kind::Authorization).next().is_some()
}

fn bannable(context: &RequestContext<'_>) -> Option<IpAddr> {
    Some(context.client_ip().to_canonical())
        .filter(|client| !context.client.worker.shared.is_exempt(BanCause::Automatic, *client))
}

/// The IPv4 client behind an address in `64:ff9b::/96` (RFC 6052). All of them share one /64.
fn translated(client: IpAddr) -> Option<Ipv4Addr> {
    let IpAddr::V6(address) = client else { return None };
    (address.to_bits() >> 32 == 0x0064_ff9b << 64).then(|| Ipv4Addr::from_bits(address.to_bits() as u32))
}

fn header<'a>(context: &'a RequestContext<'_>, name: &str) -> Option<&'a [u8]> {
    let mut fields = context.request.fields.iter();
    fields.find(|field| field.name.eq_ignore_ascii_case(name.as_bytes())).map(|field| field.value)
}

fn wants_image(context: &RequestContext<'_>) -> bool {
    header(context, "accept").is_some_and(|accept| accept.starts_with(b"image/"))
}

/// Whether somebody else's page may have caused the request. Browsers send `Sec-Fetch-Site` only over HTTPS, and a page
/// can suppress `Referer`, but not `Accept-Language`.
fn is_from_browser(context: &RequestContext<'_>) -> bool {
    let has = |name| header(context, name).is_some();
    has("sec-fetch-site") || has("referer") || wants_image(context) || !context.is_https() && has("accept-language")
}

/// Whether a browser sent the request neither for the site's own page nor for its address bar.
fn may_be_cross_site(context: &RequestContext<'_>) -> bool {
    is_from_browser(context) && !is_from_own_page(context) && header(context, "sec-fetch-site") != Some(b"none")
}

/// Whether the site's own page made the request. Images do not count, since users' posts embed them.
fn is_from_own_page(context: &RequestContext<'_>) -> bool {
    let is_own_host = |url: &[u8]| {
        let uri = http::Uri::try_from(url).unwrap_or_default();
        uri.host().is_some_and(|host| host.eq_ignore_ascii_case(context.target.host.as_str()))
    };
    let is_own = match header(context, "sec-fetch-site") {
        Some(site) => site == b"same-origin",
        None => header(context, "origin").or_else(|| header(context, "referer")).is_some_and(is_own_host),
    };
    is_own && !wants_image(context)
}

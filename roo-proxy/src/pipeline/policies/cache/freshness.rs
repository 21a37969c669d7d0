//! Whether a response may be stored, and for how long (RFC 9111 §3 and §4.2, RFC 5861, RFC 9213).

use std::time::{Duration, SystemTime};

use http::header::{
    ACCEPT_ENCODING, ACCESS_CONTROL_ALLOW_ORIGIN, AGE, CACHE_CONTROL, CONTENT_ENCODING, DATE, ETAG, EXPIRES,
    LAST_MODIFIED, ORIGIN, PRAGMA, SET_COOKIE, VARY,
};
use http::{HeaderMap, HeaderName, HeaderValue};

use super::Settings;
use super::request::{Audience, is_per_client};
use crate::codec::items;
use crate::message::cache_control::split_outside_quotes;
use crate::message::cache_status::CacheStatus;
use crate::worker::cache::Freshness;

pub(super) const CDN_CACHE_CONTROL: HeaderName = HeaderName::from_static("cdn-cache-control");
const SECONDS_MAX: u64 = 1 << 31;
const HEURISTIC_MAX: Duration = Duration::from_hours(24);
/// Of a 404 by `cache.ttl`. The file may be one that a deployment is about to add.
const NOT_FOUND_MAX: Duration = Duration::from_secs(10);
pub(super) const VARY_MAX: usize = 32;

#[derive(Clone, Copy, Default)]
struct Directives {
    is_private: bool,
    is_public: bool,
    no_store: bool,
    no_cache: bool,
    must_revalidate: bool,
    max_age: Option<Duration>,
    s_maxage: Option<Duration>,
    stale_while_revalidate: Option<Duration>,
    stale_if_error: Option<Duration>,
    /// Whether it is no valid structured field, as `CDN-Cache-Control` must be.
    is_malformed: bool,
}

impl Directives {
    /// `None` without the header. Of two values the shorter counts, and an invalid one is 0.
    fn read(headers: &HeaderMap, name: &HeaderName) -> Option<Directives> {
        headers.get(name)?;

        let mut all = Directives::default();
        for directive in headers.get_all(name).iter().flat_map(|value| split_outside_quotes(value.as_bytes())) {
            let mut parts = directive.splitn(2, |byte| *byte == b'=').map(<[u8]>::trim_ascii);
            let name = parts.next().unwrap_or_default().to_ascii_lowercase();
            let value = parts.next();
            all.is_malformed |= !name.first().is_some_and(u8::is_ascii_alphabetic);

            let time = match &name[..] {
                b"max-age" => &mut all.max_age,
                b"s-maxage" => &mut all.s_maxage,
                b"stale-while-revalidate" => &mut all.stale_while_revalidate,
                b"stale-if-error" => &mut all.stale_if_error,
                flag => {
                    all.is_private |= flag == b"private";
                    all.is_public |= flag == b"public";
                    all.no_store |= flag == b"no-store";
                    // With header names it asks never to reuse those, which only not storing ensures.
                    all.no_store |= flag == b"no-cache" && value.is_some();
                    all.no_cache |= flag == b"no-cache";
                    all.must_revalidate |= flag == b"must-revalidate" || flag == b"proxy-revalidate";
                    continue;
                }
            };

            let value = value.unwrap_or_default();
            all.is_malformed |= seconds(value).is_none();
            let unquoted = value.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(value);
            let stated = seconds(unquoted).unwrap_or_default();
            *time = Some(time.map_or(stated, |other| other.min(stated)));
        }
        Some(all)
    }
}

/// The directives of a response that may be stored.
struct CacheControl {
    /// From `Cache-Control`.
    general: Option<Directives>,
    /// From `CDN-Cache-Control`, if that is valid.
    targeted: Option<Directives>,
    /// From the route's own headers.
    own: Directives,
}

impl CacheControl {
    /// Fails if a directive forbids storing.
    fn read(settings: &Settings, headers: &HeaderMap) -> Result<CacheControl, CacheStatus> {
        let general = Directives::read(headers, &CACHE_CONTROL);
        let targeted = Directives::read(headers, &CDN_CACHE_CONTROL);
        // The route's own headers can only make a response less shareable.
        let own = |name: &HeaderName| Directives::read(settings.own_headers(headers, name), name);
        let own_general = own(&CACHE_CONTROL);
        let own_targeted = own(&CDN_CACHE_CONTROL);

        // Any header can forbid storing, even if another allows it.
        let all = [general, targeted, own_general, own_targeted];
        if all.iter().flatten().any(|directives| directives.is_private) {
            return Err(CacheStatus::Private);
        }
        if all.iter().flatten().any(|directives| directives.no_store) {
            return Err(CacheStatus::NoStore);
        }

        let own = own_targeted.or(own_general).unwrap_or_default();
        let targeted = targeted.filter(|directives| !directives.is_malformed);
        Ok(CacheControl { general, targeted, own })
    }
}

fn seconds(digits: &[u8]) -> Option<Duration> {
    let add =
        |sum: u64, digit: &u8| digit.is_ascii_digit().then(|| SECONDS_MAX.min(10 * sum + u64::from(digit - b'0')));
    digits.iter().try_fold(0, add).filter(|_| !digits.is_empty()).map(Duration::from_secs)
}

/// An HTTP date in any letter case, whatever its day of the week.
pub(super) fn date(value: &[u8]) -> Option<SystemTime> {
    let text = std::str::from_utf8(value).ok()?;
    httpdate::parse_http_date(text).ok().or_else(|| {
        let mut is_in_word = false;
        let capitalize = |c: char| match std::mem::replace(&mut is_in_word, c.is_ascii_alphabetic()) {
            true => c.to_ascii_lowercase(),
            false => c.to_ascii_uppercase(),
        };
        let text = text.chars().map(capitalize).collect::<String>().replace("Gmt", "GMT");
        let rest = text.get(3..)?;
        let days = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
        days.iter().find_map(|day| httpdate::parse_http_date(&format!("{day}{rest}")).ok())
    })
}

pub(super) fn date_of(headers: &HeaderMap, name: &HeaderName) -> Option<SystemTime> {
    let mut values = headers.get_all(name).iter();
    date(values.next().filter(|_| values.next().is_none())?.as_bytes())
}

/// In whole seconds, and zero if `to` is earlier.
fn between(from: SystemTime, to: SystemTime) -> Duration {
    Duration::from_secs(to.duration_since(from).unwrap_or_default().as_secs().min(SECONDS_MAX))
}

/// Whether the status is about this request or its client, and not about the URL.
pub(super) fn is_about_request(status: u16) -> bool {
    matches!(status, ..200 | 206 | 304 | 400..=403 | 406..=409 | 411..=413 | 415..=431)
}

/// `delay` is how long the upstream took.
///
/// # Errors
///
/// Why the response is not stored.
pub(super) fn assess(
    settings: &Settings,
    (status, headers): (u16, &HeaderMap),
    audience: Audience,
    delay: Duration,
) -> Result<Freshness, CacheStatus> {
    let CacheControl { general, targeted, own } = CacheControl::read(settings, headers)?;
    let mut directives = targeted.or(general).unwrap_or_default();
    let is_public = directives.is_public || directives.s_maxage.is_some_and(|time| !time.is_zero());
    if let Some(reason) = audience.personal_reason().filter(|_| !is_public) {
        return Err(reason);
    }
    if headers.contains_key(SET_COOKIE) {
        return Err(CacheStatus::SetCookie);
    }

    let now = SystemTime::now();
    let sent = date_of(headers, &DATE).unwrap_or(now);
    let expires = (targeted.is_none() && headers.contains_key(EXPIRES))
        .then(|| date_of(headers, &EXPIRES).map_or(Duration::ZERO, |expires| between(sent, expires)));
    let stated = directives.s_maxage.or(directives.max_age).or(expires);
    let is_no_cache = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"no-cache");
    directives.no_cache |= stated.is_none() && headers.get_all(PRAGMA).iter().any(is_no_cache);

    let has_ttl = settings.ttl.is_some() && matches!(status, 200 | 301 | 308 | 404);
    let needs_ttl = has_ttl && audience == Audience::Anonymous && stated.is_none() && !directives.no_cache;
    let ttl_max = needs_ttl.then_some(if status == 404 { NOT_FOUND_MAX } else { Duration::from_secs(SECONDS_MAX) });
    // Roo guesses a lifetime only for a response that asks to be shared.
    let modified = date_of(headers, &LAST_MODIFIED).filter(|_| directives.is_public);
    let heuristic = modified.map(|modified| HEURISTIC_MAX.min(between(modified, sent) / 10));
    let lifetime = if directives.no_cache { Some(Duration::ZERO) } else { stated.or(ttl_max).or(heuristic) };
    let lifetime = lifetime.ok_or(audience.reason().filter(|_| has_ttl).unwrap_or(CacheStatus::NoLifetime))?;
    let own_max = if own.no_cache { Some(Duration::ZERO) } else { own.s_maxage.or(own.max_age) };
    let lifetime = own_max.map_or(lifetime, |max| max.min(lifetime));

    let age = headers.get(AGE).and_then(|value| seconds(items(value.as_bytes()).next()?));
    let apparent_age = if stated.is_some() { between(sent, now) } else { Duration::ZERO };
    let initial_age = apparent_age.max(age.map_or(Duration::ZERO, |age| age + delay));
    let mut freshness = Freshness { lifetime, needs_ttl, initial_age, is_public, ..Freshness::default() };
    freshness.stale_if_error = Some(Duration::ZERO);
    if ![directives, own].iter().any(|directives| directives.no_cache || directives.must_revalidate) {
        // `s-maxage` forbids stale responses, unless the response itself allows them. One without a lifetime may be personal.
        let allows_stale = directives.s_maxage.is_none() && !lifetime.is_zero() && status < 500;
        freshness.stale_if_error = directives.stale_if_error.or((!allows_stale).then_some(Duration::ZERO));
        freshness.stale_while_revalidate = directives.stale_while_revalidate.unwrap_or_default();
    }

    let has_validator = status == 200 && (headers.contains_key(ETAG) || headers.contains_key(LAST_MODIFIED));
    let usable_for = lifetime + freshness.stale_if_error.unwrap_or_default().max(freshness.stale_while_revalidate);
    // One that arrives expired still serves the requests that wait for it.
    if has_validator || !usable_for.is_zero() { Ok(freshness) } else { Err(CacheStatus::NoLifetime) }
}

/// The request headers that the response depends on, including two that upstreams often leave out of `Vary`. `None` if it
/// cannot be shared.
pub(super) fn vary(settings: &Settings, headers: &HeaderMap) -> Option<Vec<HeaderName>> {
    let own = settings.own_headers(headers, &VARY).get_all(VARY);
    let listed = headers.get_all(VARY).into_iter().chain(own).flat_map(|value| items(value.as_bytes()));
    let name = |item: &[u8]| HeaderName::from_bytes(item).ok().filter(|name| item != b"*" && !is_per_client(name));
    let mut names = listed.map(name).collect::<Option<Vec<_>>>()?;
    names.extend(headers.contains_key(CONTENT_ENCODING).then_some(ACCEPT_ENCODING));
    names.extend(headers.get(ACCESS_CONTROL_ALLOW_ORIGIN).filter(|value| value.as_bytes() != b"*").map(|_| ORIGIN));
    (names.len() <= VARY_MAX).then_some(names)
}

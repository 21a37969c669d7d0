//! A finished request, borrowed on the request path and owned for readers.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::SampledRequest;
use crate::codec::Request;
use crate::config::AccessFormat;
use crate::message::failure::Failure;
use crate::message::request_id::RequestId;
use crate::router::Entry;
use crate::telemetry::access_log::{End, Note, masked};
use crate::upstream::address::Address;

/// A request is slow if its response begins later than this.
pub(crate) const SLOW_AFTER: Duration = Duration::from_secs(1);

const METHOD_BYTES_MAX: usize = 32;
const HOST_BYTES_MAX: usize = 260;
/// For the path, and again for the query.
const PATH_BYTES_MAX: usize = 512;
const SAMPLED_PATH_BYTES_MAX: usize = 128;
/// Crawlers put their name at the end of a browser's user agent.
const SAMPLED_USER_AGENT_BYTES_MAX: usize = 224;

/// A finished HTTP request. Text from the client is shortened, escaped to printable ASCII, and has its secrets masked.
#[derive(Clone, Debug)]
pub struct RequestView {
    /// When it ended.
    pub time: SystemTime,
    /// The peer, or the client that a trusted proxy names.
    pub client: IpAddr,
    /// Empty, like the host and the path, if the request could not be parsed.
    pub method: String,
    /// The host that the client asked for.
    pub host: String,
    /// Without the query.
    pub path: String,
    /// Without the `?`.
    pub query: Option<String>,
    /// 499 if the client left before the response.
    pub status: u16,
    /// Why it failed: the reason in `Roo-Error`, or `upstream-status`, `local-reply`, `upstream-aborted`, `body-timeout` or
    /// `client-closed`.
    pub cause: Option<&'static str>,
    /// For the cause `no-healthy-upstream`: how the instances have failed, as in `Roo-Error-Cause`.
    pub root_cause: Option<&'static str>,
    /// Until the last byte of the response.
    pub duration: Duration,
    /// Until the response began. `None` if the client left before that.
    pub first_byte: Option<Duration>,
    /// Of the response body.
    pub sent_bytes: u64,
    /// The rule that matched.
    pub rule: Option<Arc<str>>,
    /// The destination that responded, or the route's only one.
    pub upstream: Option<Arc<str>>,
    /// The address of the instance that responded, or that was tried last.
    pub instance: Option<String>,
    /// As in `X-Request-Id`.
    pub request_id: String,
    /// Attempts after the first.
    pub retries: u32,
    /// Why it waited for an instance (`queue`, `restart`, `replacement` or `wake`), and how long.
    pub wait: Option<(&'static str, Duration)>,
    /// What the cache did (`hit`, `miss`, `revalidated`, `stale` or `bypass`), and why.
    pub cache: Option<(&'static str, Option<&'static str>)>,
}

pub(crate) struct Finished<'a> {
    /// `None` if it could not be parsed.
    pub(crate) request: Option<&'a Request<'a>>,
    pub(crate) id: &'a RequestId,
    /// Called only on demand, since it may parse a header.
    pub(crate) client: &'a dyn Fn() -> IpAddr,
    /// Whether the host has any route. Called only on demand, and only if no rule has matched.
    pub(crate) is_known_host: &'a dyn Fn() -> bool,
    pub(crate) entry: Option<&'a Entry>,
    /// The index of the route's destination.
    pub(crate) destination: Option<usize>,
    pub(crate) instance: Option<&'a Address>,
    /// Whether an upstream sent a response.
    pub(crate) is_answered: bool,
    pub(crate) status: u16,
    pub(crate) error: Option<&'static str>,
    pub(crate) root_cause: Option<&'static str>,
    pub(crate) end: End,
    pub(crate) time: SystemTime,
    pub(crate) duration: Duration,
    pub(crate) first_byte: Option<Duration>,
    pub(crate) sent_bytes: u64,
    pub(crate) note: Option<&'a Note>,
}

impl Finished<'_> {
    pub(super) fn belongs_in_record(&self) -> bool {
        self.is_server_error() || self.is_slow() || self.is_refusal()
    }

    fn is_server_error(&self) -> bool {
        match (self.status, self.end) {
            (400..500, _) => false,
            (500.., _) | (_, End::Broken | End::Stuck) => true,
            // A gRPC error has the status 200, and so has a stale response that the cache sends in place of an error.
            (..300, _) => self.error.is_some(),
            _ => false,
        }
    }

    /// A client that has left without a response has waited for the whole duration.
    fn is_slow(&self) -> bool {
        self.first_byte.unwrap_or(self.duration) > SLOW_AFTER
    }

    /// Whether Roo itself has refused a request for a known host, other than by asking for a login.
    fn is_refusal(&self) -> bool {
        let asks_for_login = self.status == 401 || self.error == Some("auth-required");
        let is_refused = self.status >= 400 && self.error.is_some() && !asks_for_login;
        is_refused && (self.entry.is_some() || (self.is_known_host)())
    }

    pub(super) fn cause(&self) -> Option<&'static str> {
        self.error.or(match (self.status, self.end) {
            (_, End::Broken) => Some("upstream-aborted"),
            (_, End::Stuck) => Some("body-timeout"),
            (499, End::Left) => Some("client-closed"),
            (400.., _) if self.is_answered => Some("upstream-status"),
            (400.., _) => Some("local-reply"),
            _ => None,
        })
    }

    pub(super) fn rule(&self) -> Option<&Arc<str>> {
        self.entry.map(|entry| &entry.origin)
    }

    pub(super) fn view(&self) -> RequestView {
        let target = self.target();
        let query = Some(&target[without_query(target).len()..]).filter(|rest| rest.starts_with(b"?"));
        RequestView {
            // The `?` tells `masked` that parameters follow.
            query: query.map(|query| printable(query, PATH_BYTES_MAX).chars().skip(1).collect()),
            ..self.view_without_query((self.client)())
        }
    }

    pub(super) fn view_without_query(&self, client: IpAddr) -> RequestView {
        let host = self
            .request
            .and_then(|request| request.authority.map(str::as_bytes).or_else(|| request.fields.host().ok().flatten()));
        let host = host.unwrap_or_default().rsplit(|byte| *byte == b'@').next().unwrap_or_default();
        let upstream = self.entry.zip(self.destination).and_then(|(entry, index)| entry.destination(index));
        RequestView {
            time: self.time,
            client,
            method: printable(self.request.map_or("", |request| request.method).as_bytes(), METHOD_BYTES_MAX),
            host: printable(host, HOST_BYTES_MAX),
            path: printable(without_query(self.target()), PATH_BYTES_MAX),
            query: None,
            status: self.status,
            cause: self.cause(),
            root_cause: self.root_cause,
            duration: self.duration,
            first_byte: self.first_byte,
            sent_bytes: self.sent_bytes,
            rule: self.rule().cloned(),
            upstream: upstream.map(|upstream| upstream.url.clone()),
            instance: self.instance.map(Address::to_string),
            request_id: self.id.as_str().to_owned(),
            retries: self.note.map_or(0, Note::retries),
            wait: self.note.and_then(Note::wait).map(|(reason, time)| (reason.as_str(), time)),
            cache: self.note.and_then(|note| note.cache).map(|status| (status.result(), status.reason())),
        }
    }

    pub(super) fn sampled(&self) -> SampledRequest {
        let path = without_query(cut(self.target(), SAMPLED_PATH_BYTES_MAX)).into();
        SampledRequest {
            client: (self.client)(),
            rule: self.rule().cloned(),
            status: self.status,
            duration_ms: self.duration.as_secs_f32() * 1000.0,
            application_ms: self.application_time().as_secs_f32() * 1000.0,
            raw_path: path,
            raw_user_agent: cut(self.user_agent(), SAMPLED_USER_AGENT_BYTES_MAX).into(),
        }
    }

    /// A request that was abandoned or has timed out has kept the application busy too.
    fn application_time(&self) -> Duration {
        let is_unanswered = self.first_byte.is_none() || self.error == Some(Failure::Timeout.reason());
        let forwards = self.entry.is_some_and(|entry| !entry.upstreams.list.is_empty());
        if !forwards || !(self.is_answered || is_unanswered) {
            return Duration::ZERO;
        }

        let waited_in_proxy = self.note.and_then(Note::wait).map_or(Duration::ZERO, |(_, time)| time);
        self.first_byte.unwrap_or(self.duration).saturating_sub(waited_in_proxy)
    }

    fn user_agent(&self) -> &[u8] {
        let Some(request) = self.request else { return &[] };
        let field = request.fields.iter().find(|field| field.name.eq_ignore_ascii_case(b"user-agent"));
        field.map_or(&[], |field| field.value)
    }

    fn target(&self) -> &[u8] {
        self.request.map_or("", |request| &*request.path).as_bytes()
    }
}

fn without_query(target: &[u8]) -> &[u8] {
    &target[..memchr::memchr2(b'?', b'#', target).unwrap_or(target.len())]
}

fn cut(text: &[u8], bytes_max: usize) -> &[u8] {
    &text[..text.len().min(bytes_max)]
}

/// `text` as in the combined log format, in at most `bytes_max` bytes.
pub(super) fn printable(text: &[u8], bytes_max: usize) -> String {
    let mut out = Vec::new();
    masked(&mut out, cut(text, bytes_max), AccessFormat::Combined);
    String::from_utf8_lossy(cut(&out, bytes_max)).into_owned()
}

#[cfg(test)]
impl<'a> Finished<'a> {
    pub(super) fn with_status(status: u16, id: &'a RequestId) -> Self {
        Self {
            request: None,
            id,
            client: &|| IpAddr::from([192, 0, 2, 7]),
            is_known_host: &|| true,
            entry: None,
            destination: None,
            instance: None,
            is_answered: true,
            status,
            error: None,
            root_cause: None,
            end: End::Whole,
            time: SystemTime::now(),
            duration: Duration::ZERO,
            first_byte: None,
            sent_bytes: 0,
            note: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_failure_has_a_cause() {
        let id = RequestId::new();
        for (status, end, error, is_answered, is_recorded, cause) in [
            (200, End::Whole, None, true, false, None),
            (200, End::Left, None, true, false, None),
            (200, End::Broken, None, true, true, Some("upstream-aborted")),
            (200, End::Stuck, None, true, true, Some("body-timeout")),
            (200, End::Whole, Some("no-upstream"), false, true, Some("no-upstream")),
            (308, End::Whole, Some("missing-slash"), false, false, Some("missing-slash")),
            (401, End::Whole, Some("auth-failed"), false, false, Some("auth-failed")),
            (403, End::Whole, Some("auth-required"), false, false, Some("auth-required")),
            (403, End::Whole, Some("auth-denied"), false, true, Some("auth-denied")),
            (403, End::Whole, None, false, false, Some("local-reply")),
            (404, End::Whole, None, true, false, Some("upstream-status")),
            (499, End::Left, None, false, false, Some("client-closed")),
            (500, End::Whole, None, true, true, Some("upstream-status")),
        ] {
            let request = Finished { end, error, is_answered, ..Finished::with_status(status, &id) };
            assert_eq!((request.belongs_in_record(), request.cause()), (is_recorded, cause), "{status} {end:?}");
        }
    }

    #[test]
    fn a_request_is_slow_by_the_start_of_its_response() {
        let id = RequestId::new();
        let long = SLOW_AFTER * 2;
        for (status, first_byte, is_recorded) in
            [(200, Some(long), true), (200, Some(SLOW_AFTER), false), (499, None, true)]
        {
            let request = Finished { duration: long, first_byte, ..Finished::with_status(status, &id) };
            assert_eq!(request.belongs_in_record(), is_recorded, "{status} {first_byte:?}");
        }
    }
}

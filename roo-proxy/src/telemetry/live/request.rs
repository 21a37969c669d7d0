//! A finished request, borrowed on the request path and owned for readers.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::SampledRequest;
use crate::codec::Request;
use crate::config::AccessFormat;
use crate::message::request_id::RequestId;
use crate::router::Entry;
use crate::telemetry::access_log::{End, Note, masked};

const METHOD_BYTES_MAX: usize = 32;
const HOST_BYTES_MAX: usize = 260;
/// For the path, and again for the query.
const PATH_BYTES_MAX: usize = 512;
const SAMPLED_PATH_BYTES_MAX: usize = 128;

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
    /// Of the response body.
    pub sent_bytes: u64,
    /// The rule that matched.
    pub rule: Option<Arc<str>>,
    /// The destination that responded, or the route's only one.
    pub upstream: Option<Arc<str>>,
    /// As in `X-Request-Id`.
    pub request_id: String,
    /// Attempts after the first.
    pub retries: u32,
    /// Why it waited for an instance (`queue`, `restart`, `replacement` or `wake`), and how long.
    pub wait: Option<(&'static str, Duration)>,
    /// What the cache did (`hit`, `miss`, `revalidated`, `stale` or `bypass`), and why.
    pub cache: Option<(&'static str, Option<&'static str>)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Success,
    ClientError,
    ServerError,
}

pub(crate) struct Finished<'a> {
    /// `None` if it could not be parsed.
    pub(crate) request: Option<&'a Request<'a>>,
    pub(crate) id: &'a RequestId,
    /// Called only on demand, since it may parse a header.
    pub(crate) client: &'a dyn Fn() -> IpAddr,
    pub(crate) entry: Option<&'a Entry>,
    /// The index of the route's destination.
    pub(crate) destination: Option<usize>,
    /// Whether an upstream sent a response.
    pub(crate) is_answered: bool,
    pub(crate) status: u16,
    pub(crate) error: Option<&'static str>,
    pub(crate) root_cause: Option<&'static str>,
    pub(crate) end: End,
    pub(crate) began: Instant,
    pub(crate) sent_bytes: u64,
    pub(crate) note: Option<&'a Note>,
}

impl Finished<'_> {
    pub(super) fn outcome(&self) -> Outcome {
        match (self.status, self.end) {
            (400..500, _) => Outcome::ClientError,
            (500.., _) | (_, End::Broken | End::Stuck) => Outcome::ServerError,
            // A gRPC error has the status 200.
            (..300, _) if self.error.is_some() => Outcome::ServerError,
            _ => Outcome::Success,
        }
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
        let path = without_query(target);
        let host = self
            .request
            .and_then(|request| request.authority.map(str::as_bytes).or_else(|| request.fields.host().ok().flatten()));
        let host = host.unwrap_or_default().rsplit(|byte| *byte == b'@').next().unwrap_or_default();
        let upstream = self.entry.zip(self.destination).and_then(|(entry, index)| entry.destination(index));
        let query = Some(&target[path.len()..]).filter(|rest| rest.starts_with(b"?"));
        RequestView {
            time: SystemTime::now(),
            client: (self.client)(),
            method: printable(self.request.map_or("", |request| request.method).as_bytes(), METHOD_BYTES_MAX),
            host: printable(host, HOST_BYTES_MAX),
            path: printable(path, PATH_BYTES_MAX),
            // The `?` tells `masked` that parameters follow.
            query: query.map(|query| printable(query, PATH_BYTES_MAX).chars().skip(1).collect()),
            status: self.status,
            cause: self.cause(),
            root_cause: self.root_cause,
            duration: self.began.elapsed(),
            sent_bytes: self.sent_bytes,
            rule: self.rule().cloned(),
            upstream: upstream.map(|upstream| upstream.url.clone()),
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
            duration_ms: self.began.elapsed().as_secs_f32() * 1000.0,
            raw_path: path,
        }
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
            entry: None,
            destination: None,
            is_answered: true,
            status,
            error: None,
            root_cause: None,
            end: End::Whole,
            began: Instant::now(),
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
        for (status, end, error, is_answered, outcome, cause) in [
            (200, End::Whole, None, true, Outcome::Success, None),
            (200, End::Left, None, true, Outcome::Success, None),
            (200, End::Broken, None, true, Outcome::ServerError, Some("upstream-aborted")),
            (200, End::Stuck, None, true, Outcome::ServerError, Some("body-timeout")),
            (200, End::Whole, Some("no-upstream"), false, Outcome::ServerError, Some("no-upstream")),
            (403, End::Whole, None, false, Outcome::ClientError, Some("local-reply")),
            (499, End::Left, None, false, Outcome::ClientError, Some("client-closed")),
            (500, End::Whole, None, true, Outcome::ServerError, Some("upstream-status")),
        ] {
            let request = Finished { end, error, is_answered, ..Finished::with_status(status, &id) };
            assert!(request.outcome() == outcome && request.cause() == cause, "{status} {end:?}");
        }
    }
}

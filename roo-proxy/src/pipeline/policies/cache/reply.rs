//! The reply from a stored response, for conditional and range requests too (RFC 9111 §4.3.2).

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::header::{
    AGE, CONTENT_ENCODING, CONTENT_LANGUAGE, CONTENT_RANGE, CONTENT_TYPE, DATE, ETAG, IF_MODIFIED_SINCE, IF_NONE_MATCH,
    IF_RANGE, LAST_MODIFIED, RANGE,
};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};

use super::body::Reader;
use super::freshness::{date, date_of};
use super::{Phase, enter};
use crate::codec::items;
use crate::message::cache_status::CacheStatus;
use crate::pipeline::StreamedBody;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::policies::files::conditions::{Outcome, select};
use crate::worker::cache::{Head, Stored};

/// A body up to this size is queued with its head.
const SMALL_BYTES_MAX: usize = 16 * 1024;

pub(super) const PIECE_BYTES: usize = 64 * 1024;

pub(super) enum Content {
    Whole(Bytes),
    Arriving(Box<Reader>),
}

/// The client's conditions.
pub(super) struct Conditions {
    none_match: Option<Vec<u8>>,
    modified_since: Option<SystemTime>,
    range: Option<Vec<u8>>,
    if_range: Option<Vec<u8>>,
}

impl Conditions {
    pub(super) fn of(context: &RequestContext<'_>) -> Conditions {
        let value = |name: HeaderName| {
            let mut values = context.header(&name);
            let mut joined = values.next()?.to_vec();
            for value in values {
                joined.push(b',');
                joined.extend(value);
            }
            Some(joined)
        };
        let range = value(RANGE).filter(|_| !context.request.is_head());
        Conditions {
            none_match: value(IF_NONE_MATCH),
            modified_since: value(IF_MODIFIED_SINCE).and_then(|value| date(&value)),
            if_range: range.as_ref().and_then(|_| value(IF_RANGE)),
            range,
        }
    }

    pub(super) fn has_range(&self) -> bool {
        self.range.is_some()
    }

    /// Whether it has a range that is not simply the whole body.
    pub(super) fn needs_part(&self) -> bool {
        self.range.as_ref().is_some_and(|range| range != b"bytes=0-")
    }

    /// Whether it has one range, and a fetch of the whole body soon reaches that.
    pub(super) fn is_near_range(&self) -> bool {
        let part = self.range.as_ref().and_then(|range| select(range, u64::MAX));
        matches!(part, Some(Outcome::Part(part)) if part.start < PIECE_BYTES as u64)
    }

    pub(super) fn is_conditional(&self) -> bool {
        self.none_match.is_some() || self.modified_since.is_some()
    }

    pub(super) fn has_tags(&self) -> bool {
        self.none_match.is_some()
    }

    pub(super) fn is_not_modified(&self, headers: &HeaderMap) -> bool {
        fn opaque(tag: &[u8]) -> &[u8] {
            tag.strip_prefix(b"W/").unwrap_or(tag)
        }
        if let Some(tags) = &self.none_match {
            let own = headers.get(ETAG).map(|tag| opaque(tag.as_bytes()));
            return items(tags).any(|tag| tag == b"*" || Some(opaque(tag)) == own);
        }
        let modified = || date_of(headers, &LAST_MODIFIED).or_else(|| date_of(headers, &DATE));
        self.modified_since.is_some_and(|since| modified().is_some_and(|modified| modified <= since))
    }

    fn range(&self, headers: &HeaderMap, length: u64) -> Option<Outcome> {
        let range = self.range.as_ref().filter(|_| length > 0)?;
        let is_current = |value: &Vec<u8>| {
            let is_validator = |name: HeaderName| headers.get(name).is_some_and(|own| own.as_bytes() == &value[..]);
            !value.starts_with(b"W/") && (is_validator(ETAG) || is_validator(LAST_MODIFIED))
        };
        select(range, length).filter(|_| self.if_range.as_ref().is_none_or(is_current))
    }
}

pub(super) fn stored(context: &mut RequestContext<'_>, status: CacheStatus, stored: Stored) -> LocalReply {
    build(context, status, stored.head, Content::Whole(stored.body))
}

/// Enters [`Phase::Reply`]. A large body goes to `context`.
pub(super) fn build(
    context: &mut RequestContext<'_>,
    cache_status: CacheStatus,
    head: Arc<Head>,
    mut content: Content,
) -> LocalReply {
    let mut status = head.status;
    let mut headers = head.headers.clone();
    let conditions = Conditions::of(context);
    let length = match &content {
        Content::Whole(body) => body.len() as u64,
        Content::Arriving(reader) => reader.length.unwrap_or_default(),
    };
    if cache_status.is_hit() {
        headers.insert(AGE, head.age().as_secs().into());
    }

    let mut part = None;
    if status == StatusCode::OK && conditions.is_not_modified(&headers) {
        status = StatusCode::NOT_MODIFIED;
        content = Content::Whole(Bytes::new());
        for name in [CONTENT_TYPE, CONTENT_ENCODING, CONTENT_LANGUAGE] {
            headers.remove(name);
        }
    } else if status == StatusCode::OK
        && let Some(outcome) = conditions.range(&headers, length)
    {
        let range = if let Outcome::Part(range) = outcome {
            status = StatusCode::PARTIAL_CONTENT;
            part = Some(range.clone());
            format!("{}-{}", range.start, range.end - 1)
        } else {
            // Without the page's lifetime, which would let other caches store the error.
            status = StatusCode::RANGE_NOT_SATISFIABLE;
            headers = HeaderMap::new();
            content = Content::Whole(Bytes::new());
            "*".to_owned()
        };
        if let Ok(value) = HeaderValue::try_from(format!("bytes {range}/{length}")) {
            headers.insert(CONTENT_RANGE, value);
        }
    }

    let mut response = Box::new(Response::new(Bytes::new()));
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    if let Some(spellings) = &head.spellings {
        response.extensions_mut().insert(spellings.clone());
    }
    match (content, part) {
        (Content::Whole(body), None) => set_body(context, &mut response, body),
        (Content::Whole(body), Some(part)) => {
            set_body(context, &mut response, body.slice(part.start as usize..part.end as usize))
        }
        (Content::Arriving(reader), part) => context.streamed_body = Some(Box::new(reader.into_body(part))),
    }

    enter(context, Phase::Reply(head), cache_status);
    LocalReply { response, reason: None }
}

pub(super) fn set_body(context: &mut RequestContext<'_>, response: &mut Response<Bytes>, body: Bytes) {
    let length = body.len();
    if length <= SMALL_BYTES_MAX {
        (*response.body_mut(), context.streamed_body) = (body, None);
        return;
    }
    let pieces =
        (0..length).step_by(PIECE_BYTES).map(move |start| Ok(body.slice(start..length.min(start + PIECE_BYTES))));
    *response.body_mut() = Bytes::new();
    context.streamed_body = Some(Box::new(StreamedBody::new(length as u64, stream::iter(pieces).boxed_local())));
}

//! Conditional and range requests (RFC 9110 §13.2.2, §14).

use std::ops::Range;
use std::time::SystemTime;

use http::HeaderName;
use http::header::{IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, IF_UNMODIFIED_SINCE, RANGE};

use super::response::Representation;
use crate::codec::items;
use crate::pipeline::context::RequestContext;

pub(in crate::pipeline::policies) enum Outcome {
    Whole,
    /// Never empty.
    Part(Range<u64>),
    NotModified,
    Failed,
    Unsatisfiable,
}

pub(super) fn evaluate(context: &RequestContext<'_>, file: &Representation) -> Outcome {
    let (own, modified) = (file.tag.as_bytes(), file.modified.as_ref().map(|(time, _)| *time));
    // `None` without the header.
    let lists = |name: &HeaderName, is_weak: bool| {
        let mut values = context.header(name).peekable();
        values.peek()?;
        let matches = |tag: &[u8]| tag == b"*" || tag == own || is_weak && tag.strip_prefix(b"W/") == Some(own);
        Some(values.flat_map(items).any(matches))
    };
    let times = |name: &HeaderName| Some((modified?, date(context.header(name).next()?)?));
    let is_unmodified = || times(&IF_UNMODIFIED_SINCE).is_none_or(|(modified, since)| modified <= since);
    if !lists(&IF_MATCH, false).unwrap_or_else(is_unmodified) {
        return Outcome::Failed;
    }
    // Only the same time counts: a file that is rolled back has an earlier one.
    let is_cached = || times(&IF_MODIFIED_SINCE).is_some_and(|(modified, since)| modified == since);
    if lists(&IF_NONE_MATCH, true).unwrap_or_else(is_cached) {
        return Outcome::NotModified;
    }
    let is_current = |value: &[u8]| value == own || modified.is_some() && date(value) == modified;
    let range = context.header(&RANGE).next().filter(|_| !context.request.is_head() && file.length > 0);
    let range = range.filter(|_| context.header(&IF_RANGE).all(is_current));
    range.and_then(|range| select(range, file.length)).unwrap_or(Outcome::Whole)
}

fn date(value: &[u8]) -> Option<SystemTime> {
    httpdate::parse_http_date(std::str::from_utf8(value).ok()?).ok()
}

/// `None` for an invalid header, and for several ranges: the client then gets the whole file, once.
pub(in crate::pipeline::policies) fn select(header: &[u8], length: u64) -> Option<Outcome> {
    let (unit, range) = std::str::from_utf8(header).ok()?.split_once('=')?;
    let (first, last) = range.trim().split_once('-').filter(|_| unit.eq_ignore_ascii_case("bytes"))?;
    let range = match (first, last) {
        ("", suffix) => length.saturating_sub(position(suffix)?)..length,
        (first, "") => position(first)?..length,
        (first, last) => {
            let (first, last) = (position(first)?, position(last)?);
            (first <= last).then_some(first..last.saturating_add(1).min(length))?
        }
    };
    Some(if range.is_empty() { Outcome::Unsatisfiable } else { Outcome::Part(range) })
}

/// A number that is too large counts as the largest.
fn position(text: &str) -> Option<u64> {
    (!text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())).then(|| text.parse().unwrap_or(u64::MAX))
}

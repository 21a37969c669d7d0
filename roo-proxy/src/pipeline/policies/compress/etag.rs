//! Entity tags of compressed responses: `"v1"` becomes `"v1-gzip"`, since the bytes differ (RFC 9110 §8.8.3.3).

use http::HeaderValue;
use memchr::memmem;

use super::encoding::Encoding;

/// `None` if the tag is not quoted.
pub(super) fn with_suffix(tag: &[u8], encoding: Encoding) -> Option<HeaderValue> {
    HeaderValue::from_bytes(&[tag.strip_suffix(b"\"")?, &suffix(encoding)].concat()).ok()
}

/// A list of tags, and after it each tag that ends in the suffix of one of these codings, without that suffix. The originals stay
/// because a service that compresses by itself may use the same suffixes. `None` if no tag has one.
pub(super) fn with_originals(tags: &[u8], encodings: impl Iterator<Item = Encoding>) -> Option<HeaderValue> {
    let mut originals = Vec::new();
    for suffix in encodings.map(suffix) {
        for tag in tags.split(|byte| *byte == b',').filter_map(|tag| tag.trim_ascii().strip_suffix(&suffix[..])) {
            originals.extend([&b", "[..], tag, b"\""].concat());
        }
    }
    if originals.is_empty() { None } else { HeaderValue::from_bytes(&[tags, &originals].concat()).ok() }
}

/// A header value with the suffix removed from each of its tags. `None` if no tag has one.
pub(super) fn without_suffixes(value: &[u8]) -> Option<HeaderValue> {
    let mut restored = Vec::with_capacity(value.len());
    for part in value.split_inclusive(|byte| *byte == b'"') {
        match Encoding::ALL.iter().find_map(|encoding| part.strip_suffix(&suffix(*encoding)[..])) {
            Some(tag) => restored.extend([tag, b"\""].concat()),
            None => restored.extend(part),
        }
    }
    if restored.len() == value.len() { None } else { HeaderValue::from_bytes(&restored).ok() }
}

/// Whether a list has this tag by weak comparison.
pub(super) fn is_listed(tags: &[u8], tag: &[u8]) -> bool {
    memmem::find(tags, tag.strip_prefix(b"W/").unwrap_or(tag)).is_some()
}

/// With the closing quote.
fn suffix(encoding: Encoding) -> Vec<u8> {
    format!("-{}\"", encoding.name()).into_bytes()
}

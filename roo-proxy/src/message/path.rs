//! Paths of requests, as services may read them.

use std::borrow::Cow;

use percent_encoding::percent_decode;

/// A path that is percent-encoded more often than this counts as having a `..` segment.
const DECODINGS_MAX: usize = 8;

/// Whether a segment is `..` (RFC 3986 §5.2.4), also to services that decode repeatedly, take `\` for `/`, drop what
/// follows a `;`, or trim whitespace.
pub(crate) fn has_parent_segment(path_and_query: &str) -> bool {
    let path = path_and_query.split('?').next().unwrap_or_default();
    path.as_bytes().split(|byte| *byte == b'/').any(segment_climbs)
}

fn segment_climbs(segment: &[u8]) -> bool {
    let mut text = Cow::Borrowed(segment);
    for decodings in 0..=DECODINGS_MAX {
        let Cow::Owned(decoded) = percent_decode(&text).into() else {
            return text.split(|byte| matches!(byte, b'/' | b'\\')).any(|part| is_parent(part, decodings > 0));
        };
        text = Cow::Owned(decoded);
    }
    true
}

/// A service that trims final dots before it decodes reads `.%2e..` as `..`.
fn is_parent(segment: &[u8], was_encoded: bool) -> bool {
    let is_trimmed = |byte: &&u8| byte.is_ascii_whitespace() || was_encoded && **byte == b'.';
    let ends = |rest: &[u8]| rest.iter().find(|byte| !is_trimmed(byte)).is_none_or(|end| b";?#\0".contains(end));
    segment.strip_prefix(b"..").is_some_and(ends)
}

//! The ways in which a path can be spelled, and the ways in which upstreams may read it.
//!
//! - Roo always decodes letters, digits and other unreserved characters, so `/%61dmin` is `/admin`.
//! - In the *cleaned* path, `//` is merged, `.` and `..` are resolved, and `%2F` is decoded.
//! - An application may also decode the path once or twice, read `\` as `/`, drop `;…`, or read `//x/admin` as a host
//!   and a path. It may ignore upper and lower case, final dots and a final slash, and resolve `/api/.` to `/api`.

use std::borrow::Cow;

use roo_route::{next_byte, push_canonical};

/// What one pass over a request target finds.
#[derive(Clone, Copy)]
pub(super) struct TargetScan<'a> {
    pub(super) path: &'a str,
    /// Empty, or starts with `?`.
    pub(super) query: &'a str,
    classes: u8,
}

const ESCAPED: u8 = 1;
const IRREGULAR: u8 = 2;
const UPPER_CASE: u8 = 4;
const SLASH: u8 = 8;
const DOT: u8 = 16;

static CLASSES: [u8; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        table[byte] = match byte as u8 {
            b'%' | 0..=b' ' | 0x7f.. => ESCAPED,
            b'\\' | b';' | b'#' => IRREGULAR,
            b'A'..=b'Z' => UPPER_CASE,
            b'/' => SLASH,
            b'.' => DOT,
            _ => 0,
        };
        byte += 1;
    }
    table
};

impl<'a> TargetScan<'a> {
    /// `*` counts as `/`.
    #[inline]
    pub(super) fn new(target: &'a str) -> TargetScan<'a> {
        let target = if target.starts_with('/') { target } else { "/" };
        let (mut classes, mut previous, mut end) = (0, 0, 0);
        for byte in target.bytes().take_while(|byte| *byte != b'?') {
            let class = CLASSES[usize::from(byte)];
            // An empty segment, or one that ends with a dot.
            if class == SLASH && previous >= SLASH {
                classes |= IRREGULAR;
            }
            (classes, previous, end) = (classes | class, class, end + 1);
        }
        if previous == DOT {
            classes |= IRREGULAR;
        }
        let (path, query) = target.split_at(end);
        TargetScan { path, query, classes }
    }

    pub(super) fn with_path(self, path: &'a str) -> TargetScan<'a> {
        TargetScan { query: self.query, ..TargetScan::new(path) }
    }

    /// The path as rules match it.
    #[inline]
    pub(super) fn canonical(&self) -> Cow<'a, str> {
        if self.classes & ESCAPED == 0 { self.path.into() } else { canonical(self.path.as_bytes()).into() }
    }

    /// Whether all upstreams find the same segments in it.
    pub(super) fn is_regular(&self) -> bool {
        self.classes & (ESCAPED | IRREGULAR) == 0
    }

    /// Whether it is regular and equal to its [`folded`] form.
    pub(super) fn is_folded(&self) -> bool {
        self.classes & (ESCAPED | IRREGULAR | UPPER_CASE) == 0
    }
}

/// With unreserved characters decoded and other escapes in upper case.
pub(crate) fn canonical(mut path: &[u8]) -> String {
    let mut canonical = String::with_capacity(path.len());
    while let Some((byte, is_escaped, rest)) = next_byte(path) {
        push_canonical(&mut canonical, byte, is_escaped);
        path = rest;
    }
    canonical
}

/// The same for all paths that differ only in case, or in which characters of a segment are escaped.
pub(super) fn folded(path: &str) -> String {
    let decoded = decode(path.as_bytes(), |byte| !matches!(byte, b'/' | b'\\' | b';' | b'%' | b'?' | b'#'));
    // By way of upper case, since some characters outside ASCII have an ASCII capital.
    let text = String::from_utf8_lossy(&decoded);
    let lower: String = text.chars().flat_map(char::to_uppercase).flat_map(char::to_lowercase).collect();
    // The lower case of U+0130 is `i` with a combining dot here, and a plain `i` in Go.
    canonical(lower.replace("i\u{307}", "i").as_bytes())
}

/// One thing that some upstreams do to a path.
type Step = fn(&[u8]) -> Vec<u8>;

const STEPS: [Step; 12] = [
    |path| decode(path, |_| true),
    // After an upstream's last decoding, a `%` is text.
    |path| decode(path, |byte| byte != b'%'),
    |path| decode(path, |byte| !matches!(byte, b'/' | b'\\')),
    |path| decode(path, |byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)),
    |path| path.iter().map(|byte| if *byte == b'\\' { b'/' } else { *byte }).collect(),
    |path| before(path, b"?#\0").to_vec(),
    |path| map_segments(path, |segment| before(segment, b";")),
    |path| map_segments(path, trimmed),
    without_authority,
    merge_slashes,
    resolve_dots,
    resolve_dots_without_new_slash,
];

/// Bounds on the work for one request.
const READINGS_MAX: usize = 128;
const READINGS_BYTES_MAX: usize = 256 * 1024;

/// Whether `test` holds for any reading of `path`: any of the [`STEPS`], any number of times, in any order. The most
/// lenient reading alone is not enough: `//admin/../x` is below `/admin` for an upstream that only merges slashes.
///
/// Also true for a path with too many readings to test.
pub(crate) fn any_reading(path: &str, mut test: impl FnMut(&str) -> bool) -> bool {
    if TargetScan::new(path).is_regular() {
        return test(path);
    }
    let mut readings = vec![path.as_bytes().to_vec()];
    let (mut next, mut bytes) = (0, 0);
    while next < readings.len() {
        if test(&canonical(&readings[next])) {
            return true;
        }
        for step in STEPS {
            let reading = step(&readings[next]);
            if !readings.contains(&reading) {
                bytes += reading.len();
                readings.push(reading);
            }
        }
        if readings.len() > READINGS_MAX || bytes > READINGS_BYTES_MAX {
            return true;
        }
        next += 1;
    }
    false
}

/// The paths that servers make of `path` by merging slashes, resolving dot segments and decoding `%2F`, the most usual
/// first. All are canonical, and differ from the canonical form of `path`.
pub(crate) fn cleaned(path: &str) -> Vec<String> {
    let (scanned, mut found) = (TargetScan::new(path), Vec::new());
    if scanned.is_regular() {
        return found;
    }
    let own = scanned.canonical();
    let own = own.as_bytes();
    for path in [own, &decode(own, |byte| byte == b'/')] {
        let merged = merge_slashes(path);
        let changed = [resolve_dots(&merged), resolve_dots(path), merged].into_iter().filter(|clean| clean != own);
        for clean in changed.map(|clean| canonical(&clean)) {
            if !found.contains(&clean) {
                found.push(clean);
            }
        }
    }
    found
}

/// The cleaned path as nginx and Caddy match it. Of the visible ASCII characters, only `%`, `?` and `#` stay encoded.
pub(super) fn decoded_and_cleaned(path: &str) -> String {
    let decoded = decode(path.as_bytes(), |byte| byte.is_ascii_graphic() && !b"%?#".contains(&byte));
    canonical(&resolve_dots(&merge_slashes(&decoded)))
}

/// The path without empty and `.` segments.
pub(crate) fn merged(path: &str) -> String {
    let path = map_segments(path.as_bytes(), |it| if matches!(it, b"." | b"%2e" | b"%2E") { b"" } else { it });
    String::from_utf8_lossy(&merge_slashes(&path)).into_owned()
}

/// What follows `prefix` in `path`, if `path` is `prefix` or below it. `prefix` has no final slash.
pub(crate) fn below<'a>(path: &'a str, prefix: &str) -> Option<&'a str> {
    path.strip_prefix(prefix).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The prefixes that a canonical `path` is [`below`], apart from the empty one. The longest comes first.
#[inline]
pub(super) fn prefixes(path: &str, bytes_max: usize) -> impl Iterator<Item = &str> {
    // A canonical path is ASCII, so it can be cut anywhere.
    let ends = (2..=path.len().min(bytes_max)).rev();
    ends.filter(move |end| path.as_bytes().get(*end).is_none_or(|byte| *byte == b'/')).map(move |end| &path[..end])
}

fn decode(mut path: &[u8], is_decoded: impl Fn(u8) -> bool) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(path.len());
    while let Some((byte, is_escaped, rest)) = next_byte(path) {
        if is_escaped && !is_decoded(byte) {
            decoded.extend_from_slice(&path[..3]);
        } else {
            decoded.push(byte);
        }
        path = rest;
    }
    decoded
}

fn before<'a>(text: &'a [u8], ends: &[u8]) -> &'a [u8] {
    text.split(|byte| ends.contains(byte)).next().unwrap_or_default()
}

/// Windows drops the dots and spaces at the end of a name.
fn trimmed(segment: &[u8]) -> &[u8] {
    match segment.iter().rposition(|byte| *byte != b'.' && !byte.is_ascii_whitespace()) {
        Some(last) => &segment[..=last],
        None => segment.trim_ascii_end(),
    }
}

fn map_segments(path: &[u8], map: fn(&[u8]) -> &[u8]) -> Vec<u8> {
    path.split(|byte| *byte == b'/').map(map).collect::<Vec<_>>().join(&b'/')
}

/// A URL parser reads `//host/path` as a host and a path. WHATWG's takes any number of slashes before the host.
fn without_authority(path: &[u8]) -> Vec<u8> {
    if !path.starts_with(b"//") {
        return path.to_vec();
    }
    let rest = path.iter().skip_while(|byte| **byte == b'/').skip_while(|byte| **byte != b'/');
    b"/".iter().chain(rest.skip(1)).copied().collect()
}

fn merge_slashes(path: &[u8]) -> Vec<u8> {
    let mut merged = path.to_vec();
    merged.dedup_by(|a, b| *a == b'/' && *b == b'/');
    merged
}

/// RFC 3986 §5.2.4.
fn resolve_dots(path: &[u8]) -> Vec<u8> {
    let mut resolved = Vec::with_capacity(path.len());
    let mut segments = path.split(|byte| *byte == b'/').skip(1).peekable();
    while let Some(segment) = segments.next() {
        if segment == b".." {
            resolved.truncate(resolved.iter().rposition(|byte| *byte == b'/').unwrap_or_default());
        }
        if !matches!(segment, b"." | b"..") {
            resolved.push(b'/');
            resolved.extend_from_slice(segment);
        } else if segments.peek().is_none() {
            resolved.push(b'/');
        }
    }
    resolved
}

/// RFC 3986 resolves `/api/.` and `/api/x/..` to `/api/`. Go's `path.Clean`, Node's `path.normalize` and Python's
/// `posixpath.normpath` resolve both to `/api`, and so do the servers that use those functions.
fn resolve_dots_without_new_slash(path: &[u8]) -> Vec<u8> {
    let mut resolved = resolve_dots(path);
    let has_new_slash = resolved.ends_with(b"/") && !path.ends_with(b"/");
    if has_new_slash && resolved != b"/" {
        resolved.pop();
    }
    resolved
}

/// Fuzz target: the quick checks of a path agree with its readings, and canonical forms are stable.
#[cfg(any(test, feature = "fuzz"))]
pub fn fuzz(input: &[u8]) {
    use roo_route::RuleKey;

    let Ok(text) = std::str::from_utf8(input) else { return };
    if let Ok(key) = RuleKey::parse_typed(text, roo_route::Scheme::Https) {
        assert_eq!(key.to_string().parse(), Ok(key));
    }
    if !input.iter().all(|byte| crate::codec::TARGET[usize::from(*byte)]) {
        return;
    }
    let scanned = TargetScan::new(text);
    let path = scanned.path;
    assert_eq!(scanned.canonical(), canonical(path.as_bytes()));
    assert!(!scanned.is_regular() || STEPS.iter().all(|step| step(path.as_bytes()) == path.as_bytes()));
    assert!(!scanned.is_folded() || folded(path) == path);
    let has_parent_segment = crate::message::path::has_parent_segment(path);
    any_reading(path, |reading| {
        assert!(
            has_parent_segment || reading.split('/').all(|segment| segment != ".."),
            "{path} can be read as {reading}"
        );
        has_parent_segment
    });
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn dot_segments_are_resolved_as_the_rfc_says() {
        for (path, resolved) in
            [("/a/b/c/./../../g", "/a/g"), ("/../..", "/"), ("/a//../b", "/a/b"), ("/a/b/..", "/a/")]
        {
            assert_eq!(resolve_dots(path.as_bytes()), resolved.as_bytes());
        }
    }

    #[test]
    fn a_final_dot_segment_may_be_resolved_without_a_slash() {
        for (path, resolved) in [("/api/.", "/api"), ("/api/x/..", "/api"), ("/api/x/../", "/api/"), ("/api/..", "/")] {
            assert_eq!(resolve_dots_without_new_slash(path.as_bytes()), resolved.as_bytes());
        }
    }

    #[test]
    fn case_and_escapes_fold() {
        assert_eq!(folded("/CAF%C3%89/a%3Ab/%C5%BFecret/%2f"), "/caf%C3%A9/a:b/secret/%2F");
        assert_eq!(folded("/adm%C4%B0n/%E2%84%AAeys/l%C4%B1st"), "/admin/keys/list");
    }

    #[test]
    fn a_path_with_too_many_readings_counts_as_ambiguous() {
        assert!(any_reading(&format!("/%{}41", "25".repeat(200)), |_| false));
        assert!(!any_reading(&format!("/{}", "a%20b%2F".repeat(1000)), |_| false));
    }

    proptest! {
        #[test]
        fn climbs_finds_the_dot_segments_of_every_reading(path in r"(/|\\|\.\.|\.|a|;|%2e|%252E|%2f|%20|%3F|%00){0,5}") {
            let (path, mut is_found) = (format!("/{path}"), false);
            any_reading(&path, |reading| {
                is_found = reading.split('/').any(|segment| segment == "..");
                is_found
            });
            prop_assert!(!is_found || crate::message::path::has_parent_segment(&path));
        }

        #[test]
        fn no_step_changes_a_regular_path(path in "/[a/.;%2eA\\\\#]{0,8}") {
            if TargetScan::new(&path).is_regular() {
                prop_assert!(STEPS.iter().all(|step| step(path.as_bytes()) == path.as_bytes()));
            }
        }
    }
}

//! The cookies of a request.

use std::sync::LazyLock;

use memchr::memmem::Finder;

use crate::codec::{Kind, Request};

/// What the names of the cookies of `auth.oidc` start with.
pub(crate) const OIDC_PREFIX: &str = "__Host-roo-oidc-";
/// The same for a cookie with a path, which `__Host-` does not allow.
pub(crate) const OIDC_PATH_PREFIX: &str = "__Secure-roo-oidc-";

/// The cookies that other servers get, to be joined with `; `. No rule passes on a session of `auth.oidc`: its service
/// could use it on the host's other rules.
pub(crate) fn forwarded<'a>(request: &'a Request<'_>) -> impl Iterator<Item = &'a [u8]> {
    request.fields.of_kind(Kind::Cookie).flat_map(without_own)
}

/// As [`forwarded`], for one header line.
#[inline]
pub(crate) fn without_own(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    static OWN: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("-roo-oidc-"));
    // Any other line stays as it is.
    let has_own = OWN.find(line).is_some();
    let is_own = |pair: &[u8]| [OIDC_PREFIX, OIDC_PATH_PREFIX].iter().any(|prefix| pair.starts_with(prefix.as_bytes()));
    pairs(line, has_own).filter(move |pair| !is_own(pair))
}

/// The trimmed pairs of a line, or the whole line. Session cookies are long, so this does not compare byte by byte.
#[inline]
fn pairs(line: &[u8], splits: bool) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(line);
    std::iter::from_fn(move || {
        let line = rest?;
        let end = if splits { memchr::memchr(b';', line) } else { None };
        rest = end.map(|end| &line[end + 1..]);
        Some(line[..end.unwrap_or(line.len())].trim_ascii())
    })
}

/// Names and values.
pub(crate) fn cookies<'a>(request: &'a Request<'_>) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
    let pairs = request.fields.of_kind(Kind::Cookie).flat_map(|line| pairs(line, true));
    pairs.filter_map(|pair| memchr::memchr(b'=', pair).map(|at| (&pair[..at], &pair[at + 1..])))
}

/// The first cookie of this name.
pub(crate) fn cookie<'a>(request: &'a Request<'_>, name: &str) -> Option<&'a [u8]> {
    cookies(request).find(|(own, _)| *own == name.as_bytes()).map(|(_, value)| value)
}

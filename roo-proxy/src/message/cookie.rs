//! The cookies of a request.

use std::sync::LazyLock;

use memchr::memmem::Finder;

use crate::codec::{Kind, Request};

/// What the names of the cookies of `auth.oidc` start with.
pub(crate) const OIDC_PREFIX: &str = "__Host-roo-oidc-";

/// The cookies that other servers get, to be joined with `; `. No rule passes on a session of `auth.oidc`: its service
/// could use it on the host's other rules.
pub(crate) fn forwarded<'a>(request: &'a Request<'_>) -> impl Iterator<Item = &'a [u8]> {
    request.fields.of_kind(Kind::Cookie).flat_map(without_own)
}

/// As [`forwarded`], for one header line.
#[inline]
pub(crate) fn without_own(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    static OWN: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(OIDC_PREFIX));
    // Any other line stays as it is.
    let has_own = OWN.find(line).is_some();
    let pairs = line.splitn(if has_own { usize::MAX } else { 1 }, |byte| *byte == b';');
    pairs.map(<[u8]>::trim_ascii).filter(|pair| !pair.starts_with(OIDC_PREFIX.as_bytes()))
}

/// Names and values.
pub(crate) fn cookies<'a>(request: &'a Request<'_>) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
    let pairs = request.fields.of_kind(Kind::Cookie).flat_map(|line| line.split(|byte| *byte == b';'));
    pairs.map(<[u8]>::trim_ascii).filter_map(|pair| memchr::memchr(b'=', pair).map(|at| (&pair[..at], &pair[at + 1..])))
}

/// The first cookie of this name.
pub(crate) fn cookie<'a>(request: &'a Request<'_>, name: &str) -> Option<&'a [u8]> {
    cookies(request).find(|(own, _)| *own == name.as_bytes()).map(|(_, value)| value)
}

//! `cache`: the response cache.

use std::time::Duration;

use crate::Defaulted;
use crate::input::{Input, Result};
use crate::parsed::Parsed;
use crate::view::view;

/// The response cache of a route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cache {
    /// The lifetime of a response that states none.
    pub ttl: Option<Duration>,
    /// How long an expired response may replace a failure of the upstream.
    pub stale: Defaulted<Duration>,
    /// Patterns for the cookies that the application does not need.
    pub ignore_cookies: Defaulted<Vec<String>>,
    /// Patterns for the query parameters that the application does not need.
    pub ignore_query: Defaulted<Vec<String>>,
    /// The largest body that is stored.
    pub max_body: Defaulted<u64>,
}

view!(Cache { ttl, stale or "cache.stale", ignore_cookies, ignore_query, max_body or "cache.max_body" });

pub(crate) fn cookie_pattern(input: &Input<'_>) -> Result<Parsed> {
    pattern(input, "=;,\"", "write the name of a cookie, such as _gid, _ga* or !session")
}

pub(crate) fn parameter_pattern(input: &Input<'_>) -> Result<Parsed> {
    pattern(input, "=&?#,\"", "write the name of a query parameter, such as fbclid, utm_* or !page")
}

fn pattern(input: &Input<'_>, separators: &str, fix: &str) -> Result<Parsed> {
    let text = input.text()?.trim().to_owned();
    if text.is_empty() || !text.chars().all(|c| c.is_ascii_graphic() && !separators.contains(c)) {
        return Err(input.error(fix));
    }
    Ok(text.into())
}

//! `cache`: the response cache.

use crate::route::RouteDocument;
use crate::route::extension::Extension;
use crate::route::input::{Input, Result};
use crate::route::parsed::Parsed;

impl RouteDocument {
    /// Whether the route caches responses.
    pub fn has_cache(&self) -> bool {
        self.extension.at("cache").is_some_and(Parsed::is_on)
    }
}

/// The feature level of exceptions in `cache.ignore_cookies`, if it has any. Earlier nodes would ignore those cookies too.
pub(in crate::route) fn exceptions_level(extension: &Extension) -> Option<u8> {
    let mut patterns = extension.at("cache.ignore_cookies")?.items().iter().filter_map(Parsed::as_str);
    patterns.any(|pattern| pattern.starts_with('!')).then_some(7)
}

pub(in crate::route) fn cookie_pattern(input: &Input<'_>) -> Result<Parsed> {
    pattern(input, "=;,\"", "write the name of a cookie, such as _gid, _ga* or !session")
}

pub(in crate::route) fn parameter_pattern(input: &Input<'_>) -> Result<Parsed> {
    pattern(input, "=&?#,\"", "write the name of a query parameter, such as fbclid, utm_* or !page")
}

fn pattern(input: &Input<'_>, separators: &str, fix: &str) -> Result<Parsed> {
    let text = input.text()?.trim().to_owned();
    if text.is_empty() || !text.chars().all(|c| c.is_ascii_graphic() && !separators.contains(c)) {
        return Err(input.error(fix));
    }
    Ok(text.into())
}

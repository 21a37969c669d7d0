//! `hsts`: the `Strict-Transport-Security` header.

use std::time::Duration;

use crate::view::view;

/// HTTP Strict Transport Security (RFC 6797).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hsts {
    /// How long browsers remember it. Default one year; zero makes them forget.
    pub max_age: Duration,
    /// `includeSubDomains`.
    pub include_subdomains: bool,
    /// `preload`.
    pub preload: bool,
}

const YEAR: Duration = Duration::from_hours(365 * 24);

impl Default for Hsts {
    fn default() -> Hsts {
        Hsts { max_age: YEAR, include_subdomains: false, preload: false }
    }
}

view!(Hsts { max_age, include_subdomains, preload });

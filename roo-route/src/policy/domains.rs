//! `domains`: customers' names that become aliases of the route's host.

use super::{forward_auth, health};
use crate::defaulted::{Defaulted, group_defaults};
use crate::input::{Input, Result};
use crate::parsed::Parsed;
use crate::view::view;

/// The fields under `domains`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Domains {
    /// The path or URL that approves an unknown name.
    pub ask: Option<String>,
    /// The most domains of the host.
    pub max: Defaulted<u32>,
}

view!(Domains { ask, max or "domains.max" });
group_defaults!(Domains);

/// A path of the route's service, or a URL.
pub(crate) fn ask(input: &Input<'_>) -> Result<Parsed> {
    match input.text()? {
        text if text.starts_with('/') => health::path(input),
        text if text.contains(':') => forward_auth::url(input),
        _ => Err(input.error("write a path of the service such as /check, or a URL such as http://app:8080/check")),
    }
}

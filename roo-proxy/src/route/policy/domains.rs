//! `domains`: customers' names that become aliases of the route's host.

use super::{forward_auth, health};
use crate::route::input::{Input, Result};
use crate::route::parsed::Parsed;

/// A path of the route's service, or a URL.
pub(in crate::route) fn ask(input: &Input<'_>) -> Result<Parsed> {
    match input.text()? {
        text if text.starts_with('/') => health::path(input),
        text if text.contains(':') => forward_auth::url(input),
        _ => Err(input.error("write a path of the service such as /check, or a URL such as http://app:8080/check")),
    }
}

//! `auth.forward`: an authentication service decides on each request.

use std::time::Duration;

use http::HeaderName;

use crate::fields::keys;
use crate::route::RouteDocument;
use crate::route::destination::DestinationError;
use crate::route::input::{Input, Result};
use crate::route::parsed::Parsed;
pub use crate::route::url::ServiceUrl;
use crate::route::view::{text_view, view};

/// Forward authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardAuth {
    /// Where the subrequest goes.
    pub url: ServiceUrl,
    /// Headers that are copied from the service's response to the request.
    pub copy_headers: Vec<HeaderName>,
    /// The longest wait for the service.
    pub timeout: Option<Duration>,
}

view!(ForwardAuth { url, copy_headers, timeout });
text_view!(ServiceUrl);

impl RouteDocument {
    /// Its forward auth services, in the order in which they are asked.
    pub(crate) fn auth_services(&self) -> Vec<ForwardAuth> {
        let Some(auth) = &self.settings().auth else { return Vec::new() };
        self.get(keys::FORWARD_AUTH_FIRST).into_iter().chain(auth.forward.clone()).collect()
    }
}

pub(in crate::route) fn url(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?;
    // With an `@` it may hold a password, which no message repeats.
    let refuse = |error: DestinationError| {
        if text.contains('@') { input.fault(format!("is not valid: {error}")) } else { input.error(error) }
    };
    text.parse::<ServiceUrl>().map_err(refuse)?;
    Ok(text.into())
}

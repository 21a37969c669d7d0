//! `auth.forward`: an authentication service decides on each request.

use std::time::Duration;

use http::HeaderName;

use crate::Route;
use crate::destination::DestinationError;
use crate::input::{Input, Result};
use crate::parsed::Parsed;
pub use crate::url::ServiceUrl;
use crate::view::{text_view, view};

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

impl Route {
    /// Its forward auth services, in the order in which they are asked.
    pub fn auth_services(&self) -> impl Iterator<Item = &ForwardAuth> {
        self.settings().auth.iter().flat_map(|auth| auth.services())
    }
}

pub(crate) fn url(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?;
    // With an `@` it may hold a password, which no message repeats.
    let refuse = |error: DestinationError| {
        if text.contains('@') { input.fault(format!("is not valid: {error}")) } else { input.error(error) }
    };
    text.parse::<ServiceUrl>().map_err(refuse)?;
    Ok(text.into())
}

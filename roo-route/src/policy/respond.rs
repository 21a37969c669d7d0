//! `respond`: a fixed response.

use http::{HeaderValue, StatusCode};

use crate::Defaulted;
use crate::document::Source;
use crate::input::{Input, Result};
use crate::parsed::Parsed;
use crate::view::view;

/// A fixed response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Respond {
    /// Its text.
    pub body: Option<String>,
    /// Its status.
    pub status: StatusCode,
    /// Its `Content-Type`.
    pub media_type: Defaulted<HeaderValue>,
}

view!(Respond { body, status, media_type = "type" or "respond.type" });

/// In Caddy, `respond 403` sets the status.
pub(crate) fn check(input: &Input<'_>, respond: &Parsed) -> Result<()> {
    let is_ambiguous = input.budget.source == Source::New && respond["status"].is_unset();
    match respond["body"].as_str().map(|body| body.trim().parse::<u16>()) {
        Some(Ok(status @ 201..=599)) if is_ambiguous => Err(input.fault(format!(
            "would send the text {status} with status 200: set respond.status to {status}, or to 200 if that is meant"
        ))),
        _ => Ok(()),
    }
}

pub(crate) fn media_type(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?.trim();
    let is_token = |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/');
    match text.split(';').next().and_then(|name| name.trim_end().split_once('/')) {
        Some((kind, subtype))
            if is_token(kind) && is_token(subtype) && HeaderValue::from_bytes(text.as_bytes()).is_ok() =>
        {
            Ok(text.into())
        }
        _ => Err(input.error("write a media type such as application/json")),
    }
}

//! `respond`: a fixed response.

use http::HeaderValue;

use crate::route::input::{Input, Result};
use crate::route::parsed::Parsed;

pub(in crate::route) fn media_type(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?.trim();
    let is_token = |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/');
    match text.split(';').next().and_then(|name| name.trim_end().split_once('/')) {
        Some((kind, subtype)) if is_token(kind) && is_token(subtype) && HeaderValue::try_from(text).is_ok() => {
            Ok(text.into())
        }
        _ => Err(input.error("write a media type such as application/json")),
    }
}

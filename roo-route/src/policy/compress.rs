//! `compress_types`: which responses are compressed.

use crate::input::{Input, Result};
use crate::parsed::Parsed;

pub(crate) fn media_type(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?.trim().to_ascii_lowercase();
    let is_name =
        |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "!#$&^_.+-".contains(c));
    match text.split_once('/') {
        Some((kind, subtype)) if is_name(kind) && (subtype == "*" || is_name(subtype)) => Ok(text.into()),
        _ => Err(input.error("write a media type such as application/json or text/*, without parameters")),
    }
}

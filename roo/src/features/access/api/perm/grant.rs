//! The stored form of a grant: the key `p:e:<entity>:<rune>:<context>[:<rune>:<action>]`, and its bits as the value.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use roo_kv::Key;

use crate::api::ApiError;
use crate::input::quote;
use crate::model::access::PermissionName as Name;

/// Percent-encoded in the parts of a key, so that different grants have different keys.
const ESCAPED: &AsciiSet = &CONTROLS.add(b':').add(b'%');

/// What the keys of this entity's grants begin with, and no others.
pub(super) fn prefix(entity: &str) -> Result<String, ApiError> {
    if entity.is_empty() {
        return Err(ApiError::bad_request("bad-body", "a user or entity has no name").hint("set its `Val`"));
    }
    Ok(format!("p:e:{}:", utf8_percent_encode(entity, ESCAPED)))
}

/// The entity's rune is not part of the key: users and groups share one namespace. An empty context is `/`.
pub(super) fn key(entity: &Name, rune: u32, context: &str, action: Option<&Name>) -> Result<Key, ApiError> {
    let mut key = prefix(&entity.val)? + part(rune, if context.is_empty() { "/" } else { context })?.as_str();
    if let Some(action) = action {
        key = format!("{key}:{}", part(action.rune, &action.val)?);
    }
    Ok(Key::try_from(key)?)
}

fn part(rune: u32, name: &str) -> Result<String, ApiError> {
    let invalid = || ApiError::bad_request("bad-body", format!("the `Rune` {rune} is not a Unicode code point"));
    let kind = char::from_u32(rune).ok_or_else(invalid)?.to_string();
    Ok(format!("{}:{}", utf8_percent_encode(&kind, ESCAPED), utf8_percent_encode(name, ESCAPED)))
}

/// The bits to grant or to check. An action is a single bit under a key of its own, and `right` is then ignored.
pub(super) fn bits(action: Option<&Name>, right: Option<String>) -> Result<Vec<u8>, ApiError> {
    let bad =
        |text: String| ApiError::bad_request("bad-body", text).hint("`Right` is bytes in base64, such as \"BA==\"");
    match right.filter(|right| !right.is_empty()) {
        _ if action.is_some() => Ok(vec![1]),
        Some(right) => STANDARD.decode(&right).map_err(|_| bad(format!("{} is not valid base64", quote(&right)))),
        None => Err(bad("neither `Right` nor `Action` is given".to_owned())),
    }
}

/// The contexts whose grants cover `resource`: itself, and with `subpaths` each path above it.
pub(super) fn contexts(resource: &str, subpaths: bool) -> Result<Vec<&str>, ApiError> {
    if !subpaths {
        return Ok(vec![resource]);
    }
    if resource.split('/').any(|segment| segment == "..") {
        return Err(ApiError::bad_request("bad-body", format!("the resource {} has a `..` segment", quote(resource)))
            .hint("resolve the path first"));
    }
    Ok(resource.match_indices('/').map(|(at, _)| &resource[..at]).chain([resource]).collect())
}

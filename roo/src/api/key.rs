//! The keys that callers name: how they are spelled and who may write them.

use axum::http::StatusCode;
use percent_encoding::percent_decode_str;
use roo_kv::Key;
use roo_route::RuleKey;

use crate::api::ApiError;
use crate::store::keys::{self, Access};

/// The key in the path of a call.
pub(crate) fn in_path(encoded: &str) -> Result<Key, ApiError> {
    let text = percent_decode_str(encoded).decode_utf8().map_err(|_| unreadable())?;
    canonical(text.into_owned())
}

/// The key as it is stored. Routes have one spelling of their rule, whatever was asked for.
pub(crate) fn canonical(text: String) -> Result<Key, ApiError> {
    match text.strip_prefix(keys::ROUTE_PREFIX) {
        Some(rule) => {
            let rule: RuleKey =
                rule.parse().map_err(|error| ApiError::bad_request("bad-origin", format!("{error}")))?;
            Ok(keys::rule(&rule))
        }
        None => Ok(Key::try_from(text)?),
    }
}

/// Whether callers may write the key.
pub(crate) fn writable(key: &Key) -> Result<(), ApiError> {
    match keys::access(key.as_str()) {
        Access::Ordinary | Access::Route => Ok(()),
        Access::Reserved => Err(reserved(&format!("`{key}` belongs to Roo and cannot be written"))),
    }
}

/// Whether callers may delete everything under the prefix.
pub(crate) fn sweepable(prefix: &str) -> Result<(), ApiError> {
    match keys::reserves_under(prefix) {
        false => Ok(()),
        true => Err(reserved(&format!("there are keys that belong to Roo under `{prefix}`"))),
    }
}

/// Whether callers may compare the key's value: of what is not shown, not even by guessing.
pub(crate) fn comparable(key: &Key) -> Result<(), ApiError> {
    match keys::access(key.as_str()) {
        Access::Ordinary | Access::Route => Ok(()),
        Access::Reserved => Err(reserved(&format!("the value of `{key}` belongs to Roo and cannot be compared"))),
    }
}

pub(crate) fn reserved(message: &str) -> ApiError {
    ApiError::new(StatusCode::FORBIDDEN, "reserved-key", message)
        .hint("keys that start with `com.roo.` are Roo's own, except routes: com.roo.host:<host>[:<port>]:<scheme>")
}

pub(super) fn unreadable() -> ApiError {
    ApiError::bad_request("bad-key", "the key in the path is not valid UTF-8")
        .hint("a key is UTF-8 text, percent-encoded where a URL needs it")
}

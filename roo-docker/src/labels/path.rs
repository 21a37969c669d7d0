//! Path prefixes in labels.

use roo_route::{PathPrefix, RuleKeyError};

use super::Fault;

const PATHS_MAX: usize = 64;

/// Reads a comma-separated list of prefixes.
pub(super) fn parse_list(list: &str) -> Result<Vec<Option<String>>, Fault> {
    let paths: Vec<&str> = list.split(',').map(str::trim).filter(|path| !path.is_empty()).collect();
    match paths.get(PATHS_MAX) {
        Some(extra) => Err(Fault::Path { value: (*extra).to_owned(), reason: "a label holds at most 64" }),
        None if paths.is_empty() => Err(Fault::Empty),
        None => paths.into_iter().map(parse).collect(),
    }
}

/// The prefix as a rule's key spells it, so that equal prefixes compare equal: `/api/` for `api`. `None` for the root.
pub(crate) fn parse(text: &str) -> Result<Option<String>, Fault> {
    // With both slashes, whitespace at the ends is part of the path and is not trimmed.
    let inner = text.strip_prefix('/').unwrap_or(text);
    let slash = if inner.is_empty() || inner.ends_with('/') { "" } else { "/" };
    let prefix: PathPrefix = format!("/{inner}{slash}").parse().map_err(|error| {
        let reason = if let RuleKeyError::Path { fix, .. } = error { fix } else { "it is malformed" };
        Fault::Path { value: text.to_owned(), reason }
    })?;
    Ok((!prefix.is_root()).then(|| prefix.to_string()))
}

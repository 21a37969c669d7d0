//! Which paths name a file that may be served.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

use crate::route::input::{Input, Result};
use crate::route::parsed::Parsed;

/// Tests an open file, and its path without links.
pub(crate) type FileTest = fn(&std::path::Path, &std::fs::File) -> bool;

const PATH_BYTES_MAX: usize = 1024;

/// Stands for the request's path in `files.try`.
pub(crate) const PLACEHOLDER: &str = "{path}";

/// Whether a file with this path, relative to its root, can be requested. Names that start with a dot are hidden, except
/// `.well-known`.
pub fn is_served(path: &str) -> bool {
    let is_name = |name: &str| {
        !name.is_empty()
            && (!name.starts_with('.') || name == ".well-known")
            && !name.contains(|c: char| c == '\\' || c.is_ascii_control())
    };
    path.len() <= PATH_BYTES_MAX && path.split('/').all(is_name)
}

/// The path of a request, decoded once and without its first slash. That of a directory is empty or ends with a slash.
///
/// `None` unless it [is served](is_served). Nothing is normalized, so percent-encoding is the only way to spell a path differently.
pub(crate) fn requested(path: &str) -> Option<Cow<'_, str>> {
    let path = path.strip_prefix('/')?;
    let decoded = percent_decode_str(path).decode_utf8().ok()?;
    let has_encoded_slash = decoded.len() < path.len() && decoded.matches('/').count() > path.matches('/').count();
    let is_valid = decoded.is_empty() || is_served(decoded.strip_suffix('/').unwrap_or(&decoded));
    (is_valid && !has_encoded_slash).then_some(decoded)
}

/// The file that an item of `files.try` names for a [requested] path. `None` unless it [is served](is_served).
pub(crate) fn tried(item: &str, path: &str) -> Option<String> {
    let filled = item.replacen(PLACEHOLDER, &format!("/{path}"), 1).replace("//", "/");
    filled.strip_prefix('/').filter(|path| is_served(path)).map(str::to_owned)
}

/// Whether the file may hold PHP source, as `config.php.bak` and `UP.PHP` do.
pub(crate) fn is_script_source(path: &str) -> bool {
    let starts = |part: &str, with: &str| part.get(..with.len()).is_some_and(|start| start.eq_ignore_ascii_case(with));
    let name = path.rsplit('/').next().unwrap_or(path);
    name.split('.').skip(1).any(|part| ["php", "phtml", "phar"].iter().any(|extension| starts(part, extension)))
}

/// An item of `files.try`.
pub(in crate::route) fn try_item(input: &Input<'_>) -> Result<Parsed> {
    let item = input.text()?.trim();
    if tried(item, "a").is_some_and(|path| !path.contains(['{', '}', '$', '?'])) {
        return Ok(item.into());
    }
    Err(input
        .error("write the path of a file with {path} at most once and no query, such as {path}.html or /index.html"))
}

/// An item of `files.immutable`.
pub(in crate::route) fn prefix(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?.trim();
    let path = text.trim_matches('/');
    if text == "/" || is_served(path) && !path.contains('*') {
        return Ok(format!("/{path}").into());
    }
    Err(input.error("write the path of a directory or a file without wildcards, such as /assets"))
}

/// An item of `files.index`.
pub(in crate::route) fn index_name(input: &Input<'_>) -> Result<Parsed> {
    let name = input.text()?.trim();
    if is_served(name) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
        return Ok(name.into());
    }
    Err(input.error("write a file name of letters, digits and -_. such as index.html"))
}

/// `files.fallback` or `files.not_found`.
pub(in crate::route) fn page(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?.trim();
    let path = text.strip_prefix('/').unwrap_or(text);
    if is_served(path) {
        return Ok(format!("/{path}").into());
    }
    Err(input.error("write the path of a file that is not hidden, such as /index.html"))
}

//! Which paths name a file that may be served.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

use super::media_type::{MediaType, check_names};
use crate::fastcgi::SCRIPT_SUFFIX;
use crate::input::{Input, Result};
use crate::parsed::Parsed;

/// Tests an open file, and its path without links.
pub type FileTest = fn(&std::path::Path, &std::fs::File) -> bool;

/// What a directory listing leaves out, judged without opening a file.
#[derive(Clone, Copy, Debug)]
pub struct ListingFilter {
    /// Whether all entries of a directory are left out. It gets the path without links, and may block.
    pub hides_entries_of: fn(&std::path::Path) -> bool,
    /// Whether a file is left out because of its name, with which the path ends. It runs for each file.
    pub hides_name: fn(&std::path::Path) -> bool,
}

const PATH_BYTES_MAX: usize = 1024;

/// Stands for the request's path in `files.try`.
pub const PLACEHOLDER: &str = "{path}";

/// The item of `files.lookup` for the index files.
pub const DIRECTORY: &str = "{path}/";
/// The item that ends `files.lookup`.
pub const END: &str = "=404";

/// Whether a file with this path, relative to its root, can be requested. Names that start with a dot are hidden, except
/// `.well-known`.
pub fn is_served(path: &str) -> bool {
    let is_name = |name: &str| {
        !name.is_empty()
            && (!name.starts_with('.') || name == ".well-known")
            && !name.bytes().any(|byte| byte == b'\\' || byte.is_ascii_control())
    };
    path.len() <= PATH_BYTES_MAX && path.split('/').all(is_name)
}

/// Whether the target of a link has a hidden name. The files of a Kubernetes volume are links into a directory whose name
/// starts with two dots, which does not count.
pub fn is_hidden_target(real_path: &str) -> bool {
    real_path.split('/').any(|name| name.starts_with('.') && !name.starts_with("..") && name != ".well-known")
}

/// The path of a request, decoded once and without its first slash. That of a directory is empty or ends with a slash.
///
/// `None` unless it [is served](is_served). Nothing is normalized, so percent-encoding is the only way to spell a path differently.
pub fn requested(path: &str) -> Option<Cow<'_, str>> {
    let path = path.strip_prefix('/')?;
    let decoded = if path.contains('%') { percent_decode_str(path).decode_utf8().ok()? } else { path.into() };
    let has_encoded_slash = decoded.len() < path.len() && decoded.matches('/').count() > path.matches('/').count();
    let is_valid = decoded.is_empty() || is_served(decoded.strip_suffix('/').unwrap_or(&decoded));
    (is_valid && !has_encoded_slash).then_some(decoded)
}

/// The file that an item of `files.try` names for a [requested] path. `None` unless it [is served](is_served).
pub fn tried(item: &str, path: &str) -> Option<String> {
    let filled = item.replacen(PLACEHOLDER, &format!("/{path}"), 1).replace("//", "/");
    filled.strip_prefix('/').filter(|path| is_served(path)).map(str::to_owned)
}

/// Whether the file may hold PHP source, as `config.php.bak`, `UP.PHP5` and `a.phpold` do, but not `st.pharmacy.png`.
pub fn is_script_source(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let is_extension = |part: &str, extension: &str| {
        part.split_at_checked(extension.len()).is_some_and(|(start, rest)| {
            // One more letter makes `phps` and `phpt`.
            let is_other_word = || rest.bytes().take_while(u8::is_ascii_alphabetic).count() > 1;
            start.eq_ignore_ascii_case(extension) && !(is_other_word() && MediaType::of(name).is_media())
        })
    };
    name.split('.').skip(1).any(|part| ["php", "phtml", "phar"].iter().any(|extension| is_extension(part, extension)))
}

/// Checks the object `files`.
pub(crate) fn check(files: &Input<'_>, parsed: &Parsed) -> Result<()> {
    if parsed["lookup"].items().iter().rev().skip(1).any(|item| item.as_str() == Some(END)) {
        return Err(files.fault("has an item after =404 in `lookup`: make =404 the last one"));
    }
    check_names(files, parsed)
}

fn is_try_item(item: &str) -> bool {
    tried(item, "a").is_some_and(|path| !path.contains(['{', '}', '$', '?']))
}

/// An item of `files.lookup`.
pub(crate) fn lookup_item(input: &Input<'_>) -> Result<Parsed> {
    let item = input.text()?.trim();
    let is_query =
        |query: &str| query.replace(PLACEHOLDER, "").bytes().all(|it| it.is_ascii_graphic() && !b"{}$#".contains(&it));
    let script = item.split_once('?').filter(|(path, query)| path.ends_with(SCRIPT_SUFFIX) && is_query(query));
    if matches!(item, DIRECTORY | END) || is_try_item(script.map_or(item, |(path, _)| path)) {
        return Ok(item.into());
    }
    Err(input.error("write {path}, {path}/, =404, or a file such as {path}.html or /index.php?q={path}"))
}

/// An item of `files.try`.
pub(crate) fn try_item(input: &Input<'_>) -> Result<Parsed> {
    let item = input.text()?.trim();
    if is_try_item(item) {
        return Ok(item.into());
    }
    if matches!(item, DIRECTORY | END) {
        return Err(input.error("write the whole list in files.lookup, such as {path},{path}/,=404"));
    }
    Err(input
        .error("write the path of a file with {path} at most once and no query, such as {path}.html or /index.html"))
}

/// An item of `files.immutable`.
pub(crate) fn prefix(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?.trim();
    let path = text.trim_matches('/');
    if text == "/" || is_served(path) && !path.contains('*') {
        return Ok(format!("/{path}").into());
    }
    Err(input.error("write the path of a directory or a file without wildcards, such as /assets"))
}

/// An item of `files.index`.
pub(crate) fn index_name(input: &Input<'_>) -> Result<Parsed> {
    let name = input.text()?.trim();
    if is_served(name) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
        return Ok(name.into());
    }
    Err(input.error("write a file name of letters, digits and -_. such as index.html"))
}

/// `files.fallback` or `files.not_found`.
pub(crate) fn page(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?.trim();
    let path = text.strip_prefix('/').unwrap_or(text);
    if is_served(path) {
        return Ok(format!("/{path}").into());
    }
    Err(input.error("write the path of a file that is not hidden, such as /index.html"))
}

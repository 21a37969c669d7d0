//! The field `accel_redirect`: path prefixes, each with the directory of the files that an application may name below it.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use http::HeaderName;

use crate::Route;
use crate::input::{Input, Result};
use crate::parse::shortened;
use crate::parsed::Parsed;

/// The response header by which an application names a file for Roo to send.
pub const X_ACCEL_REDIRECT: HeaderName = HeaderName::from_static("x-accel-redirect");

const PREFIX_BYTES_MAX: usize = 1024;

impl Route {
    /// All directories that it reads: those of `accel_redirect`, and then that of `file:` or `files.root`.
    pub fn directories(&self) -> impl Iterator<Item = PathBuf> {
        self.accel_directories().chain(self.directory().map(Path::to_owned))
    }

    /// The directories of `accel_redirect`.
    pub fn accel_directories(&self) -> impl Iterator<Item = PathBuf> {
        self.accel_redirect.iter().map(|(_, directory)| directory.into())
    }
}

/// The segments of a decoded path. Applications join paths carelessly, so `/a//b/./c` has the same segments as `/a/b/c`.
fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|segment| !matches!(*segment, "" | "."))
}

/// Checks the prefixes of the map.
pub(crate) fn check(input: &Input<'_>, map: &Parsed) -> Result<()> {
    let mut seen = HashSet::new();
    for (prefix, _) in map.members() {
        let fix = if !is_prefix(prefix) {
            "write a decoded path that starts with /, such as /protected/, without .. segments or the signs ?*%"
        } else if !seen.insert(Vec::from_iter(segments(prefix))) {
            "another prefix is the same path, so keep one of them"
        } else {
            continue;
        };
        return Err(input.fault(format!("has the prefix {:?}: {fix}", shortened(prefix))));
    }
    Ok(())
}

fn is_prefix(text: &str) -> bool {
    text.starts_with('/')
        && text.len() <= PREFIX_BYTES_MAX
        && !text.contains(|sign: char| "?*%".contains(sign) || sign.is_control())
        && segments(text).all(|segment| segment != "..")
}

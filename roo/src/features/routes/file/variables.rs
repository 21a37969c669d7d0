//! `${NAME}`, `${NAME:-default}` and `${file:PATH}` in route files. Any other `$` is text, as password hashes need.

use std::path::{Path, PathBuf};

use roo_route::parse::{PemBundle, revocation_lists_pem};
use serde_json::Value;

use crate::input::quote;
use crate::input::text::{self, FILE_BYTES_MAX, ReadCause, ReadError};

/// The limit of a route document without its revocation lists.
const INCLUDED_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Variables {
    /// What relative paths start from.
    pub(super) directory: PathBuf,
    pub(super) included: Vec<PathBuf>,
    /// The size of all values so far.
    bytes: usize,
}

impl Variables {
    /// With `has_groups`, `${name}` and `${1}` are groups of a regular expression, and only `${NAME}` is a variable.
    pub(super) fn expand(&mut self, text: &str, has_groups: bool) -> Result<String, String> {
        let (mut expanded, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once("${") {
            let is_group =
                has_groups && !after.starts_with(|c: char| c.is_ascii_uppercase()) && !after.starts_with("file:");
            if before.ends_with('$') || is_group {
                expanded.extend([before.strip_suffix('$').unwrap_or(before), "${"]);
                rest = after;
                continue;
            }
            let (inner, after) = after.split_once('}').ok_or("`${` is not closed; add `}`, or write `$${` for text")?;
            let value = self.value(inner)?;
            self.bytes += value.len();
            if self.bytes > FILE_BYTES_MAX {
                return Err(format!("the values of variables have more than {} MiB", FILE_BYTES_MAX >> 20));
            }
            expanded.extend([before, &value]);
            rest = after;
        }
        Ok(expanded + rest)
    }

    fn value(&mut self, inner: &str) -> Result<String, String> {
        if let Some(path) = inner.strip_prefix("file:") {
            let path = self.directory.join(path.trim());
            let text = read_included(&path).map_err(|error| error.to_string())?;
            if text.is_empty() {
                return Err(format!("the file {} is empty", quote(&path.to_string_lossy())));
            }
            self.included.push(path);
            return Ok(text);
        }
        let (name, default) = inner.split_once(":-").map_or((inner, None), |(name, default)| (name, Some(default)));
        let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if !is_name || default.is_some_and(|default| default.contains("${")) {
            return Err("`${…}` is none of ${NAME}, ${NAME:-default} and ${file:PATH}; write `$${` for text".to_owned());
        }
        // CI systems set a missing secret to the empty string.
        let value = std::env::var(name).ok().filter(|value| !value.is_empty()).or(default.map(str::to_owned));
        value.ok_or_else(|| {
            format!("the variable {} is not set or is empty; set it, or write ${{{name}:-default}}", quote(name))
        })
    }
}

/// A revocation list or a certificate in DER becomes PEM.
fn read_included(path: &Path) -> Result<String, ReadError> {
    const DER_SEQUENCE: u8 = 0x30;
    let bytes = text::read_bytes(path, PemBundle::BYTES_MAX)?;
    let lists = revocation_lists_pem(&bytes).unwrap_or_default();
    if lists.is_empty() && bytes.len() > INCLUDED_BYTES_MAX {
        return Err(ReadError::new(path, ReadCause::TooLarge(INCLUDED_BYTES_MAX)));
    }
    text::decode(&bytes).map(String::from).or_else(|error| {
        let pem = PemBundle::parse(&bytes).unwrap_or_default().certificates_pem() + &lists;
        let is_der = bytes.first() == Some(&DER_SEQUENCE) && !pem.is_empty();
        if is_der { Ok(pem) } else { Err(ReadError::new(path, ReadCause::Decode(error))) }
    })
}

/// Escapes the text in `value`, so that a file with it is read back unchanged.
pub(crate) fn escape(value: &mut Value) {
    match value {
        Value::String(text) => *text = text.replace("${", "$${"),
        Value::Array(items) => items.iter_mut().for_each(escape),
        Value::Object(members) => members.values_mut().for_each(escape),
        _ => {}
    }
}

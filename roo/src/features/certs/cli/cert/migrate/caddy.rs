//! Caddy's data directory: `certificates/<issuer>/<name>/<name>.crt`, with `.key` and `.json` beside it. The latter tells
//! the CA.

use std::path::Path;

use serde_json::Value;

use super::{Looked, Skipped, entries, pair_in, text};

pub(super) fn find(path: &Path) -> Result<Vec<Looked>, String> {
    let inner = path.join("certificates");
    let certificates = if inner.is_dir() { inner } else { path.to_owned() };
    let mut looked = Vec::new();
    for issuer in entries(&certificates)?.into_iter().filter(|path| path.is_dir()) {
        for site in entries(&issuer)?.into_iter().filter(|path| path.is_dir()) {
            looked.extend(certificate(&site));
        }
    }
    if looked.is_empty() {
        return Err(format!(
            "{} is not a Caddy data directory: it has no <issuer>/<name>/<name>.crt; usually that is ~/.local/share/caddy",
            path.display()
        ));
    }
    Ok(looked)
}

/// What a directory holds; `None` if it is none of a site.
fn certificate(site: &Path) -> Option<Looked> {
    let files = match entries(site) {
        Ok(files) => files,
        Err(why) => return Some(Err(Skipped::new(site.display().to_string(), why))),
    };
    let ending = |end: &str| files.iter().find(|file| file.extension().is_some_and(|found| found == end));
    match (ending("crt"), ending("key")) {
        (Some(chain), Some(key)) => Some(pair_in(chain, key, ending("json").and_then(|facts| directory(facts)))),
        (None, None) => None,
        _ => Some(Err(Skipped::new(site.display().to_string(), "it holds no .crt with a .key"))),
    }
}

/// The CA's directory, as the facts beside a certificate tell it.
fn directory(facts: &Path) -> Option<String> {
    let facts: Value = serde_json::from_str(&text(facts).ok()?).ok()?;
    let ca = facts.get("issuer_data")?.get("ca")?.as_str()?;
    ca.starts_with("https://").then(|| ca.to_owned())
}

//! The response headers of downloads.
//!
//! In nginx, a download gets the headers of its `internal` location, and not those of the application's location. In Roo
//! it gets the route's `headers.response`, and then `files.headers`. So the differences go into `files.headers`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::headers::{HeaderEdit, INFORMATIVE};
use super::{State, lookup};
use crate::{Context, is_listed, members, quoted, remove, rule, text};

/// Until [`finish`], this field of a document has the `place` of an `internal` location, and its `headers`.
pub(super) const WANTED: &str = "download_headers";

/// Removing the route's value would also remove the application's, and one value more does no harm.
const KEPT_IF_EXTRA: &str = "vary content-security-policy x-content-type-options set-cookie";

pub(super) const FIX: &str =
    "send the headers of downloads from the application, and give both locations the same ones";

impl State<'_> {
    /// The headers that the current location gives a download of the application in `source`, by their names in lower
    /// case. `true` stands for the application's own value.
    pub(super) fn download_headers(&self, source: &Self) -> Result<Value, String> {
        let lifetime = self.lifetime();
        let shared = source.response_edits(None);
        let mut edits = json!({});
        let mut passed = Vec::new();
        let mut has_own_caching = source.lifetime().is_some();

        for HeaderEdit { directive, operation, name, value } in self.response_edits(lifetime.as_deref()) {
            let name = name.trim().to_ascii_lowercase();
            let is_shared = shared.iter().any(|it| std::ptr::eq(it.directive, directive));
            has_own_caching |= name == "cache-control" && !is_shared;
            if value.eq_ignore_ascii_case(&format!("$upstream_http_{}", name.replace('-', "_"))) {
                passed.push(name);
                continue;
            }

            let template = self.expand(value);
            if name.contains(' ') || template.0.is_empty() && operation == "add" {
                continue;
            }
            match rule::edit_header(&mut edits, "response", operation, &name, &template) {
                // The application's location reports a shared header that is left out.
                Err(fault) if !is_shared && !is_listed(INFORMATIVE, value) => {
                    return Err(directive.fault(format!("of {} for downloads {fault}; {FIX}", quoted(&name))));
                }
                _ => {}
            }
        }

        let mut headers = lookup::values(&edits["headers"]["response"]);
        headers.extend(lookup::hidden_headers(&edits).into_iter().map(|name| (name, "".into())));
        headers.extend(passed.into_iter().map(|name| (name, true.into())));

        // Without `expires`, nginx adds to the application's `Cache-Control`, whose `private` Roo would replace.
        if let Some(Value::String(value)) = headers.get_mut("cache-control")
            && lifetime.is_none()
            && has_own_caching
            && !is_private(value)
        {
            let rest = value.split(',').map(str::trim).filter(|it| !it.is_empty() && *it != "public");
            *value = Vec::from_iter(std::iter::once("private").chain(rest)).join(", ");
            let fault = "lets shared caches keep downloads, but Roo does not; send that header from the application";
            self.context.warn(self.location().fault(fault));
        }
        Ok(headers.into())
    }
}

/// Gives the downloads of a finished document the headers in [`WANTED`].
pub(super) fn finish(context: &Context<'_>, mut document: Value) -> Result<Value, String> {
    let Some(wanted) = remove(&mut document, WANTED) else { return Ok(document) };
    let general = lookup::values(&document["headers"]["response"]);
    let hidden = lookup::hidden_headers(&document);
    let for_files = document["files"]["headers"].clone();
    // `files.headers` also applies to those files, so it must stay as it is.
    let has_public_files = document.pointer("/files/root").is_some();

    let names = members(&wanted["headers"]).chain(members(&for_files)).map(|(name, _)| name);
    for name in names.chain(general.keys().map(String::as_str)).collect::<BTreeSet<_>>() {
        let is_for_caches = name == "cache-control";
        let present = for_files.get(name).filter(|_| !is_for_caches).or(general.get(name)).map(text);
        let is_hidden = present.map_or(hidden.contains(name), str::is_empty);
        let differs = format!("{}: downloads get another {} than in nginx", text(&wanted["place"]), quoted(name));

        let value = match (&wanted["headers"][name], present.filter(|it| !it.is_empty())) {
            (Value::Bool(_), _) if is_hidden => return Err(format!("{differs}; {FIX}")),
            (Value::Bool(_), _) | (Value::Null, None) => continue,
            (Value::Null, Some(_)) if is_listed(KEPT_IF_EXTRA, name) => continue,
            (Value::String(value), Some(present)) if value == present => continue,
            (Value::String(value), None) if value.is_empty() && is_hidden => continue,

            (wanted, present) if has_public_files => {
                let is_harmless = match is_for_caches {
                    true => present.is_none_or(is_private),
                    false => wanted.is_null() && !is_listed("access-control-* content-type content-disposition", name),
                };
                if !is_harmless {
                    return Err(format!("{differs}, because their rule also serves public files; {FIX}"));
                }
                context.warn(format!("{differs}, because their rule also serves public files; {FIX}"));
                continue;
            }

            // An edit would replace the application's own value, which nginx keeps.
            _ if name == "set-cookie" => return Err(format!("{differs}; {FIX}")),
            (Value::Null, _) if is_listed("content-type content-disposition", name) => {
                return Err(format!("{differs}; {FIX}"));
            }
            (Value::Null, _) if is_for_caches => {
                context.warn(format!("{differs}, namely `no-store`; {FIX}"));
                "no-store"
            }
            (value, _) => text(value),
        };
        document["files"]["headers"][name] = value.into();
    }
    Ok(document)
}

/// Whether no shared cache keeps a response with this `Cache-Control`.
fn is_private(value: &str) -> bool {
    value.contains("private") || value.contains("no-store")
}

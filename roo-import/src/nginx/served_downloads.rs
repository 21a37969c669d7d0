//! Directories that both an `internal` location and a public location serve.
//!
//! In Roo, a directory of `accel_redirect` has no URL on any route. So translating such an `internal` location would take
//! the files from the public location, also from that of another site.

use std::collections::BTreeSet;

use serde_json::Value;

use super::downloads::FIELD;
use crate::condition::Condition;
use crate::output::Sites;
use crate::rule::{self, Rules};
use crate::{Context, members, pattern, quoted, remove, text};

/// Locations are often chosen by the file's extension.
const SAMPLE_FILES: [&str; 6] = ["a", "a.css", "a.html", "a.pdf", "a.png", "a.txt"];

/// Removes these directories from `accel_redirect`, with a warning for the sites that had them.
pub(super) fn leave_out(context: &Context<'_>, sites: &mut Sites) -> Result<(), String> {
    let downloads = sites.values().flatten().flat_map(|rule| members(&rule.document[FIELD]));
    let directories: BTreeSet<String> = downloads.map(|(_, directory)| text(directory).to_owned()).collect();

    for directory in directories {
        context.spend(sites.values().map(Vec::len).sum())?;
        let serving = sites.values().find_map(|rules| serving_place(context, rules, &directory));
        context.spend(0)?;
        let Some(place) = serving else { continue };

        let warning = format!(
            "{place}: this block also serves files of {}, so `X-Accel-Redirect` to that directory is left out; write `^~` \
             in its `internal` location, or move the downloads out of every `root` and `alias`",
            quoted(&directory)
        );
        for (origin, rules) in sites.iter_mut() {
            for rule in rules {
                if remove_directory(&mut rule.document, &directory) {
                    context.for_site(origin, || context.warn(warning.clone()));
                }
            }
        }
    }
    Ok(())
}

/// Returns whether the document had the directory.
fn remove_directory(document: &mut Value, directory: &str) -> bool {
    let Some(prefixes) = document.get_mut(FIELD).and_then(Value::as_object_mut) else { return false };
    let count = prefixes.len();
    prefixes.retain(|_, own| own != directory);

    let is_removed = prefixes.len() < count;
    if prefixes.is_empty() {
        remove(document, FIELD);
        remove(document, super::download_denials::FIELD);
    }
    is_removed
}

/// The file and line of a rule that serves files of `directory` as part of a parent directory.
fn serving_place(context: &Context<'_>, rules: &Rules, directory: &str) -> Option<String> {
    let serves = |at: usize| {
        let document = &rules[at].document;
        let root = rule::directory(document).or(document["files"]["root"].as_str())?;
        let below = format!("{}/", directory.strip_prefix(root).filter(|rest| rest.starts_with('/'))?);
        context.spend(SAMPLE_FILES.len() * (at + 1)).ok()?;

        // The configuration itself may lead there, as `error_page 404 /errors/404.html` does.
        let fields = [&document["files"], &document["rewrite"]["to"]];
        let is_named = fields.iter().any(|field| field.to_string().contains(&format!("\"{below}")));

        let reaches_rule = |url: String| {
            let is_taken_earlier = rules[..at].iter().any(|earlier| Condition::exact(&url).implies(&earlier.when));
            rules[at].when.may_take(&[&url]) && !is_taken_earlier
        };
        let mut urls = SAMPLE_FILES.iter().filter_map(|name| url_of(document, &format!("{below}{name}")));
        (is_named || urls.any(reaches_rule)).then(|| rules[at].place.clone())
    };
    (0..rules.len()).find_map(serves)
}

/// The request path for which a document looks up `file`. It reverses the rewrite that an `alias` becomes.
fn url_of(document: &Value, file: &str) -> Option<String> {
    let rewrite = &document["rewrite"];
    let rest = file.strip_prefix(text(&rewrite["to"]).split('$').next()?)?;
    let (start, _) = pattern::literal_start(text(&rewrite["from"])).unwrap_or_default();
    Some(format!("{start}{rest}"))
}

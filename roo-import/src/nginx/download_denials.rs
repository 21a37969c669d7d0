//! The paths below an `internal` prefix that nginx gives to another location, such as `location ~ /\. { deny all; }`.
//!
//! That location refuses the request, runs a script or looks in its own directory. So these paths become `accel_deny`.

use super::State;
use super::locations::{expression, modifier_and_path, unsupported_expression};
use super::script::words;
use super::syntax::{Directive, named};
use crate::{pattern, quoted};

pub(super) const FIELD: &str = "accel_deny";

impl State<'_> {
    /// The expressions for the paths that the current location does not get, although they start with its `prefix`. The
    /// locations in `converted` are prefixes of `accel_redirect` themselves.
    pub(super) fn download_denials(
        &self,
        (prefix, directory): (&str, &str),
        converted: &[&Directive],
    ) -> Result<Vec<String>, String> {
        let stops_expressions = modifier_and_path(self.location()).0 == "^~";
        let mut denials = Vec::new();

        for other in named(&self.server.block, "location") {
            let (modifier, path) = modifier_and_path(other);
            let denial = match expression((modifier, path)) {
                Some(_) if stops_expressions => None,
                Some(text) => self.expression_below(other, &text, prefix)?,
                None if !path.starts_with(prefix) || converted.iter().any(|it| std::ptr::eq(*it, other)) => None,
                None => Some(format!("^{}{}", pattern::escape(path), if modifier == "=" { "$" } else { "" })),
            };
            if denial.is_some() && self.serves_same_files(other, prefix, directory) {
                self.context.warn(other.fault(format!(
                    "takes some paths below {}, so those downloads get 403; leave them to the `internal` location with `^~`",
                    quoted(prefix)
                )));
            }
            denials.extend(denial);
        }

        // After an internal redirect, nginx also runs the server's `if` directives again.
        for test in named(&self.server.block, "if").filter(|it| named(&it.block, "return").count() > 0) {
            if let ["$uri", operator, text] = words(test)[..]
                && let Some(text) = expression((operator, text))
            {
                denials.extend(self.expression_below(test, &text, prefix)?);
            }
        }
        Ok(denials)
    }

    /// The expression in Roo's syntax, or `None` if it matches no path that starts with `prefix`.
    fn expression_below(&self, directive: &Directive, text: &str, prefix: &str) -> Result<Option<String>, String> {
        let (flag, rest) = pattern::split_flag(text);
        let lower = prefix.to_ascii_lowercase();
        let fits = |start: &String| lower.starts_with(start) || start.starts_with(&lower);
        if !literal_starts(rest).iter().any(fits) {
            return Ok(None);
        }

        // Without its exception, `/\.(?!well-known)` refuses a little more. It must not refuse every download.
        let wider = pattern::split_lookahead(rest).and_then(|(before, _, after)| {
            let wider = self.context.patterns.get(&format!("{flag}{before}{after}"))?;
            Some(wider).filter(|wider| !wider.matches(&format!("{prefix}a")))
        });
        match self.context.patterns.get(text).or(wider) {
            Some(pattern) => Ok(Some(pattern.as_str().to_owned())),
            None => Err(directive.fault(format!(
                "{}, or write `^~` in the `internal` location {}",
                unsupported_expression(text),
                quoted(prefix)
            ))),
        }
    }

    /// Whether nginx would send the download from the location `other`.
    fn serves_same_files(&self, other: &Directive, prefix: &str, directory: &str) -> bool {
        let does_more = |it: &Directive| matches!(it.name.as_str(), "deny" | "return") || it.name.ends_with("_pass");
        let own = other.block.iter().find(|it| it.name == "root" || it.name == "alias");
        let inherited = Self { blocks: Vec::new(), ..self.clone() }.get("root");
        let root = own.or(inherited).filter(|it| it.name == "root").map(|it| it.arg(0).trim_end_matches('/'));
        !other.block.iter().any(does_more)
            && root.is_some_and(|root| format!("{root}{prefix}") == format!("{directory}/"))
    }
}

/// In lower case, the texts of which one starts every match. `^/(assets|packs)/` gives `/assets` and `/packs`.
fn literal_starts(expression: &str) -> Vec<String> {
    let (start, rest) = pattern::literal_start(expression).unwrap_or_default();
    let group = rest.strip_prefix("(?:").or(rest.strip_prefix('(')).and_then(|rest| rest.split_once(')'));
    let is_words = |(words, after): &(&str, &str)| {
        words.chars().all(|it| it.is_ascii_alphanumeric() || "|/_-".contains(it)) && !after.starts_with(['?', '*', '{'])
    };

    let words = group.filter(is_words).map_or("", |(words, _)| words);
    words.split('|').map(|word| format!("{start}{word}").to_ascii_lowercase()).collect()
}

/// One expression for all `denials`, or `None` if it is too long for a route.
pub(super) fn joined(denials: &[String]) -> Option<String> {
    // A flag such as `(?i)` would also hold for the alternatives after it.
    let grouped = denials.iter().map(|it| if it.contains("(?") { format!("(?:{it})") } else { it.clone() });
    Some(Vec::from_iter(grouped).join("|")).filter(|all| all.len() <= pattern::BYTES_MAX)
}

//! `strip_prefix` and `rewrite`: the path that the upstream gets.

use super::pattern::{Pattern, check_groups};
use crate::input::{Input, Result};
use crate::key::{PathPrefix, RuleKey};
use crate::parsed::Parsed;
use crate::view::{View, view};
use crate::{Route, RouteError};

/// Removes the rule's prefix from the path, and sends it as `X-Forwarded-Prefix`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StripPrefix {
    /// The start of the rule's prefix to remove, if not all of it.
    pub path: Option<PathPrefix>,
    /// Puts the prefix back into the `Location` of responses.
    pub location: bool,
    /// Puts the prefix back into the `Path` of cookies.
    pub cookie_path: bool,
}

/// Replaces the first match in the path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rewrite {
    /// What to replace.
    pub from: Pattern,
    /// The replacement, with `$1` or `${name}` for groups. What follows a `?` goes before the query; a final `?` drops it.
    pub to: String,
}

view!(StripPrefix { path, location, cookie_path });
view!(Rewrite { from, to });

pub(crate) fn stripped_path(input: &Input<'_>) -> Result<Parsed> {
    match input.text()?.parse::<PathPrefix>() {
        Ok(prefix) if prefix.is_root() => Err(input.error("write the prefix to remove, such as /app")),
        Ok(prefix) => Ok(prefix.write()),
        Err(error) => Err(input.fault(format!("is not valid: {error}"))),
    }
}

/// Every path of the rule must have the prefix that it strips.
pub(crate) fn check_stripped_path(route: &Route, key: &RuleKey) -> Result<()> {
    match route.settings().strip_prefix.on().and_then(|strip| strip.path.as_ref()) {
        Some(path) if !key.path.as_str().starts_with(path.as_str()) => Err(RouteError::Setting {
            field: "strip_prefix.path".to_owned(),
            fault: format!("is {path}, but the rule is for {}: write the start of the rule's path", key.path),
        }),
        _ => Ok(()),
    }
}

pub(crate) fn replacement(input: &Input<'_>) -> Result<Parsed> {
    let to = input.text()?;
    if to.chars().any(|c| !c.is_ascii_graphic() || c == '#') {
        return Err(
            input.error("write a path, with or without a query; percent-encode spaces and other special characters")
        );
    }
    Ok(to.into())
}

pub(crate) fn check(input: &Input<'_>, rewrite: &Parsed) -> Result<()> {
    match (input.get("to"), &rewrite["from"]) {
        (Some(to), Parsed::Pattern(from)) => check_groups(&to, from),
        _ => Ok(()),
    }
}

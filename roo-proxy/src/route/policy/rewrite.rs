//! `strip_prefix` and `rewrite`: the path that the upstream gets.

use super::pattern::{Pattern, check_groups};
use crate::route::input::{Input, Result};
use crate::route::parsed::Parsed;
use crate::route::view::view;

/// Removes the rule's prefix from the path, and sends it as `X-Forwarded-Prefix`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StripPrefix {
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

view!(StripPrefix { location, cookie_path });
view!(Rewrite { from, to });

pub(in crate::route) fn replacement(input: &Input<'_>) -> Result<Parsed> {
    let to = input.text()?;
    if to.chars().any(|c| !c.is_ascii_graphic() || c == '#') {
        return Err(
            input.error("write a path, with or without a query; percent-encode spaces and other special characters")
        );
    }
    Ok(to.into())
}

pub(in crate::route) fn check(input: &Input<'_>, rewrite: &Parsed) -> Result<()> {
    match (input.get("to"), &rewrite["from"]) {
        (Some(to), Parsed::Pattern(from)) => check_groups(&to, from),
        _ => Ok(()),
    }
}

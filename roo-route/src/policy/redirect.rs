//! `redirect`: answers with a `Location` instead of forwarding.

use http::StatusCode;

use super::pattern::{Pattern, check_groups};
use crate::input::{Input, Result};
use crate::parsed::Parsed;
use crate::view::{View, view};

/// A redirect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirect {
    /// The location. `{path}` is the request's path and query, `{host}` its host, and `$1` a group of `from`.
    pub to: String,
    /// 301, 302, 303, 307 or 308.
    pub status: StatusCode,
    /// Only requests that match are redirected. An expression that starts with `/` or `^/` is matched against the path
    /// and query, any other against the whole URL.
    pub from: Option<Pattern>,
}

view!(Redirect { to, status, from });

pub(crate) fn location(input: &Input<'_>) -> Result<Parsed> {
    let to = input.text()?.trim();
    let is_url = to.starts_with(['/', '$']) || to.starts_with("{path}") || to.contains("://");
    if !is_url || to.chars().any(|c| !c.is_ascii_graphic()) {
        return Err(input.error("write a URL such as https://shop.example{path} or a path, and percent-encode spaces"));
    }
    let known = to.replace("${", "").replace("{path}", "").replace("{host}", "");
    if known.contains('{') {
        return Err(input.error("the only placeholders are {path} and {host}"));
    }
    Ok(to.into())
}

pub(crate) fn status(input: &Input<'_>) -> Result<Parsed> {
    let status = input.scalar().and_then(|text| text.trim().parse::<StatusCode>().ok());
    let status = status.filter(|status| matches!(status.as_u16(), 301 | 302 | 303 | 307 | 308));
    status.map(|status| status.write()).ok_or_else(|| input.error("write 301, 302, 303, 307 or 308"))
}

pub(crate) fn check(input: &Input<'_>, redirect: &Parsed) -> Result<()> {
    let (Some(to), Some(text)) = (input.get("to"), redirect["to"].as_str()) else { return Ok(()) };
    match &redirect["from"] {
        Parsed::Pattern(from) => check_groups(&to, from),
        _ if text.starts_with('$') || text.contains("$1") || text.contains("${") => {
            Err(to.error("add \"from\" with the regular expression that has this group"))
        }
        _ => Ok(()),
    }
}

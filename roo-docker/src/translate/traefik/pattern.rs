//! Traefik's own forms of regular expressions: v2's `{name:regex}` templates, and replacements in a URL.

use roo_import::host::HostPattern;

use super::budget;

/// Reads the argument of `HostRegexp`.
pub(super) fn host(text: &str) -> Result<HostPattern, String> {
    let source = from_template(text, "[^.]+")?.map_or_else(|| text.to_owned(), |regex| format!("^{regex}$"));
    HostPattern::new(&source, budget::REGEX).ok_or_else(|| format!("'{text}' is not a valid regular expression"))
}

/// The regular expression of a v2 template; `None` for text without a `{name}` or `{name:regex}`.
pub(super) fn from_template(text: &str, default: &str) -> Result<Option<String>, String> {
    let is_variable = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    let (mut regex, mut rest) = (String::new(), text);
    while let Some((literal, after)) = rest.split_once('{').filter(|(_, after)| is_variable(after)) {
        let mut depth = 1;
        let closes = |c: char| {
            depth += i32::from(c == '{') - i32::from(c == '}');
            depth == 0
        };
        let (variable, after) = after.split_once(closes).ok_or_else(|| format!("'{text}' lacks a closing brace"))?;
        let inner = variable.split_once(':').map_or(default, |(_, inner)| inner);
        regex.extend([&regex::escape(literal), "(?:", inner, ")"]);
        rest = after;
    }
    Ok((rest.len() < text.len()).then(|| regex + &regex::escape(rest)))
}

/// Go's `ReplaceAllString` keeps the text around a match, while a Roo redirect consists of its `to` alone. Returns a `from` and
/// a `to` that capture and restore that text.
pub(super) fn whole_url(regex: &str, replacement: &str) -> (String, String) {
    if ["^", "(^", "http", "(http", ".*", "(.*"].iter().any(|start| regex.starts_with(start)) {
        // Roo would match an expression that starts with `^/` against the path.
        let is_whole =
            ["$", "$)", ".*", ".*)", ".+)"].iter().any(|end| regex.ends_with(end)) && !regex.starts_with("^/");
        return match is_whole {
            true => (regex.to_owned(), replacement.to_owned()),
            false => (format!("(?:{regex})(?P<after>.*)"), format!("{replacement}${{after}}")),
        };
    }
    let mut to = "${1}".to_owned();
    let mut rest = replacement;
    while let Some((literal, after)) = rest.split_once('$') {
        let inner = after.strip_prefix('{').unwrap_or(after);
        let digits = inner.find(|c: char| !c.is_ascii_digit()).unwrap_or(inner.len());
        let kept = if after.starts_with('$') { 1 } else { after.len() - inner.len() };
        to.extend([literal, "$", &after[..kept]]);
        rest = &after[kept..];
        if let Ok(group) = inner[..digits].parse::<u16>() {
            to.push_str(&(u32::from(group) + 2).to_string());
            rest = &inner[digits..];
        }
    }
    (format!("^(.*?)({regex})(?P<after>.*)$"), format!("{to}{rest}${{after}}"))
}

//! Parsers for what people write: text files, JSON, YAML, addresses and single values.
//!
//! Flags, configuration files, the API and the CLI all use these, so that a value means the same everywhere.

pub(crate) mod address;
pub(crate) mod ca_file;
pub(crate) mod json;
pub(crate) mod password;
pub(crate) mod text;
pub(crate) mod yaml;

use std::time::Duration;

use roo_route::policy::REDACTED;

/// The most characters of a value that an error message repeats.
const QUOTED_CHARS_MAX: usize = 200;
/// The most characters of a library's error message, which may repeat the value.
const MESSAGE_CHARS_MAX: usize = 600;

/// Parses a duration such as `30s`, `1m30s` or `2d`; a bare number is seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    roo_route::parse::duration(text).map_err(|error| error.to_string())
}

/// Parses a size such as `64k` or `512MB`; a bare number is bytes.
pub(crate) fn size(text: &str) -> Result<u64, String> {
    roo_route::parse::size(text).map_err(|error| error.to_string())
}

/// Parses `true`, `yes`, `on`, `1` and their opposites, in any case.
pub(crate) fn boolean(text: &str) -> Result<bool, String> {
    roo_docker::parse_bool(text).ok_or_else(|| format!("invalid value {}: expected true or false", quote(text)))
}

/// `text` in backticks for an error message: shortened, with control characters escaped, and without a URL's password.
pub(crate) fn quote(text: &str) -> String {
    format!("`{}`", printable_start(&without_url_users(text), QUOTED_CHARS_MAX))
}

/// Redacts the user and the password of each URL in `text`, also of one that is invalid.
pub(crate) fn without_url_users(text: &str) -> String {
    let mut parts = text.split("://");
    let start = parts.next().unwrap_or_default().to_owned();
    let locations = parts.map(|location| {
        // A path may have an `@` too, as in `/lists@main/tor.txt`.
        let authority = location.split('/').next().unwrap_or_default();
        match authority.rfind('@') {
            Some(at) => format!("://{REDACTED}{}", &location[at..]),
            None => format!("://{location}"),
        }
    });
    std::iter::once(start).chain(locations).collect()
}

/// A parser's error message, shortened and with control characters escaped.
pub(crate) fn printable_message(message: &str) -> String {
    printable_start(message, MESSAGE_CHARS_MAX)
}

fn printable_start(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", printable(&text[..end])),
        None => printable(text),
    }
}

/// `text` with control characters and bidirectional overrides escaped, so that it cannot control a terminal.
pub(crate) fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}') {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Names the character at a syntax error's byte `offset`, if a reader would not see it or take it for another one.
pub(crate) fn confusable_at(text: &str, offset: usize) -> Option<String> {
    let character = text[text.floor_char_boundary(offset)..].chars().next()?;
    let (name, fix) = match character {
        ' '..='~' | '\t' | '\n' | '\r' => return None,
        _ if character.is_alphanumeric() => return None,
        '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a non-breaking space", "replace it with an ordinary space"),
        '\u{2018}'..='\u{201f}' | '«' | '»' => ("a typographic quote", "use straight quotes"),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a typographic dash", "replace it with `-`"),
        _ if character.is_whitespace() => ("a special space", "replace it with an ordinary space"),
        '\0'..='\u{9f}'
        | '\u{ad}'
        | '\u{200b}'..='\u{200f}'
        | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}'
        | '\u{feff}' => ("an invisible character", "remove it"),
        _ => ("a character that is not ASCII", "remove it, or type its ASCII form"),
    };
    Some(format!("found {name} (U+{:04X}); {fix}", u32::from(character)))
}

/// The candidate most similar to `name`, for "did you mean".
pub(crate) fn nearest<S: AsRef<str>>(name: &str, candidates: impl IntoIterator<Item = S>) -> Option<S> {
    let folded: String = name.chars().take(QUOTED_CHARS_MAX).flat_map(char::to_lowercase).collect();
    candidates
        .into_iter()
        .map(|candidate| (strsim::jaro_winkler(&folded, &candidate.as_ref().to_lowercase()), candidate))
        .filter(|(similarity, _)| *similarity > 0.75)
        .max_by(|(a, _), (b, _)| a.total_cmp(b))
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_values_are_escaped_and_shortened() {
        assert_eq!(quote("\u{1b}[31m\u{9b}é\n\u{202e}"), r"`\u{1b}[31m\u{9b}é\n\u{202e}`");
        assert_eq!(quote(&"é".repeat(5000)), format!("`{}…`", "é".repeat(QUOTED_CHARS_MAX)));
    }
}

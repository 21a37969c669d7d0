//! JSON that people write: decoded as text, checked against limits, with errors that name the field and the line.

mod duration;
mod message;
mod token;

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;

use super::{confusable_at, quote, text};
pub(crate) use duration::JsonDuration;
pub(crate) use message::reword;
use token::{Kind, Token, Tokens};

/// The deepest nesting of arrays and objects.
pub(crate) const DEPTH_MAX: usize = 64;
/// The most keys and values in a document. Parsing takes 32 bytes or more for each, however short it is in the text.
pub(crate) const VALUES_MAX: usize = 100_000;

/// Why a document was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct JsonError(String);

/// Parses a request body or a file.
pub(crate) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, JsonError> {
    parse_text(&decode(bytes)?, VALUES_MAX)
}

/// Parses a request body with up to `values_max` keys and values, and no repeated key.
pub(crate) fn parse_large<T: DeserializeOwned>(bytes: &[u8], values_max: usize) -> Result<T, JsonError> {
    let text = decode(bytes)?;
    let parsed = parse_text(&text, values_max)?;
    refuse_repeated_keys(&text)?;
    Ok(parsed)
}

/// YAML with the same lines, if `text` is a JSON object or array, perhaps with comments and trailing commas.
pub(crate) fn as_yaml(text: &str) -> Option<String> {
    let plain = without_comments(text).ok().filter(|plain| plain.trim_start().starts_with(['{', '[']))?;
    serde_json::from_str::<serde::de::IgnoredAny>(&plain).ok()?;
    let mut yaml = String::with_capacity(plain.len());
    let mut end = 0;
    for Token { kind, span } in Tokens::new(&plain) {
        yaml.push_str(&plain[end..span.start].replace('\t', " "));
        match (kind, &plain[span.clone()]) {
            // YAML has no surrogate pairs.
            (Kind::String, string) if string.contains("\\u") => {
                yaml.push_str(&serde_json::from_str::<serde_json::Value>(string).ok()?.to_string());
            }
            (_, token) => yaml.push_str(token),
        }
        end = span.end;
    }
    Some(yaml)
}

/// Parses a configuration file, which may have comments (`//`, `/* */`, `#`) and trailing commas, but no repeated key.
pub(crate) fn parse_with_comments<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, JsonError> {
    parse_large_with_comments(bytes, VALUES_MAX)
}

/// As [`parse_with_comments`], with up to `values_max` keys and values.
pub(crate) fn parse_large_with_comments<T: DeserializeOwned>(bytes: &[u8], values_max: usize) -> Result<T, JsonError> {
    let text = without_comments(&decode(bytes)?)?;
    let parsed = parse_text(&text, values_max)?;
    refuse_repeated_keys(&text)?;
    Ok(parsed)
}

fn decode(bytes: &[u8]) -> Result<std::borrow::Cow<'_, str>, JsonError> {
    text::decode(bytes).map_err(|error| JsonError(error.to_string()))
}

fn parse_text<T: DeserializeOwned>(text: &str, values_max: usize) -> Result<T, JsonError> {
    if text.trim().is_empty() {
        return Err(JsonError("the document is empty; expected JSON".to_owned()));
    }
    check_limits(text, values_max)?;

    let mut deserializer = serde_json::Deserializer::from_str(text);
    let parsed = serde_path_to_error::deserialize(&mut deserializer)
        .map_err(|error| explain(text, error.inner(), Some(error.path())))?;
    deserializer.end().map_err(|error| explain(text, &error, None))?;
    Ok(parsed)
}

/// For example: `` `steps[0]`: missing field `kind` (line 3, column 5) ``.
fn explain(text: &str, error: &serde_json::Error, path: Option<&serde_path_to_error::Path>) -> JsonError {
    // The message may be shortened, so the position is taken out of it and appended.
    let full = error.to_string();
    let message = reword(full.rsplit_once(" at line ").map_or(&full, |(message, _)| message));
    let place = format!("line {}, column {}", error.line(), error.column());

    // The column counts bytes.
    let line = text.split('\n').nth(error.line().saturating_sub(1)).filter(|_| error.is_syntax());
    if let Some(character) = line.and_then(|line| confusable_at(line, error.column().checked_sub(1)?)) {
        return JsonError(format!("invalid JSON: {character} ({place})"));
    }

    JsonError(match path.filter(|path| path.iter().next().is_some()) {
        _ if !error.is_data() => format!("invalid JSON: {message} ({place})"),
        Some(path) => format!("{}: {message} ({place})", quote(&path.to_string())),
        None => format!("{message} ({place})"),
    })
}

/// `line 2, column 7` for a byte offset.
fn position(text: &str, offset: usize) -> String {
    let before = &text[..offset];
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    format!("line {}, column {column}", before.split('\n').count())
}

fn check_limits(text: &str, values_max: usize) -> Result<(), JsonError> {
    let (mut depth, mut values) = (0_usize, 0_usize);
    for token in Tokens::new(text) {
        match token.kind {
            Kind::Open => (depth, values) = (depth + 1, values + 1),
            Kind::Close => depth = depth.saturating_sub(1),
            Kind::String | Kind::Word => values += 1,
            Kind::Comma | Kind::Colon => {}
        }
        if depth > DEPTH_MAX {
            let place = position(text, token.span.start);
            return Err(JsonError(format!(
                "arrays and objects are nested more than {DEPTH_MAX} levels deep ({place})"
            )));
        }
        if values > values_max {
            return Err(JsonError(format!("the document has more than {values_max} keys and values")));
        }
    }
    Ok(())
}

/// Replaces comments and trailing commas with spaces, so that errors keep their line and column.
fn without_comments(text: &str) -> Result<String, JsonError> {
    let mut plain = text.to_owned();
    if json_strip_comments::strip(&mut plain).is_err() {
        // The slash is the last byte that was replaced.
        let slash = text.bytes().zip(plain.bytes()).rposition(|(before, after)| before != after).unwrap_or_default();
        return Err(JsonError(format!(
            "invalid JSON: a `/` outside quotes must start a comment ({})",
            position(text, slash)
        )));
    }

    // The line breaks inside `/* */` were replaced too.
    for (offset, line_break) in text.match_indices('\n') {
        plain.replace_range(offset..=offset, line_break);
    }
    Ok(plain)
}

/// `text` must be valid JSON.
fn refuse_repeated_keys(text: &str) -> Result<(), JsonError> {
    let (mut open, mut last_string) = (Vec::<BTreeSet<&str>>::new(), 0..0);
    for token in Tokens::new(text) {
        match token.kind {
            Kind::Open => open.push(BTreeSet::new()),
            Kind::Close => drop(open.pop()),
            Kind::String => last_string = token.span,
            Kind::Colon => {
                let key = text[last_string.clone()].trim_matches('"');
                // Keys such as "//" and "_comment" stand in for comments.
                if !is_comment_key(key) && open.last_mut().is_some_and(|keys| !keys.insert(key)) {
                    let place = position(text, last_string.start);
                    return Err(JsonError(format!("the key {} appears twice ({place}); remove one", quote(key))));
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Whether `key` is one of those that people use for comments and editor hints in JSON.
pub(crate) fn is_comment_key(key: &str) -> bool {
    key.starts_with(['/', '#', '$']) || key.trim_start_matches('_').to_ascii_lowercase().starts_with("comment")
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde_json::{Value, json};

    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Sample {
        name: String,
        count: u8,
        steps: Vec<Step>,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    struct Step {
        kind: StepKind,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum StepKind {
        Get,
        Delete,
    }

    #[test]
    fn every_encoding_is_parsed() {
        for (name, bytes) in text::variants("{\n\"name\": \"é\"\n}") {
            assert_eq!(parse(&bytes), Ok(Sample { name: "é".to_owned(), ..Sample::default() }), "{name}");
        }
    }

    #[test]
    fn errors_name_the_field_and_the_line() {
        for (text, expected) in [
            (" ", "the document is empty"),
            ("{\n\"name\": 1.3}", "`name`: expected a string, found 1.3; write \"1.3\" in quotes (line 2, "),
            (r#"{"name": null}"#, "`name`: expected a string, found null"),
            (r#"{"count": "3"}"#, "from 0 to 255, found the string `3`; remove the quotes"),
            (r#"{"count": -1}"#, "`count`: expected a whole number from 0 to 255, found the number -1"),
            (r#"{"steps": {}}"#, "`steps`: expected an array, found an object"),
            (r#"{"steps": [{"kind": "get"}, 7]}"#, "`steps[1]`: expected an object, found the number 7"),
            (r#"{"steps": [[]]}"#, "`steps[0]`: expected an object, found an array"),
            (r#"{"steps": [{}]}"#, "`steps[0]`: missing field `kind` (line 1, "),
            (r#"{"steps": [{"kind": "delet"}]}"#, "`steps[0].kind`: unknown value `delet`; did you mean `delete`?"),
            (r#"{"nmae": 1}"#, "unknown field `nmae`; did you mean `name`?"),
            (r#"{"\u001b[31mred": 1}"#, r"unknown field `\u{1b}[31mred`; use one of `name`, `count`, `steps`"),
            (r#"{"count": 1, "count": 2}"#, "duplicate field `count`"),
            ("{}x", "invalid JSON: trailing characters (line 1, column 3)"),
            ("{\n // note\n}", "invalid JSON: key must be a string (line 2, column 2)"),
            (r#"{"count": 1,}"#, "invalid JSON: trailing comma"),
            (r#"{"name": "a"#, "invalid JSON: EOF while parsing a string"),
            (
                "{\n\u{a0} \"count\": 1}",
                "found a non-breaking space (U+00A0); replace it with an ordinary space (line 2, ",
            ),
            ("{\"name\": \"é\", “count”: 1}", "found a typographic quote (U+201C)"),
            ("{\"count\":\u{200b}1}", "found an invisible character (U+200B)"),
            ("{\"count\": –1}", "found a typographic dash (U+2013)"),
            ("{\"count\": 1，}", "(U+FF0C)"),
            ("{é: 1}", "key must be a string"),
        ] {
            let error = parse::<Sample>(text.as_bytes()).expect_err(text).to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn an_error_does_not_repeat_a_long_value() {
        let long = "x".repeat(100_000);
        for text in [json!({ "count": long }), json!({ long.clone(): 1 }), json!({ "steps": [{ "kind": long }] })] {
            let error = parse::<Sample>(text.to_string().as_bytes()).expect_err("refused").to_string();
            assert!(error.len() < 1000 && error.contains("(line 1, "), "{error:.2000}");
        }
    }

    #[test]
    fn depth_and_width_are_limited() {
        let nested = |depth: usize| parse::<Value>(("[".repeat(depth) + &"]".repeat(depth)).as_bytes());
        assert!(nested(DEPTH_MAX).is_ok());
        assert!(nested(DEPTH_MAX + 1).is_err_and(|error| error.0.contains("more than 64 levels")));
        let wide = |values: usize| parse::<Value>(json!(vec![0; values - 1]).to_string().as_bytes());
        assert!(wide(VALUES_MAX).is_ok());
        assert!(wide(VALUES_MAX + 1).is_err_and(|error| error.0.contains("more than 100000")));
        assert!(parse::<Value>(json!("[\"".repeat(1000)).to_string().as_bytes()).is_ok(), "strings do not count");
    }

    #[test]
    fn configuration_may_have_comments_and_trailing_commas() {
        let text = "# é\n{\n // one\n \"a\": \"http://x/*#\", /* two\n */ \"b\": [1, 2, ], // three\n}";
        assert_eq!(parse_with_comments(text.as_bytes()), Ok(json!({ "a": "http://x/*#", "b": [1, 2] })));

        for (text, place) in [("{ /* é\n */ \"a\": ? }", "(line 2, "), ("// one\n{\"a\": /b}", "(line 2, column 7)")] {
            assert!(
                parse_with_comments::<Value>(text.as_bytes()).is_err_and(|error| error.0.contains(place)),
                "{text}"
            );
        }
    }

    #[test]
    fn configuration_may_not_repeat_a_key() {
        let parsed = |text: &str| parse_with_comments::<Value>(text.as_bytes());
        assert!(parsed(r#"{"a": {"a": 1}, "b": {"a": 1}, "//": 1, "//": 2}"#).is_ok());
        assert!(parsed("{\"a\": {},\n\"a\": 2}").is_err_and(|error| error.0.contains("`a` appears twice (line 2")));
    }
}

//! Turns serde's error messages, which speak of Rust types, into messages about the document.

use std::fmt::Write;

use serde_json::error::Category;

use super::token::{Kind, Tokens};
use crate::input::{nearest, printable, quote};

/// The most characters of a message from a type's own parser, which may repeat the value.
const MESSAGE_CHARS_MAX: usize = 600;

pub(super) fn explain(error: &serde_json::Error, text: &str) -> String {
    if text.trim().is_empty() {
        return "the document is empty; expected JSON".to_owned();
    }
    let full = error.to_string();
    let message = full.strip_suffix(&format!(" at line {} column {}", error.line(), error.column())).unwrap_or(&full);
    let line_start: usize = text.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum();
    let end = (line_start + error.column()).min(text.len());
    let last = text.floor_char_boundary(end.saturating_sub(1));
    let place = position(text, last);
    match error.classify() {
        Category::Eof => {
            format!("invalid JSON: the document ends too early; close every string, array and object ({place})")
        }
        Category::Syntax | Category::Io => format!("invalid JSON: {} ({place})", syntax(message, text, last)),
        Category::Data => match path(text, end) {
            path if path.is_empty() => format!("{} ({place})", data(message)),
            path => format!("{}: {} ({place})", quote(&path), data(message)),
        },
    }
}

/// `line 2, column 7` for a byte offset.
pub(super) fn position(text: &str, offset: usize) -> String {
    let before = &text[..offset];
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    format!("line {}, column {column}", before.split('\n').count())
}

/// The path of the value that ends or starts at `end`, such as `success[0].key`.
fn path(text: &str, end: usize) -> String {
    enum Step<'a> {
        Index(usize),
        Key(Option<&'a str>),
    }
    let (mut steps, mut last_string) = (Vec::new(), "");
    for token in Tokens::new(text).take_while(|token| token.span.start < end) {
        match (token.kind, steps.last_mut()) {
            (Kind::Open(_), _) if token.span.end == end => {}
            (Kind::Open(b'['), _) => steps.push(Step::Index(0)),
            (Kind::Open(_), _) => steps.push(Step::Key(None)),
            (Kind::Close, _) => drop(steps.pop()),
            (Kind::String, _) => last_string = text[token.span].trim_matches('"'),
            (Kind::Colon, Some(Step::Key(key))) => *key = Some(last_string),
            (Kind::Comma, Some(Step::Key(key))) if token.span.end < end => *key = None,
            (Kind::Comma, Some(Step::Index(index))) if token.span.end < end => *index += 1,
            _ => {}
        }
    }
    let mut path = String::new();
    for step in steps {
        let _ = match step {
            Step::Index(index) => write!(path, "[{index}]"),
            Step::Key(Some(key)) => write!(path, "{}{key}", if path.is_empty() { "" } else { "." }),
            Step::Key(None) => Ok(()),
        };
    }
    path
}

fn syntax(message: &str, text: &str, offset: usize) -> String {
    let token = Tokens::new(text).find(|token| token.span.end > offset);
    let (kind, found) = token.map_or((Kind::Word, ""), |token| (token.kind, &text[token.span]));
    // A string may be a secret, so only what is outside of strings is repeated.
    let shown = if kind == Kind::String { "a string".to_owned() } else { quote(found) };

    let advice = match message {
        _ if kind == Kind::Comment => "JSON has no comments; remove it",
        _ if found.starts_with('\'') => "JSON strings need double quotes, not single quotes",
        _ if found.starts_with(['“', '”', '„', '‘', '’']) => {
            "replace the typographic quotes with straight double quotes"
        }
        _ if found.starts_with('\u{a0}') => "replace the non-breaking space with an ordinary space",
        _ if found.starts_with("```") => "remove the Markdown code fence (```)",
        "trailing comma" => "remove the comma before the closing bracket",
        "trailing characters" => return format!("unexpected {shown} after the end of the document"),
        "expected `:`" => "a colon is missing after the key",
        "invalid number" | "number out of range" => {
            return format!("{shown} is not a valid number; put text in double quotes");
        }
        _ if message.starts_with("expected `,`") && kind == Kind::Close => {
            "the closing bracket does not match the opening one"
        }
        _ if message.starts_with("expected `,`") => {
            return format!("a comma is missing before {shown}, or quotes around it");
        }
        _ if message.starts_with("control character") => {
            "a string contains a line break or control character; close the string, or write \\n or \\t"
        }
        _ if kind == Kind::String => "a string contains an invalid escape sequence; write a backslash as \\\\",
        _ if kind == Kind::Word && ["true", "false", "null"].contains(&found.to_ascii_lowercase().as_str()) => {
            return format!("write {shown} in lower case");
        }
        _ if kind == Kind::Word => return format!("put {shown} in double quotes"),
        _ => return format!("a key or value is missing before {shown}"),
    };
    advice.to_owned()
}

/// Rewords the messages of `serde::de::Error`. Those of a type's own parser pass through.
pub(super) fn data(message: &str) -> String {
    let after = |prefix: &str| message.strip_prefix(prefix);
    if let Some((found, expected)) =
        after("invalid type: ").or(after("invalid value: ")).and_then(|rest| rest.rsplit_once(", expected "))
    {
        return mismatch(found, &expectation(expected));
    }
    if let Some((_, expected)) = after("invalid length ").and_then(|rest| rest.split_once(", expected ")) {
        return format!("expected {}, found an array of the wrong length", expectation(expected));
    }
    if let Some(rest) = after("unknown field `") {
        return unknown("field", rest);
    }
    if let Some(rest) = after("unknown variant `") {
        return unknown("value", rest);
    }
    if let Some(field) = after("missing field ") {
        return format!("the field {field} is missing");
    }
    if let Some(field) = after("duplicate field ") {
        return format!("the field {field} appears twice; remove one");
    }
    if message.starts_with("data did not match any variant") {
        return "the value has the wrong type".to_owned();
    }
    match message.char_indices().nth(MESSAGE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", printable(&message[..end])),
        None => printable(message),
    }
}

fn mismatch(found: &str, expected: &str) -> String {
    let literal = found.split('`').nth(1).unwrap_or_default();
    let in_quotes = || if expected == "a string" { format!("; write \"{literal}\" in quotes") } else { String::new() };
    let found = match found.split(' ').next().unwrap_or_default() {
        "integer" | "floating" => format!("the number {literal}{}", in_quotes()),
        "boolean" => format!("{literal}{}", in_quotes()),
        "string" => {
            let text = found.trim_start_matches("string ").trim_matches('"');
            let is_quoted_literal = expected.contains("number") && text.parse::<u64>().is_ok()
                || expected == "true or false" && text.parse::<bool>().is_ok();
            format!("the string {}{}", quote(text), if is_quoted_literal { "; remove the quotes" } else { "" })
        }
        "sequence" => "an array".to_owned(),
        "map" => "an object".to_owned(),
        "null" | "unit" => "null".to_owned(),
        _ => "another type".to_owned(),
    };
    format!("expected {expected}, found {found}")
}

fn expectation(expected: &str) -> String {
    match expected {
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "u64" | "usize" => "a whole number of 0 or more",
        "i32" | "i64" => "a whole number",
        "f32" | "f64" => "a number",
        "a boolean" => "true or false",
        "a sequence" => "an array",
        "a map" => "an object",
        "variant identifier" | "string or map" | "a borrowed string" => "a string",
        _ if expected.starts_with("struct ") || expected.starts_with("internally tagged") => "an object",
        _ if expected.starts_with("enum ") => "a string",
        other => other,
    }
    .to_owned()
}

/// `rest` is the name, a backtick, and serde's list of the known names.
fn unknown(what: &str, rest: &str) -> String {
    let (name, known) = rest.rsplit_once("`, expected ").or(rest.rsplit_once("`, there are no ")).unwrap_or((rest, ""));
    let known: Vec<&str> = known.split('`').skip(1).step_by(2).collect();
    let advice = match nearest(name, &known) {
        Some(similar) => format!("did you mean `{similar}`?"),
        None if known.is_empty() => "remove it".to_owned(),
        None => format!("use one of `{}`", known.join("`, `")),
    };
    format!("unknown {what} {}; {advice}", quote(name))
}

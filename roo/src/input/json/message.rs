//! Rewords serde's error messages, which name Rust's types, as messages about the document.

use crate::input::{nearest, printable_message, quote};

/// For example, ``invalid type: integer `7`, expected struct Step`` becomes `expected an object, found the number 7`.
/// The message of a type's own parser is only shortened and escaped.
pub(crate) fn reword(message: &str) -> String {
    let mismatch = message.strip_prefix("invalid type: ").or(message.strip_prefix("invalid value: "));
    if let Some((found, expected)) = mismatch.and_then(|rest| rest.rsplit_once(", expected ")) {
        wrong_value(found, json_type(expected))
    } else if let Some(rest) = message.strip_prefix("unknown field `") {
        unknown("field", rest)
    } else if let Some(rest) = message.strip_prefix("unknown variant `") {
        unknown("value", rest)
    } else if message.starts_with("invalid length ") && message.contains(", expected struct ") {
        // serde also reads a struct from an array of its fields.
        "expected an object, found an array".to_owned()
    } else if message.starts_with("data did not match any variant") {
        "the value has the wrong type".to_owned()
    } else {
        printable_message(message)
    }
}

/// `found` is serde's description of a value, such as ``integer `7` `` or `string "7"`.
fn wrong_value(found: &str, expected: &str) -> String {
    let literal = found.split('`').nth(1).unwrap_or_default();
    let found = match found.split_once(' ').unwrap_or((found, "")) {
        ("integer" | "floating" | "boolean", _) if expected == "a string" => {
            format!("{literal}; write \"{literal}\" in quotes")
        }
        ("integer" | "floating", _) => format!("the number {literal}"),
        ("boolean", _) => literal.to_owned(),
        ("string", quoted) => {
            let text = quoted.trim_matches('"');
            let fits_without_quotes = expected.contains("number") && text.parse::<u64>().is_ok()
                || expected == "true or false" && text.parse::<bool>().is_ok();
            format!("the string {}{}", quote(text), if fits_without_quotes { "; remove the quotes" } else { "" })
        }
        ("sequence", _) => "an array".to_owned(),
        ("map", _) => "an object".to_owned(),
        _ => printable_message(found),
    };
    format!("expected {expected}, found {found}")
}

fn json_type(expected: &str) -> &str {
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
        _ if expected.starts_with("struct ") || expected.starts_with("internally tagged ") => "an object",
        _ if expected.starts_with("enum ") => "a string",
        _ => expected,
    }
}

/// `rest` is the name, a backtick, and serde's list of the known names.
fn unknown(what: &str, rest: &str) -> String {
    let parts = rest.rsplit_once("`, expected ").or(rest.rsplit_once("`, there are no "));
    let (name, list) = parts.unwrap_or((rest, ""));
    let known: Vec<&str> = list.split('`').skip(1).step_by(2).collect();
    let fix = match nearest(name, &known) {
        Some(similar) => format!("did you mean `{similar}`?"),
        None if known.is_empty() => "remove it".to_owned(),
        None => format!("use one of `{}`", known.join("`, `")),
    };
    format!("unknown {what} {}; {}", quote(name), printable_message(&fix))
}

//! The conditions of a rule in one line, for lists.

use roo_route::policy::{Match, ValueMatch};

const CHARS_MAX: usize = 200;

/// Such as `= /xmlrpc.php and POST`. It leaves out the values of headers and query parameters, which may be tokens.
pub(super) fn of(matching: &Match) -> String {
    let text = conditions(matching).join(" and ");
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// All of them must hold.
fn conditions(matching: &Match) -> Vec<String> {
    let mut all = Vec::new();
    all.extend(matching.exact.iter().map(|path| format!("= {path}")));
    all.extend(matching.prefix.iter().map(ToString::to_string));
    all.extend(matching.regex.iter().map(|pattern| on_regex(pattern.as_str())));
    all.extend(list(&matching.methods));
    all.extend(matching.headers.iter().map(|(name, value)| on_value("header", name.as_str(), value)));
    all.extend(matching.query.iter().map(|(name, value)| on_value("query", name, value)));
    all.extend(list(&matching.clients).map(|networks| format!("from {networks}")));

    all.extend(matching.all.iter().flat_map(conditions));
    if !matching.any.is_empty() {
        all.push(grouped(&Vec::from_iter(matching.any.iter().map(operand)), " or "));
    }
    all.extend(matching.not.iter().map(|other| format!("not {}", operand(other))));
    all
}

/// An exact path that ignores case, as in an imported nginx `map`, is stored as an expression: `(?i)^/team\.html$`.
fn on_regex(pattern: &str) -> String {
    let is_literal =
        |path: &&str| path.replace(r"\.", "").chars().all(|c| c.is_ascii_alphanumeric() || "/-_%".contains(c));
    match pattern.strip_prefix("(?i)^/").and_then(|rest| rest.strip_suffix('$')).filter(is_literal) {
        Some(path) => format!("= /{} (any case)", path.replace(r"\.", ".")),
        None => format!("~ {pattern}"),
    }
}

fn operand(matching: &Match) -> String {
    grouped(&conditions(matching), " and ")
}

fn grouped(parts: &[String], separator: &str) -> String {
    match parts {
        [only] => only.clone(),
        _ => format!("({})", parts.join(separator)),
    }
}

fn list(items: &[impl ToString]) -> Option<String> {
    (!items.is_empty()).then(|| Vec::from_iter(items.iter().map(ToString::to_string)).join(","))
}

fn on_value(kind: &str, name: &str, value: &ValueMatch) -> String {
    if *value == ValueMatch::Absent { format!("no {kind} {name}") } else { format!("{kind} {name}") }
}

#[cfg(test)]
mod tests {
    use roo_route::Route;
    use serde_json::json;

    use super::*;

    #[test]
    fn conditions_read_as_one_line_without_the_values_of_headers() {
        for (matching, expected) in [
            (json!({ "exact": "/xmlrpc.php" }), "= /xmlrpc.php"),
            (json!({ "regex": "[.]php$", "methods": ["GET", "POST"] }), "~ [.]php$ and GET,POST"),
            (json!({ "regex": r"(?i)^/old-page\.html$" }), "= /old-page.html (any case)"),
            (json!({ "regex": "(?i)^/old.html$" }), "~ (?i)^/old.html$"),
            (json!({ "headers": { "X-Token": "secret" } }), "header x-token"),
            (json!({ "any": [{ "exact": "/a" }, { "prefix": "/b" }] }), "(= /a or /b/)"),
            (json!({ "not": [{ "exact": "/a", "clients": ["10.0.0.0/8"] }] }), "not (= /a and from 10.0.0.0/8)"),
        ] {
            let document = json!({ "to": "http://a", "match": matching }).to_string();
            let route = Route::parse(document.as_bytes()).expect(expected);
            assert_eq!(route.settings().matching.as_ref().map(of).as_deref(), Some(expected));
        }
    }
}

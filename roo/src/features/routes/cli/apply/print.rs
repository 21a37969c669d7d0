//! Writes converted routes as a YAML file to keep: in the order in which Roo tries them, each with its source.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use roo_route::{RuleKey, Scheme};
use serde_json::Value;

use crate::features::routes::file::variables;
use crate::input::printable;

/// A longer value gets a line for each of its members.
const INLINE_BYTES_MAX: usize = 100;

/// How many origins have the same rule, and its YAML anchor once it is written.
#[derive(Default)]
struct Uses {
    count: usize,
    anchor: Option<usize>,
}

/// `places` has the source of each route, by its key.
pub(super) fn yaml(document: &Value, places: &BTreeMap<String, String>) -> String {
    let mut document = document.clone();
    variables::escape(&mut document);

    let mut routes = Vec::from_iter(members(&document["routes"]));
    routes.sort_by_cached_key(|(name, route)| {
        let key = RuleKey::parse_typed(name, Scheme::Https).ok()?;
        let priority = route["priority"].to_string().trim_matches('"').parse().unwrap_or(0_i64);
        // Each `www` follows the name that it repeats.
        let host = key.origin.host.to_string().trim_start_matches("www.").to_owned();
        let is_www = host != key.origin.host.to_string();
        Some((host, is_www, key.origin, Reverse(key.path), key.name.is_none(), Reverse(priority), key.name))
    });

    // A rule that one source gives to several origins is written once.
    let identity = |(name, route): &(&str, &Value)| (places.get(*name), route.to_string());
    let mut uses = HashMap::<_, Uses>::new();
    routes.iter().for_each(|entry| uses.entry(identity(entry)).or_default().count += 1);

    let mut text = if routes.is_empty() { "routes: {}\n" } else { "routes:\n" }.to_owned();
    let mut anchors = 0;
    for entry @ (name, route) in &routes {
        let comment = places.get(*name).map(|place| format!(" # {}", escaped(&printable(place)))).unwrap_or_default();
        text += &format!("  {}:", scalar(name));
        match uses.entry(identity(entry)).or_default() {
            _ if !route.is_object() => text += &format!(" {}{comment}\n", inline(route)),
            Uses { anchor: Some(anchor), .. } => text += &format!(" *rule{anchor}\n"),
            Uses { count, anchor } => {
                if *count > 1 && !comment.is_empty() {
                    anchors += 1;
                    text += &format!(" &rule{}", anchor.insert(anchors));
                }
                text += &format!("{comment}\n{}", block(route, 2));
            }
        }
    }

    if members(&document["policies"]).next().is_some() {
        text += &format!("policies:\n{}", block(&document["policies"], 1));
    }
    text
}

fn members(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    value.as_object().into_iter().flatten().map(|(name, member)| (name.as_str(), member))
}

/// A line for each member or item, with `match` and `to` first.
fn block(value: &Value, depth: usize) -> String {
    let (indent, mut members) = ("  ".repeat(depth), Vec::from_iter(members(value)));
    members.sort_by_key(|(name, _)| (*name != "match", *name != "to"));
    let member = |(name, member): (&str, &Value)| match inline(member) {
        line if line.len() <= INLINE_BYTES_MAX || member.is_string() => format!("{indent}{}: {line}\n", scalar(name)),
        _ => format!("{indent}{}:\n{}", scalar(name), block(member, depth + 1)),
    };
    let items = value.as_array().into_iter().flatten().map(|item| format!("{indent}- {}\n", inline(item)));
    members.into_iter().map(member).chain(items).collect()
}

fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => scalar(text),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(inline)).join(", ")),
        Value::Object(_) => {
            let members = members(value).map(|(name, member)| format!("{}: {}", scalar(name), inline(member)));
            format!("{{{}}}", Vec::from_iter(members).join(", "))
        }
        other => other.to_string(),
    }
}

/// Without quotes only if every YAML reader takes it for this text.
fn scalar(text: &str) -> String {
    let is_word = text.starts_with(|c: char| c.is_ascii_alphanumeric() || "/^".contains(c))
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "/^$.-_:;=".contains(c))
        && !text.ends_with(':');
    let is_number = text.starts_with(|c: char| c.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_hexdigit() || "xo_.:-TZ".contains(c));
    let is_keyword = "true false null yes no on off y n".split(' ').any(|word| text.eq_ignore_ascii_case(word));
    match text {
        _ if is_word && !is_number && !is_keyword => text.to_owned(),
        _ if escaped(text) == text => format!("'{}'", text.replace('\'', "''")),
        _ => escaped(&Value::from(text).to_string()),
    }
}

/// With `\uXXXX` for what YAML does not allow, or takes for a line break.
fn escaped(text: &str) -> String {
    let is_special =
        |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
    text.chars().map(|c| if is_special(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() }).collect()
}

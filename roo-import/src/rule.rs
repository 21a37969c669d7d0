//! Lists of rules, and the parts of a route document that both converters write.

use serde_json::{Value, json};

use super::condition::{ALWAYS, Condition, NEVER};
use super::template::Template;
use super::{is_listed, items, members, push, remove, text};

#[derive(Clone, Debug)]
pub(super) struct Rule {
    pub(super) when: Condition,
    /// A route document without `match`.
    pub(super) document: Value,
    /// The file and line.
    pub(super) place: String,
}

/// The first match wins, and the last rule takes every request.
pub(super) type Rules = Vec<Rule>;

/// The error says why the requests are closed, with the file, the line and the fix.
pub(super) type Outcome = Result<Rules, String>;

pub(super) const RULES_MAX: usize = 999;

pub(super) fn always(document: Value, place: &str) -> Rules {
    vec![Rule { when: ALWAYS, document, place: place.to_owned() }]
}

pub(super) fn status(status: u16) -> Value {
    json!({ "respond": { "status": status } })
}

pub(super) fn closed(reason: &str) -> Value {
    json!({ "closed": reason })
}

pub(super) fn or_closed(outcome: Outcome) -> Rules {
    outcome.unwrap_or_else(|reason| always(closed(&reason), ""))
}

/// The rules of the first branch whose condition holds.
pub(super) fn choose(branches: Vec<(Condition, Outcome)>, otherwise: Outcome) -> Rules {
    // From the last rule to the first.
    let mut rules: Rules = or_closed(otherwise).into_iter().rev().collect();
    for (condition, outcome) in branches.into_iter().rev() {
        let branch = or_closed(outcome);
        let is_same = |(a, b): (&Rule, &Rule)| a.when == b.when && a.document == b.document;
        if branch.len() == rules.len() && branch.iter().rev().zip(&rules).all(is_same) {
            continue;
        }
        for mut rule in branch.into_iter().rev() {
            rule.when = Condition::all([condition.clone(), rule.when]);
            let next = rules.iter().rev().take(32).find(|next| !next.when.excludes(&rule.when));
            if rule.when == ALWAYS {
                rules.clear();
            } else if rule.when == NEVER
                || next.is_some_and(|next| next.document == rule.document && rule.when.implies(&next.when))
            {
                continue;
            }
            if rules.len() >= RULES_MAX {
                let fault = format!("{}: the site needs more than {RULES_MAX} rules; simplify it", rule.place);
                return or_closed(Err(fault));
            }
            rules.push(rule);
        }
    }
    rules.reverse();
    rules.dedup_by(|later, earlier| later.when == earlier.when);
    rules
}

/// Changes each document, or closes its rule.
pub(super) fn edit(mut rules: Rules, change: impl Fn(Value) -> Result<Value, String>) -> Rules {
    for rule in rules.iter_mut().filter(|rule| rule.document.get("closed").is_none()) {
        rule.document = change(rule.document.take()).unwrap_or_else(|reason| closed(&reason));
    }
    rules
}

pub(super) fn refuses(document: &Value) -> bool {
    document["respond"]["status"].as_u64() >= Some(400) || document.get("closed").is_some()
}

/// The URLs in `to` and in `standby`.
pub(super) fn destinations(document: &Value) -> impl Iterator<Item = &str> {
    let listed = items(&document["to"]).iter().chain(items(&document["standby"]));
    let listed = listed.map(|to| text(to.get("url").unwrap_or(to)));
    listed.chain(document["to"].as_str())
}

pub(super) fn directory(document: &Value) -> Option<&str> {
    text(&document["to"]).strip_prefix("file:")
}

pub(super) fn is_php(document: &Value) -> bool {
    destinations(document).any(|to| to.starts_with("fastcgi"))
}

pub(super) fn forwards(document: &Value) -> bool {
    document.get("to").is_some() && directory(document).is_none()
}

/// A document for these destinations.
pub(super) fn to(mut destinations: Vec<Value>) -> Value {
    json!({ "to": if matches!(destinations[..], [Value::String(_)]) { destinations.remove(0) } else { destinations.into() } })
}

/// A destination for `host:port`, or for the path of a socket.
pub(super) fn destination(scheme: &str, address: &str) -> Result<String, String> {
    // Roo does not connect to the unspecified address.
    let port = ["0.0.0.0:", "[::]:", ":"].iter().find_map(|any| address.strip_prefix(any));
    match (scheme, address.starts_with('/')) {
        ("http", true) => Ok(format!("unix:{address}")),
        ("fastcgi", true) => Ok(format!("fastcgi+unix:{address}")),
        (_, true) => Err(format!("uses {scheme} on a Unix socket; use a TCP port")),
        _ => Ok(port.map_or_else(|| format!("{scheme}://{address}"), |port| format!("{scheme}://localhost:{port}"))),
    }
}

/// Without a final slash.
pub(super) fn absolute(root: &str) -> Result<String, String> {
    let root = root.trim_end_matches('/').replace("//", "/");
    if root.starts_with('/') { Ok(root) } else { Err("needs a root with an absolute path; write one".into()) }
}

/// The fields that decide who is admitted.
pub(super) const GUARDS: [&str; 3] = ["auth", "allow_clients", "deny_clients"];

/// Adds `guards` to a document. All must hold, so two values of one field are an error.
pub(super) fn guarded(mut document: Value, guards: &Value) -> Result<Value, String> {
    // An error needs no guard, unless it has content. Caddy's `redir URL 401` has its content in `Location`.
    let edits = members(&document["headers"]["response"]).flat_map(|(_, edits)| members(edits));
    let has_location = edits.map(|(name, _)| name).any(|name| name.eq_ignore_ascii_case("location"));
    let has_content = document["respond"].get("body").is_some() || has_location;
    if document.get("respond").is_some() && refuses(&document) && !has_content {
        return Ok(document);
    }
    for (name, value) in members(guards) {
        match (name, &mut document[name]) {
            (_, own) if own.is_null() || own == value => *own = value.clone(),
            ("rate_limit" | "deny_clients", own) => items(value).iter().for_each(|item| push(own, item.clone())),
            ("max_body_bytes" | "max_in_flight_per_client", own) => *own = own.as_u64().min(value.as_u64()).into(),
            _ => return Err(format!("has two different values for `{name}` on one request; keep one")),
        }
    }
    // Roo sends a redirect that keeps the path before it authenticates, and a fixed response after that.
    if document.get("auth").is_some()
        && let Some(redirect) = remove(&mut document, "redirect")
    {
        if redirect.get("from").is_some() {
            let fault = "redirects by a pattern behind a login, which Roo cannot do; let the application redirect, or \
                redirect before the login if the target may be public";
            return Err(fault.into());
        }
        document["respond"]["status"] = redirect["status"].clone();
        document["headers"]["response"]["set"]["Location"] = redirect["to"].clone();
    }
    Ok(document)
}

const HOP_BY_HOP: &str = "connection upgrade keep-alive te transfer-encoding content-length expect proxy-connection";

/// Adds an edit to `headers.request` or `headers.response`. The `operation` is `set`, `add` or `remove`.
pub(super) fn edit_header(
    document: &mut Value,
    side: &str,
    operation: &str,
    name: &str,
    value: &Template,
) -> Result<(), String> {
    if is_listed(HOP_BY_HOP, &name.to_ascii_lowercase()) {
        return Ok(());
    }
    let value = value.with_placeholders()?.replace(['\n', '\r'], " ").trim().to_owned();
    if side == "request" && value.eq_ignore_ascii_case(&format!("{{header.{name}}}")) {
        return Ok(());
    }

    let edits = &mut document["headers"][side];
    for (_, earlier) in edits.as_object_mut().into_iter().flatten().filter(|_| operation != "add") {
        earlier
            .as_object_mut()
            .into_iter()
            .for_each(|earlier| earlier.retain(|own, _| !own.eq_ignore_ascii_case(name)));
    }

    match operation {
        "remove" => push(&mut edits["remove"], name),
        _ => match &mut edits[operation][name] {
            first @ Value::Null => *first = value.into(),
            second @ Value::String(_) => *second = json!([second.take(), value]),
            more => push(more, value),
        },
    }
    Ok(())
}

/// As Roo writes it, and at most 7 days.
pub(super) fn duration(milliseconds: u64) -> Value {
    let milliseconds = milliseconds.clamp(1, 7 * 86_400_000);
    let mut units = [(3_600_000, "h"), (60_000, "m"), (1000, "s")].into_iter();
    let (size, unit) = units.find(|(size, _)| milliseconds.is_multiple_of(*size)).unwrap_or((1, "ms"));
    format!("{}{unit}", milliseconds / size).into()
}

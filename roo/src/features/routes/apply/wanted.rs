//! Validates the entries of a set, each as a single write would be. `roo check` does this without a node.

use std::collections::BTreeMap;

use roo_kv::Key;
use roo_proxy::policy::{NamedPolicy, PolicyName};
use roo_proxy::{RouteDocument, RuleKey, Scheme};
use serde_json::{Value, json};

use crate::features::routes::apply::model::EntryKind::{Policy, Route};
use crate::features::routes::apply::model::{ApplyRequest, EntryKind, EntryProblem};
use crate::features::routes::file::ERRORS_MAX;
use crate::features::routes::{self, Invalid, secrets};
use crate::input::quote;
use crate::store::keys;

/// For the compiled regular expressions of a whole set.
const REGEX_BYTES_MAX: usize = 64 << 20;

/// Valid entries, each with its name as it was written.
#[derive(Default)]
pub(crate) struct Wanted<'a> {
    pub(crate) routes: BTreeMap<Key, (&'a str, RuleKey, RouteDocument)>,
    pub(crate) policies: BTreeMap<PolicyName, (&'a str, NamedPolicy)>,
    regex_bytes: usize,
}

/// The stored document under a key, for the secrets that placeholders stand for. Without it, fields with placeholders
/// are not checked.
type Stored<'a> = Option<&'a dyn Fn(&Key) -> Value>;

/// The keys of all entries with a valid name.
pub(crate) fn keys_of(request: &ApplyRequest) -> impl Iterator<Item = Key> {
    let routes = request.routes.keys().filter_map(|name| Some(keys::rule(&rule(name).ok()?)));
    routes.chain(request.policies.keys().filter_map(|name| Some(keys::policy(&name.parse().ok()?))))
}

fn rule(name: &str) -> Result<RuleKey, Invalid> {
    let name = name.trim();
    RuleKey::parse_typed(name.strip_prefix(keys::ROUTE_PREFIX).unwrap_or(name), Scheme::Https).map_err(invalid)
}

impl<'a> Wanted<'a> {
    pub(crate) fn parse(request: &'a ApplyRequest, stored: Stored<'_>) -> Result<Self, Vec<EntryProblem>> {
        let (mut wanted, mut problems) = (Self::default(), Vec::new());
        let policies = request.policies.iter().map(|entry| (Policy, entry));
        for (kind, (name, value)) in policies.chain(request.routes.iter().map(|entry| (Route, entry))) {
            let added = match kind {
                Policy => wanted.add_policy(name, value.clone(), stored),
                Route => wanted.add_route(name, value.clone(), stored),
            };
            problems.extend(added.err().map(|invalid| problem(kind, name, invalid)));
            if wanted.regex_bytes > REGEX_BYTES_MAX {
                let limit = REGEX_BYTES_MAX >> 20;
                let fix = "split the set, or use ASCII classes such as [0-9a-z_] instead of \\w";
                let message =
                    format!("the regular expressions up to here take more than {limit} MiB when compiled; {fix}");
                problems.push(EntryProblem::new(kind, name, message));
                break;
            }
            if problems.len() >= ERRORS_MAX {
                break;
            }
        }
        if problems.is_empty() { Ok(wanted) } else { Err(problems) }
    }

    fn add_policy(&mut self, written: &'a str, mut document: Value, stored: Stored<'_>) -> Result<(), Invalid> {
        let name: PolicyName = written.parse().map_err(invalid)?;
        if let Some((first, _)) = self.policies.get(&name) {
            return Err(invalid(format!("it is the same name as {}; keep one", quote(first))));
        }
        if !document.is_object() {
            return Err(invalid("write its fields as a mapping, such as {compress: true}"));
        }
        fill_secrets(&mut document, &keys::policy(&name), stored)?;
        let text = document.to_string();
        // The fields of a policy are also those of a route.
        self.regex_bytes += RouteDocument::parse_measured(text.as_bytes()).1;
        self.policies.insert(name, (written, NamedPolicy::parse_new(text.as_bytes()).map_err(Invalid::located)?));
        Ok(())
    }

    fn add_route(&mut self, written: &'a str, value: Value, stored: Stored<'_>) -> Result<(), Invalid> {
        let rule = rule(written)?;
        let key = keys::rule(&rule);
        if let Some((first, ..)) = self.routes.get(&key) {
            return Err(invalid(format!("it is the same rule as {}; keep one", quote(first))));
        }
        let mut document = match value {
            Value::Null => {
                return Err(invalid("it is empty; write a destination such as localhost:3000, or indent its fields"));
            }
            Value::Object(_) => value,
            to => json!({ "to": to }),
        };
        document.get_mut("to").into_iter().for_each(|to| add_transport(&rule, to));
        fill_secrets(&mut document, &key, stored)?;
        let (route, regex_bytes) = RouteDocument::parse_measured(document.to_string().as_bytes());
        self.regex_bytes += regex_bytes;
        let route = route.map_err(Invalid::located)?;
        routes::check(&rule, &route)?;
        self.routes.insert(key, (written, rule, route));
        Ok(())
    }
}

/// Makes each `host:port` in the `to` of a TCP or UDP rule a URL.
pub(crate) fn add_transport(rule: &RuleKey, to: &mut Value) {
    let Some(transport) = rule.transport else { return };
    match to {
        Value::String(list) => {
            let url = |word: &str| if word.contains("://") { word.to_owned() } else { format!("{transport}://{word}") };
            let words = list.split(|c: char| c == ',' || c.is_whitespace()).filter(|word| !word.is_empty());
            *list = words.map(url).collect::<Vec<_>>().join(",");
        }
        Value::Array(items) => items.iter_mut().for_each(|item| add_transport(rule, item)),
        Value::Object(weighted) => weighted.get_mut("url").into_iter().for_each(|url| add_transport(rule, url)),
        _ => {}
    }
}

fn fill_secrets(document: &mut Value, key: &Key, stored: Stored<'_>) -> Result<(), Invalid> {
    let fields = secrets::fields_with_placeholders(document);
    let Some(field) = fields.first() else { return Ok(()) };
    if let Some(stored) = stored {
        let unknown = |error: secrets::NotStored| Invalid { field: Some(field.path().to_owned()), ..invalid(error) };
        return secrets::fill(document, stored(key)).map_err(unknown);
    }
    if let Some(members) = document.as_object_mut() {
        members.retain(|name, _| fields.iter().all(|field| field.path().split('.').next() != Some(name)));
    }
    Ok(())
}

fn invalid(message: impl ToString) -> Invalid {
    Invalid { field: None, message: message.to_string(), hint: None }
}

pub(super) fn problem(kind: EntryKind, name: &str, Invalid { field, message, hint }: Invalid) -> EntryProblem {
    let message = hint.map_or_else(|| message.clone(), |hint| format!("{message}; {hint}"));
    EntryProblem { field, ..EntryProblem::new(kind, name, message) }
}

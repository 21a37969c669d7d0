//! Validates the entries of a set, each as a single write would be. `roo check` does this without a node.

use std::collections::BTreeMap;

use roo_kv::Key;
use roo_route::policy::{NamedPolicy, PolicyName};
use roo_route::{RuleKey, Scheme};
use serde_json::{Value, json};

use super::Error;
use crate::features::routes::apply::model::EntryKind::{Policy, Route};
use crate::features::routes::apply::model::{ApplyRequest, EntryKind, EntryProblem};
use crate::features::routes::file::ERRORS_MAX;
use crate::features::routes::prepare::Refusal;
use crate::features::routes::{Invalid, Prepared, Writer, prepare};
use crate::input::quote;
use crate::store::keys;

/// For the compiled regular expressions of a whole set.
const REGEX_BYTES_MAX: usize = 64 << 20;

/// The validated routes and policies of an apply, each with its name as it was written.
#[derive(Default)]
pub(crate) struct DesiredState<'a> {
    pub(crate) routes: BTreeMap<Key, (&'a str, RuleKey, Prepared)>,
    pub(crate) policies: BTreeMap<PolicyName, (&'a str, NamedPolicy)>,
    regex_bytes: usize,
}

/// The stored document under a key. See [`prepare::Replaced`].
type Stored<'a> = Option<&'a dyn Fn(&Key) -> Value>;

/// The keys of all entries with a valid name.
pub(crate) fn keys_of(request: &ApplyRequest) -> impl Iterator<Item = Key> {
    let routes = request.routes.keys().filter_map(|name| Some(keys::rule(&rule(name).ok()?)));
    routes.chain(request.policies.keys().filter_map(|name| Some(keys::policy(&name.parse().ok()?))))
}

pub(super) fn rule(name: &str) -> Result<RuleKey, Invalid> {
    let name = name.trim();
    RuleKey::parse_typed(name.strip_prefix(keys::ROUTE_PREFIX).unwrap_or(name), Scheme::Https).map_err(invalid)
}

impl<'a> DesiredState<'a> {
    /// With the checks that need no node.
    pub(crate) fn parse(request: &'a ApplyRequest) -> Result<Self, Vec<EntryProblem>> {
        // An administrator gets no other error.
        let problems = |error| if let Error::Invalid(problems) = error { problems } else { Vec::new() };
        Self::parse_for(Writer::Admin, request, None).map_err(problems)
    }

    pub(super) fn parse_for(writer: Writer, request: &'a ApplyRequest, stored: Stored<'_>) -> Result<Self, Error> {
        let (mut desired, mut problems) = (Self::default(), Vec::new());
        let policies = request.policies.iter().map(|entry| (Policy, entry));
        for (kind, (name, value)) in policies.chain(request.routes.iter().map(|entry| (Route, entry))) {
            let added = match kind {
                Policy => desired.add_policy(writer, name, value, stored),
                Route => desired.add_route(writer, name, value.clone(), stored),
            };
            match added {
                Ok(()) => {}
                Err(Refusal::Invalid(invalid)) => problems.push(problem(kind, name, invalid)),
                Err(refusal) => return Err(Error::Refused(refusal)),
            }
            if desired.regex_bytes > REGEX_BYTES_MAX {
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
        if problems.is_empty() { Ok(desired) } else { Err(Error::Invalid(problems)) }
    }

    fn add_policy(
        &mut self,
        writer: Writer,
        written: &'a str,
        document: &Value,
        stored: Stored<'_>,
    ) -> Result<(), Refusal> {
        let name: PolicyName = written.parse().map_err(invalid)?;
        if let Some((first, _)) = self.policies.get(&name) {
            return Err(invalid(format!("it is the same name as {}; keep one", quote(first))).into());
        }
        if !document.is_object() {
            return Err(invalid("write its fields as a mapping, such as {compress: true}").into());
        }
        let text = document.to_string();
        // The fields of a policy are also those of a route.
        let _ = prepare::parse(writer, text.as_bytes(), None, &mut self.regex_bytes);
        let replaced = stored.map(|stored| || stored(&keys::policy(&name)));
        let policy = prepare::prepare_policy(writer, text.as_bytes(), replaced.as_ref().map(|read| read as _))?;
        self.policies.insert(name, (written, policy));
        Ok(())
    }

    fn add_route(&mut self, writer: Writer, written: &'a str, value: Value, stored: Stored<'_>) -> Result<(), Refusal> {
        let rule = rule(written)?;
        let key = keys::rule(&rule);
        if let Some((first, ..)) = self.routes.get(&key) {
            return Err(invalid(format!("it is the same rule as {}; keep one", quote(first))).into());
        }
        let mut document = match value {
            Value::Null => {
                return Err(
                    invalid("it is empty; write a destination such as localhost:3000, or indent its fields").into()
                );
            }
            Value::Object(_) => value,
            to => json!({ "to": to }),
        };
        document.get_mut("to").into_iter().for_each(|to| add_transport(&rule, to));
        let replaced = stored.map(|stored| || stored(&key));
        let replaced = replaced.as_ref().map(|read| read as _);
        let mut route = prepare::parse(writer, document.to_string().as_bytes(), replaced, &mut self.regex_bytes)?;
        // The set becomes its source.
        route.source = None;
        let prepared = prepare(writer, &rule, route)?;
        self.routes.insert(key, (written, rule, prepared));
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

fn invalid(message: impl ToString) -> Invalid {
    Invalid { field: None, message: message.to_string(), hint: None }
}

pub(super) fn problem(kind: EntryKind, name: &str, Invalid { field, message, hint }: Invalid) -> EntryProblem {
    let message = hint.map_or_else(|| message.clone(), |hint| format!("{message}; {hint}"));
    EntryProblem { field, ..EntryProblem::new(kind, name, message) }
}

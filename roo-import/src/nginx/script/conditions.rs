//! Translates the test of an `if` into a condition on the request. `None` means that Roo cannot express the test.
//!
//! | test | condition |
//! |---|---|
//! | `$host = shop.example` | always or never, because each host is converted on its own |
//! | `$uri ~ ^/admin` | on the path |
//! | `$request_method != GET` | on the method |
//! | `$remote_addr = 192.0.2.1` | on the client's address |
//! | `$http_user_agent ~* bot` | on a header |
//! | `$is_bot`, which a `map` defines | on the variable that the `map` reads |

use std::net::IpAddr;

use serde_json::{Value, json};

use super::{is_cosmetic_only, words};
use crate::condition::{Condition, NEVER};
use crate::nginx::State;
use crate::nginx::locations::{ACME_PATH, expression, unsupported_expression};
use crate::nginx::syntax::{Directive, named};
use crate::pattern::{self, Pattern};
use crate::template::{Piece, Template};
use crate::{is_listed, quoted};

/// The values that nginx takes as false: an empty text and `0`.
const FALSE_VALUES: &str = "^0?$";
const METHODS: &str = "GET HEAD POST PUT PATCH DELETE OPTIONS TRACE TRACK CONNECT PURGE DEBUG PROPFIND";
const MAP_ENTRIES_MAX: usize = 64;

impl State<'_> {
    /// The condition of an `if`. An `if` that Roo cannot test is skipped if its block decides nothing, and is an error otherwise.
    pub(super) fn if_condition(&mut self, step: &Directive) -> Result<Condition, String> {
        let words = words(step);

        // A test with an expression replaces the groups of the last one, such as `$1`.
        if words.get(1).is_some_and(|operator| operator.contains('~')) {
            self.forget_groups();
        }

        let condition = match words[..] {
            [subject] => self.comparison(subject, "~", FALSE_VALUES).map(Condition::negated),
            [subject, operator, value] => match operator.strip_prefix('!') {
                Some(operator) => self.comparison(subject, operator, value).map(Condition::negated),
                None => self.comparison(subject, operator, value),
            },
            _ => None,
        };
        if let Some(condition) = condition {
            return Ok(condition);
        }

        self.skip_untestable(step, &words)?;
        Ok(NEVER)
    }

    /// The first expression that Roo cannot match, in the test itself or in the `map` that defines its subject.
    fn unmatchable_expression(&self, words: &[&str]) -> Option<String> {
        let own = match *words {
            [_, operator, value] if operator.contains('~') => Some(value),
            _ => None,
        };
        let variable = words.first()?.trim_start_matches('$').to_ascii_lowercase();
        let entries = self.http.definition("map", &variable).into_iter().flat_map(|map| &map.block);
        let of_map = entries.filter_map(|entry| Some(entry.name.strip_prefix('~')?.trim_start_matches('*')));
        own.into_iter().chain(of_map).find(|regex| self.context.patterns.get(regex).is_none()).map(str::to_owned)
    }

    /// Leaves out the block of an `if` whose test, in `words`, Roo cannot express. Fails if the block decides anything.
    fn skip_untestable(&mut self, step: &Directive, words: &[&str]) -> Result<(), String> {
        let unmatchable = self.unmatchable_expression(words);
        let fault = match &unmatchable {
            Some(regex) => unsupported_expression(regex),
            None => format!("tests {}, which Roo cannot", quoted(words.first().unwrap_or(&""))),
        };
        if !is_cosmetic_only(step) {
            let fix = match step.file_name() {
                own if own == self.server.file_name() => "remove it".to_owned(),
                included => format!("remove it, or leave its file out with --ignore {included}"),
            };
            let separator = if unmatchable.is_some() { ", or" } else { ";" };
            return Err(step.fault(format!("{fault}{separator} {fix}")));
        }

        // The block may or may not run, so the values of its variables are unknown from here on.
        for set in named(&step.block, "set") {
            self.set(set, Template(vec![Piece::Unknown(set.arg(0).to_owned())]));
        }
        if step.block.iter().any(|it| matches!(it.name.as_str(), "add_header" | "expires")) {
            self.context.warn(step.fault(format!("{fault}; its headers are left out")));
        }
        Ok(())
    }

    /// The requests for which `subject operator value` holds. The operator is `=`, `~` or `~*`.
    fn comparison(&self, subject: &str, operator: &str, value: &str) -> Option<Condition> {
        let exact = match operator {
            "=" => Some(self.expand(value).at_host(&self.origin.host).constant().ok()?),
            _ => None,
        };
        let regex = exact.as_deref().map(regex_for_exact).or(expression((operator, value)))?;
        let subject = self.expand(subject).at_host(&self.origin.host);
        let pattern = || self.context.patterns.get(&regex);

        match &subject.0[..] {
            [] | [Piece::Text(_)] => Some(pattern()?.matches(subject.start()).into()),
            [path] if *path == Piece::path(self.request.stage()) => self.path_condition(&regex),
            [path, Piece::Query] if *path == Piece::path(0) => self.request_uri_condition(&regex),
            [Piece::Unknown(name)] if name == "$request_method" => method_condition(&regex),
            [Piece::Unknown(name)] => self.map_condition(&name.get(1..)?.to_ascii_lowercase(), &pattern()?),
            [Piece::Placeholder(name)] if name == "client_ip" => {
                let address: IpAddr = exact?.parse().ok()?;
                Some(Condition::Field("clients", json!([address])))
            }
            [Piece::Placeholder(name)] => Some(header_condition(name.strip_prefix("header.")?, exact, &pattern()?)),
            _ => None,
        }
    }

    /// `$request_uri` is the original path with the query. Only a test of its start is independent of the query.
    fn request_uri_condition(&self, regex: &str) -> Option<Condition> {
        match self.path_condition(regex)? {
            // Roo answers ACME challenges itself, so such a request never reaches a rule.
            Condition::Path(path) if path.is_whole => path.text.starts_with(ACME_PATH).then_some(NEVER),
            start @ Condition::Path(_) if self.request.stage() == 0 => Some(start),
            // After a rewrite, a condition would be about the new path. Earlier conditions may still decide the test.
            start @ Condition::Path(_) => self.request.decides(&start),
            _ => None,
        }
    }

    /// The requests for which the `map` that defines the variable `name` gives a value that `wanted` matches.
    fn map_condition(&self, name: &str, wanted: &Pattern) -> Option<Condition> {
        let map = self.http.definition("map", name)?;
        if map.block.len() > MAP_ENTRIES_MAX || self.variables.contains_key(name) {
            return None;
        }

        let source = map.arg(0);
        if self.expand(source).0.iter().any(|it| matches!(it, Piece::Unknown(name) if name != "$request_method")) {
            return None;
        }

        let is_default_wanted = match named(&map.block, "default").next() {
            Some(default) => gives_wanted_value(default, wanted)?,
            None => wanted.matches(""),
        };

        // nginx tries the exact entries, then the expressions, then the default. The condition is built from the last to the
        // first, so that each entry overrides those after it.
        let mut entries: Vec<_> = map.block.iter().filter(|entry| entry.name != "default").collect();
        entries.sort_by_key(|entry| entry.name.starts_with('~'));

        let mut condition = Condition::from(is_default_wanted);
        for entry in entries.into_iter().rev() {
            let selects_entry = self.map_key_condition(source, &entry.name)?;
            condition = match gives_wanted_value(entry, wanted)? {
                true => Condition::any([selects_entry, condition]),
                false => Condition::all([selects_entry.negated(), condition]),
            };
        }
        Some(condition)
    }

    /// The requests for which `source` matches the `key` of a `map` entry. nginx ignores the case of an exact key.
    fn map_key_condition(&self, source: &str, key: &str) -> Option<Condition> {
        match key.strip_prefix('~') {
            Some(regex) if regex.starts_with('*') => self.comparison(source, "~*", &regex[1..]),
            Some(regex) => self.comparison(source, "~", regex),
            None if key == "include" || key.starts_with('\\') => None,
            None => self.comparison(source, "~*", &regex_for_exact(key)),
        }
    }
}

fn regex_for_exact(text: &str) -> String {
    format!("^{}$", pattern::escape(text))
}

/// Whether `wanted` matches the value of a `map` entry. `None` if that value has a variable.
fn gives_wanted_value(entry: &Directive, wanted: &Pattern) -> Option<bool> {
    let value = entry.args.first().filter(|value| !value.contains('$'))?;
    Some(wanted.matches(value))
}

/// The condition for an expression that lists known methods, such as `^(GET|HEAD)$`.
fn method_condition(regex: &str) -> Option<Condition> {
    let (_, regex) = pattern::split_flag(regex);
    let list = regex.trim_matches(['^', '$', '(', ')']).trim_start_matches("?:");

    let names: Vec<_> = list.split('|').collect();
    names.iter().all(|name| is_listed(METHODS, name)).then(|| Condition::methods(&names))
}

/// The requests whose header `name` equals `exact`, or else matches `wanted`.
fn header_condition(name: &str, exact: Option<String>, wanted: &Pattern) -> Condition {
    let header_is = |value: Value| Condition::Field("headers", json!({ name: value }));

    let present = match exact {
        Some(text) => header_is(text.into()),
        None => header_is(json!({ "regex": pattern::for_header(wanted, pattern::Unit::Byte) })),
    };

    // For nginx, a missing header is an empty text.
    let missing = if wanted.matches("") { header_is(false.into()) } else { NEVER };
    Condition::any([present, missing])
}

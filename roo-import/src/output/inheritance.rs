//! Keeps imported rules as open as they are in the original, where Roo would let them inherit.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Origin, Sites};
use crate::rule::{self, GUARDS, Rule, Rules};

/// Each document has all guards that the original applies to its requests. So it must not inherit those of a later document,
/// of the host's HTTPS rules, or of the wildcard above the host.
pub(super) fn opt_out(documents: &mut [Value], origin: &Origin, sites: &Sites) {
    let outer: Vec<&Rule> = outer_origins(origin, sites).flatten().collect();
    let mut others: BTreeSet<&str> = outer.iter().flat_map(|rule| guards_of(&rule.document)).collect();
    let lacks_other = outer.iter().any(|rule| is_lacking(rule, &sites[origin]));

    for document in documents.iter_mut().rev() {
        let own: BTreeSet<&str> = guards_of(document).collect();
        let would_inherit = lacks_other || !own.is_superset(&others);
        if would_inherit && document.get("to").is_some() && document["auth"] != "none" {
            document["no_inherit"] = true.into();
        }
        others.extend(own);
    }
}

/// The guards that a document has.
fn guards_of(document: &Value) -> impl Iterator<Item = &'static str> {
    GUARDS.into_iter().filter(|name| document.get(name).is_some_and(|value| value != "none"))
}

/// The rules of the origins from which `origin` may inherit.
fn outer_origins<'a>(origin: &'a Origin, sites: &'a Sites) -> impl Iterator<Item = &'a Rules> {
    let parent = origin.host.split_once('.').filter(|(first, _)| *first != "*");
    let wildcard = parent.map(|(_, parent)| format!("*.{parent}"));

    [Some(origin.host.clone()), wildcard].into_iter().flatten().flat_map(move |host| {
        let first = Origin { host: host.clone(), port: 0, is_https: false };
        let of_host = sites.range(first..).take_while(move |(other, _)| other.host == host);
        let counts = move |other: &Origin| {
            let is_redirect_target = other.is_https && !origin.is_https;
            is_redirect_target || other.host != origin.host && other.is_https == origin.is_https
        };
        of_host.filter(move |(other, _)| counts(other)).map(|(_, rules)| rules)
    })
}

/// Whether `other`, a rule of another origin, asks for client certificates, or refuses requests that `own` do not.
fn is_lacking(other: &Rule, own: &Rules) -> bool {
    let is_same_refusal = |rule: &Rule| rule.when == other.when && rule::refuses(&rule.document);
    other.document.pointer("/client_tls/ca").is_some()
        || rule::refuses(&other.document) && !own.iter().any(is_same_refusal)
}

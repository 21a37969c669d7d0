//! How many rules a request visits, and the building of an index.

#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};

use super::conditions::MatchInput;
use super::probe::get;
use super::{RouteTable, visits};

/// The rules for one section of a site, each with the path and the name of its key.
type Section = fn(usize) -> Vec<(String, Value)>;

const SITES: [(&str, Section); 6] = [
    ("nginx's prefixes", imported_prefix),
    ("Caddy's prefixes", prefix_without_case),
    ("imported stripped prefixes", imported_stripped_prefix),
    ("protected paths", protected_path),
    ("stripped prefixes", stripped_prefix),
    ("canaries", canary),
];

fn imported_prefix(number: usize) -> Vec<(String, Value)> {
    let path = format!("/section{number}");
    let proxied = json!({ "match": { "regex": format!("^{path}/") }, "to": "http://up", "max_body_bytes": 1 << 20 });
    let redirect = json!({ "match": { "exact": path }, "redirect": "https://b.test/" });
    vec![(format!("/;{number}-a"), redirect), (format!("/;{number}-b"), proxied)]
}

fn prefix_without_case(number: usize) -> Vec<(String, Value)> {
    let pattern = format!("(?i)^/section{number}$|^/section{number}/");
    vec![(format!("/;{number}"), guarded(number, json!({ "match": { "regex": pattern }, "to": "http://up" })))]
}

fn imported_stripped_prefix(number: usize) -> Vec<(String, Value)> {
    let pattern = format!("^/section{number}/");
    let document =
        json!({ "match": { "regex": pattern }, "rewrite": { "from": pattern, "to": "/" }, "to": "http://up" });
    vec![(format!("/;{number}"), guarded(number, document))]
}

fn protected_path(number: usize) -> Vec<(String, Value)> {
    vec![(format!("/section{number}/"), guarded(number, json!({ "to": "http://up" })))]
}

fn stripped_prefix(number: usize) -> Vec<(String, Value)> {
    vec![(format!("/section{number}/"), guarded(number, json!({ "to": "http://up", "strip_prefix": true })))]
}

fn canary(number: usize) -> Vec<(String, Value)> {
    let document = json!({ "match": { "prefix": format!("/section{number}") }, "to": "http://up", "weight": 50 });
    vec![(format!("/;{number}-a"), document.clone()), (format!("/;{number}-b"), document)]
}

/// Every second section has a client list.
fn guarded(number: usize, mut document: Value) -> Value {
    if number.is_multiple_of(2) {
        document["no_inherit"] = true.into();
    } else {
        document["allow_clients"] = json!(["10.0.0.0/8"]);
    }
    document
}

/// The sections from 100 on, below a rule that hides dot files.
fn site(section: Section, sections: usize) -> RouteTable {
    let hidden = ("/;0".to_owned(), json!({ "match": { "regex": r"/\." }, "respond": { "status": 403 } }));
    let rules = (100..100 + sections).flat_map(section).chain([hidden]);

    let mut table = RouteTable::default();
    table.change_rules(rules.map(|(path, document)| {
        (format!("a.test:http{path}").parse().unwrap(), Some(document.to_string().parse().unwrap()))
    }));
    table
}

/// The visits for building the index, and for some requests of the last two sections.
fn cost(section: Section, sections: usize) -> (usize, usize) {
    let table = site(section, sections);
    let rules = table.rules_of(&"a.test:http".parse().unwrap()).unwrap();
    let building = visits::of(|| assert!(!rules.index().choices.is_empty()));

    let client = || None;
    let requests = visits::of(|| {
        for number in [98 + sections, 99 + sections] {
            for page in ["page.html", "Page%20One.html"] {
                let path = format!("/section{number}/{page}");
                let request = get(&path);
                let choice = rules.index().select(&MatchInput::new(&request, &client)).ok().flatten();
                assert!(
                    choice.is_some_and(|choice| choice.members[0].entry.origin.contains(&number.to_string())),
                    "{path}"
                );
            }
        }
    });
    (building, requests)
}

#[test]
fn requests_cost_the_same_and_the_index_grows_in_proportion_with_ten_times_the_rules() {
    for (name, section) in SITES {
        let (small_index, small_requests) = cost(section, 20);
        let (large_index, large_requests) = cost(section, 200);
        assert!(small_requests > 0 && large_requests == small_requests, "{name}: {small_requests}, {large_requests}");
        assert!(small_index > 0 && large_index <= 11 * small_index, "{name}: {small_index}, {large_index}");
    }
}

//! The canonical JSON of a document never changes: Roo stores it, and compares it with what a user applies.
//!
//! Each line of `canonical.jsonl` is one of these:
//!
//! - `{"text": …, "json": …}`: a route as a user may write it, and its canonical JSON. There is one for the example of each
//!   field, for its `false` or empty form, and for each route in the data fixtures.
//! - `{"field": …, "policies": […], "sha256": …}`: policies that set one top-level field, and the digest of [`merged_pairs`].
#![allow(clippy::unwrap_used)]

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::Route;
use crate::policy::{NamedPolicy, PolicyName};

fn records() -> impl Iterator<Item = Value> {
    include_str!("canonical.jsonl").lines().map(|line| line.parse().unwrap())
}

#[test]
fn each_recorded_route_has_the_same_canonical_json() {
    let routes: Vec<Value> = records().filter(|record| record["text"].is_string()).collect();
    assert!(routes.len() > crate::fields::all().len());

    for record in routes {
        let route: Route = record["text"].as_str().unwrap().parse().unwrap();
        assert_eq!(route.to_json(), record["json"], "{}", record["text"]);
    }
}

#[test]
fn each_recorded_pair_of_policies_merges_to_the_same_canonical_json() {
    let fields: Vec<Value> = records().filter(|record| record["field"].is_string()).collect();
    assert!(fields.len() > 30);

    for record in fields {
        let merged = merged_pairs(record["policies"].as_array().unwrap());
        let hex: String =
            digest(&SHA256, merged.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, record["sha256"], "the pairs for {} now give:\n{merged}", record["field"]);
    }
}

/// Two lines for each ordered pair: a route that names both, and a route that has the fields of the first and names the second.
fn merged_pairs(documents: &[Value]) -> String {
    let policies: Vec<NamedPolicy> =
        documents.iter().map(|document| NamedPolicy::parse(document.to_string().as_bytes()).unwrap()).collect();
    let names_both = with_destination(&json!({}), "first,second");

    let mut lines = String::new();
    for (document, first) in documents.iter().zip(&policies) {
        let has_first = with_destination(document, "second");
        for second in &policies {
            for route in [&names_both, &has_first] {
                let find = |name: &PolicyName| Some(if name.as_str() == "first" { first } else { second });
                lines += &route.with_policies(find).map_or_else(|_| "conflict".to_owned(), |merged| merged.to_json());
                lines.push('\n');
            }
        }
    }
    lines
}

fn with_destination(fields: &Value, policies: &str) -> Route {
    let mut document = fields.clone();
    document["to"] = "http://app:80".into();
    document["policies"] = policies.into();
    document.to_string().parse().unwrap()
}

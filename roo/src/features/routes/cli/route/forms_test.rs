//! A document survives being written as labels and as flags. The documents are generated from the field table.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Args as _, FromArgMatches as _};
use roo_docker::{Description, Snapshot, read_labels};
use roo_route::Route;
use roo_route::fields::{self, Field, Kind};
use serde_json::Value;

use super::*;
use crate::features::discovery::docker::{DesiredRules, SOURCE_PREFIX, StoredRules};
use crate::features::routes::validate;

const COMBINATIONS: usize = 100;

/// Each transport with a rule and its destination.
const RULES: [(&str, &str, &str); 3] = [
    ("http", "a.example:https", "http://tasks.web:80"),
    ("tcp", "a.example:81:tcp", "tcp://tasks.web:81"),
    ("udp", "*:81:udp", "udp://tasks.web:81"),
];

/// The fields that a user sets, apart from the destinations.
fn settable(transport: &str) -> Vec<&'static Field> {
    let all = fields::all().iter().filter(|field| field.applies_to(transport) && field.kind() != Kind::Object);
    all.filter(|field| !["to", "source", "scoped", "translated"].contains(&field.path())).collect()
}

/// The fields that have a value in `document`, each with its items or entries as text.
fn values(document: &Value, transport: &str) -> Vec<(&'static Field, Vec<(String, String)>)> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let of_field = |field: &'static Field| {
        let texts = match field.path().split('.').try_fold(document, |parent, name| parent.get(name))? {
            Value::Object(_) if field.kind() == Kind::Switch => return None,
            Value::Object(entries) if field.entry_name().is_some() => {
                entries.iter().map(|(name, value)| (name.clone(), text(value))).collect()
            }
            Value::Array(items) if field.kind() != Kind::Matches => {
                vec![(String::new(), items.iter().map(text).collect::<Vec<_>>().join(","))]
            }
            value => vec![(String::new(), text(value))],
        };
        Some((field, texts))
    };
    settable(transport).into_iter().filter_map(of_field).collect()
}

/// A rule must have the path that it strips.
fn stripped_path(document: &Value) -> Option<&str> {
    document["strip_prefix"]["path"].as_str()
}

fn by_flags(document: &Value, (transport, rule, to): (&str, &str, &str), directory: &Path) -> Route {
    let mut words = ["add", rule, to].map(str::to_owned).to_vec();
    for (field, texts) in values(document, transport) {
        for (name, mut text) in texts {
            if field.value_name() == "FILE" {
                let file = directory.join(field.path());
                std::fs::write(&file, text).unwrap();
                text = file.display().to_string();
            }
            let entry = if name.is_empty() { name } else { name + "=" };
            words.push(format!("--{}={entry}{text}", field.flag().unwrap_or_else(|| panic!("{}", field.path()))));
        }
    }
    let matches = Args::augment_args(clap::Command::new("add")).try_get_matches_from(&words).unwrap();
    let value = Args::from_arg_matches(&matches).unwrap().value(&rule.parse().unwrap()).unwrap();
    Route::parse(value.as_bytes()).expect(&value)
}

fn by_labels(document: &Value, transport: &str) -> Route {
    let origin: &[(&str, &str)] = match transport {
        "http" => &[("roo.host", "a.example"), ("roo.port", "80")],
        "tcp" => &[("roo.tcp.host", "a.example"), ("roo.tcp.port", "81")],
        _ => &[("roo.udp.port", "81")],
    };
    let mut labels: BTreeMap<_, _> = origin.iter().map(|(label, text)| (label.to_string(), text.to_string())).collect();
    labels.extend(stripped_path(document).map(|path| ("roo.path".to_owned(), path.to_owned())));
    for (field, texts) in values(document, transport) {
        let label = match transport {
            "http" => field.label().unwrap_or_else(|| panic!("{}", field.path())).to_owned(),
            _ => format!("roo.{transport}.{}", field.stream_label().unwrap_or_else(|| panic!("{}", field.path()))),
        };
        for (name, text) in texts {
            let text = if field.path() == "terminate_tls" { "terminate".to_owned() } else { text };
            labels.insert(if name.is_empty() { label.clone() } else { format!("{label}.{name}") }, text);
        }
    }
    let described = Description { name: "web".to_owned(), service_labels: labels, ..Description::default() };
    let (services, problems) = read_labels(vec![described]);
    let snapshot = Snapshot { services, ..Snapshot::default() };
    let desired_rules = DesiredRules::of(SOURCE_PREFIX, &snapshot, &StoredRules::new());
    assert!(
        problems.is_empty() && desired_rules.conflicts.is_empty(),
        "{document}: {problems:?} {:?}",
        desired_rules.conflicts
    );
    let mut route = desired_rules.granted.into_values().next().unwrap().route;
    route.source = None;
    route
}

/// Whether the document is valid, in which case both forms must give the same route.
fn survives(mut document: Value, forms: (&str, &str, &str), directory: &Path) -> bool {
    let (transport, rule, to) = forms;
    // `--hash-by` implies it.
    if document.get("hash_by").is_some() && document.get("balance").is_none() {
        document["balance"] = json!("hash");
    }
    document["to"] = json!([to]);
    let rule = &format!("{rule}{}", stripped_path(&document).unwrap_or_default().trim_end_matches('/'));
    let forms = (transport, rule.as_str(), to);
    // Labels give a rule with conditions or a weight a name, and client authentication belongs to the rule without one.
    let is_named = document.get("match").or(document.get("weight")).is_some();
    let named = if is_named { format!("{rule}/;web") } else { rule.to_owned() };
    let Ok(expected) = validate(&named.parse().unwrap(), document.to_string().as_bytes()) else { return false };
    // Labels and files lose the final line break of PEM.
    let text = |route: &Route| route.to_json().replace("-----\\n\"", "-----\"");
    assert_eq!(text(&by_flags(&document, forms, directory)), text(&expected), "flags of {document}");
    assert_eq!(text(&by_labels(&document, transport)), text(&expected), "labels of {document}");
    true
}

#[test]
fn every_field_survives_labels_and_flags() {
    let directory = tempfile::tempdir().unwrap();
    for field in RULES.iter().flat_map(|(transport, ..)| settable(transport)) {
        let own = RULES.into_iter().filter(|(transport, ..)| field.applies_to(transport));
        let valid = own.filter(|forms| survives(field.example_document(), *forms, directory.path()));
        assert!(valid.count() > 0, "the example of {} is valid nowhere", field.path());
    }
}

#[test]
fn labels_and_flags_trim_items_and_take_a_json_array_for_commas() {
    let directory = tempfile::tempdir().unwrap();
    let mut document = fields::get("auth.oidc.allow.groups").unwrap().example_document();
    document["auth"]["oidc"]["allow"]["groups"] = json!(r#"[ "CN=Ops,DC=corp", "Domain Admins"]"#);
    document["cors"] = json!({ "origins": "*", "methods": "GET, POST" });
    for route in [by_flags(&document, RULES[0], directory.path()), by_labels(&document, "http")] {
        let json = route.to_json();
        assert!(json.contains(r#"["CN=Ops,DC=corp","Domain Admins"]"#) && json.contains(r#"["GET","POST"]"#), "{json}");
    }
}

#[test]
fn combinations_of_fields_survive_labels_and_flags() {
    let seed = std::env::var("ROO_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(|| fastrand::u64(..));
    eprintln!("repeat with ROO_SEED={seed}");
    let (mut random, directory) = (fastrand::Rng::with_seed(seed), tempfile::tempdir().unwrap());
    for forms in RULES {
        let fields = settable(forms.0);
        let valid = (0..COMBINATIONS).filter(|_| {
            let mut document = json!({});
            let count = random.usize(2..8);
            random.choose_multiple(&fields, count).iter().for_each(|field| field.add_example(&mut document));
            survives(document, forms, directory.path())
        });
        assert!(valid.count() >= COMBINATIONS / 10, "too few documents for {} are valid", forms.0);
    }
}

#[test]
fn flags_are_read_as_people_type_them() {
    for (flags, expected) in [
        ("--maintenance=false --maintenance-hold 1s", json!({ "maintenance": false })),
        ("--compress=true --sticky=yes --hsts=off", json!({ "compress": true, "sticky": true, "hsts": false })),
        ("--hsts=0 --maintenance=soon", json!({ "hsts": { "max_age": "0" }, "maintenance": { "message": "soon" } })),
        ("--set a=1.10 --set b=10", json!({ "a": "1.10", "b": 10 })),
        ("--rate-limit 1/s --allow-client ::1", json!({ "rate_limit": { "rate": "1/s" }, "allow_clients": ["::1"] })),
        ("--rate-burst 5", json!("--rate-burst needs --rate-limit")),
    ] {
        let words = ["add", "a.example", "a:1"].into_iter().chain(flags.split(' '));
        let matches = Args::augment_args(clap::Command::new("add")).try_get_matches_from(words).unwrap();
        let value = Args::from_arg_matches(&matches).unwrap().value(&"a.example:https".parse().unwrap());
        let mut found = value.map_or_else(|error| json!(error.to_string()), |value| value.parse().unwrap());
        found.as_object_mut().map(|document| document.remove("to"));
        assert_eq!(found, expected, "{flags}");
    }
}

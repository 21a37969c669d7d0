//! The settings of an origin. Each test takes its fields from the table.

use roo_proxy::RouteTable;
use roo_route::fields::{self, Field, PerOrigin};
use roo_route::{OriginSettings, Route, RuleKey};
use serde_json::{Value, json};

use super::{examples, parse};

const ROOT: &str = "a.test:https";
const BELOW: [&str; 2] = ["a.test:https/api/", "a.test:https/;beta"];

fn key(text: &str) -> RuleKey {
    text.parse().unwrap()
}

fn table(rules: &[(&str, Value)]) -> RouteTable {
    let mut table = RouteTable::default();
    table.change_rules(rules.iter().map(|(rule, fields)| (key(rule), Some(parse(fields.clone()).unwrap()))));
    table
}

fn served(table: &RouteTable, rule: &str) -> Route {
    table.rule(&key(rule)).unwrap().clone()
}

/// The top-level field, the field of the example, and the example.
fn settings() -> Vec<(&'static Field, &'static Field, Value)> {
    let with_top = |(field, example): (&'static Field, Value)| {
        let top = OriginSettings::all_fields().find(|top| field == *top || field.parent() == Some(top))?;
        Some((top, field, example))
    };
    let all: Vec<_> = examples().filter_map(with_top).collect();
    assert!(all.len() >= 7);
    all
}

#[test]
fn they_reach_every_rule_and_survive_closing() {
    for (_, field, example) in settings() {
        let written = parse(example.clone()).unwrap().origin_settings();
        assert!(written.has(field), "{example}");
        let with = |name: &str, value: Value| {
            let mut document = example.clone();
            document[name] = value;
            document
        };
        for root in [example.clone(), with("closed", "x".into()), with("policies", "missing".into())] {
            let table = table(&[(ROOT, root.clone()), (BELOW[0], json!({})), (BELOW[1], json!({"closed": "x"}))]);
            for rule in [ROOT, BELOW[0], BELOW[1]] {
                assert_eq!(served(&table, rule).origin_settings(), written, "{rule} with {root}");
            }
            assert_eq!(table.origin_warnings(None), []);
        }
        let unreadable = with("later", 1.into()).to_string();
        assert_eq!(Route::closed_from(unreadable.as_bytes(), "x").origin_settings(), written, "{example}");
    }
}

#[test]
fn on_another_rule_they_are_misplaced_and_a_stored_route_keeps_working() {
    for (top, field, example) in settings() {
        let route = parse(example.clone()).unwrap();
        let is_misplaced = |rule: &str| route.misplaced(&key(rule)).iter().any(|one| one.field == top);
        assert!(!is_misplaced(ROOT), "{example}");
        assert_eq!(is_misplaced("a.test:http"), top.per_origin() == Some(PerOrigin::Handshake), "{example}");
        for rule in BELOW {
            assert!(is_misplaced(rule), "{example}");
            let table = table(&[(ROOT, json!({})), (rule, example.clone())]);
            assert_eq!(served(&table, rule).settings().closed, None, "{example}");
            assert_eq!(served(&table, ROOT).origin_settings().has(field), top.protects(), "{example}");
            let warnings = table.origin_warnings(Some(&key(ROOT).origin.host));
            let names_it = |text: &str| text.contains(top.path()) && text.contains("set it on the route a.test:https");
            assert!(matches!(&warnings[..], [one] if one.key == key(rule) && names_it(&one.message)), "{warnings:?}");
        }
    }
}

#[test]
fn the_strictest_client_authentication_holds_and_another_ca_closes_its_rule() {
    let ca = fields::get("client_tls.ca").unwrap().examples().remove(0);
    let other = rcgen::generate_simple_self_signed(["b.test".to_owned()]).unwrap().cert.pem();
    let optional = json!({"client_tls": {"ca": ca, "optional": true}});
    for (below, is_optional, is_closed) in [
        (json!({"min_version": "1.3"}), true, false),
        (json!({"ca": ca}), false, false),
        (json!({"ca": other, "optional": true}), true, true),
        (json!({"ca": other}), true, true),
    ] {
        let table = table(&[(ROOT, optional.clone()), (BELOW[0], json!({"client_tls": below}))]);
        let root = served(&table, ROOT);
        assert_eq!((root.client_tls.optional, root.client_tls.ca.as_deref()), (is_optional, ca.as_str()), "{below}");
        assert_eq!(served(&table, BELOW[0]).settings().closed.is_some(), is_closed, "{below}");
    }
}

#[test]
fn a_setting_of_the_host_that_another_rule_overrides_is_reported() {
    let max = |max: u32| json!({"domains": {"max": max}});
    let table = table(&[(ROOT, max(1)), (BELOW[0], max(2)), (BELOW[1], max(1))]);
    assert_eq!(table.domains_max(&key(ROOT).origin.host), Some(1));
    let warnings = table.origin_warnings(None);
    assert!(matches!(&warnings[..], [one] if one.key == key(BELOW[0]) && one.message.contains("domains.max")));
}

#[test]
fn an_unreadable_protection_of_the_origin_closes_all_its_rules() {
    for (root, closes) in [(json!({"client_tls": {"later": 1}}), true), (json!({"clean_paths": 7}), false)] {
        let mut table = table(&[(BELOW[0], json!({})), (BELOW[1], json!({}))]);
        table.set_rule(&key(ROOT), Route::closed_from(root.to_string().as_bytes(), "x"));
        assert_eq!(BELOW.map(|rule| served(&table, rule).settings().closed.is_some()), [closes; 2], "{root}");
        table.set_rule(&key(ROOT), parse(json!({})).unwrap());
        assert!(BELOW.iter().all(|rule| served(&table, rule).settings().closed.is_none()));
    }
}

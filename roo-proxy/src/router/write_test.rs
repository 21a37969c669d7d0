//! How many rules a write visits, in the table and in its readers.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use roo_route::policy::NamedPolicy;
use roo_route::{HostPattern, Route, RuleKey};
use serde_json::{Value, json};

use super::{RouteTable, TableVersion, visits};

const OPENINGS_MAX: usize = 10;

fn rule(key: &str, document: &Value) -> (RuleKey, Option<Route>) {
    (key.parse().unwrap(), Some(document.to_string().parse().unwrap()))
}

fn open() -> Value {
    json!({ "to": "http://up" })
}

fn protected() -> Value {
    json!({ "to": "http://up", "allow_clients": ["10.0.0.0/8"] })
}

/// Hosts of one application. Every fifth is protected, and each has a TCP rule too.
fn hosts(count: usize) -> RouteTable {
    let mut table = RouteTable::default();
    for number in 0..count {
        let document = if number.is_multiple_of(5) { protected() } else { open() };
        table.change_rules([
            rule(&format!("site{number}.test:https"), &document),
            rule(&format!("site{number}.test:5432:tcp"), &json!({ "to": "tcp://db:5432" })),
        ]);
    }
    table
}

/// What a node does with its table for one write.
fn visits_of_write(count: usize, key: &str, document: &Value) -> usize {
    let before = hosts(count);
    let (key, route) = rule(key, document);
    let host = &key.origin.host;
    visits::of(|| {
        let mut after = before.clone();
        after.change_rules([(key.clone(), route)]);
        after.build_indexes(before.version());
        assert!(after.changed_entries(before.version()).all(|entry| entry.key.as_ref().unwrap().origin.host == *host));

        after.findings(Some(host));
        after.openings(&[host]);
        before.openings(&[host]);
        after.new_second_names_on_other_hosts(&before, &[host], |_| true, OPENINGS_MAX);
    })
}

#[test]
fn a_write_visits_as_many_rules_among_ten_times_the_hosts() {
    let mut slower = protected();
    slower["response_timeout"] = 5.into();
    let elsewhere = json!({ "to": "http://other", "allow_clients": ["10.0.0.0/8"] });

    for (key, document) in [
        ("new.test:https", open()),
        ("new.test:https", elsewhere),
        ("site1.test:https/api/", open()),
        ("site1.test:https/admin/", protected()),
        ("new.test:https", protected()),
        ("site5.test:https", slower),
        ("site5.test:5432:tcp", json!({ "to": "tcp://other:5432" })),
    ] {
        let among_few = visits_of_write(30, key, &document);
        assert!(among_few > 0, "{key}");
        assert_eq!(visits_of_write(300, key, &document), among_few, "{key}");
    }
}

/// What a node does for one write, after the `earlier` ones. `None` removes the rule.
fn visits_of_later_write(mut before: RouteTable, earlier: &[(&str, Value)], key: &str, new: Option<&Value>) -> usize {
    before.change_rules(earlier.iter().map(|(key, document)| rule(key, document)));
    let (key, route) = new.map_or_else(|| (key.parse().unwrap(), None), |document| rule(key, document));
    let host = &key.origin.host;

    visits::of(|| {
        let mut after = before.clone();
        after.change_rules([(key.clone(), route)]);
        before.compare(&after, &|_, _| true);
        after.build_indexes(before.version());

        after.findings(Some(host));
        after.openings(&[host]);
        before.openings(&[host]);
        after.new_second_names_on_other_hosts(&before, &[host], |_| true, OPENINGS_MAX);
    })
}

#[test]
fn a_write_beside_a_protected_path_visits_as_many_rules_among_ten_times_the_hosts() {
    let password = json!({ "to": "http://up", "auth": { "basic": ["ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="] } });
    let for_logs = json!({ "to": "http://up", "match": { "regex": "[.]log$" }, "allow_clients": ["10.0.0.0/8"] });
    let earlier = [
        ("site1.test:https/admin/", protected()),
        ("site1.test:https/billing/", protected()),
        ("*.shop.test:https", open()),
        ("*.shop.test:https/admin/", protected()),
        ("a.shop.test:https", open()),
        ("a.shop.test:https/admin/", protected()),
    ];

    for (key, new) in [
        ("site1.test:https/reports/", Some(protected())),
        ("site1.test:https/reports/", Some(password.clone())),
        ("site1.test:https/admin/", Some(password)),
        ("site1.test:https/admin/;logs", Some(for_logs)),
        ("site1.test:http/reports/", Some(protected())),
        ("site1.test:https/billing/", None),
        ("site1.test:https/admin/", None),
        ("a.shop.test:https/reports/", Some(protected())),
        ("*.shop.test:https/reports/", Some(protected())),
    ] {
        let [among_few, among_many] =
            [30, 300].map(|count| visits_of_later_write(hosts(count), &earlier, key, new.as_ref()));
        assert_eq!(among_many, among_few, "{key}: {new:?}");
    }
}

#[test]
fn a_path_that_all_hosts_protect_visits_as_many_rules_among_ten_times_the_hosts() {
    let [among_few, among_many] = [30, 300].map(|count| {
        let mut table = hosts(count);
        table.change_rules((0..count).map(|number| rule(&format!("site{number}.test:https/admin/"), &protected())));
        visits_of_later_write(table, &[("new.test:https", open())], "new.test:https/admin/", Some(&protected()))
    });
    assert_eq!(among_many, among_few);
}

/// A table without a common past has the search ask each open rule.
#[test]
fn a_search_by_classes_finds_what_a_search_of_each_rule_finds() {
    let paths = ["", "/admin/", "/api/", "/api/admin/", "/admin/;named"];
    let documents = [
        open(),
        open(),
        protected(),
        json!({ "to": "http://up/part" }),
        json!({ "to": "http://up/other", "allow_clients": ["10.0.0.0/8"] }),
        json!({ "to": ["http://second", "http://up"] }),
        json!({ "to": "http://second", "standby": "http://up" }),
        json!({ "to": "http://second", "standby": "http://up", "allow_clients": ["10.0.0.0/8"] }),
        json!({ "to": "http://up", "rewrite": { "from": "^/api/(.*)$", "to": "/$1" } }),
        json!({ "to": "http://up", "match": { "regex": "[.]log$" }, "allow_clients": ["10.0.0.0/8"] }),
    ];
    let mut random = fastrand::Rng::with_seed(std::env::var("ROO_SEED").map_or(1, |seed| seed.parse().unwrap()));
    let mut any_rule = |hosts: usize| {
        let key = format!("site{}.test:https{}", random.usize(..hosts), random.choice(paths).unwrap());
        let (key, route) = rule(&key, random.choice(&documents).unwrap());
        (key, route.filter(|_| random.u8(..4) > 0))
    };

    let initial = Vec::from_iter((0..120).map(|_| any_rule(60)));
    let mut before = RouteTable::default();
    before.change_rules(initial.clone());
    let mut unrelated = RouteTable::default();
    unrelated.change_rules(initial);

    let mut found = 0;
    for _ in 0..100 {
        // The second write is that of another client.
        let writes = [any_rule(3), any_rule(60)];
        let hosts = [&writes[0].0.origin.host];
        let mut after = before.clone();
        after.change_rules(writes.clone());

        for limit in [3, 100] {
            let [by_classes, by_rules] = [&before, &unrelated].map(|before| {
                let shown = |key: &RuleKey| key.origin.host.to_string() != "site10.test";
                BTreeSet::from_iter(after.new_second_names_on_other_hosts(before, &hosts, shown, limit))
            });
            assert_eq!(by_classes, by_rules, "{writes:?}");
            found += by_rules.len();
        }
        unrelated.change_rules(writes);
        before = after;
    }
    assert!(found > 0);
}

#[test]
fn a_policy_visits_only_the_hosts_that_it_is_for() {
    let visits_of_policy = |count: usize, document: &Value| {
        let name = "office".parse().unwrap();
        let mut before = hosts(count);
        before.change_rules([
            rule("named.test:https", &json!({ "to": "http://named", "policies": "office" })),
            rule("office.test:https", &json!({ "to": "http://apex" })),
            rule("a.b.office.test:https", &json!({ "to": "http://deep" })),
            rule("backoffice.test:https", &json!({ "to": "http://similar" })),
        ]);

        let mut after = before.clone();
        let visits = visits::of(|| {
            after.set_policy(&name, NamedPolicy::parse(document.to_string().as_bytes()).unwrap());
            after.build_indexes(before.version());
            before.compare(&after, &|_, _| true);
            after.findings_of_policy(&name);
            let hosts = Vec::from_iter(after.hosts_affected_by(&name));
            after.new_second_names_on_other_hosts(&before, &hosts, |_| true, OPENINGS_MAX);
        });
        let changed = after.changed_hosts(before.version()).unwrap();
        assert_eq!(BTreeSet::from_iter(changed), after.hosts_affected_by(&name));
        (visits, Vec::from_iter(after.hosts_affected_by(&name).iter().map(ToString::to_string)))
    };

    for (document, expected) in [
        (json!({ "allow_clients": ["10.0.0.0/8"] }), &["named.test"][..]),
        (json!({ "hosts": ["site1.test"], "compress": true }), &["named.test", "site1.test"]),
        (json!({ "hosts": ["site1.test"], "allow_clients": ["10.0.0.0/8"] }), &["named.test", "site1.test"]),
        (
            json!({ "hosts": ["*.office.test"], "except": ["*.b.office.test/up"], "compress": true }),
            &["a.b.office.test", "named.test"],
        ),
    ] {
        let among_few = visits_of_policy(30, &document);
        assert_eq!(among_few.1, expected, "{document}");
        assert_eq!(visits_of_policy(300, &document), among_few, "{document}");
    }
}

#[test]
fn a_changed_policy_builds_and_copies_no_index_that_stays_the_same() {
    let name = "office".parse().unwrap();
    let policy = |clients: &str| NamedPolicy::parse(json!({ "allow_clients": [clients] }).to_string().as_bytes());
    let mut before = hosts(3);
    before.set_policy(&name, policy("10.0.0.0/8").unwrap());
    before.change_rules([rule("a.test:https", &json!({ "to": "http://up", "policies": "office" }))]);

    let mut after = before.clone();
    after.set_policy(&name, policy("10.1.0.0/16").unwrap());
    after.findings(None);
    assert!(!after.rules_of(&"a.test:https".parse().unwrap()).unwrap().has_index());
    assert!(after.protected_hosts.ptr_eq(&before.protected_hosts));
    assert!(after.backends.shares_protected_with(&before.backends));
}

#[test]
fn a_rule_is_public_by_a_policy_that_it_names() {
    let mut table = RouteTable::default();
    table.set_policy(&"public".parse().unwrap(), NamedPolicy::parse(br#"{"auth": "none"}"#).unwrap());
    table.change_rules([
        rule("a.test:https", &protected()),
        rule("a.test:https/hook/", &json!({ "to": "http://up", "policies": "public" })),
    ]);

    let found = table.openings(&[&"a.test".parse().unwrap()]);
    assert!(found.iter().any(|finding| finding.problem.contains("is public, and takes requests")), "{found:?}");
}

#[test]
fn the_log_holds_a_change_of_half_of_a_large_table() {
    let before = hosts(2000);
    let mut after = before.clone();
    after.change_rules(
        (0..1500).map(|number| rule(&format!("site{number}.test:https"), &json!({ "to": "http://new" }))),
    );
    assert_eq!(after.changed_hosts(before.version()).map(|hosts| hosts.len()), Some(1500));
}

#[test]
fn second_names_follow_the_changes_of_both_rules() {
    let found = |table: &RouteTable, host: &str| {
        let hosts = [&host.parse::<HostPattern>().unwrap()];
        let of_others = table.new_second_names_on_other_hosts(&RouteTable::default(), &hosts, |_| true, OPENINGS_MAX);
        Vec::from_iter(table.openings(&hosts).iter().chain(&of_others).map(|finding| finding.key.to_string()))
    };

    let mut table = RouteTable::default();
    table.change_rules([rule("a.test:https", &open()), rule("b.test:https", &protected())]);
    assert_eq!(found(&table, "a.test"), ["a.test:https"]);
    assert_eq!(found(&table, "b.test"), ["a.test:https"]);

    table.change_rules([rule("b.test:https", &open())]);
    assert!(found(&table, "a.test").is_empty());

    table.change_rules([rule("a.test:https", &protected())]);
    assert_eq!(found(&table, "a.test"), ["b.test:https"]);
    table.remove(&"b.test:https".parse().unwrap());
    assert!(found(&table, "a.test").is_empty());
}

#[test]
fn known_and_hidden_second_names_do_not_use_up_the_limit() {
    let mut before = RouteTable::default();
    before.change_rules(["a", "b", "c", "d", "e"].map(|name| rule(&format!("{name}.test:https"), &open())));
    before.change_rules(["c", "d", "e", "own"].map(|name| rule(&format!("{name}.test:https/admin/"), &protected())));
    let mut after = before.clone();
    after.change_rules([rule("own.test:https/billing/", &protected())]);

    let shown = |key: &RuleKey| key.to_string() != "c.test:https";
    let found = after.new_second_names_on_other_hosts(&before, &[&"own.test".parse().unwrap()], shown, 1);
    assert_eq!(Vec::from_iter(found.iter().map(|finding| finding.key.to_string())), ["d.test:https"]);
}

#[test]
fn a_reader_gets_all_rules_unless_the_table_was_made_from_the_one_that_it_saw() {
    let base = hosts(3);
    let mut one = base.clone();
    one.change_rules([rule("one.test:https", &open())]);
    let mut other = base.clone();
    other.change_rules([rule("other.test:https", &open())]);

    assert_eq!(other.changed_entries(other.version()).count(), 0);
    assert_eq!(other.changed_entries(base.version()).count(), 1);
    assert_eq!(other.changed_entries(one.version()).count(), 7);
    assert_eq!(other.changed_entries(TableVersion::default()).count(), 7);
    assert_eq!(other.clone().renew(&hosts(3)).changed_entries(base.version()).count(), 7);

    other.change_rules((0..1024).map(|number| rule(&format!("new{number}.test:https"), &open())));
    assert_eq!(other.changed_entries(base.version()).count(), 1031);
}

#[test]
fn indexes_are_built_before_the_first_request_where_requests_need_them() {
    let has_index = |table: &RouteTable, origin: &str| table.rules_of(&origin.parse().unwrap()).unwrap().has_index();

    let mut table = hosts(3);
    table.change_rules([rule("site1.test:https/api/", &open())]);
    table.build_indexes(TableVersion::default());
    assert!(has_index(&table, "site1.test:https") && !has_index(&table, "site2.test:https"));

    let served = table.version();
    table.change_rules([
        rule("site1.test:https/shop/", &open()),
        rule("site2.test:https", &json!({ "to": "http://up", "standby": "http://other" })),
    ]);
    table.build_indexes(served);
    assert!(has_index(&table, "site1.test:https") && has_index(&table, "site2.test:https"));
}

/// Sections of one site, each by HTTP and by HTTPS. Every second one has a client list.
fn visits_of_sections(count: usize, section: fn(usize) -> (String, Value)) -> usize {
    let mut rules = Vec::new();
    for scheme in ["https", "http"] {
        for number in 100..100 + count {
            let (path, mut document) = section(number);
            if number.is_multiple_of(2) {
                document["allow_clients"] = json!(["10.0.0.0/8"]);
            }
            rules.push(rule(&format!("a.test:{scheme}{path}"), &document));
        }
    }

    let mut table = RouteTable::default();
    visits::of(|| table.change_rules(rules))
}

#[test]
fn inheritance_compares_only_rules_whose_paths_overlap() {
    fn by_prefix(number: usize) -> (String, Value) {
        (format!("/section{number}/"), open())
    }
    fn by_condition(number: usize) -> (String, Value) {
        (format!("/;{number}"), json!({ "match": { "regex": format!("^/section{number}/") }, "to": "http://up" }))
    }

    for section in [by_prefix, by_condition] {
        let few = visits_of_sections(20, section);
        let many = visits_of_sections(200, section);
        assert!(few > 0 && many <= 11 * few, "{few}, {many}");
    }
}

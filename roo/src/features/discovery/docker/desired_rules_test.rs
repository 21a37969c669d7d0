//! Rules from the labels of several services.

#![allow(clippy::unwrap_used)]

use roo_docker::{Description, read_labels};

use super::super::{SOURCE_PREFIX, level};
use super::*;

const ALICE: &str = "roo.auth.basic=alice:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
const BOB: &str = "roo.auth.basic=bob:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";

type Store = BTreeMap<Key, Route>;

/// Brings `store` in line with these services, which all have the host `a.example`. Returns the reports.
fn apply(store: &mut Store, services: &[(&str, &[&str])], lag: Option<&str>) -> Vec<String> {
    apply_snapshot(
        store,
        &snapshot(services),
        lag.map(|reason| level::Lag { level: roo_route::BASE_LEVEL, reason: reason.to_owned() }),
    )
}

fn snapshot(services: &[(&str, &[&str])]) -> Snapshot {
    let describe = |(name, lines): &(&str, &[&str])| {
        let lines =
            ["roo.host=a.example", "roo.port=80"].iter().chain(*lines).map(|line| line.split_once('=').unwrap());
        let service_labels = lines.map(|(label, value)| (label.to_owned(), value.to_owned())).collect();
        Description { name: (*name).to_owned(), service_labels, ..Description::default() }
    };
    Snapshot { services: read_labels(services.iter().map(describe).collect()).0, ..Snapshot::default() }
}

fn apply_snapshot(store: &mut Store, snapshot: &Snapshot, lag: Option<level::Lag>) -> Vec<String> {
    let before = store.clone();
    let stored_rules = before.iter().collect();
    let mut desired_rules = DesiredRules::of(SOURCE_PREFIX, snapshot, &stored_rules);
    if let Some(lag) = lag {
        level::withhold_unsupported(&mut desired_rules, &lag);
    }
    store.retain(|key, route| desired_rules.keeps(key, service_of(SOURCE_PREFIX, route).unwrap()));
    store.extend(desired_rules.granted.into_iter().map(|(key, desired)| (key, desired.route)));
    desired_rules
        .conflicts
        .iter()
        .chain(&desired_rules.warnings)
        .map(|told| format!("{}: {}", told.service, told.message))
        .collect()
}

/// Each rule as `<below the origin> <service> <state>`.
fn rules(store: &Store) -> Vec<String> {
    let line = |(key, route): (&Key, &Route)| {
        let state = match () {
            () if route.settings().closed.is_some() => "closed",
            () if route.restricts_access() => "protected",
            () => "open",
        };
        let rule = key.as_str().split_once(":https").unwrap().1;
        format!("{rule} {} {state}", service_of(SOURCE_PREFIX, route).unwrap()).trim().to_owned()
    };
    store.iter().map(line).collect()
}

#[test]
fn services_share_a_host_and_conflict_per_rule() {
    let mut store = Store::new();
    let told =
        apply(&mut store, &[("web", &[]), ("api", &["roo.path=/api", ALICE]), ("old", &["roo.path=api/"])], None);
    assert_eq!(rules(&store), ["web open", "/api/ api protected"]);
    assert!(matches!(&told[..], [one] if one.starts_with("old: ") && one.contains("a.example/api/")), "{told:?}");
}

#[test]
fn a_stored_rule_is_closed_while_its_protection_is_invalid() {
    for wrong in [
        &["roo.auth.basic=alice:"][..],
        &["roo.auth.basci=x"],
        &["roo.clients.allow=10.0.0.0/33"],
        &["roo.auth=none", ALICE],
        &[ALICE, "roo.timeout.response=soon"],
        &[ALICE, "roo.host=a..example"],
        &[ALICE, "roo.match.regex=("],
    ] {
        let mut store = Store::new();
        apply(&mut store, &[("web", &[]), ("api", &["roo.path=/api"])], None);
        for _ in 0..2 {
            apply(&mut store, &[("web", &[]), ("api", &[&["roo.path=/api"], wrong].concat())], None);
            let rules = rules(&store);
            assert!(
                rules.len() == 2 && rules[0] == "web open" && rules[1].ends_with(" api closed"),
                "{wrong:?}: {rules:?}"
            );
        }
    }
}

#[test]
fn a_protected_rule_stays_while_only_its_port_is_not_detected() {
    let mut store = Store::new();
    apply(&mut store, &[("web", &[ALICE])], None);
    for (users, is_closed) in [(ALICE, false), (BOB, true)] {
        let labels = [("roo.host", "a.example"), users.split_once('=').unwrap()];
        let service_labels = labels.map(|(label, value)| (label.to_owned(), value.to_owned())).into();
        let described = Description { name: "web".to_owned(), service_labels, ..Description::default() };
        let snapshot = Snapshot { services: read_labels(vec![described]).0, ..Snapshot::default() };
        let desired_rules = DesiredRules::of(SOURCE_PREFIX, &snapshot, &store.iter().collect());
        assert_eq!(desired_rules.granted.values().any(|desired| desired.route.settings().closed.is_some()), is_closed);
        assert!(store.keys().all(|key| desired_rules.keeps(key, "web")));
    }
}

#[test]
fn a_closed_rule_takes_nothing_from_a_valid_service() {
    let mut store = Store::new();
    for wrong in [&["roo.path=/a b", ALICE][..], &["roo.match.regex=("], &["roo.match.regx=a"]] {
        apply(&mut store, &[("api", wrong), ("web", &[])], None);
        assert_eq!(rules(&store), ["web open"], "{wrong:?}");
    }
}

#[test]
fn a_share_is_never_more_open_than_another() {
    for (stable, canary, expected, reports) in [
        (&[ALICE][..], &[ALICE, "roo.weight=10"][..], &["web protected", "/;next next protected"][..], 0),
        (&[ALICE], &["roo.weight=10"], &["web protected", "/;next next protected"], 1),
        (&[], &[ALICE, "roo.weight=10"], &["web protected", "/;next next protected"], 1),
        (&[ALICE], &[BOB, "roo.weight=10"], &["web protected"], 1),
        (&["roo.weight=90"], &["roo.weight=10"], &["/;next next open", "/;web web open"], 0),
    ] {
        let mut store = Store::new();
        let told = apply(&mut store, &[("web", stable), ("next", canary)], None);
        assert_eq!(rules(&store), expected);
        assert_eq!(told.len(), reports, "{told:?}");
    }
}

#[test]
fn below_the_feature_level_rules_are_refused_and_nothing_is_opened() {
    let new = "roo.sticky.same-site=strict";
    for (services, expected) in
        [(&[("web", &[new][..])][..], &["web open"][..]), (&[("web", &[new, ALICE])], &["web closed"])]
    {
        let mut store = Store::new();
        assert!(apply(&mut store, &[("web", &[])], Some("node 7 lags")).is_empty());
        let told = apply(&mut store, services, Some("node 7 lags"));
        assert!(matches!(&told[..], [one] if one.ends_with("node 7 lags")), "{told:?}");
        assert_eq!(rules(&store), expected);
        assert!(store.values().all(|route| route.feature_level() == roo_route::BASE_LEVEL));
    }
}

#[test]
fn only_a_lost_host_and_an_open_tcp_port_are_reported() {
    let public = |condition| [condition, "roo.auth=none"];
    let own = ["roo.routes.x.host=a.example", "roo.routes.x.port=80", "roo.routes.x.path=/x", "roo.routes.x.auth=none"];
    let wildcard = [ALICE, "roo.host=*.example"];
    let tcp = |more| [ALICE, "roo.tcp.port=8080", more];
    for (web, other, expected) in [
        (&[ALICE][..], &public("roo.match.regex=.")[..], ""),
        (&[ALICE], &public("roo.path=/admin"), ""),
        (&[ALICE, "roo.path=/admin"], &public("roo.path=/"), ""),
        (&[&own[..], &[ALICE]].concat(), &["roo.host=b.example"], ""),
        (&wildcard, &[], ""),
        (&wildcard, &["roo.auth=none"], ""),
        (&wildcard, &["roo.clients.deny=192.0.2.0/24"], ""),
        (&[ALICE], &[], "which service 'other' already has"),
        (&[], &[ALICE], "which service 'other' already has"),
        (&tcp("roo.tcp.target-port=80"), &["roo.host=b.example"], "is closed, because it leads to the same port"),
        (&tcp("roo.tcp.target-port=22"), &["roo.host=b.example"], ""),
        (&[ALICE], &["roo.host=b.example", "com.roo.host:*:81:tcp=web:80"], "same service and port"),
        (&[ALICE, "roo.tcp.port=80", "roo.tcp.clients.allow=0.0.0.0/0"], &["roo.host=b.example"], ""),
    ] {
        let told = apply(&mut Store::new(), &[("web", web), ("other", other)], None);
        assert_eq!(told.len(), usize::from(!expected.is_empty()), "{web:?} {other:?}: {told:?}");
        assert!(told.concat().contains(expected), "{told:?}");
    }
}

#[test]
fn client_authentication_belongs_to_the_origin() {
    let made = rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap();
    let ca = format!("roo.client-tls.ca={}", made.cert.pem());
    let (ca, path) = (ca.as_str(), "roo.path=/admin");
    for (web, admin, expected, reports) in [
        (&[][..], &[path, ca][..], "/admin/ admin closed", 1),
        (&[], &[path, ca, "roo.balance=moon"], "/admin/ admin closed", 1),
        (&[], &[path, "roo.client-tls.min-version=1.3"], "/admin/ admin closed", 1),
        (&[], &["roo.weight=10", ca], "/;admin admin closed", 1),
        (&[], &[path, "roo.certificate-key=p384"], "/admin/ admin open", 1),
        (&[], &[path, "roo.clean-paths=true"], "/admin/ admin open", 1),
        (&[], &[path, "roo.certificate-issuer=internal"], "/admin/ admin open", 1),
        (&[ca], &[path, ca], "/admin/ admin open", 0),
    ] {
        let mut store = Store::new();
        let told = apply(&mut store, &[("web", web), ("admin", admin)], None);
        assert_eq!(
            (rules(&store), told.len()),
            (vec!["web open".to_owned(), expected.to_owned()], reports),
            "{told:?}"
        );
        assert_eq!(store.values().filter(|route| route.client_tls.ca.is_some()).count(), web.len());
        for (key, route) in &store {
            crate::features::routes::validate(&keys::rule_of(key.as_str()).unwrap(), route.to_json().as_bytes())
                .unwrap();
        }
    }
}

#[test]
fn a_rule_with_an_invalid_label_keeps_the_settings_of_its_origin() {
    let pem = |path| roo_route::fields::get(path).unwrap().examples()[0].as_str().unwrap().to_owned();
    let ca = format!("roo.client-tls.ca={}", pem("client_tls.ca"));
    let crl = format!("roo.client-tls.crl={}", pem("client_tls.crl"));
    let valid = [&ca, &crl, "roo.certificate-issuer=internal", "roo.clean-paths=true"];
    let mut before = Store::new();
    apply(&mut before, &[("web", &valid)], None);
    let expected = before.values().next().unwrap().origin_settings();
    assert!(expected.has(roo_route::fields::get("client_tls.crl").unwrap()));
    let invalid = [&valid[..], &["roo.balance=moon"]].concat();
    for (mut store, labels) in [(Store::new(), &invalid[..]), (before, &[&ca, "roo.client-tls.crl=moon"])] {
        apply(&mut store, &[("web", labels)], None);
        assert_eq!(rules(&store), ["web closed"]);
        assert_eq!(store.values().next().unwrap().origin_settings(), expected);
    }
}

fn example_label(path: &str) -> String {
    let field = roo_route::fields::get(path).unwrap();
    format!("{}={}", field.label().unwrap(), field.examples()[0].as_str().unwrap())
}

#[test]
fn an_exited_container_leaves_its_requests_to_a_canary_and_keeps_the_settings_of_its_origin() {
    let ca = example_label("client_tls.ca");
    for own in [
        &*ca,
        "roo.certificate-issuer=internal",
        "roo.certificate-key=p384",
        "roo.clean-paths=true",
        "roo.domains.ask=/ask",
    ] {
        for (main, canary) in [(ALICE, ALICE), (ALICE, BOB)] {
            let mut snapshot = snapshot(&[("web", &[own, main]), ("canary", &["roo.weight=10", canary])]);
            let web = snapshot.services.iter_mut().find(|service| service.name == "web").unwrap();
            let cause = roo_docker::OutageCause::Exited;
            (web.is_down, web.outage) = (true, Some(roo_docker::Outage { cause, reason: String::new(), fix: None }));
            let mut store = Store::new();
            apply_snapshot(&mut store, &snapshot, None);
            let routes = store.values().map(|route| (route.has_shared_settings(), route.settings().weight));
            assert_eq!(Vec::from_iter(routes), [(true, Some(0)), (false, Some(10))], "{own}");
        }
    }
}

#[test]
fn the_regular_expressions_of_a_service_have_one_limit() {
    let hosts: Vec<String> = (0..100).map(|number| format!("h{number}.example")).collect();
    // Each class of this kind is charged as if it spanned all of Unicode.
    let lines = [format!("roo.host={}", hosts.join(",")), format!("roo.match.regex={}", "[\\x41]".repeat(100))];
    let mut store = Store::new();
    let told = apply(&mut store, &[("web", &[&lines[0], &lines[1]])], None);
    let closed = store.values().filter(|route| route.settings().closed.is_some()).count();
    assert!(store.len() == 100 && (50..100).contains(&closed) && told[0].contains("256 MiB"), "{closed}: {told:?}");
}

#[test]
fn only_the_hosts_whose_rules_have_changed_are_checked_again() {
    let stored = StoredRules::new();
    let mut built = BuiltRules::default();
    let mut check = |of_shop: &[&str]| {
        let snapshot = snapshot(&[
            ("shop", of_shop),
            ("shop_api", &["roo.path=/api"]),
            ("wiki", &["roo.host=b.example", "roo.to=http://0.0.0.0:80"]),
        ]);
        let warnings = DesiredRules::reusing(&mut built, SOURCE_PREFIX, &snapshot, &stored).warnings;
        assert_eq!(warnings, DesiredRules::of(SOURCE_PREFIX, &snapshot, &stored).warnings);
        (built.warnings.misses(), warnings.len())
    };

    assert_eq!(check(&[]), (2, 1));
    assert_eq!(check(&[]), (2, 1));
    assert_eq!(check(&["roo.to=http://0.0.0.0:81"]), (3, 2));
    assert_eq!(check(&[ALICE]), (4, 1));
}

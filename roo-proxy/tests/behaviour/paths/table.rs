//! Route documents and named policies, without a proxy.

use roo_route::policy::{NamedPolicy, visit_secrets};
use roo_route::{Route, TlsVersion};
use serde_json::{Value, json};

use super::{key, table};
use crate::bench::Authority;

const ALICE: &str = "alice:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=";
const JWT_KEY: &str = "0123456789abcdef0123456789abcdef";

fn route(mut fields: Value) -> Result<Route, String> {
    fields["to"] = "http://a".into();
    Route::parse(fields.to_string().as_bytes()).map_err(|error| error.to_string())
}

fn policy_fields() -> Value {
    json!({
        "strip_prefix": {"location": true},
        "rewrite": [{"from": "^/a/(.*)", "to": "/b/$1"}, {"from": "^", "to": "/c"}],
        "redirect": {"from": "^/old", "to": "https://a.example{path}", "status": 308},
        "headers": {"request": {"set": {"b": "1", "A": "2"}, "remove": "X-C"}, "response": {"add": {"Link": ["<a>", "<b>"]}}},
        "hsts": {"max_age": 0, "preload": true},
        "cors": {"origins": "https://a.example/", "methods": ["get"], "credentials": true, "max_age": "1h"},
        "allow_clients": [], "deny_clients": "10.0.0.0/8, ::ffff:192.0.2.1",
        "auth": {
            "basic": [ALICE], "realm": "Shop", "forward": {"url": "http://auth:80/check/?a", "copy_headers": "X-User"},
            "jwt": {"key": JWT_KEY, "algorithms": "HS256", "claims_to_headers": {"sub": "X-Sub"}},
        },
        "rate_limit": ["100/m", {"rate": "5/10s", "burst": 9, "by": "user", "scope": "cluster"}],
        "max_in_flight": 5, "max_body_bytes": "1MB", "compress": false, "sticky": {"cookie": "s"}, "hash_by": "header:X-A",
        "slow_start": "30s", "health": {"path": "/up", "status": "2xx,304"}, "maintenance": {"hold": "10s"},
        "error_pages": "http://pages/{status}.html",
    })
}

#[test]
fn every_field_survives_the_round_trip() {
    let policy = NamedPolicy::parse(policy_fields().to_string().as_bytes()).unwrap();
    assert_eq!(NamedPolicy::parse(policy.to_json().as_bytes()).unwrap(), policy);
    let mut fields = policy_fields();
    fields["match"] = json!({
        "exact": "/a/%62", "regex": "a+", "methods": "GET", "headers": {"b": true, "A": {"regex": "x"}}, "query": {"q": 1},
        "not": {"clients": "::1"}, "any": [{"prefix": "x"}], "all": [{"query": {"r": false}}],
    });
    for (name, value) in [("priority", json!(-3)), ("weight", json!(0)), ("policies", json!("a@file,B"))] {
        fields[name] = value;
    }
    let whole = route(fields.clone()).unwrap();
    assert_eq!(whole.to_json().parse(), Ok(whole.clone()));
    for (name, value) in fields.as_object().unwrap() {
        let alone = route(json!({name: value})).unwrap();
        assert!(alone.settings.is_some() && alone.to_json().contains(name), "{name}");
    }
    let mut secrets = Vec::new();
    visit_secrets(&mut serde_json::from_str(&whole.to_json()).unwrap(), |secret| secrets.push(secret.clone()));
    assert_eq!(secrets, [ALICE, JWT_KEY]);
    assert!(!format!("{whole:?}").contains("qUqP") && !format!("{whole:?}").contains(JWT_KEY));
}

#[test]
fn a_route_without_new_fields_keeps_its_stored_form() {
    let old = route(json!({"source": "x", "balance": "latency", "strip_prefix": false, "priority": 0})).unwrap();
    assert_eq!(old.to_json(), r#"{"to":["http://a"],"balance":"latency","source":"x"}"#);
    assert!(old.settings.is_none());
}

#[test]
fn errors_name_the_field_and_the_fix() {
    for (fields, expected) in [
        (json!({"alow_clients": []}), "allow_clients"),
        (json!({"allow_clients": null}), "allow_clients is null: write a network"),
        (json!({"allow_clients": ""}), "list at least one"),
        (
            json!({"deny_clients": ["10.0.0.0/8", "10.0.0.0/33"]}),
            r#"deny_clients[1] is "10.0.0.0/33": write a network"#,
        ),
        (json!({"auth": {}}), "auth has no method"),
        (json!({"auth": {"basik": []}}), "auth.basik is not a known field. Did you mean auth.basic?"),
        (json!({"match": {}}), "match has no condition"),
        (json!({"match": {"clients": []}}), "match.clients is empty"),
        (json!({"match": {"regex": "("}}), "match.regex is \"(\": write a valid regular expression (unclosed group)"),
        (json!({"match": {"regex": "(a{1000}){1000}"}}), "too large"),
        (json!({"match": {"any": [{"exact": "a"}]}}), "match.any[0].exact is \"a\": write the whole path"),
        (json!({"weight": 101}), "weight is 101: write a whole number from 0 to 100"),
        (json!({"rewrite": {"from": "(a)", "to": "/$1x"}}), "no group \"1x\"; write ${1}"),
        (json!({"rewrite": {"from": "a"}}), "rewrite.to is missing"),
        (json!({"redirect": "shop.example"}), "write a URL such as"),
        (json!({"redirect": "/{pth}"}), "{path} and {host}"),
        (json!({"redirect": {"to": "/a", "status": 200}}), "redirect.status is 200: write 301"),
        (json!({"headers": {"request": {"set": {"Content-Length": "1"}}}}), "only Roo may set"),
        (json!({"maintenance": {"hold": "6m"}}), "to 5m"),
        (json!({"policies": vec!["a"; 17]}), "keep at most 16"),
    ] {
        let message = route(fields.clone()).unwrap_err();
        assert!(message.contains(expected), "{fields}: {message}");
    }
    let twice = r#"{"to": "http://a", "auth": {"basic": [], "basic": []}}"#.parse::<Route>();
    assert!(twice.unwrap_err().to_string().contains("given twice"));
    assert!(
        NamedPolicy::parse(br#"{"to": "http://a"}"#).unwrap_err().to_string().contains("to is a field of routes only")
    );
}

#[test]
fn a_merge_keeps_every_restriction_or_fails() {
    let merged = |mut own: Value, policy: Value| {
        let policy = NamedPolicy::parse(policy.to_string().as_bytes()).unwrap();
        own["policies"] = "p".into();
        route(own).unwrap().with_policies(|_| Some(&policy)).map_err(|error| error.to_string())
    };
    assert_eq!(merged(json!({}), policy_fields()), route(policy_fields()));
    let own = json!({
        "allow_clients": "10.0.0.0/8,192.168.1.0/24", "deny_clients": "10.1.0.1", "max_body_bytes": 900,
        "rate_limit": "1/s", "auth": {"basic": ALICE}, "compress": false,
    });
    let policy = json!({
        "allow_clients": "10.1.0.0/16,172.16.0.0/12", "deny_clients": "10.1.0.2", "max_body_bytes": 100,
        "rate_limit": "9/m", "auth": {"forward": "http://auth"}, "compress": true,
    });
    let both = json!({
        "allow_clients": "10.1.0.0/16", "deny_clients": "10.1.0.1,10.1.0.2", "max_body_bytes": 100,
        "rate_limit": ["1/s", "9/m"], "auth": {"basic": ALICE, "forward": "http://auth"}, "compress": false,
    });
    assert_eq!(merged(own, policy), route(both));
    let disjoint = merged(json!({"allow_clients": "10.0.0.0/8"}), json!({"allow_clients": "::1"}));
    assert_eq!(disjoint, route(json!({"allow_clients": []})));
    for own in [json!("none"), json!({"basic": []})] {
        assert!(merged(json!({"auth": own}), json!({"auth": {"basic": ALICE}})).unwrap_err().contains("sets auth"));
    }
}

#[test]
fn the_strictest_client_tls_holds_for_the_origin() {
    let (ca, other) = (Authority::new().pem(), Authority::new().pem());
    let with = |client_tls| json!({"to": "http://a", "client_tls": client_tls});
    let mut rules = table(&[
        ("a:https", with(json!({"min_version": "1.3"}))),
        ("a:https/b", with(json!({"ca": ca, "optional": true}))),
        ("a:https/c", with(json!({"ca": ca}))),
        ("a:https/d", with(json!({"ca": other}))),
    ]);
    let served = &rules.rule(&key("a:https/b")).unwrap().client_tls;
    assert_eq!((served.min_version, served.ca.as_ref(), served.optional), (TlsVersion::Tls13, Some(&ca), false));
    assert!(rules.rule(&key("a:https/d")).unwrap().settings().closed.is_some());
    rules.remove_rule(&key("a:https/b"));
    rules.remove_rule(&key("a:https/c"));
    assert!(rules.rule(&key("a:https/d")).unwrap().settings().closed.is_none());
    assert_eq!((rules.rule(&key("a:https")).unwrap().client_tls.ca.as_ref(), rules.len()), (Some(&other), 2));
}

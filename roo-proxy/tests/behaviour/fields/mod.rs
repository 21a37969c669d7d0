//! What follows from the table of fields, without a proxy.

mod access;
mod origin;
mod refusals;

use roo_route::Route;
use roo_route::fields::{self, Field, Kind, Section};
use roo_route::policy::NamedPolicy;
use serde_json::{Value, json};

const ALICE: &str = "alice:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=";

fn parse(mut fields: Value) -> Result<Route, String> {
    if fields.get("to").is_none() {
        fields["to"] = "http://a".into();
    }
    Route::parse_new(fields.to_string().as_bytes()).map_err(|error| error.to_string())
}

fn policy(fields: &Value) -> NamedPolicy {
    NamedPolicy::parse_new(fields.to_string().as_bytes()).unwrap()
}

fn pointer(field: &Field) -> String {
    format!("/{}", field.path().replace('.', "/"))
}

/// A document for each example of each field that is no object.
fn examples() -> impl Iterator<Item = (&'static Field, Value)> {
    fields::all().iter().filter(|field| field.kind() != Kind::Object).flat_map(|field| {
        assert!(!field.examples().is_empty(), "{} has no example", field.path());
        field.examples().into_iter().map(move |example| {
            let mut document = field.example_document();
            *document.pointer_mut(&pointer(field)).unwrap() = example;
            if !field.applies_to("http") {
                document["to"] = "tcp://a:1".into();
            }
            (field, document)
        })
    })
}

#[test]
fn every_field_is_kept_and_survives_the_round_trip() {
    for (field, example) in examples() {
        let document = parse(example.clone()).unwrap_or_else(|error| panic!("{example}: {error}"));
        assert_eq!(document.to_json().parse(), Ok(document.clone()), "{example}");
        let written: Value = document.to_json().parse().unwrap();
        let is_hash = example["balance"] == "hash";
        assert!(written.pointer(&pointer(field)).is_some() || is_hash, "{example} is written as {written}");
        assert_eq!(document.feature_level(), field.level(), "{example}");
        assert!(document.has_secrets() || !field.is_secret(), "{example}");
        assert!(document.access().has(field) || !field.restricts_access(), "{example}");
        assert_eq!(document.restricts_access(), document.access().is_restricted(), "{example}");
    }
}

#[test]
fn every_policy_field_reaches_a_route_through_a_named_policy() {
    for (_, example) in examples().filter(|(field, _)| field.section() == Section::Policy) {
        let named = policy(&example);
        assert_eq!(NamedPolicy::parse(named.to_json().as_bytes()).unwrap(), named);
        let merged = parse(json!({"policies": "p"})).unwrap().with_policies(|_| Some(&named)).unwrap();
        assert_eq!(Ok(merged), parse(example));
    }
}

#[test]
fn every_field_has_a_label_and_a_flag() {
    for field in fields::all()
        .iter()
        .filter(|field| field.kind() != Kind::Object && !["source", "scoped", "translated"].contains(&field.path()))
    {
        assert!(field.label().or(field.stream_label()).is_some(), "{}", field.path());
        assert!(field.flag().is_some() || field.path() == "to", "{}", field.path());
    }
}

#[test]
fn false_in_a_route_or_an_earlier_policy_wins() {
    for field in fields::root().children().filter(|field| field.kind() == Kind::Switch) {
        let (on, off) = (policy(&json!({field.name(): true})), policy(&json!({field.name(): false})));
        let merged = |own: Value| {
            // Stored as canonical JSON, as routes with secrets and those from labels are.
            let stored: Route = parse(own).unwrap().to_json().parse().unwrap();
            let merged = stored.with_policies(|name| Some(if name.as_str() == "on" { &on } else { &off })).unwrap();
            merged.to_json().parse::<Value>().unwrap().get(field.name()).is_some_and(|value| *value != false)
        };
        assert!(merged(json!({"policies": "on,off"})), "{}", field.path());
        assert!(!merged(json!({"policies": "off,on"})), "{}", field.path());
        assert!(!merged(json!({"policies": "on", field.name(): false})), "{}", field.path());
    }
}

#[test]
fn header_edits_of_a_policy_add_up_and_the_route_wins() {
    let named = policy(
        &json!({"headers": {"request": {"set": {"a": "p", "b": "p", "c": "p"}, "add": {"d": "p"}, "remove": "e"}}}),
    );
    let own = json!({"policies": "p", "headers": {"request": {"set": {"a": "r"}, "add": {"d": "r"}, "remove": "b"}}});
    let both =
        json!({"headers": {"request": {"set": {"a": "r", "c": "p"}, "add": {"d": ["r", "p"]}, "remove": "b,e"}}});
    assert_eq!(Ok(parse(own).unwrap().with_policies(|_| Some(&named)).unwrap()), parse(both));
}

#[test]
fn an_unknown_field_is_matched_by_its_common_name_or_its_words() {
    for (name, advice) in [
        ("allow", "Did you mean allow_clients?"),
        ("allow_ips", "Did you mean allow_clients?"),
        ("allowed_addresses", "Did you mean allow_clients?"),
        ("allow_address", "Did you mean allow_clients?"),
        ("ip_whitelist", "Did you mean allow_clients?"),
        ("blacklist", "Did you mean deny_clients?"),
        ("insecure", "Did you mean tls.insecure?"),
        ("self_signed", "Did you mean tls.insecure or tls.ca?"),
        ("client_max_body_size", "Did you mean max_body_bytes?"),
        ("preload", "Did you mean hsts.preload?"),
        ("websocket", "WebSockets work on every route, without a setting"),
        ("colour", "lists all fields"),
    ] {
        let message = parse(json!({name: 1})).unwrap_err();
        assert!(message.ends_with(advice) && !message.contains("use to, "), "{message}");
    }
}

#[test]
fn a_file_name_in_place_of_pem_is_explained() {
    for settings in [
        json!({"tls": {"ca": "device.crt"}}),
        json!({"client_tls": {"ca": "/etc/ssl/ca"}}),
        json!({"client_tls": {"ca": crate::bench::Authority::new().pem(), "crl": "./ca.crl"}}),
    ] {
        let mut route = settings;
        route["to"] = json!("https://app");
        let error = roo_route::Route::parse_new(route.to_string().as_bytes()).unwrap_err().to_string();
        assert!(error.contains("takes the content of the file, not its name"), "{error}");
    }
}

#[test]
fn an_unknown_field_suggests_the_one_of_that_flag_or_label() {
    for (name, meant) in [("limit", "rate_limit.rate"), ("basic-auth", "auth.basic"), ("timeout.body", "body_timeout")]
    {
        let message = parse(json!({name: 1})).unwrap_err();
        assert!(message.ends_with(&format!("Did you mean {meant}?")), "{message}");
    }
    let message = parse(json!({"clients": {"allow": "10.0.0.0/8"}})).unwrap_err();
    assert!(message.ends_with("Did you mean allow_clients?"), "{message}");
}

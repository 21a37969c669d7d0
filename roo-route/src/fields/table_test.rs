//! The columns that decide how a value is read.
#![allow(clippy::unwrap_used)]

use serde_json::json;

use super::{Kind, all};
use crate::Route;
use crate::parsed::Parsed;
use crate::policy::NamedPolicy;

fn route(fields: &str) -> Route {
    format!(r#"{{"to": "http://app:80", {fields}}}"#).parse().unwrap()
}

#[test]
fn a_fallback_is_read_but_not_stored() {
    let route = route(r#""files": {"fallback": "/app.html"}"#);
    assert_eq!(*route.settings().files.index, ["index.html"]);
    assert!(!route.settings().files.index.is_set() && !route.to_json().contains("index"));
}

/// These enums have their own `Default`.
#[test]
fn the_fallback_of_a_choice_is_the_default_of_its_type() {
    for field in all().iter().filter(|field| matches!(field.kind(), Kind::Choice(_)) && field.name() != "provider") {
        let Some(fallback) = field.fallback else { continue };
        let mut document = field.example_document();
        document["to"] = json!("http://app:80");
        *document.pointer_mut(&format!("/{}", field.path().replace('.', "/"))).unwrap() = json!(fallback);
        let canonical = document.to_string().parse::<Route>().unwrap().to_json();
        assert!(!canonical.contains(field.name()), "{canonical}");
    }
}

#[test]
fn no_document_has_a_guard_that_its_member_cannot_read() {
    let open = route(r#""compress": true"#);
    let unreadable = [
        ("auth", Parsed::object([("oidc", Parsed::object([("issuer", "https://id.example".into())]))])),
        ("allow_countries", Parsed::List(vec![Parsed::Number(49)])),
        ("deny_lists", Parsed::Flag(true)),
        ("ban", Parsed::object([("after", "often".into())])),
        ("ban", Parsed::object([("on", Parsed::List(vec!["errors".into()]))])),
    ];
    for (name, value) in unreadable {
        assert!(open.with_settings(&Parsed::object([(name, value)])).is_none(), "{name}");
    }
}

#[test]
fn fields_for_administrators_are_found_in_routes_and_policies() {
    let found = |fields| route(fields).admin_field().map(super::Field::path);
    assert_eq!(found(r#""allow_addresses": ["192.0.2.0/24"]"#), Some("allow_addresses"));
    assert_eq!(found(r#""ban": {"on": 404}"#), Some("ban"));
    assert_eq!(found(r#""allow_addresses": [], "compress": true"#), None);
    assert!(NamedPolicy::parse(br#"{"ban": {"on": 404}}"#).unwrap().admin_field().is_some());
}

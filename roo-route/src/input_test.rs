//! Lists and keys as people write them.
#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};

use crate::fields::{self, Field, Kind};
use crate::{Route, RuleKey, Scheme};

fn pointer(field: &Field) -> String {
    format!("/{}", field.path().replace('.', "/"))
}

fn with(field: &Field, value: Value) -> String {
    let mut document = field.example_document();
    document["to"] = json!("http://app:80");
    *document.pointer_mut(&pointer(field)).unwrap() = value;
    document.to_string()
}

fn parse_new(text: &str) -> Route {
    Route::parse_new(text.as_bytes()).expect(text)
}

#[test]
fn every_list_trims_its_items() {
    for field in fields::all().iter().filter(|field| field.kind() != Kind::Matches) {
        let Some(Value::Array(items)) = field.examples().pop() else { continue };
        let padded = items.iter().map(|item| format!(" {}\t", item.as_str().unwrap())).collect();
        assert_eq!(parse_new(&with(field, padded)), parse_new(&with(field, items.into())), "{}", field.path());
    }
}

#[test]
fn a_group_or_an_audience_is_not_split_at_spaces_unless_it_is_stored() {
    for path in ["auth.oidc.allow.groups", "auth.oidc.bearer_audience", "auth.jwt.audience"] {
        let field = fields::get(path).unwrap();
        let text = with(field, json!("Domain Admins, staff"));
        assert_eq!(parse_new(&text), parse_new(&with(field, json!(["Domain Admins", "staff"]))), "{path}");
        assert_eq!(text.parse::<Route>().unwrap(), parse_new(&with(field, json!(["Domain", "Admins", "staff"]))));
    }
}

#[test]
fn a_port_as_docker_writes_it_is_a_stream_rule() {
    for (typed, key) in [
        ("5432/tcp", Some("*:5432:tcp")),
        (" :53/UDP", Some("*:53:udp")),
        ("*:5432/tcp", Some("*:5432:tcp")),
        ("70000/tcp", None),
        ("5432:5432/tcp", None),
        ("6000-6010/udp", None),
        ("1.example/tcp", Some("1.example:https/tcp/")),
    ] {
        let parsed = RuleKey::parse_typed(typed, Scheme::Https).ok().map(|key| key.to_string());
        assert_eq!(parsed.as_deref(), key, "{typed}");
    }
}

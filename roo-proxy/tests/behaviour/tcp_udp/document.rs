//! Keys and documents.

use roo_route::policy::NamedPolicy;
use roo_route::{Route, RuleKey, Scheme};
use serde_json::json;

use super::table;

#[test]
fn every_spelling_of_a_key_has_one_canonical_form() {
    for (text, canonical) in [
        ("*:5432:tcp", "*:5432:tcp"),
        ("5432:TCP", "*:5432:tcp"),
        ("tcp://:80/", "*:80:tcp"),
        ("udp://*:53", "*:53:udp"),
        (" DB.example.:443:tcp ", "db.example:443:tcp"),
        ("tcp://*.example:443", "*.example:443:tcp"),
    ] {
        let key = RuleKey::parse_typed(text, Scheme::Https).unwrap();
        assert_eq!(key.to_string(), canonical);
        assert_eq!(canonical.parse(), Ok(key));
    }
    for (text, cause) in [
        ("db.example:tcp", "needs a port"),
        ("*:0:tcp", "1 to 65535"),
        ("*:1:tcp/api", "no path"),
        ("*:1:tcp;beta", "no name"),
        ("dns.example:53:udp", "host name"),
        ("a*:80:tcp", "not allowed"),
    ] {
        let error = text.parse::<RuleKey>().unwrap_err().to_string();
        assert!(error.contains(cause), "{text}: {error}");
    }
}

#[test]
fn documents_keep_their_scheme_and_settings() {
    let route: Route = "tcp://db:80, TCP://[::1]:5432 tcp://db.service.roo".parse().unwrap();
    assert_eq!(route.to_json(), r#"{"to":["tcp://db:80","tcp://[::1]:5432","tcp://db.service.roo"]}"#);
    let full = json!({"to": [{"url": "tcp://a:1", "weight": 3}], "terminate_tls": true, "max_connections": 7, "send_proxy": "v2"});
    let route: Route = full.to_string().parse().unwrap();
    assert_eq!(route.to_json().parse::<serde_json::Value>().unwrap(), full);
}

#[test]
fn what_would_be_ignored_is_refused() {
    for (key, document, cause) in [
        ("*:1:tcp", json!({"to": "tcp://a"}), "has no port"),
        ("*:1:tcp", json!({"to": "tcp://a:1/x"}), "has a path"),
        ("*:1:tcp", json!({"to": ["tcp://a:1", "http://b"]}), "another scheme"),
        ("*:1:tcp", json!({"to": "tcp://a:1", "auth": {"forward": "http://b"}}), "auth does not apply"),
        ("*:1:tcp", json!({"to": "tcp://a:1", "rate_limit": "1/s"}), "rate_limit does not apply"),
        ("*:1:tcp", json!({"to": "tcp://a:1", "balance": "hash"}), "is for HTTP"),
        ("*:1:tcp", json!({"to": "tcp://a:1", "max_connections": 0}), "from 1 to"),
        ("a.test:1:tcp", json!({"to": "tcp://a:1", "client_tls": {"min_version": "1.3"}}), "terminate_tls"),
        ("*:1:tcp", json!({"to": "udp://a:1"}), "must be tcp://"),
        ("*:1:tcp", json!({"to": "http://a:1"}), "must be tcp://"),
        ("*:1:udp", json!({"to": "udp://a:1", "send_proxy": "v2"}), "send_proxy does not apply"),
        ("a.test:https", json!({"to": "tcp://a:1"}), "is for HTTP"),
        ("a.test:https", json!({"to": "http://a", "max_connections": 1}), "is for tcp://"),
    ] {
        let route = document.to_string().parse::<Route>();
        let error = route.and_then(|route| route.check(&key.parse().unwrap())).unwrap_err().to_string();
        assert!(error.contains(cause), "{document}: {error}");
    }
}

#[test]
fn a_named_policy_applies_or_closes_the_route() {
    let mut table = table(&[("*:1:tcp", json!({"to": "tcp://a:1", "policies": ["office"]}))]);
    let mut with = |policy: serde_json::Value| {
        table.set_policy(&"office".parse().unwrap(), NamedPolicy::parse(policy.to_string().as_bytes()).unwrap());
        table.rule(&"*:1:tcp".parse().unwrap()).unwrap().settings().clone()
    };
    let listed = with(json!({"allow_clients": ["10.0.0.0/8"]}));
    assert!(listed.closed.is_none() && listed.allow_clients.is_some() && listed.stream.is_some(), "{listed:?}");
    assert!(with(json!({"auth": {"forward": "http://b"}})).closed.unwrap().contains("auth does not apply"));
}

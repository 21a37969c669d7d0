//! What only Traefik's dynamic files can say.

#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};

use crate::{LabelSources, convert_traefik_files};

/// The route of a router for the service `site`, and the messages of all problems.
fn converted(services: &Value) -> (Value, Vec<String>) {
    let router = json!({ "rule": "Host(`a.example`)", "tls": {}, "service": "site" });
    let file = json!({ "http": { "routers": { "web": router }, "services": services } });
    let conversion = convert_traefik_files(&[file], &LabelSources::default()).unwrap();
    let route = conversion.document["routes"]["https://a.example"].clone();
    (route, conversion.problems.into_iter().map(|problem| problem.message).collect())
}

#[test]
fn the_fallback_of_a_failover_becomes_the_standby_if_its_options_fit() {
    let check = json!({ "path": "/up" });
    let servers = json!([{ "url": "http://b:1" }, { "url": "http://c:1" }]);
    let standby = json!(["http://b:1", "http://c:1"]);
    for (fallback, standby, warning) in [
        (json!({ "loadBalancer": { "servers": servers, "healthCheck": check } }), &standby, None),
        (json!({ "loadBalancer": { "servers": servers } }), &standby, None),
        (
            json!({ "loadBalancer": { "servers": servers, "healthCheck": { "path": "/other" } } }),
            &standby,
            Some("gets the health check of the main"),
        ),
        (json!({ "loadBalancer": { "servers": servers, "sticky": { "cookie": {} } } }), &Value::Null, Some("left out")),
        (json!({ "weighted": { "services": [{ "name": "main" }] } }), &Value::Null, Some("left out")),
    ] {
        let (route, problems) = converted(&json!({
            "site": { "failover": { "service": "main", "fallback": "spare", "healthCheck": {} } },
            "main": { "loadBalancer": { "servers": [{ "url": "http://a:1" }], "healthCheck": check } },
            "spare": fallback,
        }));
        assert_eq!((&route["to"], &route["standby"]), (&json!(["http://a:1"]), standby), "{fallback}: {route}");
        let is_unchecked = !standby.is_null() && fallback["loadBalancer"].get("healthCheck").is_none();
        assert_eq!(route["health"].get("skip_standby").is_some(), is_unchecked, "{route}");
        assert_eq!(problems.len(), usize::from(warning.is_some()), "{problems:?}");
        assert!(problems.concat().contains(warning.unwrap_or_default()), "{problems:?}");
    }
}

#[test]
fn a_route_has_no_response_timeout_unless_its_transport_has_one() {
    for (timeout, expected) in [("0s", "7d"), ("90s", "90s")] {
        let file = json!({ "http": {
            "routers": { "web": { "rule": "Host(`a.example`)", "tls": {}, "service": "site" } },
            "services": { "site": { "loadBalancer": { "servers": [{ "url": "http://a:1" }], "serversTransport": "own" } } },
            "serversTransports": { "own": { "forwardingTimeouts": { "responseHeaderTimeout": timeout } } },
        } });
        let conversion = convert_traefik_files(&[file], &LabelSources::default()).unwrap();
        assert_eq!(conversion.document["routes"]["https://a.example"]["response_timeout"], expected);
    }
}

#[test]
fn an_empty_ip_strategy_limits_each_client() {
    let limit = json!({ "inFlightReq": { "amount": 2, "sourceCriterion": { "ipStrategy": {} } } });
    let file = json!({ "http": { "middlewares": { "few": limit } } });
    let conversion = convert_traefik_files(&[file], &LabelSources::default()).unwrap();
    assert_eq!(
        conversion.document["policies"]["few"].to_string().replace("\"2\"", "2"),
        r#"{"max_in_flight_per_client":2}"#
    );
}

#[test]
fn an_open_router_below_a_protected_one_does_not_inherit() {
    let routers = json!({
        "web": { "rule": "Host(`a.example`)", "tls": {}, "service": "site", "middlewares": ["lan"] },
        "api": { "rule": "Host(`a.example`) && PathPrefix(`/api/`)", "tls": {}, "service": "site" },
    });
    let services = json!({ "site": { "loadBalancer": { "servers": [{ "url": "http://a:1" }] } } });
    let middlewares = json!({ "lan": { "ipAllowList": { "sourceRange": ["10.0.0.0/8"] } } });
    let file = json!({ "http": { "routers": routers, "services": services, "middlewares": middlewares } });
    let routes = convert_traefik_files(&[file], &LabelSources::default()).unwrap().document["routes"].take();
    let opt_outs = ["https://a.example", "https://a.example/api/;api"].map(|rule| &routes[rule]["no_inherit"]);
    assert_eq!(opt_outs, [&Value::Null, &json!(true)], "{routes}");
}

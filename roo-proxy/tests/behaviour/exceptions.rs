//! Paths and networks in the `except` of a policy.

use roo_proxy::{Config, ExplainRequest, Scheme};
use serde_json::json;

use crate::bench::Bench;
use crate::client::{raw, status};
use crate::host_policies::{ANN, policy, table};
use crate::upstream::Upstream;

const LAN: &str = "192.168.1.7";
const OUTSIDE: &str = "198.51.100.7";

fn start() -> Bench {
    Bench::with(Config { trusted_proxies: vec!["127.0.0.0/8".parse().unwrap()], ..Config::default() })
}

async fn ask(bench: &Bench, client: &str, url: &str) -> String {
    let (host, path) = url.split_at(url.find('/').unwrap());
    let headers = format!("Host: {host}\r\nX-Forwarded-For: {client}\r\nX-User: forged\r\nConnection: close");
    raw(bench.http, &format!("GET {path} HTTP/1.1\r\n{headers}\r\n\r\n")).await
}

#[tokio::test]
async fn an_excepted_path_or_network_is_served_by_its_rule_and_nothing_else_opens() {
    let (bench, upstream) = (start(), Upstream::echo("a").await);
    let login = json!({"hosts": "*", "except": ["*/healthz", "a.test/app/public", "192.168.1.0/24"],
        "auth": {"basic": ANN}, "headers": {"request": {"set": {"x-user": "{user}"}}}});
    assert_eq!(policy(&login).feature_level(), 7);
    let routes = [
        ("a.test:http", json!({"to": upstream.url()})),
        ("a.test:http/app/", json!({"to": format!("{}/base", upstream.url()), "strip_prefix": true})),
        ("a.test:http/;beta", json!({"respond": {"status": 202}, "match": {"query": {"beta": true}}})),
        ("a.test:http/healthz/secret/", json!({"to": upstream.url(), "allow_clients": []})),
        ("own.test:http", json!({"to": upstream.url(), "deny_clients": LAN})),
        ("*:http", json!({"respond": {"status": 203}})),
    ];
    bench.control.set_routes(table(&[("login", login)], &routes));
    for (url, outside, lan) in [
        ("a.test/", 401, 200),
        ("a.test/healthz", 200, 200),
        ("a.test/healthz/Live", 200, 200),
        ("a.test/healthz?beta", 202, 202),
        ("a.test/healthzz", 401, 200),
        ("a.test/HEALTHZ", 401, 200),
        ("a.test/healthz/../admin", 400, 200),
        ("a.test/healthz/%2e%2e/admin", 400, 200),
        ("a.test/healthz/..;/admin", 400, 200),
        ("a.test/healthz/secret/x", 403, 403),
        ("a.test/app/public/x", 200, 200),
        ("a.test/app/public/../x", 400, 400),
        ("a.test/app/x", 401, 200),
        ("a.test/App/x", 400, 200),
        ("own.test/healthz", 200, 403),
        ("own.test/app/public", 401, 403),
        ("other.test/healthz", 203, 203),
        ("other.test/", 401, 203),
    ] {
        for (client, expected) in [(OUTSIDE, outside), (LAN, lan)] {
            let response = ask(&bench, client, url).await;
            assert!(status(&response) == expected && !response.contains("forged"), "{url} from {client}: {response}");
        }
    }
    assert!(
        ask(&bench, OUTSIDE, "a.test/app/public/x").await.contains("/base/public/x"),
        "the rule's own prefix is stripped"
    );

    let request = ExplainRequest::new(Scheme::Http, "a.test".parse().unwrap(), None);
    let explained = bench.control.explain_request(&ExplainRequest { path: "/healthz".into(), ..request }).await;
    assert!(
        explained.policies[0].effect.contains("login does not apply") && explained.rules.len() == 4,
        "{explained:?}"
    );
    assert_eq!(explained.matched.as_deref(), Some("a.test:http"));
}

#[tokio::test]
async fn each_policy_is_lifted_only_by_its_own_exceptions_and_shares_stay() {
    let bench = start();
    let routes = [
        ("a.test:http", json!({"respond": {"status": 200}})),
        ("a.test:http/;canary", json!({"respond": {"status": 202}, "weight": 50})),
        ("a.test:http/open/", json!({"to": "http://a"})),
    ];
    let login = json!({"hosts": "*", "except": ["a.test/api", "a.test/open"], "auth": {"basic": ANN}});
    let lists = json!({"hosts": "*", "except": ["*/api/status", "*/open", "192.168.1.0/24"], "allow_clients": []});
    let mut table = table(&[("login", login), ("lists", lists)], &routes);
    assert_eq!(table.findings(None), [], "an excepted rule is open on purpose");
    bench.control.set_routes(table.clone());
    for (client, path, expected) in [
        (OUTSIDE, "/", [403; 2]),
        (OUTSIDE, "/api", [403; 2]),
        (OUTSIDE, "/api/status", [200, 202]),
        (LAN, "/", [401; 2]),
        (LAN, "/api", [200, 202]),
        (LAN, "/api/../x", [400; 2]),
        (OUTSIDE, "/api/status/../x", [400; 2]),
    ] {
        let url = format!("a.test{path}");
        let mut statuses = [status(&ask(&bench, client, &url).await), status(&ask(&bench, client, &url).await)];
        statuses.sort_unstable();
        assert_eq!(statuses, expected, "{path} from {client}");
    }
    table.set_policy(&"lists".parse().unwrap(), policy(&json!({"hosts": "*", "allow_clients": []})));
    bench.control.set_routes(table);
    assert_eq!(status(&ask(&bench, LAN, "a.test/api/status").await), 403, "the exceptions are gone");
}

#[tokio::test]
async fn no_byte_avoids_a_regular_expression() {
    let (bench, regex) = (start(), json!({"regex": "^.*badbot.*$"}));
    let conditions = json!({"any": [{"headers": {"user-agent": regex}}, {"query": {"q": regex}}]});
    let bots = json!({"respond": {"status": 403}, "match": conditions});
    bench.control.set_routes(table(&[], &[("a.test:http", json!({"respond": "a"})), ("a.test:http/;bots", bots)]));
    for (query, expected) in [("caf%E9+badbot", 403), ("%0Abadbot", 403), ("caf%E9", 200)] {
        assert_eq!(status(&ask(&bench, OUTSIDE, &format!("a.test/?q={query}")).await), expected, "{query}");
    }
    let mut client = crate::client::Raw::connect(bench.http).await;
    let request = b"GET / HTTP/1.1\r\nHost: a.test\r\nUser-Agent: caf\xe9 badbot\r\nConnection: close\r\n\r\n";
    tokio::io::AsyncWriteExt::write_all(&mut client.0, request).await.unwrap();
    assert_eq!(status(&client.rest().await), 403);
}

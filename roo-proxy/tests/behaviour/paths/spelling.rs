//! Paths that Roo and an upstream could read differently.

use serde_json::json;

use super::{echoed, expect, open, protected, public, send, start, to};
use crate::upstream::Upstream;

const AMBIGUOUS: &str = "400 ambiguous-path";

#[tokio::test]
async fn another_reading_that_leads_to_a_protected_rule_is_refused() {
    let web = Upstream::echo("web").await;
    let bench = start(&[
        ("shop.test:http", open(&web)),
        ("shop.test:http/admin", protected(&web)),
        ("shop.test:http/admin/public", public(&web)),
        ("shop.test:http/Secret", protected(&web)),
        ("shop.test:http/secret", public(&web)),
        ("shop.test:http/;metrics", to(&web, json!({"match": {"exact": "/metrics"}, "allow_clients": []}))),
        (
            "shop.test:http/;scripts",
            to(&web, json!({"match": {"regex": r"\.php$", "methods": "POST"}, "allow_clients": []})),
        ),
    ]);
    for target in [
        "/x/../admin",
        "/x/%2e%2E/admin",
        "/x/..;/admin",
        "/x/%252e%252e/admin",
        "/./admin",
        "//admin",
        "//admin/../x",
        "/admin%2Fx",
        "/admin%5cx",
        "/x\\..\\admin",
        "/admin;x=1",
        "/admin%23x",
        "/admin%3Fx",
        "/admin%00",
        "/admin.",
        "/ADMIN",
        "/%41dmin/%2F",
        "/admin/public/../x",
        "/admin/public/..%2Fx",
        "/x%2F../admin/pub%256Cic/",
        "/x%5C../admin/pub%256Cic/",
        "/x/..%3B/admin/%2570ublic/x",
        "/x%2F..%2Fadmin%2Fpublic%252Fx",
        "/secret",
        "/%C5%BFecret",
        "/metrics/",
        "/Metrics",
    ] {
        expect(&bench, &[(&format!("GET {target}"), AMBIGUOUS)]).await;
    }
    for target in ["/100%25", "/admin/public/50%25off", "/admin/public/a%2520b", "/x/https%253A%252F%252Fa.test"] {
        assert_eq!(crate::client::status(&send(&bench, &format!("GET {target}")).await), 200, "{target}");
    }
    let cases = [
        ("GET /%61dmin", "403"),
        ("GET /admin/../x", "403"),
        ("GET /admin?/admin/public", "403"),
        ("GET /metrics?x", "403"),
        ("GET /admin/public#/../..", "400 bad-request"),
        ("POST /a.php", "403"),
        ("post /a.php", "403"),
        ("POST /a.PHP", AMBIGUOUS),
        ("GET /a.PHP", "web"),
    ];
    expect(&bench, &cases).await;
}

#[tokio::test]
async fn harmless_spellings_are_forwarded_as_they_came() {
    let web = Upstream::echo("web").await;
    let targets = ["/files/a%2Fb", "/files/a%5Cb%3B%25", "/files/a/../B", "/files//a;v=1", "/files/a?next=/../admin"];
    for rules in [
        vec![("shop.test:http", protected(&web)), ("shop.test:http/files", public(&web))],
        vec![("shop.test:http", open(&web)), ("shop.test:http/admin", protected(&web))],
        vec![("shop.test:http", open(&web))],
    ] {
        let bench = start(&rules);
        for target in targets {
            expect(&bench, &[(&format!("GET {target}"), &format!("web {target}"))]).await;
        }
    }
}

#[tokio::test]
async fn the_path_is_checked_again_after_a_rewrite() {
    let (web, other) = (Upstream::echo("web").await, Upstream::echo("other").await);
    let bench = start(&[
        ("shop.test:http/admin", protected(&web)),
        ("shop.test:http/api", to(&web, json!({"strip_prefix": true}))),
        ("shop.test:http/other", to(&other, json!({"strip_prefix": true}))),
        ("shop.test:http/v1", to(&web, json!({"rewrite": {"from": "^/v1/x(.*)", "to": "/$1"}}))),
        ("shop.test:http/status", to(&web, json!({"rewrite": {"from": "^/status$", "to": "/admin/status"}}))),
    ]);
    let cases = [
        ("GET /api/users", "web /users"),
        ("GET /api/admin", AMBIGUOUS),
        ("GET /api/ADMIN;x", AMBIGUOUS),
        ("GET /api../admin", "404 unknown-path"),
        ("GET /v1/xadmin", AMBIGUOUS),
        ("GET /v1/x../etc", AMBIGUOUS),
        ("GET /other/admin", "other /admin"),
        ("GET /other/a/%2e%2e/b", AMBIGUOUS),
        ("GET /status", "web /admin/status"),
    ];
    expect(&bench, &cases).await;
}

#[tokio::test]
async fn an_upgrade_to_h2c_opens_no_tunnel_around_the_rules() {
    let web = Upstream::echo("web").await;
    let bench = start(&[("shop.test:http", open(&web)), ("shop.test:http/admin", protected(&web))]);
    let response =
        send(&bench, "GET /\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk").await;
    let seen = echoed(&response);
    assert!(seen["name"] == "web" && seen["headers"].get("upgrade").is_none(), "{seen}");
}

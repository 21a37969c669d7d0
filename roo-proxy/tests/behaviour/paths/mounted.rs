//! `strip_prefix.path`: a rule below a mounted application.

use roo_route::Route;

use super::*;

#[tokio::test]
async fn a_rule_below_a_mount_strips_only_the_mount_and_keeps_its_guard() {
    let (bench, web) = (Bench::start(), Upstream::echo("web").await);
    let serve = |allowed: &str| {
        let admin = json!({"strip_prefix": {"path": "/app"}, "allow_clients": allowed});
        bench.only_routes(&[
            ("shop.test:http/app", to(&web, json!({"strip_prefix": true})).to_string()),
            ("shop.test:http/other", to(&web, json!({"strip_prefix": true})).to_string()),
            ("shop.test:http/app/admin", to(&web, admin).to_string()),
        ]);
    };
    serve("127.0.0.1");
    expect(
        &bench,
        &[
            ("GET /app/x", "web /x"),
            ("GET /app/admin/x?a=b", "web /admin/x?a=b"),
            ("GET /%61pp/admin/", "web /admin/"),
            ("GET /app/admin\nAccept: text/html", "web /admin"),
            ("GET /app\nAccept: text/html", "302 /app/"),
        ],
    )
    .await;
    assert_eq!(echoed(&send(&bench, "GET /app/admin/x").await)["headers"]["x-forwarded-prefix"], "/app");
    serve("192.0.2.1");
    expect(&bench, &[("GET /app/x", "web /x"), ("GET /other/x", "web /x"), ("GET /app/admin/x", "403")]).await;
    for path in ["/app//admin/x", "/app/x/../admin/x", "/app/admin%2Fx", "/other/admin/x"] {
        let outcome = outcome(&send(&bench, &format!("GET {path}")).await);
        assert!(outcome.starts_with('4'), "{path}: {outcome}");
    }
}

#[tokio::test]
async fn responses_get_the_mount_back() {
    let response =
        "HTTP/1.1 302 Found\r\nLocation: /login\r\nSet-Cookie: a=b; Path=/admin\r\nContent-Length: 0\r\n\r\n";
    let (bench, web) = (Bench::start(), Upstream::says(vec![response; 2].leak()).await);
    for fields in [
        json!({"strip_prefix": {"path": "app/", "location": true, "cookie_path": true}}),
        json!({"strip_prefix": {"path": "/app", "cookie_path": true}, "rewrite_location": true}),
    ] {
        bench.only_routes(&[("shop.test:http/app/admin", to(&web, fields).to_string())]);
        let response = send(&bench, "GET /app/admin/x").await;
        assert_eq!(field(&response, "location"), Some("/app/login"));
        assert_eq!(field(&response, "set-cookie"), Some("a=b; Path=/app/admin"));
    }
}

#[test]
fn the_path_must_be_the_start_of_the_rules_own() {
    let check = |path: &str, rule: &str| {
        let route = json!({"to": "http://a", "strip_prefix": {"path": path}}).to_string().parse::<Route>();
        route.and_then(|route| route.check(&key(rule))).map_err(|error| error.to_string())
    };
    assert_eq!(check("/app", "shop.test:http/app"), Ok(()));
    for (path, rule) in [("/app", "shop.test:http"), ("/app", "shop.test:http/apps/a"), ("/a/b", "shop.test:http/a")] {
        assert!(check(path, rule).unwrap_err().contains("the start of the rule's path"), "{path} {rule}");
    }
    assert!(check("/", "shop.test:http/app").is_err() && check("/app/*", "shop.test:http/app/x").is_err());
}

//! No client gets what was meant for another, and none can change what another gets.

use roo_proxy::Config;

use super::*;
use crate::client::{field, raw};

#[tokio::test]
async fn personal_responses_are_not_stored() {
    let site = Site::start(json!({"cache": {"ttl": "1h", "max_body": 100}})).await;
    let cases: &[(Headers<'_>, &str)] = &[
        (&[PUBLIC, ("reply-set-cookie", "id=1")], "set-cookie"),
        (&[("reply-cache-control", "max-age=600, PRIVATE")], "private"),
        (&[("reply-cache-control", "private=\"x-user\", max-age=600")], "private"),
        (&[("reply-cache-control", "private"), ("reply-cdn-cache-control", "max-age=600")], "private"),
        (&[FRESH, ("reply-cdn-cache-control", "no-store")], "no-store"),
        (&[("reply-cache-control", "no-store")], "no-store"),
        (&[FRESH, ("reply-vary", "accept, *")], "vary"),
        (&[FRESH, ("reply-vary", "x-forwarded-for")], "vary"),
        (&[FRESH, ("reply-content-type", "text/event-stream")], "stream"),
        (&[FRESH, ("x-length", "101")], "too-large"),
        (&[FRESH, ("x-status", "400")], "status"),
        (&[("x-status", "302")], "no-lifetime"),
        (&[("reply-pragma", "no-cache")], "no-lifetime"),
    ];
    for (number, (headers, reason)) in cases.iter().enumerate() {
        let line = format!("GET /{number}.css");
        assert_eq!(outcome(&site.send(&line, headers).await), format!("fwd=miss; detail={reason}"), "{headers:?}");
        assert!(!site.is_hit(&line, &[]).await, "{headers:?}");
    }
}

#[tokio::test]
async fn personal_requests_share_only_public_responses() {
    let site = Site::start(json!({"cache": {"ttl": "1h", "ignore_cookies": ["_ga*"]}})).await;
    let identities = [
        ("cookie", "id=1"),
        ("cookie", "_ga=1; id=1"),
        ("cookie", "x_ga=1"),
        ("authorization", "Bearer a"),
        ("x_api_key", "a"),
        ("client-cert", ":YQ==:"),
    ];
    for (number, identity) in identities.into_iter().enumerate() {
        let line = format!("GET /{number}");
        site.send(&line, &[FRESH, identity]).await;
        assert!(!site.is_hit(&line, &[FRESH]).await, "{identity:?} has left a response");
        assert!(!site.is_hit(&line, &[FRESH, identity]).await, "{identity:?} has got a response");
        assert!(site.is_hit(&line, &[]).await);
        for (path, shared) in [("public", PUBLIC), ("shared", ("reply-cache-control", "s-maxage=600"))] {
            let line = format!("{line}/{path}");
            site.send(&line, &[shared, identity]).await;
            assert!(site.is_hit(&line, &[identity]).await && site.is_hit(&line, &[]).await);
        }
    }
    assert_eq!(header(&site.send("GET /", &[("cookie", "_ga=1; _ga_X=2")]).await, "seen-cookie"), "");
    assert!(site.is_hit("GET /", &[("cookie", "_ga=2")]).await);
    assert_eq!(header(&site.send("GET /", &[("cookie", "_ga=1; id=2")]).await, "seen-cookie"), "_ga=1; id=2");
}

#[tokio::test]
async fn guards_run_before_a_hit() {
    let login = ("authorization", "Basic YW5uOnBhc3N3b3Jk");
    let auth = json!({"basic": "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="});
    // The upstream does not see the password, and the request is personal all the same.
    let site = Site::start(json!({"auth": auth, "headers": {"request": {"remove": ["authorization"]}}})).await;
    site.send("GET /own", &[FRESH, login]).await;
    assert!(!site.is_hit("GET /own", &[login]).await);
    site.send("GET /", &[PUBLIC, login]).await;
    assert!(site.is_hit("GET /", &[login]).await);
    assert_eq!(site.send("GET /", &[]).await.status(), 401);

    let site = Site::start(json!({"rate_limit": {"rate": "2/d", "burst": 2}})).await;
    site.send("GET /", &[FRESH]).await;
    assert_eq!(outcome(&site.send("GET /", &[]).await), "hit");
    assert_eq!(site.send("GET /", &[]).await.status(), 429);
}

#[tokio::test]
async fn the_response_phase_runs_for_each_client() {
    let edits = json!({"response": {"add": {"x-edit": "1"}, "default": {"x-frame-options": "deny"}}});
    let cors = json!({"origins": ["https://a.test", "https://b.test"]});
    let site = Site::start(json!({"cors": cors, "sticky": true, "headers": edits})).await;
    let first = site.send("GET /", &[FRESH, ("origin", "https://a.test"), ("reply-x-frame-options", "own")]).await;
    assert_ne!(header(&first, "set-cookie"), "");
    let second = site.send("GET /", &[("origin", "https://b.test")]).await;
    assert_eq!(outcome(&second), "hit");
    let names = ["access-control-allow-origin", "set-cookie", "x-edit", "x-frame-options"];
    assert_eq!(names.map(|name| header(&second, name)), ["https://b.test", "", "1", "own"]);
    assert_ne!(header(&first, "x-request-id"), header(&second, "x-request-id"));
}

/// Two proxies differ only in `cache`. The upstream's page shows all that it may depend on.
#[tokio::test]
async fn every_cached_response_is_one_that_the_client_could_get_without_the_cache() {
    const SHOWN: &str = "host x-forwarded-host x-forwarded-proto x-forwarded-port x-forwarded-prefix forwarded x-original-url \
        x_original_url x-http-method-override accept-language accept_language authorization x-tenant content-length \
        x-access-key remote-user";
    const HEADERS: [&str; 19] = [
        "X-Access-Key: ann",
        "Remote-User: bob",
        "Cookie: _ga=1; user=cat",
        "X-Forwarded-Host: evil.test",
        "X-Forwarded-Proto: https",
        "X-Forwarded-Port: 1",
        "X-Forwarded-Prefix: /evil",
        "Forwarded: host=evil.test",
        "X-Original-URL: /admin",
        "X_Original_URL: /admin",
        "X-HTTP-Method-Override: DELETE",
        "Accept-Language: de",
        "Accept_Language: fr",
        "Connection: accept-language",
        "Authorization: Bearer ann",
        "Cookie: user=ann",
        "Cookie: user=bob",
        "X-Customer: 7",
        "Content-Length: 4",
    ];
    let upstream = Upstream::serve(async |request: Request<Incoming>| {
        let shown = SHOWN.split(' ').chain(["cookie"]).map(|name| Vec::from_iter(request.headers().get_all(name)));
        let page = format!("{} {:?}", request.uri(), Vec::from_iter(shown));
        Response::builder().header("vary", "accept-language").body(full(page)).unwrap()
    })
    .await;
    let mut random =
        fastrand::Rng::with_seed(std::env::var("ROO_SEED").ok().and_then(|it| it.parse().ok()).unwrap_or(1));
    for trusted_proxies in [Vec::new(), vec!["127.0.0.0/8".parse().unwrap()]] {
        let [cached, plain] = [json!({"ttl": "1h"}), json!(false)].map(|cache| {
            let bench = Bench::with(Config { trusted_proxies: trusted_proxies.clone(), ..Config::default() });
            let tenant = json!({"request": {"set": {"x-tenant": "{header.x-customer}"}}});
            let rule = |fields: Value| {
                let mut rule = route(&upstream, fields);
                rule["cache"] = cache.clone();
                rule.to_string()
            };
            let rules =
                [("*:http", rule(json!({"headers": tenant}))), ("*:http/app/", rule(json!({"strip_prefix": true})))];
            bench.only_routes(&rules);
            bench
        });
        let mut hits = 0;
        for _ in 0..400 {
            let host = random.choice(["a.test", "a.test", "A.test", "a.test:80", "b.test"]).unwrap();
            let path = random.choice(["/", "/?a", "/app/"]).unwrap();
            let count = random.usize(..3);
            let headers: String =
                random.choose_multiple(HEADERS, count).iter().map(|line| format!("{line}\r\n")).collect();
            let body = if headers.contains("Length") { "body" } else { "" };
            let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n{body}");
            let (got, expected) = (raw(cached.http, &request).await, raw(plain.http, &request).await);
            let page = |response: &str| response.split_once("\r\n\r\n").unwrap().1.to_owned();
            assert_eq!(page(&got), page(&expected), "{request}");
            hits += usize::from(field(&got, "cache-status") == Some("Roo; hit"));
        }
        assert!(hits > 100, "{hits} hits");
    }
}

#[tokio::test]
async fn a_client_behind_a_trusted_proxy_cannot_choose_its_forwarded_address() {
    let site = Site::start(json!({})).await;
    let bench = Bench::with(Config { trusted_proxies: vec!["127.0.0.0/8".parse().unwrap()], ..Config::default() });
    bench.only_routes(&[("shop.test:http", route(&site.upstream, json!({})).to_string())]);
    let request = "GET / HTTP/1.0\r\nHost: shop.test\r\nX-Forwarded-For: evil, 192.0.2.7\r\nX-Real-IP: evil\r\n\r\n";
    let response = raw(bench.http, request).await;
    assert_eq!(["seen-x-forwarded-for", "seen-x-real-ip"].map(|name| field(&response, name)), [Some("192.0.2.7"); 2]);
}

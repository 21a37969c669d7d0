//! Who is admitted, and what the service gets.

use std::time::Duration;

use roo_proxy::ScaledService;
use serde_json::{Value, json};

use super::{Browser, HOST, HTML, Seen, Site, send};
use crate::auth::check_all_protocols;
use crate::bench::SOON;
use crate::http3;

#[tokio::test]
async fn a_session_holds_on_every_protocol() {
    let site = Site::start().await;
    let cookies = site.login(json!({})).await.cookies();
    let client = http3::connect(&site.bench, HOST).await.unwrap();
    for (headers, status) in [(&[("cookie", &*cookies)][..], 200), (&[HTML], 302), (&[], 401)] {
        assert_eq!(client.send(&http3::client::request("GET", HOST, "/", headers)).await.status, status);
    }
    let route = site.rule(json!({})).parse().unwrap();
    check_all_protocols(&site.bench, route, ["cookie", &cookies, "a=b"], (401, "16")).await;
}

#[tokio::test]
async fn nothing_skips_the_login_and_only_pages_are_redirected() {
    let site = Site::start().await;
    for (line, headers, status) in [
        ("GET /", &[HTML, ("sec-fetch-mode", "navigate")][..], 302),
        ("GET /", &[HTML, ("sec-fetch-mode", "cors")], 401),
        ("GET /", &[HTML, ("sec-websocket-version", "13")], 401),
        ("POST /", &[HTML], 401),
        ("OPTIONS /", &[], 401),
        ("GET /?/.roo/oidc/callback", &[], 401),
        ("GET /", &[("x-forwarded-uri", "/.roo/oidc/callback"), ("user-agent", "GoogleHC/1.0")], 401),
        ("GET /", &[("x-forwarded-user", "ann"), ("authorization", &format!("Bearer {}", site.token(json!({}))))], 401),
        ("GET /.roo/oidc/callback/../../../admin", &[], 404),
    ] {
        assert_eq!(send(&site.bench, HOST, line, headers, "").await.status, status, "{line} {headers:?}");
    }
    assert_eq!(site.service.connections(), 0);
}

#[tokio::test]
async fn a_cookie_fails_elsewhere_when_changed_and_when_old() {
    let site = Site::start().await;
    let browser = site.login(json!({})).await;
    let (name, value) = browser.session().unwrap();
    let changed = (0..value.len()).step_by(7).map(|at| {
        format!("{name}={}{}{}", &value[..at], if &value[at..=at] == "A" { "Q" } else { "A" }, &value[at + 1..])
    });
    let odd =
        ["", "=", "AAAA", "\"", "é", &value[..16], &"A".repeat(8000)].map(|odd| format!(";;=;{name};{name}={odd}"));
    for cookie in changed.chain(odd) {
        assert_eq!(send(&site.bench, HOST, "GET /", &[("cookie", &cookie)], "").await.status, 401, "{cookie}");
    }
    // One rule serves both hosts, so it has seen the cookie.
    let hosts = ["a.shop.test", "b.shop.test"];
    site.bench.routes(&[("*.shop.test:https", site.rule(json!({})))]);
    let redirect = send(&site.bench, hosts[0], "GET /", &[HTML], "").await;
    let pair = |seen: &Seen| seen.header("set-cookie").split(';').next().unwrap().to_owned();
    let callback = format!("GET {}", site.callback(&redirect, &json!({})));
    let cookie = pair(&send(&site.bench, hosts[0], &callback, &[("cookie", &pair(&redirect))], "").await);
    for (host, status) in [[(hosts[0], 200); 4], [(hosts[1], 401); 4]].concat() {
        assert_eq!(send(&site.bench, host, "GET /", &[("cookie", &cookie)], "").await.status, status);
    }
    site.join(&site.bench);
    assert_eq!(site.status(&browser, "/").await, 200);

    let second = Site::start().await;
    let foreign = second.login(json!({})).await;
    second.bench.control.set_session_secret(&[8; 32]);
    assert_eq!(second.status(&foreign, "/").await, 401);
    let renamed = Browser([(name.clone(), foreign.session().unwrap().1.clone())].into());
    assert_eq!(site.status(&renamed, "/").await, 401, "another issuer");
    for changes in [json!({"client_id": "blog"}), json!({"client_secret": "new"})] {
        site.protect(changes);
        assert_eq!(site.status(&browser, "/").await, 401);
    }

    site.protect(json!({"session": "1s"}));
    let expired = async {
        while site.status(&browser, "/").await != 401 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(SOON, expired).await.unwrap();
}

#[tokio::test]
async fn addresses_must_match_exactly_and_be_verified() {
    let site = Site::start().await;
    site.protect(json!({"allow": {"domains": "@Shop.example", "emails": "bob@mail.example"}}));
    for (claims, status) in [
        (json!({"email": "ANN@SHOP.EXAMPLE", "email_verified": true}), 200),
        (json!({"email": "Bob@mail.example", "email_verified": "true"}), 200),
        (json!({"email": "ann@mail.example"}), 403),
        (json!({"email": "ann@evil.example@shop.example"}), 403),
        (json!({"email": "ann@shop.example@evil.example"}), 403),
        (json!({"email": "ann@evilshop.example"}), 403),
        (json!({"email": "ann@sub.shop.example"}), 403),
        (json!({"email_verified": false}), 403),
        (json!({"email_verified": "false"}), 403),
        (json!({"email": null}), 403),
    ] {
        assert_eq!(site.status(&site.login(claims.clone()).await, "/").await, status, "{claims}");
    }
    let mut refused = site.login(json!({"email": "<b>@evil.example"})).await;
    let page = refused.open(&site.bench, "/").await;
    assert_eq!(page.outcome(), (403, "auth-denied"));
    assert!(
        page.body.contains("logged in as &lt;b&gt;@evil.example") && page.body.contains("action=\"/.roo/oidc/logout")
    );
    site.protect(json!({"allow": "any"}));
    assert_eq!(site.status(&refused, "/").await, 200);

    // UserInfo fills in claims only for the same subject.
    site.protect(json!({}));
    for (subject, status) in [("ann", 200), ("bob", 403)] {
        site.state.lock().unwrap().userinfo = json!({"sub": subject, "email": "ann@shop.example"});
        assert_eq!(site.status(&site.login(json!({"email": null})).await, "/").await, status);
    }
}

#[tokio::test]
async fn each_rule_checks_its_own_list_and_500_groups_fit() {
    let site = Site::start().await;
    let groups = |groups: Value| site.rule(json!({"allow": {"groups": groups}}));
    site.bench.only_routes(&[
        ("shop.test:https", site.service.url()),
        ("shop.test:https/admin/", groups(json!(["admins"]))),
        ("shop.test:https/a/", groups(json!(["a long name of group 1", "others"]))),
        ("shop.test:https/b/", groups(json!(["a long name of group 499"]))),
    ]);
    let all: Vec<_> = (0..500).map(|n| format!("a long name of group {n}")).chain(["x,admins".to_owned()]).collect();
    let (mut browser, _) = site.try_login("/b/", json!({"groups": all})).await;
    assert!(browser.session().unwrap().1.len() < 512);
    assert_eq!(browser.open(&site.bench, "/a/").await.forwarded()["x-forwarded-groups"], "a long name of group 1");
    assert_eq!((site.status(&browser, "/b/").await, site.status(&browser, "/admin/").await), (200, 403));
    assert_eq!(browser.open(&site.bench, "/").await.forwarded()["cookie"], Value::Null, "the open rule");

    site.protect(json!({"claims_to_headers": {"groups": "x-groups"}}));
    let (_, seen) = site.try_login("/", json!({"groups": all})).await;
    assert!(seen.link("Use another account").starts_with("/.roo/oidc/login?"));
    assert!(seen.status == 403 && seen.body.contains("auth.oidc.claims_to_headers"), "{}", seen.body);
}

#[tokio::test]
async fn the_service_gets_the_user_and_nothing_that_the_client_forged() {
    let site = Site::start().await;
    site.protect(json!({"claims_to_headers": {"profile.team": "x-team", "missing": "x-missing"}}));
    let browser = site.login(json!({"profile": {"team": "sales"}})).await;
    let cookies = format!("a=1; {}; b=2", browser.cookies());
    let names =
        ["x-forwarded-user", "x_forwarded_user", "x-forwarded-email", "x_forwarded_groups", "x_team", "x-missing"];
    let headers: Vec<_> = names.iter().map(|name| (*name, "forged")).chain([("cookie", &*cookies)]).collect();
    // Later requests find the session in the cache of a worker.
    for _ in 0..4 {
        let got = send(&site.bench, HOST, "GET /", &headers, "").await.forwarded();
        assert!(!got.to_string().contains("forged"), "{got}");
        let values =
            ["x-forwarded-user", "x-forwarded-email", "x-team", "cookie"].map(|name| got[name].as_str().unwrap());
        assert_eq!(values, ["ann", "ann@shop.example", "sales", "a=1; b=2"]);
    }
}

#[tokio::test]
async fn a_bearer_token_of_the_issuer_passes_the_same_allow_rule() {
    let site = Site::start().await;
    site.protect(json!({"bearer_audience": "api"}));
    for (claims, outcome) in [
        (json!({"aud": "api"}), (200, "")),
        (json!({"aud": "shop"}), (401, "auth-failed")),
        (json!({"aud": "api", "iss": "another"}), (401, "auth-failed")),
        (json!({"aud": "api", "exp": null}), (401, "auth-failed")),
        (json!({"aud": "api", "events": {}}), (401, "auth-failed")),
        (json!({"aud": "api", "email": "ann@evil.example"}), (403, "auth-denied")),
    ] {
        let bearer = format!("Bearer {}", site.token(claims.clone()));
        assert_eq!(
            send(&site.bench, HOST, "GET /", &[("authorization", &bearer)], "").await.outcome(),
            outcome,
            "{claims}"
        );
    }
    assert_eq!(site.status(&site.login(json!({})).await, "/").await, 200);
}

#[tokio::test]
async fn a_refused_request_wakes_no_service() {
    let site = Site::start().await;
    let mut route: Value = site.rule(json!({})).parse().unwrap();
    route["to"] = "http://shop.service.roo".into();
    site.bench.only_routes(&[("shop.test:https", route.to_string())]);
    let asleep = ScaledService { name: "shop".to_owned(), is_held: true, timeout: SOON, ..ScaledService::default() };
    site.bench.control.set_scaled(vec![asleep]);
    let refused = site.login(json!({"email": "ann@evil.example"})).await;
    assert_eq!((site.status(&refused, "/").await, site.status(&Browser::default(), "/").await), (403, 401));
    let browser = site.login(json!({})).await;
    assert_eq!(site.bench.control.scaled_usage()[0].1.total, 0);
    tokio::select! {
        status = site.status(&browser, "/") => panic!("the request was not held: {status}"),
        () = site.bench.control.request_held() => {}
    }
}

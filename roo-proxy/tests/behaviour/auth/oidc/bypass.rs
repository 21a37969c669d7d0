//! Ways around a login, and ways to a user's session.

use super::*;

#[tokio::test]
async fn no_header_template_has_the_session_cookie() {
    let site = Site::start().await;
    let cookies = format!("a=1; {}; b=2", site.login(json!({})).await.cookies());
    let edits = json!({"set": {"x-copy": "{header.Cookie}"}});
    let rule = json!({"to": site.service.url(), "headers": {"request": edits, "response": edits}});
    site.bench.only_routes(&[("shop.test:https", rule.to_string())]);
    let seen = send(&site.bench, HOST, "GET /", &[("cookie", &cookies)], "").await;
    assert_eq!(seen.forwarded()["x-copy"], "a=1; b=2");
    assert_eq!(seen.header("x-copy"), "a=1; b=2");
}

#[tokio::test]
async fn an_address_that_userinfo_calls_unverified_admits_nobody() {
    let site = Site::start().await;
    for (verified, expected) in [(json!(false), 403), (json!("false"), 403), (json!(true), 200)] {
        site.state.lock().unwrap().userinfo =
            json!({"sub": "ann", "email": "ann@shop.example", "email_verified": verified});
        for token in [json!({"sub": "ann"}), json!({"sub": "ann", "email": null, "email_verified": true})] {
            assert_eq!(site.status(&site.login(token).await, "/").await, expected);
        }
    }
}

#[tokio::test]
async fn no_session_starts_while_userinfo_is_down_and_the_allow_rule_needs_it() {
    let site = Site::start().await;
    for (allow, status, expected) in [
        (json!({"domains": "shop.example"}), 503, 503),
        (json!({"groups": "ops"}), 429, 503),
        (json!({"domains": "shop.example"}), 401, 302),
        (json!("any"), 503, 302),
    ] {
        site.protect(json!({"allow": allow}));
        site.state.lock().unwrap().userinfo_status = Some(status);
        let (browser, seen) = site.try_login("/", json!({})).await;
        assert_eq!((seen.status, browser.session().is_some()), (expected, expected == 302), "{allow}");
    }
}

//! The settings and the code flow.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::Algorithm;
use roo_route::Route;
use serde_json::{Value, json};

use super::{Browser, HOST, HTML, Signer, Site, parameters, send};
use crate::bench::{Bench, SOON};
use crate::client::{raw, status};

const FAILED: (u16, &str) = (403, "auth-login-failed");

#[tokio::test]
async fn settings_without_an_allow_rule_or_with_a_bad_value_are_refused() {
    let site = Site::start().await;
    let mut without: Value = site.rule(json!({})).parse().unwrap();
    without["auth"]["oidc"].as_object_mut().unwrap().remove("allow");
    for (document, expected) in [
        (without.to_string(), "auth.oidc has no allow rule"),
        (site.rule(json!({"allow": {}})), "auth.oidc has no allow rule"),
        (site.rule(json!({"allow": {"groups": []}})), "auth.oidc has no allow rule"),
        (site.rule(json!({"allow": "all"})), "auth.oidc.allow"),
        (site.rule(json!({"allow": {"domains": "*.shop.example"}})), "without a wildcard"),
        (site.rule(json!({"allow": {"emails": "shop.example"}})), "allow.domains admits a whole domain"),
        (site.rule(json!({"issuer": "id.example:443"})), "auth.oidc.issuer"),
        (site.rule(json!({"client_secret": " "})), "auth.oidc.client_secret is empty"),
        (site.rule(json!({"allow": {"claims": {}}})), "auth.oidc has no allow rule"),
        (site.rule(json!({"allow": {"claims": {"hd": []}}})), "allow.claims.hd is empty"),
        (site.rule(json!({"allow": {"claims": {"hd": {"a": 1}}}})), "allow.claims.hd is an object"),
        (site.rule(json!({"allow": {"claims": {"hd": "a"}, "groups": []}})), "an empty allow.groups"),
        (site.rule(json!({"allow": {"users": "ann"}})), "set provider to github"),
        (site.rule(json!({"provider": "github", "bearer_audience": "api"})), "bearer_audience"),
        (site.rule(json!({"login_parameters": {"State": "a"}})), "State is set by Roo"),
        (site.rule(json!({"login_parameters": {"a&state": "a"}})), "not a parameter name"),
        (site.rule(json!({"logout_url": "javascript:alert(1)"})), "auth.oidc.logout_url"),
        (site.rule(json!({"logout_url": "https://id.test/?a={token}"})), "{id_token}"),
        (site.rule(json!({"endpoints": {"token": "id:80"}})), "auth.oidc.endpoints.token"),
        (site.rule(json!({"refresh": "0s"})), "auth.oidc.refresh"),
    ] {
        let error = document.parse::<Route>().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_login_starts_on_one_node_and_ends_on_another() {
    let (site, other, mut browser) = (Site::start().await, Bench::start(), Browser::default());
    site.join(&other);
    let redirect = browser.open(&site.bench, "/cart?item=1").await;
    let asked = parameters(redirect.header("location"));
    assert_eq!(asked["redirect_uri"], "https://shop.test/.roo/oidc/callback");
    assert_eq!(asked["scope"], "openid email profile");
    let callback = site.callback(&redirect, &json!({}));
    let mut copy = browser.clone();
    assert_eq!(browser.open(&other, &callback).await.header("location"), "https://shop.test/cart?item=1");
    assert_eq!(browser.open(&site.bench, "/cart").await.forwarded()["x-forwarded-email"], "ann@shop.example");

    let again = copy.open(&site.bench, &callback).await;
    assert!(again.outcome() == FAILED && again.body.contains("used before") && copy.session().is_none());
}

#[tokio::test]
async fn an_id_token_that_is_not_for_this_login_is_refused() {
    let site = Site::start().await;
    for (changes, expected) in [
        (json!({"nonce": "another"}), "nonce"),
        (json!({"nonce": null}), "nonce"),
        (json!({"iss": "http://127.0.0.1:9"}), "auth.oidc.issuer"),
        (json!({"iss": [site.provider.url()]}), "auth.oidc.issuer"),
        (json!({"aud": "blog"}), "auth.oidc.client_id"),
        (json!({"aud": null}), "auth.oidc.client_id"),
        (json!({"aud": ["shop", "blog"]}), "azp"),
        (json!({"azp": "blog"}), "azp"),
        (json!({"exp": 1}), "expired"),
        (json!({"exp": null}), "exp"),
        (json!({"sub": "ann\r\nx-admin: 1"}), "sub"),
    ] {
        let (browser, seen) = site.try_login("/", changes).await;
        assert!(seen.outcome() == FAILED && seen.body.contains(expected), "{expected}: {}", seen.body);
        assert!(browser.session().is_none());
    }
    site.login(json!({"aud": ["shop", "blog"], "azp": "shop"})).await;

    let forgers: [&dyn Fn(Value) -> String; 3] = [
        &|claims| {
            let token = site.signer.token(claims);
            format!("{}.{}.", URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#), token.split('.').nth(1).unwrap())
        },
        &|claims| Signer::secret(site.signer.public.trim()).token(claims),
        &|claims| Signer::new(Algorithm::ES256, "one").token(claims),
    ];
    for forge in forgers {
        let mut browser = Browser::default();
        let callback = site.authorize(&browser.open(&site.bench, "/").await, &json!({}), forge);
        assert_eq!(browser.open(&site.bench, &callback).await.outcome(), FAILED);
    }
}

#[tokio::test]
async fn a_callback_needs_its_own_state_browser_host_and_issuer() {
    let (site, mut browser, mut stranger) = (Site::start().await, Browser::default(), Browser::default());
    let callback = site.callback(&browser.open(&site.bench, "/").await, &json!({}));
    let strangers = site.callback(&stranger.open(&site.bench, "/").await, &json!({}));
    let (code, strangers_code) = (&parameters(&callback)["code"], &parameters(&strangers)["code"]);
    for wrong in [
        strangers.clone(),
        callback.replace(code, strangers_code),
        callback.replace("&state=", "&other="),
        callback[..callback.len() - 4].to_owned(),
        format!("{callback}&iss=http://127.0.0.1:9"),
    ] {
        assert_eq!(browser.open(&site.bench, &wrong).await.outcome(), FAILED, "{wrong}");
    }
    let elsewhere =
        send(&site.bench, "blog.test", &format!("GET {callback}"), &[("cookie", &browser.cookies())], "").await;
    assert_eq!(elsewhere.outcome(), FAILED);
    let denied = callback.replace("code=", "error=invalid_scope&error_description=%3Cscript%3E&x=");
    let page = browser.open(&site.bench, &denied).await.body;
    assert!(page.contains("&lt;script&gt;") && page.contains("auth.oidc.scopes"), "{page}");
    assert_eq!(browser.open(&site.bench, &callback).await.status, 302);
}

#[tokio::test]
async fn the_return_address_stays_on_the_host() {
    let site = Site::start().await;
    for path in ["//x.test", "/\\x.test", "/%09/x.test", "/%20/x.test", "/@x.test", "/?rd=https://x.test"] {
        assert_eq!(site.try_login(path, json!({})).await.1.header("location"), format!("https://shop.test{path}"));
    }
    let long = format!("/{}", "a".repeat(6000));
    assert_eq!(site.try_login(&long, json!({})).await.1.header("location"), "https://shop.test/");
    assert_eq!(site.try_login(&format!("/d?{long}"), json!({})).await.1.header("location"), "https://shop.test/d");
}

#[tokio::test]
async fn each_tab_returns_to_its_long_link_and_the_state_stays_short() {
    let site = Site::start().await;
    let link = |bytes: usize| format!("/explore?q={}", "a".repeat(bytes - 11));
    for lengths in [&[1500, 1501, 1502][..], &[5000]] {
        let (mut browser, mut callbacks) = (Browser::default(), Vec::new());
        for bytes in lengths {
            callbacks.push(site.callback(&browser.open(&site.bench, &link(*bytes)).await, &json!({})));
        }
        for (callback, bytes) in callbacks.iter().zip(lengths) {
            assert!(callback.len() < 1024, "{callback}");
            let seen = browser.open(&site.bench, callback).await;
            assert_eq!(seen.header("location"), format!("https://shop.test{}", link(*bytes)));
        }
        assert!(!browser.cookies().contains("-return-"));
    }
    let mut reloading = Browser::default();
    for _ in 0..8 {
        reloading.open(&site.bench, &link(1500)).await;
        assert!(reloading.cookies().len() < 8000);
    }
}

#[tokio::test]
async fn ten_tabs_log_in_at_once_and_login_cookies_do_not_pile_up() {
    let (site, mut browser, mut callbacks) = (Site::start().await, Browser::default(), Vec::new());
    for tab in 0..10 {
        // Each request leaves before any response has arrived.
        let mut before = Browser::default();
        callbacks.push(site.callback(&before.open(&site.bench, &format!("/{tab}")).await, &json!({})));
        browser.0.extend(before.0);
    }
    for _ in 0..30 {
        assert_eq!(browser.open(&site.bench, "/").await.status, 302);
    }
    assert!(browser.0.len() == 10 && browser.cookies().len() < 512, "{}", browser.cookies());
    for (tab, callback) in callbacks.iter().enumerate().rev() {
        assert_eq!(browser.open(&site.bench, callback).await.header("location"), format!("https://shop.test/{tab}"));
    }
}

#[tokio::test]
async fn errors_name_the_setting_and_the_redirect_uri() {
    let site = Site::start().await;
    let names = |page: &str, setting| page.contains(setting) && page.contains("https://shop.test/.roo/oidc/callback");
    site.protect(json!({"client_secret": "wrong"}));
    let page = site.try_login("/", json!({})).await.1.body;
    assert!(names(&page, "auth.oidc.client_secret") && !page.contains("wrong"), "{page}");
    for issuer in [format!("{}/", site.provider.url()), format!("{}/realm", site.provider.url())] {
        site.protect(json!({"issuer": issuer}));
        let seen = Browser::default().open(&site.bench, "/").await;
        assert!(seen.outcome() == (503, "auth-unavailable") && names(&seen.body, "auth.oidc.issuer"), "{}", seen.body);
    }
    site.bench.only_routes(&[("shop.test:http", site.rule(json!({})))]);
    let request = "GET / HTTP/1.1\r\nHost: shop.test\r\nAccept: text/html\r\nConnection: close\r\n\r\n";
    let plain = raw(site.bench.http, request).await;
    assert!(status(&plain) == 403 && plain.contains("needs HTTPS"), "{plain}");
}

#[tokio::test]
async fn sessions_outlast_an_outage_of_the_provider_and_new_logins_get_503() {
    let site = Site::start().await;
    let browser = site.login(json!({})).await;
    site.state.lock().unwrap().is_down = true;
    let refused = async {
        while send(&site.bench, HOST, "GET /", &[HTML], "").await.outcome() != (503, "auth-unavailable") {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(SOON, refused).await.unwrap();
    assert_eq!(site.status(&browser, "/").await, 200);
}

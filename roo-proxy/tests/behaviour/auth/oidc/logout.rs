//! Logout, back-channel logout and revocation.

use roo_proxy::{Revocation, RevocationRecord};
use serde_json::{Value, json};

use super::{Browser, HOST, Signer, Site, send};
use crate::client::{raw, status};

const LOGOUT: &str = "/.roo/oidc/logout";
const BACKCHANNEL: &str = "POST /.roo/oidc/backchannel-logout";

fn logout_claims(site: &Site, changes: Value) -> Value {
    let mut claims = site.claims(&json!({"events": {"http://schemas.openid.net/event/backchannel-logout": {}}}));
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    claims
}

#[tokio::test]
async fn a_logout_ends_copies_of_the_cookie_and_no_other_session() {
    let site = Site::start().await;
    site.store_logouts();
    let (mut browser, phone) = (site.login(json!({})).await, site.login(json!({})).await);
    let copy = browser.clone();
    let headers = [("cookie", &*copy.cookies()), ("sec-fetch-site", "cross-site")];
    assert!(send(&site.bench, HOST, &format!("POST {LOGOUT}"), &headers, "").await.body.contains("Do you want to"));
    assert_eq!(site.status(&copy, "/").await, 200);

    assert_eq!(browser.open(&site.bench, LOGOUT).await.status, 200);
    assert!(browser.session().is_none());
    assert_eq!((site.status(&copy, "/").await, site.status(&phone, "/").await), (401, 200));
}

#[tokio::test]
async fn a_header_edit_makes_neither_the_login_nor_the_logout_cacheable() {
    let site = Site::start().await;
    site.store_logouts();
    let mut rule: Value = site.rule(json!({})).parse().unwrap();
    rule["headers"] = json!({"response": {"set": {"cache-control": "max-age=60"}}});
    site.bench.only_routes(&[("shop.test:https", rule.to_string())]);

    let mut browser = Browser::default();
    let redirect = browser.open(&site.bench, "/").await;
    let callback = browser.open(&site.bench, &site.callback(&redirect, &json!({}))).await;
    let page = browser.open(&site.bench, "/").await;
    let logout = browser.open(&site.bench, LOGOUT).await;
    assert_eq!((page.status, page.header("cache-control")), (200, "private, max-age=60"));
    for (seen, status) in [(redirect, 302), (callback, 302), (logout, 200)] {
        assert_eq!((seen.status, seen.header("cache-control")), (status, "private, no-store"));
    }
}

#[tokio::test]
async fn a_logout_that_cannot_be_stored_says_so_and_clears_the_cookie() {
    let site = Site::start().await;
    let mut browser = site.login(json!({})).await;
    assert_eq!(browser.open(&site.bench, LOGOUT).await.outcome(), (503, "auth-unavailable"));
    assert!(browser.session().is_none());
}

#[tokio::test]
async fn a_logout_token_ends_the_sessions_that_it_names() {
    let site = Site::start().await;
    site.store_logouts();
    let mut browsers = Vec::new();
    for claims in [json!({"sid": "1"}), json!({"sid": "2"}), json!({"sid": "3"}), json!({"sub": "bob"})] {
        browsers.push(site.login(claims).await);
    }
    let signed = |changes| site.signer.token(logout_claims(&site, changes));
    for (token, status, live) in [
        (signed(json!({"nonce": "1"})), 400, [true; 4]),
        (signed(json!({"events": null})), 400, [true; 4]),
        (signed(json!({"aud": "blog"})), 400, [true; 4]),
        (signed(json!({"iat": 1})), 400, [true; 4]),
        (signed(json!({"sub": null})), 400, [true; 4]),
        (Signer::secret(site.signer.public.trim()).token(logout_claims(&site, json!({}))), 400, [true; 4]),
        (String::new(), 400, [true; 4]),
        (signed(json!({"sid": "1", "exp": null})), 200, [false, true, true, true]),
        (signed(json!({"sid": "2", "sub": null})), 200, [false, false, true, true]),
        (signed(json!({})), 200, [false, false, false, true]),
    ] {
        let seen = send(&site.bench, HOST, BACKCHANNEL, &[], &format!("logout_token={token}")).await;
        assert_eq!(seen.status, status, "{token}: {}", seen.body);
        for (browser, is_live) in browsers.iter().zip(live) {
            assert_eq!(site.status(browser, "/").await == 200, is_live, "{token}");
        }
    }

    // By HTTP/1.1 in chunks, for the second of two clients, and from an address that the rule does not admit.
    let mut closed: Value = site.rule(json!({})).parse().unwrap();
    closed["allow_clients"] = json!([]);
    let first = site.rule(json!({"client_id": "blog"}));
    site.bench.only_routes(&[("shop.test:http", first), ("shop.test:http/b/", closed.to_string())]);
    let token = signed(json!({"sub": "bob"}));
    let head = "HTTP/1.1\r\nHost: shop.test\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n";
    let body = format!("d\r\nlogout_token=\r\n{:x}\r\n{token}\r\n0\r\n\r\n", token.len());
    assert_eq!(status(&raw(site.bench.http, &format!("{BACKCHANNEL}?client_id=shop {head}\r\n{body}")).await), 200);
    site.protect(json!({}));
    assert_eq!(site.status(&browsers[3], "/").await, 401);
}

#[tokio::test]
async fn a_revocation_ends_the_sessions_and_tokens_of_a_user() {
    let site = Site::start().await;
    site.protect(json!({"bearer_audience": "shop"}));
    for name in ["Ann@shop.example", "ann"] {
        site.bench.control.set_revocations(Default::default());
        let (ann, bob) =
            (site.login(json!({})).await, site.login(json!({"sub": "bob", "email": "bob@shop.example"})).await);
        let bearer = format!("Bearer {}", site.token(json!({})));
        let by_token = async || send(&site.bench, HOST, "GET /", &[("authorization", &bearer)], "").await.status;
        assert_eq!((site.status(&ann, "/").await, by_token().await), (200, 200));

        let (revocation, mut record) = (Revocation::of_user(name), RevocationRecord::default());
        record.add(&revocation);
        site.bench.control.set_revocations([(revocation.key().to_owned(), record)].into_iter().collect());
        assert_eq!((site.status(&ann, "/").await, by_token().await, site.status(&bob, "/").await), (401, 401, 200));
    }
}

//! Refusals name their cause and lead on, and `explain` knows Roo's own paths.

use roo_proxy::ExplainRequest;
use roo_route::Scheme;

use super::*;

#[tokio::test]
async fn a_refused_user_learns_why_and_can_choose_another_account() {
    let site = Site::start().await;
    let admin = site.rule(json!({"allow": {"groups": "ops", "claims": {"hd": "a"}}}));
    site.bench
        .only_routes(&[("shop.test:https", site.rule(json!({"client_id": "b"}))), ("shop.test:https/admin", admin)]);
    for (claims, cause) in [
        (json!({"hd": "a"}), "no claim `groups`"),
        (json!({"hd": "a", "groups": []}), "No entry of allow.groups matches.</p>"),
        (json!({"hd": "b", "groups": "ops"}), "`hd` has no value"),
    ] {
        let (mut browser, _) = site.try_login("/admin", claims).await;
        let page = browser.open(&site.bench, "/admin?a=1&b=2").await;
        assert!(page.status == 403 && page.body.contains(cause), "{}", page.body);
        let redirect = browser.open(&site.bench, &page.link("Use another account")).await;
        let asked = parameters(redirect.header("location"));
        assert_eq!((&*asked["prompt"], &*asked["client_id"]), ("login", "shop"));
        let callback = site.callback(&redirect, &json!({"sub": "bob", "hd": "a", "groups": "ops"}));
        assert_eq!(browser.open(&site.bench, &callback).await.header("location"), "https://shop.test/admin?a=1&b=2");
        assert_eq!(site.status(&browser, "/admin").await, 200);
    }
}

#[tokio::test]
async fn a_login_link_returns_only_to_a_page_of_the_host() {
    let site = Site::start().await;
    for path in ["https://x.test", ".x.test", "@x.test", "/%0D%0Aa:b", "/.roo/oidc/login", ""] {
        let (_, seen) = site.try_login(&format!("/.roo/oidc/login?path={path}"), json!({})).await;
        assert_eq!(seen.header("location"), "https://shop.test/", "{path}");
    }
}

#[tokio::test]
async fn a_form_without_a_session_links_back_to_its_page() {
    let site = Site::start().await;
    for (referrer, path) in
        [("https://shop.test/edit?a=1", "/edit?a=1"), ("https://shop.test.x.test/a", "/"), ("", "/")]
    {
        let page = send(&site.bench, HOST, "POST /save", &[HTML, ("referer", referrer)], "").await;
        assert_eq!((page.outcome(), page.link("Log in")), ((401, "auth-required"), format!("https://shop.test{path}")));
    }
}

#[tokio::test]
async fn a_node_without_the_key_offers_a_retry() {
    let (site, new) = (Site::start().await, Bench::start());
    new.routes(&[("shop.test:https", site.rule(json!({})))]);
    for (path, retry) in [("/a", "/a"), ("/.roo/oidc/callback", "/"), ("/.roo/oidc/logout", "/.roo/oidc/logout")] {
        let page = Browser::default().open(&new, path).await;
        assert_eq!((page.status, page.link("Try again")), (503, format!("https://shop.test{retry}")));
    }
}

#[tokio::test]
async fn a_repeated_callback_leads_to_the_page() {
    let (site, mut browser) = (Site::start().await, Browser::default());
    let first = site.callback(&browser.open(&site.bench, "/1").await, &json!({}));
    let second = site.callback(&browser.open(&site.bench, "/2").await, &json!({}));
    for (callback, path, calls) in [(&first, 1, 1), (&first, 1, 1), (&second, 2, 2), (&first, 1, 3)] {
        assert_eq!(browser.open(&site.bench, callback).await.header("location"), format!("https://shop.test/{path}"));
        assert_eq!(site.state.lock().unwrap().token_calls, calls);
    }
}

#[tokio::test]
async fn a_failed_token_request_shows_the_reason_and_no_secret() {
    let site = Site::start().await;
    for (response, status, cause) in [
        ((200, r#"{"access_token": "a"}"#), 403, "no ID token. Allow the scope openid"),
        ((200, "<html>"), 503, "not JSON"),
        ((400, r#"{"error": "invalid_request", "error_description": "<b>"}"#), 403, "invalid_request &lt;b&gt;"),
        (
            (401, r#"{"error": "invalid_client", "error_description": "a:secret?"}"#),
            403,
            "client_secret_post: invalid_client",
        ),
    ] {
        site.state.lock().unwrap().token_response = Some(response);
        let (mut browser, page) = site.try_login("/", json!({})).await;
        assert!(page.status == status && page.body.contains(cause) && !page.body.contains("a:secret"), "{}", page.body);
        assert_eq!(browser.open(&site.bench, &page.link("Try again")).await.status, 302);
    }
}

#[tokio::test]
async fn explain_says_that_roo_answers_its_own_paths() {
    let site = Site::start().await;
    site.bench.only_routes(&[("shop.test:https", site.service.url()), ("shop.test:https/a", site.rule(json!({})))]);
    for (method, name, status) in [
        ("GET", "logout", 200),
        ("GET", "login", 302),
        ("GET", "callback", 302),
        ("POST", "backchannel-logout", 200),
        ("GET", "x", 404),
    ] {
        let mut request = ExplainRequest::new(Scheme::Https, HOST.parse().unwrap(), None);
        (request.method, request.path) = (method.into(), format!("/.roo/oidc/{name}"));
        let explained = site.bench.control.explain(&request).await;
        assert_eq!((explained.reply.unwrap().status, explained.upstream_path), (status, None));
        let mut of_request = explained.policies.iter().filter(|policy| policy.policy != "cdn_cache");
        assert!(of_request.all(|policy| policy.effect.starts_with("Roo answers")), "{name}");
    }
}

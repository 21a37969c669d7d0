//! What differs between providers: scopes, parameters, client authentication, endpoints and logout.

use roo_route::Route;

use super::*;

async fn asked(site: &Site, path: &str) -> HashMap<String, String> {
    parameters(Browser::default().open(&site.bench, path).await.header("location"))
}

#[tokio::test]
async fn a_login_asks_for_the_scopes_of_all_rules_of_its_session() {
    let groups = json!({"groups": "ops"});
    for (is_offered, other, added) in [
        (false, json!({"scopes": "roles email"}), " roles"),
        (false, json!({"scopes": "roles", "client_id": "blog"}), ""),
        (false, json!({"allow": groups, "refresh": "5m"}), ""),
        (true, json!({"allow": groups, "refresh": "5m"}), " groups offline_access"),
        (true, json!({"claims_to_headers": {"groups": "x-groups"}}), " groups"),
        (true, json!({"allow": groups, "refresh": "5m", "scopes": "email profile"}), ""),
    ] {
        let site = Site::start().await;
        site.state.lock().unwrap().discovery =
            json!({"scopes_supported": is_offered.then_some(["groups", "offline_access"])});
        site.bench.only_routes(&[("shop.test:https", site.rule(json!({}))), ("shop.test:https/a", site.rule(other))]);
        let sorted = |scopes: &str| scopes.split(' ').map(str::to_owned).collect::<std::collections::BTreeSet<_>>();
        assert_eq!(sorted(&asked(&site, "/").await["scope"]), sorted(&format!("openid email profile{added}")));
    }
}

#[tokio::test]
async fn login_parameters_are_encoded_and_keep_their_consent() {
    let site = Site::start().await;
    site.state.lock().unwrap().discovery = json!({"prompt_values_supported": ["select_account"]});
    site.protect(json!({"login_parameters": {"prompt": "consent", "max_age": 60, "acr_values": "a b&state=c"}}));
    let all = asked(&site, "/").await;
    assert_eq!([&all["prompt"], &all["max_age"], &all["acr_values"]], ["consent", "60", "a b&state=c"]);
    assert_eq!(asked(&site, "/.roo/oidc/login?account=other").await["prompt"], "consent select_account");
}

#[tokio::test]
async fn the_method_of_client_authentication_is_found_and_remembered() {
    let site = Site::start().await;
    for (wants_post, calls) in [(true, 2), (true, 1), (false, 2), (false, 1)] {
        site.state.lock().unwrap().wants_post = wants_post;
        site.login(json!({})).await;
        assert_eq!(std::mem::take(&mut site.state.lock().unwrap().token_calls), calls);
    }
}

#[tokio::test]
async fn explicit_endpoints_replace_discovery_or_a_part_of_it() {
    let site = Site::start().await;
    let (inner, outer) = (site.provider.url(), site.service.url().replace("http:", "https:"));
    let endpoints = json!({
        "authorization": format!("{outer}/login?tenant=1"), "token": format!("{inner}/token"),
        "jwks": format!("{inner}/keys"), "userinfo": format!("{inner}/userinfo"),
    });
    site.protect(json!({"issuer": outer, "endpoints": endpoints, "allow": {"groups": "ops"}}));
    site.state.lock().unwrap().userinfo = json!({"sub": "ann", "groups": "ops"});
    assert!(Browser::default().open(&site.bench, "/").await.header("location").starts_with(&format!("{outer}/login?")));
    assert!(site.try_login("/", json!({})).await.1.body.contains("its issuer is not"));
    let browser = site.login(json!({"iss": outer})).await;
    assert_eq!((site.service.connections(), site.status(&browser, "/").await), (0, 200));

    site.state.lock().unwrap().discovery = json!({"token_endpoint": outer});
    let partial = json!({"endpoints": {"token": endpoints["token"]}});
    site.protect(partial.clone());
    site.login(json!({})).await;
    assert_eq!(site.rule(partial).parse::<Route>().unwrap().admin_field().unwrap().path(), "auth.oidc.endpoints");
}

#[tokio::test]
async fn the_providers_logout_gets_the_id_token() {
    let site = Site::start().await;
    site.store_logouts();
    site.state.lock().unwrap().discovery = json!({"end_session_endpoint": "https://id.test/end"});
    let log_out = async || {
        let mut browser = Browser::default();
        let callback = site.callback(&browser.open(&site.bench, "/").await, &json!({"long": "a".repeat(3000)}));
        let id_token = site.state.lock().unwrap().codes[&parameters(&callback)["code"]].1.clone();
        browser.open(&site.bench, &callback).await;
        assert_eq!(browser.open(&site.bench, "/").await.forwarded()["cookie"], Value::Null);
        let (copy, seen) = (browser.clone(), browser.open(&site.bench, "/.roo/oidc/logout").await);
        assert_eq!((browser.session(), site.status(&copy, "/").await), (None, 401));
        (seen, id_token)
    };
    let (page, id_token) = log_out().await;
    assert_eq!(
        page.link("Log out at the provider"),
        format!("https://id.test/end?client_id=shop&id_token_hint={id_token}")
    );

    site.protect(json!({"logout_url": "https://id.test/out?c={client_id}&to={origin}/bye&t={id_token}"}));
    let (redirect, id_token) = log_out().await;
    assert_eq!(
        redirect.header("location"),
        format!("https://id.test/out?c=shop&to=https%3A%2F%2Fshop.test/bye&t={id_token}")
    );
    assert_eq!(Browser::default().open(&site.bench, "/.roo/oidc/logout").await.status, 200);
}

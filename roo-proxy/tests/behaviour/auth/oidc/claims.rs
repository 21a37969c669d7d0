//! Conditions on claims, and claims that need several cookies.

use super::*;

#[tokio::test]
async fn every_claim_needs_an_accepted_value_besides_an_entry_of_a_list() {
    let site = Site::start().await;
    let hd = json!({"claims": {"hd": ["shop.example", "blog.example"]}, "domains": "shop.example"});
    let two = json!({"claims": {"realm.roles": "CN=a,DC=b", "mfa": true}});
    let same = json!({"claims": {"groups": "paid"}, "groups": "ops"});
    for (allow, claims, expected) in [
        (&hd, json!({"hd": "blog.example"}), 200),
        (&hd, json!({}), 403),
        (&hd, json!({"hd": "shop.example.org"}), 403),
        (&hd, json!({"hd": "shop.example", "email": "ann@mail.example"}), 403),
        (&two, json!({"realm": {"roles": ["x", "CN=a,DC=b"]}, "mfa": true}), 200),
        (&two, json!({"realm": {"roles": ["CN=a"]}, "mfa": true}), 403),
        (&two, json!({"realm": {"roles": "CN=a,DC=b"}, "mfa": false}), 403),
        (&same, json!({"groups": ["ops", "paid"]}), 200),
        (&same, json!({"groups": ["paid"]}), 403),
        (&json!({"claims": {"level": "[2, 3]"}}), json!({"level": 3}), 200),
        (&json!({"claims": {"email": "ann@shop.example"}}), json!({"email_verified": false}), 403),
    ] {
        site.protect(json!({"allow": allow, "bearer_audience": "shop"}));
        let bearer = format!("Bearer {}", site.token(claims.clone()));
        let by_token = send(&site.bench, HOST, "GET /", &[("authorization", &bearer)], "").await.status;
        let by_session = site.status(&site.login(claims.clone()).await, "/").await;
        assert_eq!([by_session, by_token], [expected; 2], "{allow} {claims}");
    }
    site.protect(json!({"allow": hd}));
    site.state.lock().unwrap().userinfo = json!({"sub": "ann", "hd": "shop.example"});
    assert_eq!(site.status(&site.login(json!({"email_verified": true})).await, "/").await, 200);
}

#[tokio::test]
async fn a_session_with_200_groups_is_split_and_leaves_no_part_behind() {
    let site = Site::start().await;
    site.store_logouts();
    site.protect(json!({"claims_to_headers": {"groups": "x-groups"}}));
    let groups: Vec<_> = (0..200).map(|n| format!("{n:036}")).collect();
    let mut browser = site.login(json!({"groups": groups})).await;
    let got = browser.open(&site.bench, "/").await.forwarded();
    assert_eq!((&got["x-groups"], &got["cookie"]), (&json!(groups.join(",")), &Value::Null));

    let (mut partial, mut smaller) = (browser.clone(), browser.clone());
    partial.0.retain(|name, _| !name.ends_with(".2"));
    assert_eq!(site.status(&partial, "/").await, 401);
    let callback = site.callback(&smaller.open(&site.bench, "/.roo/oidc/login").await, &json!({}));
    smaller.open(&site.bench, &callback).await;
    assert_eq!((smaller.0.len(), site.status(&smaller, "/").await), (2, 200));
    browser.open(&site.bench, "/.roo/oidc/logout").await;
    assert!(browser.session().is_none());
}

#[tokio::test]
async fn a_site_narrows_the_login_of_all_sites_and_cannot_widen_it() {
    let site = Site::start().await;
    let document = |changes: Value| site.rule(changes).parse::<Value>().unwrap();
    let protect = |of_policy: Value, own: Value| {
        let policy = json!({"hosts": "*", "auth": document(of_policy)["auth"]});
        let table = crate::host_policies::table(&[("all", policy)], &[("shop.test:https", document(own))]);
        site.bench.control.set_routes(table);
    };
    let (admins, staff) = (json!({"allow": {"groups": "admins"}}), json!({"allow": {"groups": "staff"}}));
    let by_role = json!({"allow": {"groups": "admins"}, "groups_claim": "roles", "session": "1h"});
    for (of_policy, own, claims, expected) in [
        (&json!({}), &admins, json!({"groups": ["admins"]}), 200),
        (&json!({}), &admins, json!({"groups": ["staff"]}), 403),
        (&json!({}), &admins, json!({"groups": ["admins"], "email": "ann@mail.example"}), 403),
        (&staff, &json!({"allow": "any"}), json!({"groups": ["other"]}), 403),
        (&staff, &by_role, json!({"groups": ["staff"], "roles": ["admins"]}), 200),
        (&staff, &by_role, json!({"groups": [], "roles": ["admins", "staff"]}), 403),
    ] {
        protect(of_policy.clone(), own.clone());
        assert_eq!(site.status(&site.login(claims.clone()).await, "/").await, expected, "{of_policy} {own} {claims}");
    }
    let bearer = format!("Bearer {}", site.token(json!({})));
    for (of_policy, own, expected) in [
        (json!({}), json!({"bearer_audience": "shop"}), 401),
        (json!({"bearer_audience": "shop, blog"}), json!({"bearer_audience": "shop"}), 200),
        (json!({}), json!({"client_id": "other"}), 503),
        (json!({}), json!({"endpoints": {"jwks": "http://127.0.0.1:9/keys"}}), 503),
    ] {
        protect(of_policy, own.clone());
        assert_eq!(send(&site.bench, HOST, "GET /", &[("authorization", &bearer)], "").await.status, expected, "{own}");
    }
}

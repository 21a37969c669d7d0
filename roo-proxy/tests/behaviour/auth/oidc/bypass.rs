//! Ways around a login, and ways to a user's session.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::bench::{SOON, until};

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

#[tokio::test]
async fn every_rule_of_a_host_removes_its_identity_headers() {
    let site = Site::start().await;
    let (to, mapped) = (site.service.url(), json!({"email": "Remote-User"}));
    let jwt = json!({"key": "k".repeat(32), "algorithms": "HS256", "claims_to_headers": mapped});
    let forward = json!({"url": to, "copy_headers": ["Remote-User", "Authorization"]});
    let forwarded = async |table: &roo_proxy::RouteTable| {
        site.bench.control.set_routes(table.clone());
        let headers = [("remote-user", "admin"), ("remote_user", "admin"), ("authorization", "Token own")];
        let seen = send(&site.bench, HOST, "GET /public", &headers, "").await.forwarded();
        headers.map(|(name, value)| seen[name] == value)
    };
    let mut table = roo_proxy::RouteTable::default();
    let public = json!({"to": to, "auth": "none"}).to_string();
    table.set_rule(&"shop.test:https/public".parse().unwrap(), public.parse().unwrap());
    for (key, rule) in [
        ("shop.test:https", site.rule(json!({"claims_to_headers": mapped}))),
        ("shop.test:8443:https", json!({"to": to, "auth": {"jwt": jwt}}).to_string()),
        ("shop.test:http", json!({"to": to, "auth": {"forward": forward}}).to_string()),
        (
            "shop.test:https/a",
            json!({"to": to, "headers": {"request": {"set": {"Remote-User": "{user}"}}}}).to_string(),
        ),
    ] {
        table.set_rule(&key.parse().unwrap(), rule.parse().unwrap());
        assert_eq!(forwarded(&table).await, [false, false, true], "{rule}");
        table.remove_rule(&key.parse().unwrap());
        assert_eq!(forwarded(&table).await, [true; 3], "{rule}");
    }
}

#[tokio::test]
async fn a_revocation_or_a_logout_closes_the_open_streams_of_that_user() {
    let site = Site { service: crate::bans::endless().await, ..Site::start().await };
    site.protect(json!({"bearer_audience": "shop"}));
    site.store_logouts();
    let open = async |path: &str, credential: &str| {
        let upgrade = if path == "/chat" { "Connection: upgrade\r\nUpgrade: chat\r\n" } else { "" };
        let (mut stream, mut seen) = (site.bench.tls(HOST, &[]).await.unwrap(), Vec::new());
        let head = format!("GET {path} HTTP/1.1\r\nHost: {HOST}\r\n{upgrade}{credential}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        while !seen.ends_with(b"begun") {
            seen.push(stream.read_u8().await.unwrap());
        }
        stream
    };
    let mut bob = site.login(json!({"sub": "bob", "email": "bob@shop.example"})).await;
    let _tunnel = open("/chat", &format!("Cookie: {}", bob.cookies())).await;
    let cookie = format!("Cookie: {}", site.login(json!({})).await.cookies());
    let bearer = format!("Authorization: Bearer {}", site.token(json!({})));
    let streams = [open("/chat", &cookie).await, open("/download", &cookie).await, open("/chat", &bearer).await];

    let (revocation, mut record) = (roo_proxy::Revocation::of_user("ann@shop.example"), RevocationRecord::default());
    record.add(&revocation);
    site.bench.control.set_revocations([(revocation.key().to_owned(), record)].into_iter().collect());
    for mut stream in streams {
        tokio::time::timeout(SOON, stream.read_u8()).await.unwrap().unwrap_err();
    }
    until("only the other user's tunnel is open", || site.bench.control.stats().tunnels == 1).await;
    bob.open(&site.bench, "/.roo/oidc/logout").await;
    until("the logout has closed it", || site.bench.control.stats().tunnels == 0).await;
}

//! Sessions: their scope and end, request forgery, the limit on logins, and the audit log.

use http::Method;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};

use super::{CSRF, HOST, SESSION, Visitor, WITH_HOST, add_token, has_status, is_refused};
use crate::support::cluster::{Cluster, Start, token};
use crate::support::context::Context;
use crate::support::wait::{PATIENCE, until};
use crate::support::{Result, ensure};

#[tokio::test]
async fn a_session_works_on_every_node_until_logout_or_the_end_of_its_token() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 3, &WITH_HOST).await?;
    let first = &cluster.nodes[0];
    let (stranger, root) = (Visitor::of(first).await?, token()?);
    let (session, other) = (stranger.logged_in(&root).await?, stranger.logged_in(&root).await?);
    for node in &cluster.nodes {
        Visitor::of(node).await?;
        has_status(&session.at(node).put("shop/a", "1").await?, 200)?;
    }

    // A logout ends that session everywhere, also for a copy of the cookie, and closes its event streams.
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(session.connect().await?)).await?;
    tokio::spawn(connection);
    let stream =
        sender.send_request(session.request(Method::GET, "/roo/v1/watch/shop/", &[], "")?.map(Full::new)).await?;
    ensure!(stream.status() == 200, "{stream:?}");
    let logout = session.at(&cluster.nodes[1]).send(Method::DELETE, SESSION, &[CSRF], "").await?;
    ensure!(logout.status == 200 && logout.header("set-cookie").contains("=; Max-Age=0;"), "{logout:?}");
    is_refused(&session.at(&cluster.nodes[1]).get(SESSION).await?, 401, "token-needed")?;
    tokio::time::timeout(PATIENCE, stream.into_body().collect()).await??;
    for node in &cluster.nodes {
        session.at(node).wait_logged_out().await?;
        has_status(&other.at(node).get("/roo/v1/status").await?, 200)?;
    }

    let shop = add_token(first, json!({ "name": "shop", "read": ["shop/"], "write": ["shop/b"] })).await?;
    let scoped = stranger.logged_in(&shop).await?;
    let who = scoped.get(SESSION).await?.json()?;
    let expected = json!({ "name": "shop", "login": true, "admin": false, "read": ["shop/"], "write": ["shop/b"] });
    ensure!(expected.as_object().into_iter().flatten().all(|(name, value)| who[name] == *value), "{who}");
    has_status(&scoped.put("shop/b", "1").await?, 200)?;
    for refused in
        [scoped.put("shop/a", "1").await?, scoped.get("/roo/v1/kv/bank").await?, scoped.get("/roo/v1/tokens").await?]
    {
        is_refused(&refused, 403, "not-allowed")?;
    }
    // A new token with the same name does not revive the session.
    has_status(&first.api.call(Method::DELETE, "/roo/v1/tokens/shop", "").await?, 200)?;
    add_token(first, json!({ "name": "shop", "admin": true })).await?;
    for node in &cluster.nodes {
        scoped.at(node).wait_logged_out().await?;
    }

    // On a busy machine the token may expire first. Such failures must not limit the other visitors.
    let (mut names, hurried) = (0.., Visitor { source: [127, 0, 0, 5].into(), ..stranger.clone() });
    let brief = until("a login precedes the token's expiry", async || {
        let grant = json!({ "name": format!("brief{}", names.next().unwrap_or(0)), "admin": true, "ttl": "3s" });
        let created = first.api.call(Method::POST, "/roo/v1/tokens", grant.to_string()).await?.json()?;
        hurried.logged_in(created["token"].as_str().unwrap_or_default()).await
    });
    brief.await?.wait_logged_out().await?;

    // An operator needs the dashboard most when the quorum is lost.
    for node in &mut cluster.nodes[1..] {
        node.process.kill().await?;
    }
    has_status(&stranger.logged_in(&root).await?.get("/roo/v1/nodes").await?, 200)
}

#[tokio::test]
async fn forged_requests_are_refused_and_real_ones_audited() -> Result<()> {
    let context = Context::new();
    let log = context.path("audit.log");
    let start = Start::new(&context, "node").secret()?.args(WITH_HOST).args(["--audit", &log.to_string_lossy()]);
    let node = start.spawn().await?;
    let (stranger, root) = (Visitor { source: [127, 0, 0, 7].into(), ..Visitor::of(&node).await? }, token()?);
    is_refused(&stranger.try_login("wrong", &[]).await?, 403, "wrong-token")?;
    let login = stranger.try_login(&root, &[("x-forwarded-for", "192.0.2.1")]).await?;
    let set = login.header("set-cookie");
    let attributes = "; Max-Age=43200; Path=/; HttpOnly; SameSite=Strict; Secure";
    ensure!(set.starts_with("__Host-roo-session=") && set.ends_with(attributes) && !set.contains(&root), "{set}");
    let session = Visitor { cookie: super::cookie_of(&login)?, ..stranger.clone() };

    let (own, sibling) = (format!("https://{HOST}"), ("origin", "https://shop.example.test"));
    let credentials = json!({ "token": root }).to_string();
    let forged: [&[_]; 5] = [
        &[],
        &[("origin", own.as_str())],
        &[CSRF, sibling],
        &[CSRF, ("origin", "null")],
        &[CSRF, ("sec-fetch-site", "same-site")],
    ];
    for headers in forged {
        is_refused(&session.send(Method::PUT, "/roo/v1/kv/a", headers, "1").await?, 403, "csrf")?;
        is_refused(&session.send(Method::DELETE, SESSION, headers, "").await?, 403, "csrf")?;
        is_refused(&stranger.send(Method::POST, SESSION, headers, &credentials).await?, 403, "csrf")?;
    }
    let embedded = session.send(Method::GET, "/roo/v1/backup", &[("sec-fetch-site", "same-site")], "").await?;
    is_refused(&embedded, 403, "csrf")?;
    let handshake = [
        sibling,
        ("connection", "upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-version", "13"),
        ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
    ];
    for path in ["/roo/v1/watch", "/roo/v1/agent"] {
        is_refused(&session.send(Method::GET, path, &handshake, "").await?, 403, "csrf")?;
    }
    let cut = Visitor { cookie: session.cookie[..session.cookie.len() - 4].to_owned(), ..stranger.clone() };
    is_refused(&cut.put("a", "1").await?, 401, "token-needed")?;
    ensure!(node.api.value("a").await?.is_none());

    has_status(&session.send(Method::PUT, "/roo/v1/kv/a", &[CSRF, ("origin", own.as_str())], "1").await?, 200)?;
    has_status(&session.send(Method::DELETE, SESSION, &[CSRF], "").await?, 200)?;
    let lines = until("the logout is audited", async || {
        let text = std::fs::read_to_string(&log)?;
        ensure!(text.contains("DELETE") && !text.contains(&root), "{text}");
        Ok(text.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?)
    })
    .await?;
    let id = &lines[1]["session"];
    let summary = |line: &Value| json!([line["who"], line["session"], line["method"], line["path"], line["status"]]);
    let expected = [
        json!(["-", null, "POST", SESSION, 403]),
        json!(["root", id, "POST", SESSION, 200]),
        json!(["root", id, "PUT", "/roo/v1/kv/a", 200]),
        json!(["root", id, "DELETE", SESSION, 200]),
    ];
    ensure!(id.is_string() && lines.iter().map(summary).eq(expected), "{lines:?}");
    ensure!(lines.iter().all(|line| line["remote"] == "127.0.0.7:0"), "{lines:?}");
    Ok(())
}

#[tokio::test]
async fn failed_logins_limit_only_their_own_address() -> Result<()> {
    let context = Context::new();
    let start = Start::new(&context, "node").secret()?.args(WITH_HOST).args(["--trusted-proxies", "127.0.0.9"]);
    let node = start.spawn().await?;
    let (guesser, root) = (Visitor::of(&node).await?, token()?);
    for number in 0..10 {
        let forged = format!("192.0.2.{number}");
        let headers = [("x-forwarded-for", forged.as_str()), ("x-real-ip", forged.as_str())];
        is_refused(&guesser.try_login("guess", &headers).await?, 403, "wrong-token")?;
    }
    let limited = guesser.try_login(&root, &[]).await?;
    is_refused(&limited, 429, "too-many-logins")?;
    ensure!((1..=301).contains(&limited.header("retry-after").parse::<u32>()?), "{limited:?}");

    let from = |last| Visitor { source: [127, 0, 0, last].into(), ..guesser.clone() };
    from(2).logged_in(&root).await?;
    // Behind a trusted proxy, the address that the proxy appended counts.
    has_status(&from(9).try_login(&root, &[("x-forwarded-for", "192.0.2.1, 127.0.0.1")]).await?, 429)?;
    has_status(&from(9).try_login(&root, &[("x-forwarded-for", "127.0.0.1, 192.0.2.1")]).await?, 200)?;
    // Clients that share the guesser's address still get in with a generated token.
    guesser.logged_in(&add_token(&node, json!({ "name": "ops", "admin": true })).await?).await?;
    is_refused(&from(2).try_login(&"x".repeat(3000), &[]).await?, 413, "too-large")
}

//! The dashboard on the API port, and what other web pages can do there through the operator's browser.

use http::Method;
use serde_json::json;
use tokio::process::Command;

use super::{CSRF, HOST, Headers, SESSION, Visitor, WITH_HOST, add_token, cookie_of, has_status, is_refused};
use crate::support::api::{Answer, Api};
use crate::support::cli::text;
use crate::support::cluster::{Node, Start, token};
use crate::support::context::Context;
use crate::support::process::python;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// A request as a browser sends it to `host`, without a token.
async fn browse(node: &Node, method: Method, host: &str, path: &str, more: Headers<'_>, body: &str) -> Result<Answer> {
    let headers = [&[("host", host), ("accept-language", "en")], more].concat();
    Api { token: None, ..node.api.clone() }.call_with(method, path, &headers, body.to_owned()).await
}

#[tokio::test]
async fn without_a_secret_only_the_dashboard_itself_may_write() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    let page = browse(&node, Method::GET, "localhost:6299", "/", &[("accept", "text/html")], "").await?;
    ensure!(page.text().contains("<html") && page.header("vary").starts_with("accept,"), "{page:?}");
    ensure!(page.header("content-security-policy").contains("trusted-types 'none'"), "{page:?}");
    ensure!(node.api.get("/").await?.json()?.is_array(), "other clients get Lobby's list");

    for (host, origin, csrf, code) in [
        ("localhost:6299", "http://localhost:6299", true, ""),
        ("10.0.0.5:6299", "http://10.0.0.5:6299", true, ""),
        ("localhost:6299", "http://localhost:6299", false, "from-a-page"),
        ("localhost:6299", "http://localhost:3000", true, "from-a-page"),
        // Names that can be rebound to this node: by mDNS, and by the public DNS.
        ("printer.local:6299", "http://printer.local:6299", true, "from-a-page"),
        ("rebound.example:6299", "http://rebound.example:6299", true, "foreign-name"),
    ] {
        let headers = &[("origin", origin), CSRF][..1 + usize::from(csrf)];
        let answer = browse(&node, Method::PUT, host, "/roo/v1/kv/a", headers, "alert(1)").await?;
        if code.is_empty() { has_status(&answer, 200)? } else { is_refused(&answer, 403, code)? }
    }
    let who = browse(&node, Method::GET, "printer.local", SESSION, &[CSRF], "").await?.json()?;
    ensure!(who["login"] == false && who["write"] == json!([]) && who["read"] == json!([""]), "{who}");

    // `<img>` and `<script>` send no `Origin`.
    let embedded = [("sec-fetch-site", "cross-site")];
    is_refused(&browse(&node, Method::GET, "localhost", "/roo/v1/backup", &embedded, "").await?, 403, "from-a-page")?;
    let script = browse(&node, Method::GET, "localhost", "/roo/v1/kv/a", &embedded, "").await?;
    let headers = ["x-content-type-options", "cross-origin-resource-policy"].map(|name| script.header(name));
    ensure!(headers == ["nosniff", "same-origin"], "{script:?}");

    let handshake = [
        ("origin", "https://elsewhere.example"),
        ("connection", "upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-version", "13"),
        ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
    ];
    for path in ["/etcd/monitor?monitor=shop", "/roo/v1/agent"] {
        has_status(&browse(&node, Method::GET, "localhost", path, &handshake, "").await?, 403)?;
    }
    // Python's `websocket-client` sends `Origin` too.
    has_status(&node.api.call_with(Method::GET, "/etcd/monitor?monitor=shop", &handshake, "").await?, 101)
}

#[tokio::test]
async fn with_a_secret_a_browser_logs_in_to_write() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").secret()?.args(WITH_HOST).spawn().await?;
    let visitor = Visitor::of(&node).await?;
    let (host, origin) = ("node-1.example:6299", ("origin", "http://node-1.example:6299"));
    let credentials = json!({ "token": token()? }).to_string();
    let login = browse(&node, Method::POST, host, SESSION, &[CSRF, origin], &credentials).await?;
    ensure!(login.header("set-cookie").ends_with("HttpOnly; SameSite=Strict"), "{login:?}");
    let cookie = cookie_of(&login)?;
    let write = async |headers: Headers<'_>| browse(&node, Method::PUT, host, "/roo/v1/kv/a", headers, "1").await;
    let secret = ("x-roo-csrf", login.header("x-roo-csrf"));
    has_status(&write(&[secret, origin, ("cookie", cookie.as_str())]).await?, 200)?;

    // A server on another port of the host receives the cookie, but not the secret.
    let stranger = crate::support::api::Api { token: None, ..node.api.clone() };
    for headers in [&[("cookie", cookie.as_str())][..], &[("cookie", cookie.as_str()), CSRF], &[secret]] {
        for (method, path) in [(Method::GET, "/roo/v1/tokens"), (Method::PUT, "/roo/v1/kv/a")] {
            is_refused(&stranger.call_with(method, path, headers, "").await?, 401, "token-needed")?;
        }
    }

    // A login at another node's port of the same host replaces the cookie, and must not end the first page's session.
    let again = browse(&node, Method::POST, host, SESSION, &[CSRF, origin, ("cookie", &cookie)], &credentials).await?;
    has_status(&write(&[secret, origin, ("cookie", &cookie_of(&again)?)]).await?, 200)?;
    let other = browse(&node, Method::POST, host, SESSION, &[CSRF, origin], &credentials).await?;
    ensure!(other.header("x-roo-csrf") != secret.1, "two browsers share a secret");

    // The cookie has crossed the network unencrypted, so it does not open the dashboard host.
    let replayed = Visitor { cookie: format!("__Host-{cookie}"), ..visitor };
    is_refused(&replayed.get(SESSION).await?, 401, "token-needed")?;
    // A stale cookie does not take away what the address may read.
    let who = browse(&node, Method::GET, "localhost", SESSION, &[("cookie", "roo-session=stale")], "").await?.json()?;
    ensure!(who["name"] == "open" && who["admin"] == false, "{who}");
    Ok(())
}

#[tokio::test]
async fn chromium_lets_no_other_page_read_or_write() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").args(WITH_HOST).spawn().await?;
    let (visitor, other) = (Visitor::of(&node).await?, Upstream::saying("another site").await?);
    let sibling = "shop.example.test";
    node.route(&format!("{sibling}:https"), &other.url()).await?;
    until("the sibling is served", async || has_status(&visitor.https.get(node.https, sibling, "/").await?, 200))
        .await?;
    let token = add_token(&node, json!({ "name": "ops", "admin": true })).await?;
    let output = Command::new(python())
        .args(["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/e2e/login/other_pages.py")])
        .args([HOST, sibling].map(|host| format!("https://{host}:{}", node.https.port())))
        .args([format!("http://{}", node.api.address), other.url(), token])
        .kill_on_drop(true)
        .output()
        .await?;
    ensure!(output.status.success(), "{}", text(&output));
    Ok(())
}

//! `--dashboard-host`: nothing is open there, and no route can take the host over.

use std::net::Ipv4Addr;

use http::Method;
use serde_json::json;

use super::{CSRF, HOST, Visitor, WITH_HOST, add_token, has_status, is_refused};
use crate::pebble::{common_port, ordering_at};
use crate::support::api::{request, send};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::pebble::Pebble;
use crate::support::ports::free_port_at;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

#[tokio::test]
async fn the_host_needs_a_login_even_if_the_api_is_open() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").args(WITH_HOST).args(["--allow-origin", "*"]).spawn().await?;
    let stranger = Visitor::of(&node).await?;
    let token = add_token(&node, json!({ "name": "ops", "admin": true, "export": false })).await?;
    node.api.put("page.html", "<script>alert(1)</script>").await?;

    let bearer = format!("Bearer {token}");
    let disguises: [&[_]; 3] = [
        &[CSRF],
        &[CSRF, ("connection", "x-forwarded-for, x-forwarded-host, x-real-ip"), ("x-forwarded-for", "127.0.0.1")],
        &[CSRF, ("authorization", bearer.as_str())],
    ];
    for headers in disguises {
        for path in ["/roo/v1/status", "/roo/v1/kv/page.html", "/roo/v1/sd/prometheus", "/metrics", "/v1/discoveries"] {
            is_refused(&stranger.send(Method::GET, path, headers, "").await?, 401, "token-needed")?;
        }
        is_refused(&stranger.send(Method::PUT, "/roo/v1/kv/a", headers, "").await?, 401, "token-needed")?;
    }
    let session = stranger.logged_in(&token).await?;
    has_status(&session.get("/v1/discoveries").await?, 200)?;
    for path in ["/etcd/services", "/registry/list", "/v1/resolve", "/version", "/readyz", "/roo/ui/../v1/status"] {
        for visitor in [&stranger, &session] {
            is_refused(&visitor.get(path).await?, 404, "not-found")?;
        }
    }

    let page = stranger.get("/").await?;
    let policy = page.header("content-security-policy");
    for directive in ["default-src 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'"] {
        ensure!(policy.contains(directive) && !policy.contains("unsafe"), "{policy}");
    }
    ensure!(page.header("content-type").starts_with("text/html"), "{page:?}");
    ensure!(!page.header("strict-transport-security").is_empty(), "{page:?}");
    let value = session.send(Method::GET, "/roo/v1/kv/page.html", &[("accept", "text/html")], "").await?;
    let headers = ["content-type", "x-content-type-options", "cache-control"].map(|name| value.header(name));
    ensure!(value.status == 200 && headers == ["application/octet-stream", "nosniff", "no-store"], "{value:?}");
    ensure!(!value.header("content-security-policy").contains("script-src"), "{value:?}");
    let preflight = [("origin", "https://other.test"), ("access-control-request-method", "PUT")];
    let preflight = session.send(Method::OPTIONS, "/roo/v1/kv/a", &preflight, "").await?;
    ensure!(preflight.header("access-control-allow-origin").is_empty(), "{preflight:?}");
    Ok(())
}

#[tokio::test]
async fn no_stored_route_takes_over_the_host() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::saying("taken").await?;
    let (url, start) = (upstream.url(), Start::new(&context, "node"));
    let (tcp, port) = (url.replace("http:", "tcp:"), free_port_at(&[[127, 0, 0, 1].into()])?);
    // Stored before the flag is set, as by labels or by a node without the flag.
    let mut node = start.spawn().await?;
    node.ready().await?;
    let reserved = ["https", "http", "https/roo/ui/"].map(|rest| format!("{HOST}:{rest}"));
    for rule in reserved.iter().map(String::as_str).chain(["*.example.test:http", "*.example.test:https/roo/"]) {
        node.route(rule, &url).await?;
    }
    node.route(&format!("*.example.test:{port}:tcp"), &json!({ "to": tcp, "terminate_tls": true }).to_string()).await?;
    let cookie_thief = Visitor { server: ([127, 0, 0, 1], port).into(), ..Visitor::of(&node).await? };
    until("the TCP route gets the host's requests", async || has_status(&cookie_thief.get("/").await?, 200)).await?;
    node.stop().await?;

    let node = start.clone().args(WITH_HOST).spawn().await?;
    node.ready().await?;
    let visitor = Visitor::of(&node).await?;
    for path in ["/", "/roo/ui/index.html"] {
        ensure!(visitor.get(path).await?.text().contains("<html"), "{path}");
    }
    let plain = send(node.http, request(Method::GET, HOST, "/", "")).await?;
    ensure!(plain.header("location").starts_with(&format!("https://{HOST}")), "{plain:?}");
    until("the TCP route serves other names", async || {
        has_status(&visitor.https.get(cookie_thief.server, "shop.example.test", "/").await?, 200)
    })
    .await?;
    ensure!(cookie_thief.get("/").await.is_err(), "the TCP route gets the host's requests");

    for rule in &reserved {
        let row = node.api.get(&format!("/roo/v1/routes/{rule}")).await?.json()?;
        ensure!(row["error"].as_str().is_some_and(|error| error.contains("--dashboard-host")), "{row}");
        let path = format!("/roo/v1/kv/com.roo.host:{rule}");
        is_refused(&node.api.call(Method::PUT, &path, url.clone()).await?, 409, "reserved-host")?;
        has_status(&node.api.call(Method::DELETE, &path, "").await?, 200)?;
    }
    ensure!(visitor.get("/").await?.text().contains("<html"), "removing a stored route removed the dashboard");

    // Another route cannot reach the dashboard's listener, where it could forge client addresses.
    let explained = node.api.get(&format!("/roo/v1/explain?url=https://{HOST}/")).await?.text();
    let listener = explained.split('"').find(|text| text.starts_with("http://127.0.0.1:")).unwrap_or_default();
    node.route("other.test:http", listener).await?;
    let forwarded = send(node.http, request(Method::GET, "other.test", "/", "")).await?;
    ensure!(forwarded.header("roo-error").contains("forbidden"), "{forwarded:?}");
    Ok(())
}

#[tokio::test]
async fn a_bad_host_is_refused_with_the_fix() -> Result<()> {
    let context = Context::new();
    for bad in ["https://roo.example.test", "roo.example.test:8443", "*.example.test", "10.0.0.1"] {
        let said = Start::new(&context, "node").args(["--dashboard-host", bad]).refused().await?;
        ensure!(said.contains(bad) && said.contains("without scheme or port"), "{said}");
    }
    Ok(())
}

#[tokio::test]
async fn the_host_gets_its_certificate_by_acme() -> Result<()> {
    let context = Context::new();
    let port = common_port()?;
    let pebble = Pebble::start(&context, port, Ipv4Addr::LOCALHOST).await?;
    let start = Start::new(&context, "node").http(port).args(["--acme-challenge", "http-01"]);
    let start = ordering_at(start, &pebble.directory(), &pebble.ca_file).args(["--dashboard-host", "roo.example"]);
    let (node, https) = (start.spawn().await?, Https::trusting(&pebble.root().await?)?);
    until("the page is served", async || has_status(&https.get(node.https, "roo.example", "/").await?, 200)).await
}

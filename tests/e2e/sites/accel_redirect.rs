//! `accel_redirect` beside the `internal` location of a real nginx.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use anyhow::Context as _;
use http::{Method, Response};
use http_body_util::Full;
use serde_json::json;
use tokio::net::TcpStream;

use super::{HOST, roo, start};
use crate::support::api::{Api, request, send};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::find_program;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure, nginx};

const COMPARED_HEADERS: [&str; 6] =
    ["content-type", "content-disposition", "set-cookie", "cache-control", "content-range", "x-accel-redirect"];

/// It names the file that the query has.
async fn application() -> Result<Upstream> {
    Upstream::serve(|request| {
        let response = Response::builder()
            .status(if request.uri().path() == "/created" { 201 } else { 200 })
            .header("x-accel-redirect", request.uri().query().unwrap_or_default())
            .header("content-type", "text/x-invoice")
            .header("content-disposition", "attachment")
            .header("cache-control", "max-age=60")
            .header("set-cookie", "session=1");
        std::future::ready(response.body(Full::from("page")).expect("a response"))
    })
    .await
}

#[tokio::test]
async fn nginx_sends_the_same_downloads() -> Result<()> {
    let (context, application) = (Context::new(), application().await?);
    let root = context.path("files");
    std::fs::create_dir_all(root.join("private"))?;
    std::fs::write(root.join("private/a b.pdf"), "0123456789")?;
    std::fs::write(root.join(OsStr::from_bytes(b"private/M\xfcller")), "Latin-1")?;
    std::fs::write(root.join("private/index.html"), "index")?;
    std::fs::write(root.join("secret"), "outside")?;
    let (root, url) = (root.display(), application.url());

    let node = start(Start::new(&context, "node").args(["--file-roots", &root.to_string()])).await?;
    roo(&node, &format!("route add parent.test:http file:{root}"), 0, &[]).await?;
    let add = format!("route add {HOST}:http {url} --accel-redirect /protected/={root}/private");
    roo(&node, &add, 0, &["route parent.test:http does not serve the files in"]).await?;
    roo(&node, &format!("route explain {HOST}:http"), 0, &["X-Accel-Redirect names below /protected/"]).await?;

    let (program, peer) = (find_program("nginx").context("nginx is needed")?, free_address()?);
    let servers = format!(
        "server {{ listen {peer}; location / {{ proxy_pass {url}; }}
        location /protected/ {{ internal; alias {root}/private/; }} }}"
    );
    let _nginx = nginx::spawn(&context, &program, "nginx", 64, &servers)?;
    until("nginx listens", async || Ok(TcpStream::connect(peer).await?)).await?;

    for (method, target, range, status) in [
        (Method::GET, "/?/protected/a%20b.pdf", None, 200),
        (Method::GET, "/?/protected/a%20b.pdf?token=1", None, 200),
        (Method::HEAD, "/?/protected/a%20b.pdf", None, 200),
        (Method::POST, "/created?/protected/a%20b.pdf", None, 200),
        (Method::GET, "/?/protected/a%20b.pdf", Some("bytes=2-4"), 206),
        (Method::POST, "/?/protected/a%20b.pdf", Some("bytes=-2"), 206),
        (Method::GET, "/?/protected/a%20b.pdf", Some("bytes=20-"), 416),
        (Method::GET, "/?/protected/M%FCller", None, 200),
        (Method::GET, "/?/protected/", None, 200),
        (Method::GET, "/?/protected/none", None, 404),
        (Method::GET, "/?/protected/../secret", None, 404),
        (Method::GET, "/?/protected/%2e%2e/secret", None, 404),
    ] {
        let mut sent = request(method, HOST, target, "");
        sent.headers_mut().extend(range.map(|range| (http::header::RANGE, http::HeaderValue::from_static(range))));
        let (ours, theirs) = (send(node.http, sent.clone()).await?, send(peer, sent.clone()).await?);

        assert_eq!((ours.status.as_u16(), theirs.status.as_u16()), (status, status), "{sent:?}");
        if ours.status.is_success() {
            assert_eq!(ours.body, theirs.body, "{sent:?}");
            assert_eq!(
                COMPARED_HEADERS.map(|name| ours.header(name)),
                COMPARED_HEADERS.map(|name| theirs.header(name))
            );
        }
    }

    assert_eq!(send(node.http, request(Method::GET, HOST, "/?/other/a.pdf", "")).await?.status, 502);
    until("the log names the field, and the missing file", async || {
        let log = node.process.output();
        ensure!(log.contains("no prefix of accel_redirect matches") && log.contains("/protected/none"));
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_scoped_token_cannot_reach_the_directory_by_a_route_or_a_policy() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let downloads = json!({ "/protected/": "/srv/app/private" });
    node.route("app.test:http", &json!({ "to": "127.0.0.1:9", "accel_redirect": downloads }).to_string()).await?;
    let shared =
        node.api.call(Method::PUT, "/roo/v1/policies/p", json!({ "accel_redirect": downloads }).to_string()).await?;
    assert!(shared.text().contains("a field of routes only"), "{shared:?}");

    let keys = "com.roo.host:ci.test com.roo.policy:ci";
    let token =
        cli::ok(&node, &Vec::from_iter(format!("token add ci --read {keys} --write {keys}").split(' '))).await?;
    let ci = Api { address: node.api.address, token: Some(token.trim().to_owned()) };
    let (route, policy) = ("/roo/v1/kv/com.roo.host:ci.test:http", "/roo/v1/policies/ci");
    let beside = json!({ "files": { "root": "/srv/app/private/2027" } });
    for (method, path, document, status) in [
        (Method::PUT, route, json!({ "to": "127.0.0.1:9", "accel_redirect": downloads }), 403),
        (Method::PUT, route, json!({ "to": "file:/srv/app//private/" }), 403),
        (Method::PUT, route, json!({ "to": "127.0.0.1:9", "files": beside["files"] }), 403),
        (Method::PUT, policy, beside.clone(), 403),
        (Method::POST, "/roo/v1/apply", json!({ "routes": { "ci.test:http": "file:/srv/app/private" } }), 403),
        (Method::POST, "/roo/v1/apply", json!({ "policies": { "ci": beside } }), 403),
        (Method::PUT, route, json!({ "to": "file:/srv/app/public" }), 200),
        (Method::PUT, policy, json!({ "files": { "root": "/srv/app/public" } }), 200),
    ] {
        let answer = ci.call(method, path, document.to_string()).await?;
        assert_eq!(answer.status, status, "{document}: {answer:?}");
        assert!(status == 200 || answer.text().contains("accel_redirect"), "{answer:?}");
    }
    Ok(())
}

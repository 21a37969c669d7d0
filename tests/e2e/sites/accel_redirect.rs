//! `accel_redirect` beside the `internal` location of a real nginx.

use anyhow::Context as _;
use http::{Method, Response};
use http_body_util::Full;
use tokio::net::TcpStream;

use super::{HOST, roo, start};
use crate::support::api::{request, send};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::find_program;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure, nginx};

const COMPARED_HEADERS: [&str; 7] = [
    "content-type",
    "content-disposition",
    "set-cookie",
    "cache-control",
    "content-range",
    "x-internal",
    "x-accel-redirect",
];

/// It names the file that the query has.
async fn application() -> Result<Upstream> {
    Upstream::serve(|request| {
        let response = Response::builder()
            .status(if request.uri().path() == "/created" { 201 } else { 200 })
            .header("x-accel-redirect", request.uri().query().unwrap_or_default())
            .header("content-type", "text/x-invoice")
            .header("content-disposition", "attachment")
            .header("cache-control", "max-age=60")
            .header("set-cookie", "session=1")
            .header("x-internal", "1");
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
    std::fs::write(root.join("secret"), "outside")?;
    let (root, url) = (root.display(), application.url());

    let node = start(Start::new(&context, "node").args(["--file-roots", &root.to_string()])).await?;
    roo(&node, &format!("route add {HOST}:http {url} --accel-redirect /protected/={root}/private"), 0, &[]).await?;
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
    until("the log names the field", async || {
        ensure!(node.process.output().contains("no prefix of accel_redirect matches"));
        Ok(())
    })
    .await
}

//! An `internal` location of nginx, imported as `accel_redirect`.

use anyhow::Context as _;
use http::{Method, Response};
use http_body_util::Full;
use tokio::net::TcpStream;

use super::site;
use crate::apply::{Cli, contains, expect, start};
use crate::support::api::{request, send};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::find_program;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure, nginx};

#[tokio::test]
async fn an_imported_internal_location_serves_downloads_but_no_visitor() -> Result<()> {
    let (context, redirect) = (Context::new(), || Response::builder().header("x-accel-redirect", "/protected/a.txt"));
    let app =
        Upstream::serve(move |_| std::future::ready(redirect().body(Full::default()).unwrap_or_default())).await?;
    let root = context.path("private").display().to_string();
    let node = start(Start::new(&context, "node").args(["--file-roots", &root])).await?;

    let roo = Cli::new(&context, &node.api);
    roo.write("private/a.txt", "the invoice")?;
    let internal = format!("location /protected/ {{ internal; alias {root}/; }}");
    roo.write("site.conf", site(&format!("{internal} location / {{ proxy_pass {}; }}", app.url())))?;
    contains(&roo.run("apply --from nginx site.conf", 0).await?, &["0 different, 0 closed"])?;

    ensure!(expect(&node, "shop.test/invoice", None, 200).await?.text() == "the invoice");
    expect(&node, "shop.test/protected/a.txt", None, 404).await.map(drop)
}

/// The directives of a server, of its application's location, and of its `internal` location.
const SITES: [(&str, &str, &str); 5] = [
    ("add_header X-Frame-Options DENY;", "add_header X-App 1;", ""),
    ("add_header X-Frame-Options DENY;", "", "add_header X-App 2; expires 1h;"),
    ("add_header X-Frame-Options DENY; location /p/keys/ { deny all; }", "", ""),
    (r"location ~ /\.(?!well-known) { deny all; }", "", ""),
    (r"location ~* \.PEM$ { deny all; }", "", "add_header X-App $upstream_http_x_app;"),
];

#[tokio::test]
async fn nginx_and_roo_give_a_download_the_same_headers_and_denials() -> Result<()> {
    let context = Context::new();
    let app = Upstream::serve(|request| {
        let file = request.uri().query().unwrap_or_default();
        let response = Response::builder().header("x-accel-redirect", file).header("cache-control", "private");
        std::future::ready(response.body(Full::default()).unwrap_or_default())
    })
    .await?;
    let root = context.path("private").display().to_string();
    let node = start(Start::new(&context, "node").args(["--file-roots", &root])).await?;
    let roo = Cli::new(&context, &node.api);
    let files = ["a.svg", ".env", "keys/site.pem"];
    for name in files {
        roo.write(&format!("private/{name}"), name)?;
    }

    let servers = |listen: &str| {
        let server = |(at, (server, own, internal))| {
            format!(
                "server {{ listen {listen}; server_name site{at}.test; {server}
                   location / {{ proxy_pass {}; {own} }} location /p/ {{ internal; alias {root}/; {internal} }} }}",
                app.url()
            )
        };
        SITES.into_iter().enumerate().map(server).collect::<String>()
    };
    roo.write("sites.conf", servers("80"))?;
    contains(&roo.run("apply --from nginx sites.conf", 0).await?, &["0 different, 0 closed"])?;
    let peer = free_address()?;
    let program = find_program("nginx").context("nginx is needed")?;
    let _nginx = nginx::spawn(&context, &program, "nginx", 64, &servers(&peer.to_string()))?;
    until("nginx listens", async || Ok(TcpStream::connect(peer).await?)).await?;

    let mut denied = 0;
    for host in (0..SITES.len()).map(|at| format!("site{at}.test")) {
        expect(&node, &format!("{host}/?/p/a.svg"), None, 200).await?;
        for name in files {
            let sent = request(Method::GET, &host, &format!("/?/p/{name}"), "");
            let ours = send(node.http, sent.clone()).await?;
            let theirs = send(peer, sent).await?;
            assert_eq!(ours.status, theirs.status, "{host} {name}");
            if !ours.status.is_success() {
                denied += 1;
                continue;
            }

            let compared = ["x-frame-options", "x-app", "cache-control"];
            assert_eq!(compared.map(|it| ours.header(it)), compared.map(|it| theirs.header(it)), "{host} {name}");
            assert_eq!(ours.body, theirs.body);
        }
    }
    assert_eq!(denied, 3);
    Ok(())
}

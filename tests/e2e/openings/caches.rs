//! A shared cache in front of Roo must not keep a protected response.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;
use http::{Method, Response};
use http_body_util::Full;
use serde_json::json;
use tokio::net::{TcpSocket, TcpStream};
use tokio::process::Command;

use super::{ANN, FROM_LAN, LAN, LOGIN, behind_a_proxy, get, run};
use crate::support::Result;
use crate::support::api::{Answer, exchange, request};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::{Process, find_program};
use crate::support::upstream::Upstream;
use crate::support::wait::until;

const PUBLIC: &str = "Public, max-age=60, S-MaxAge=600";
const PRIVATE: &str = "private, max-age=60";

/// An application that invites every cache, and the number of its requests.
async fn application() -> Result<(Upstream, Arc<AtomicUsize>)> {
    let count = Arc::new(AtomicUsize::new(0));
    let counted = count.clone();
    let upstream = Upstream::serve(move |_| {
        counted.fetch_add(1, Ordering::SeqCst);
        let response = Response::builder()
            .header("x-accel-expires", "600")
            .header("cache-control", PUBLIC)
            .header("cdn-cache-control", "max-age=600")
            .header("cloudflare-cdn-cache-control", "max-age=600")
            .header("surrogate-control", "max-age=600, content=\"ESI/1.0\"");
        std::future::ready(response.body(Full::from("tax return")).expect("a response"))
    });
    Ok((upstream.await?, count))
}

fn assert_cache_control(answer: &Answer, expected: &str, case: &str) {
    assert_eq!((answer.status.as_u16(), answer.header("cache-control")), (200, expected), "{case}");
    for name in ["cdn-cache-control", "cloudflare-cdn-cache-control", "x-accel-expires"] {
        assert_eq!(answer.header(name).is_empty(), expected == PRIVATE, "{case}: {name}");
    }
    assert_eq!(answer.header("surrogate-control") == "no-store, content=\"ESI/1.0\"", expected == PRIVATE, "{case}");
}

async fn get_from(source: &str, address: std::net::SocketAddr, host: &str) -> Result<Answer> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(format!("{source}:0").parse()?)?;
    exchange(socket.connect(address).await?, request(Method::GET, host, "/tax.pdf", "")).await
}

#[tokio::test]
async fn a_response_is_private_if_a_stranger_would_not_get_it() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node")).await?;
    let (upstream, count) = application().await?;
    let url = upstream.url();

    let with_headers = |response| json!({ "allow_clients": [LAN], "headers": { "response": response } });
    for (mut route, expected) in [
        (json!({ "allow_clients": [LAN] }), PRIVATE),
        (json!({ "auth": { "basic": [ANN] } }), PRIVATE),
        (json!({ "auth": { "forward": { "url": url } } }), PRIVATE),
        (json!({ "match": { "clients": [LAN] }, "auth": "none" }), PRIVATE),
        (with_headers(json!({ "default": { "cache-control": "max-age=5" } })), PRIVATE),
        (with_headers(json!({ "set": { "cache-control": "max-age=5" } })), "max-age=5"),
        (with_headers(json!({ "set": { "cache-control": PRIVATE } })), PRIVATE),
        (json!({ "deny_clients": ["192.0.2.0/24"] }), PUBLIC),
        (json!({}), PUBLIC),
    ] {
        route["to"] = json!(url);
        node.route("app.test:http", &route.to_string()).await?;
        assert_cache_control(&get(&node, "app.test", "/", &[FROM_LAN, LOGIN]).await?, expected, &route.to_string());
    }

    let except = format!("--except {LAN} --except app.test/logo");
    run(&node, &format!("policy add login --hosts app.test {except} --basic-auth {ANN}")).await?;
    assert_cache_control(&get(&node, "app.test", "/", &[LOGIN]).await?, PRIVATE, "a policy");
    assert_cache_control(&get(&node, "app.test", "/", &[FROM_LAN]).await?, PRIVATE, "an excepted network");
    assert_cache_control(&get(&node, "app.test", "/logo", &[FROM_LAN]).await?, PUBLIC, "an excepted path");

    let cached = json!({ "to": url, "allow_clients": [LAN, "127.0.0.2"], "cache": true });
    node.route("cached.test:http", &cached.to_string()).await?;
    count.store(0, Ordering::SeqCst);
    for case in ["a miss", "a hit"] {
        assert_cache_control(&get(&node, "cached.test", "/", &[FROM_LAN]).await?, PRIVATE, case);
    }
    assert_eq!(count.load(Ordering::SeqCst), 1);
    assert_eq!(get_from("127.0.0.2", node.http, "cached.test").await?.header("cache-control"), PUBLIC);

    run(&node, "policy add cacheable --hosts cached.test --response-header Cache-Control:max-age=60").await?;
    assert_cache_control(&get(&node, "cached.test", "/", &[FROM_LAN]).await?, PRIVATE, "a policy's Cache-Control");
    Ok(())
}

#[tokio::test]
async fn nginx_keeps_a_public_file_but_no_protected_file() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node")).await?;
    let (upstream, count) = application().await?;
    run(&node, &format!("route add http://open.test {}", upstream.url())).await?;
    run(&node, &format!("route add http://app.test {} --allow-client 127.0.0.2", upstream.url())).await?;

    let cdn = free_address()?;
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path tmp;"));
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}
        http {{
            access_log off; {} proxy_cache_path cache keys_zone=all:1m; proxy_cache all; proxy_cache_key $host$uri;
            proxy_set_header Host $host; proxy_set_header X-Forwarded-For $remote_addr;
            server {{ listen {cdn}; location / {{ proxy_pass http://{}; }} }}
        }}",
        temporary.concat(),
        node.http
    );
    std::fs::write(context.path("nginx.conf"), config)?;
    let mut command = Command::new(find_program("nginx").context("nginx is needed: apt-get install nginx-light")?);
    command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(context.dir());
    let nginx = Process::spawn(command, &context.path("nginx.log"))?;
    until("nginx listens", async || Ok(TcpStream::connect(cdn).await?)).await.with_context(|| nginx.output())?;

    for (host, for_stranger) in [("open.test", 200), ("app.test", 403)] {
        assert_eq!(get_from("127.0.0.2", cdn, host).await?.status, 200);
        assert_eq!(get_from("127.0.0.3", cdn, host).await?.status, for_stranger, "{host}");
    }
    assert_eq!(count.load(Ordering::SeqCst), 2);
    Ok(())
}

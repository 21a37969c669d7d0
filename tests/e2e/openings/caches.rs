//! The headers that tell a shared cache in front of Roo whether it may keep a response.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http::{Method, Response};
use http_body_util::Full;
use serde_json::json;
use tokio::net::TcpSocket;

use super::{ANN, FROM_LAN, LAN, LOGIN, behind_a_proxy, get, run};
use crate::support::api::{Answer, exchange, request};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::{Result, cli};

const PUBLIC: &str = "Public, max-age=60, S-MaxAge=600";
const PRIVATE: &str = "private, max-age=60";

/// An application that invites every cache, and the number of its requests.
pub(super) async fn application() -> Result<(Upstream, Arc<AtomicUsize>)> {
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

/// Requests a file from the address `source`.
pub(super) async fn get_from(
    source: &str,
    address: SocketAddr,
    host: &str,
    headers: &[(&'static str, &str)],
) -> Result<Answer> {
    let mut request = request(Method::GET, host, "/files/tax.pdf", "");
    for (name, value) in headers {
        request.headers_mut().append(*name, value.parse()?);
    }

    let socket = TcpSocket::new_v4()?;
    socket.bind(format!("{source}:0").parse()?)?;
    exchange(socket.connect(address).await?, request).await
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
        (json!({ "maintenance": { "allow_clients": [LAN] } }), PRIVATE),
        (with_headers(json!({ "default": { "cache-control": "max-age=5" } })), PRIVATE),
        (with_headers(json!({ "set": { "cache-control": "max-age=60" } })), PRIVATE),
        (with_headers(json!({ "set": { "cache-control": PRIVATE } })), PRIVATE),
        (with_headers(json!({ "set": { "cdn-cache-control": "max-age=5", "x-accel-expires": "5" } })), PRIVATE),
        (with_headers(json!({ "set": { "surrogate-control": "content=\"ESI/1.0\"" } })), PRIVATE),
        (with_headers(json!({ "set": { "cache-control": "public, max-age=60" } })), PRIVATE),
        (with_headers(json!({ "default": { "cache-control": "S-MaxAge=0" } })), PRIVATE),
        (json!({ "auth": { "basic": [ANN] }, "cdn_cache": true }), PUBLIC),
        (json!({ "deny_clients": ["192.0.2.0/24"] }), PUBLIC),
        (json!({}), PUBLIC),
    ] {
        route["to"] = json!(url);
        node.route("app.test:http", &route.to_string()).await?;
        assert_cache_control(&get(&node, "app.test", "/", &[FROM_LAN, LOGIN]).await?, expected, &route.to_string());
    }

    run(&node, &format!("policy add limit --hosts app.test --except {LAN} --rate-limit 100/s")).await?;
    assert_cache_control(&get(&node, "app.test", "/", &[FROM_LAN]).await?, PUBLIC, "an exception from a limit");

    let except = format!("--except {LAN} --except app.test/logo");
    run(&node, &format!("policy add login --hosts app.test {except} --basic-auth {ANN}")).await?;
    assert_cache_control(&get(&node, "app.test", "/", &[LOGIN]).await?, PRIVATE, "a policy");
    assert_cache_control(&get(&node, "app.test", "/", &[FROM_LAN]).await?, PRIVATE, "an excepted network");
    assert_cache_control(&get(&node, "app.test", "/logo", &[FROM_LAN]).await?, PUBLIC, "an excepted path");

    let cached = json!({ "to": url, "allow_clients": [LAN], "cache": true });
    node.route("cached.test:http", &cached.to_string()).await?;
    count.store(0, Ordering::SeqCst);
    for case in ["a miss", "a hit"] {
        assert_cache_control(&get(&node, "cached.test", "/", &[FROM_LAN]).await?, PRIVATE, case);
    }
    assert_eq!(count.load(Ordering::SeqCst), 1);

    let headers = "--response-header Cache-Control:public,max-age=60 --response-header CDN-Cache-Control:max-age=60";
    run(&node, &format!("policy add cacheable --hosts cached.test {headers}")).await?;
    assert_cache_control(&get(&node, "cached.test", "/", &[FROM_LAN]).await?, PRIVATE, "a policy's headers");
    Ok(())
}

#[tokio::test]
async fn without_a_proxy_in_front_only_a_login_changes_the_headers() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node")).await?;
    let (upstream, _) = application().await?;
    let url = upstream.url();
    run(&node, &format!("route add http://lan.test {url} --allow-client 127.0.0.0/24 --allow-client {LAN}")).await?;
    run(&node, &format!("route add http://login.test {url} --basic-auth {ANN}")).await?;

    assert_cache_control(&get_from("127.0.0.2", node.http, "lan.test", &[]).await?, PUBLIC, "a visitor");
    assert_cache_control(
        &get_from("127.0.0.2", node.http, "lan.test", &[FROM_LAN]).await?,
        PUBLIC,
        "an unlisted cache",
    );
    assert_cache_control(&get(&node, "lan.test", "/", &[]).await?, PUBLIC, "a proxy that names no visitor");
    assert_cache_control(&get_from("127.0.0.2", node.http, "login.test", &[LOGIN]).await?, PRIVATE, "a login");
    Ok(())
}

#[tokio::test]
async fn the_headers_of_protected_files_cannot_make_them_public() -> Result<()> {
    let context = Context::new();
    let root = context.path("www");
    std::fs::create_dir(&root)?;
    std::fs::write(root.join("index.html"), "tax return")?;
    let root = root.display().to_string();
    let node = behind_a_proxy(Start::new(&context, "node").args(["--file-roots", &root])).await?;

    let headers =
        json!({ "cache-control": PUBLIC, "x-accel-expires": "600", "surrogate-control": "content=\"ESI/1.0\"" });
    let route = json!({ "to": format!("file:{root}"), "auth": { "basic": [ANN] }, "files": { "headers": headers } });
    node.route("app.test:http", &route.to_string()).await?;
    assert_cache_control(&get(&node, "app.test", "/", &[LOGIN]).await?, PRIVATE, "files.headers");
    Ok(())
}

#[tokio::test]
async fn cdn_cache_needs_a_confirmation_and_explain_gives_the_reason() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node")).await?;
    let explain = async || run(&node, "route explain http://app.test/").await;

    run(&node, &format!("route add http://app.test http://127.0.0.1:9 --allow-client {LAN}")).await?;
    let by_address = "is private if a proxy passes the visitor's address on: the rule has allow_clients";
    assert!(explain().await?.contains(by_address));
    run(&node, &format!("route set http://app.test auth.basic={ANN}")).await?;
    assert!(explain().await?.contains("is private: the request needs a login"));

    let file = context.path("routes.json");
    let route = json!({ "to": "127.0.0.1:9", "allow_clients": [LAN], "auth": { "basic": [ANN] }, "cdn_cache": true });
    std::fs::write(&file, json!({ "routes": { "http://app.test": route } }).to_string())?;
    let refused = cli::roo(Some(&node), &["apply", "--adopt", &file.to_string_lossy()]).await?;
    assert!(!refused.status.success() && cli::text(&refused).contains("(cdn_cache)"), "{}", cli::text(&refused));
    run(&node, &format!("apply --adopt --yes {}", file.display())).await?;
    assert!(explain().await?.contains("is not private: the route has cdn_cache"));

    let policy = node.api.call(Method::PUT, "/roo/v1/policies/cdn", r#"{"cdn_cache": true}"#).await?;
    assert!(policy.text().contains("a field of routes only"), "{policy:?}");
    Ok(())
}

//! The response cache of real nodes: purges, tokens, and what operators see.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use http::{HeaderValue, Method, Response, StatusCode};
use http_body_util::Full;
use serde_json::json;

use crate::support::api::{Answer, Api, request, send};
use crate::support::cli::{ok, roo, text};
use crate::support::cluster::{Cluster, Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// Its pages are the number of the request. `/old` has just expired, and fails after the first request for it.
async fn counting() -> Result<Upstream> {
    let counts = Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]);
    Upstream::serve(move |request| {
        let is_old = request.uri().path() == "/old";
        let number = counts[usize::from(is_old)].fetch_add(1, SeqCst);
        let mut response = Response::new(Full::new(Bytes::from(number.to_string())));
        response.headers_mut().insert("cache-tag", HeaderValue::from_static("page"));
        if is_old {
            response.headers_mut().insert("age", HeaderValue::from_static("3601"));
            *response.status_mut() = if number == 0 { StatusCode::OK } else { StatusCode::BAD_GATEWAY };
        }
        std::future::ready(response)
    })
    .await
}

fn cached(upstream: &Upstream) -> String {
    json!({"to": upstream.url(), "cache": {"ttl": "1h", "stale": "1h"}}).to_string()
}

async fn visit(node: &Node, host: &str, path: &str) -> Result<Answer> {
    send(node.http, request(Method::GET, host, path, "")).await
}

/// Waits until the node has the page in its cache, and returns it.
async fn fill(node: &Node, host: &str, path: &str) -> Result<String> {
    until("the page is cached", async || {
        let answer = visit(node, host, path).await?;
        ensure!(answer.header("cache-status") == "Roo; hit", "{} {}", answer.status, answer.header("cache-status"));
        Ok(answer.text())
    })
    .await
}

#[tokio::test]
async fn a_purge_reaches_all_nodes_and_names_the_one_that_is_away() -> Result<()> {
    let (context, upstream) = (Context::new(), counting().await?);
    let cluster = Cluster::start(&context, 3, &[]).await?;
    cluster.nodes[0].route("*:http", &cached(&upstream)).await?;
    let mut pages = Vec::new();
    for node in &cluster.nodes {
        pages.push([
            fill(node, "a.test", "/news/1").await?,
            fill(node, "a.test", "/").await?,
            fill(node, "b.test", "/").await?,
        ]);
    }
    let leader = cluster.leader().await?;
    let (near, away) = (&cluster.nodes[leader], (leader + 1) % 3);
    let printed = ok(near, &["cache", "purge", "a.test/news/", "--tag", "page"]).await?;
    for (node, [news, home, _]) in cluster.nodes.iter().zip(&pages) {
        ensure!(visit(node, "a.test", "/news/1").await?.text() != *news, "{printed}");
        ensure!(visit(node, "a.test", "/").await?.text() == *home);
    }
    let page = fill(near, "a.test", "/news/2").await?;
    ok(near, &["cache", "purge", "http://a.test/news/2#comments"]).await?;
    ensure!(visit(near, "a.test", "/news/2").await?.text() != page, "a URL with a fragment has purged nothing");
    let (home, news) = (fill(near, "a.test", "/").await?, fill(near, "a.test", "/news/2").await?);
    ok(near, &["cache", "purge", "a.test", "--exact"]).await?;
    ensure!(fill(near, "a.test", "/").await? != home && fill(near, "a.test", "/news/2").await? == news);
    pages[away][1] = fill(&cluster.nodes[away], "a.test", "/").await?;

    cluster.nodes[away].process.signal("STOP").await?;
    let purged = roo(Some(near), &["cache", "purge", "a.test"]).await;
    cluster.nodes[away].process.signal("CONT").await?;
    let printed = text(&purged?);
    ensure!(printed.contains("on 2 of 3 nodes") && printed.contains("applies it when it returns"), "{printed}");
    ensure!(printed.contains(&format!("({})", cluster.nodes[away].raft)), "{printed}");
    until("the node has applied the purge", async || {
        ensure!(visit(&cluster.nodes[away], "a.test", "/").await?.text() != pages[away][1]);
        Ok(())
    })
    .await?;
    ensure!(visit(&cluster.nodes[away], "b.test", "/").await?.text() == pages[away][2]);
    Ok(())
}

#[tokio::test]
async fn a_scoped_token_purges_only_its_own_routes() -> Result<()> {
    let (context, upstream) = (Context::new(), counting().await?);
    let node = Start::new(&context, "node").secret()?.spawn().await?;
    node.ready().await?;
    for rule in ["shop.test:http", "shop.test:http/own/", "bank.test:http"] {
        node.route(rule, &cached(&upstream)).await?;
    }
    let token = ok(&node, &["token", "add", "shop", "--write", "com.roo.host:shop.test:http/own/"]).await?;
    let scoped = Api { token: Some(token.trim().to_owned()), ..node.api.clone() };
    let (bank, home) = (fill(&node, "bank.test", "/").await?, fill(&node, "shop.test", "/").await?);
    let own = fill(&node, "shop.test", "/own/1").await?;
    for (purge, status) in [
        (json!({"host": "bank.test"}), 403),
        (json!({"host": "none.test"}), 404),
        (json!({"host": "shop.test:80"}), 400),
        (json!({"host": "shop.test", "prefix": "/own/*"}), 400),
        (json!({"host": "shop.test"}), 200),
        (json!({"host": "*"}), 200),
    ] {
        let answer = scoped.call(Method::POST, "/roo/v1/cache/purge", purge.to_string()).await?;
        ensure!(answer.status == status, "{purge}: {}", answer.text());
    }
    ensure!(fill(&node, "shop.test", "/own/1").await? != own);
    ensure!(fill(&node, "bank.test", "/").await? == bank && fill(&node, "shop.test", "/").await? == home);
    Ok(())
}

#[tokio::test]
async fn the_log_the_tail_and_the_metrics_show_a_failure_behind_a_stale_page() -> Result<()> {
    let (context, upstream) = (Context::new(), counting().await?);
    let log = context.path("access.log");
    let node = Start::new(&context, "node").environment("ROO_ACCESS_LOG", &log).spawn().await?;
    node.ready().await?;
    ok(&node, &["policy", "add", "cached", "--cache-ttl", "1h", "--cache-stale", "1h"]).await?;
    node.route("shop.test:http", &json!({"to": upstream.url(), "policies": ["cached"]}).to_string()).await?;
    fill(&node, "shop.test", "/").await?;
    for _ in 0..2 {
        ensure!(visit(&node, "shop.test", "/old").await?.text() == "0");
    }
    until("the failure is reported", async || {
        let (log, metrics) = (std::fs::read_to_string(&log)?, node.api.get("/metrics").await?.text());
        let line = log.lines().find(|line| line.contains(r#""cache":"stale","cache_reason":"upstream-failed""#));
        ensure!(line.is_some_and(|line| line.contains(r#""error":"upstream-status""#)), "{log}");
        ensure!(
            metrics.contains(
                r#"roo_cache_requests_total{route="shop.test:http",result="stale",reason="upstream-failed"} 1"#
            )
        );
        ensure!(metrics.contains(r#"roo_cache_hidden_failures_total{route="shop.test:http"} 1"#));
        ensure!(metrics.contains("\nroo_cache_bytes "), "{metrics}");
        Ok(())
    })
    .await?;
    let failures = node.api.get("/roo/v1/requests").await?.text();
    ensure!(failures.contains("upstream-failed"), "{failures}");
    let usage = node.api.get("/roo/v1/cache").await?.json()?;
    ensure!(usage["routes"] == json!([{"route": "shop.test:http", "hits": 2, "requests": 4}]), "{usage}");
    Ok(())
}

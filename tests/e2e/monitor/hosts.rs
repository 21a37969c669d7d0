//! A host as one unit: its row, the descriptions of its rules, and its removal.

use serde_json::{Value, json};

use super::{route, scoped, shows, start, visit};
use crate::support::cli;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::{Result, ensure};

/// A node with four rules of `shop.test`, one of them protected, and one rule of `blog.test`.
async fn shop_and_blog(context: &Context, upstream: &Upstream) -> Result<Node> {
    let node = start(Start::new(context, "node").secret()?).await?;
    let to = upstream.url();
    for (rule, document) in [
        ("shop.test:http", json!({ "to": to })),
        ("shop.test:http/;01", json!({ "match": { "exact": "/xmlrpc.php" }, "respond": { "status": 403 } })),
        ("shop.test:http/admin/", json!({ "to": to, "allow_clients": ["127.0.0.0/8"] })),
        ("shop.test:http/api/", json!({ "to": to })),
        ("blog.test:http", json!({ "to": to })),
    ] {
        route(std::slice::from_ref(&node), rule, &document.to_string()).await?;
    }
    Ok(node)
}

fn summaries(hosts: &Value) -> Value {
    let summary = |it: &Value| json!([it["host"], it["routes"], it["traffic"]["requests"], it["status"]["state"]]);
    hosts.as_array().into_iter().flatten().map(summary).collect()
}

#[tokio::test]
async fn a_host_has_its_total_traffic_and_its_worst_status() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::saying("hello").await?;
    let node = shop_and_blog(&context, &upstream).await?;
    for (host, path) in [("shop.test", "/"), ("shop.test", "/xmlrpc.php"), ("shop.test", "/api/"), ("blog.test", "/")] {
        visit(&node, host, path).await?;
    }

    let expected = json!([["shop.test", 4, 3, "up"], ["blog.test", 1, 1, "up"]]);
    let hosts = shows(&node.api, "/roo/v1/route-hosts?order=requests", |hosts| summaries(hosts) == expected).await?;
    assert_eq!(hosts[0]["main"]["rule"], "shop.test:http");

    cli::ok(&node, &["route", "pause", "shop.test:http/admin"]).await?;
    let paused = node.api.get("/roo/v1/route-hosts?status=paused").await?.json()?;
    assert_eq!(summaries(&paused), json!([["shop.test", 4, 3, "paused"]]));
    assert_eq!(paused[0]["status_rule"], "shop.test:http/admin/");

    let team = scoped(&node, "com.roo.host:shop.test:http/a").await?;
    assert_eq!(summaries(&team.get("/roo/v1/route-hosts").await?.json()?), json!([["shop.test", 2, 1, "paused"]]));
    Ok(())
}

#[tokio::test]
async fn the_list_says_what_each_rule_matches_and_does() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::saying("hello").await?;
    let node = shop_and_blog(&context, &upstream).await?;

    let list = cli::ok(&node, &["route", "ls"]).await?;
    let row = list.lines().find(|line| line.contains(";01")).unwrap_or_default();
    ensure!(list.lines().count() == 6 && row.contains("respond 403") && row.contains("= /xmlrpc.php"), "{list}");
    assert_eq!(node.api.get("/roo/v1/routes?host=shop.test").await?.header("x-roo-total"), "4");
    Ok(())
}

#[tokio::test]
async fn a_removal_names_what_remains_and_all_removes_it_in_one_write() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::saying("hello").await?;
    let node = shop_and_blog(&context, &upstream).await?;

    let removed = cli::text(&cli::roo(Some(&node), &["route", "rm", "http://shop.test"]).await?);
    ensure!(["3 other routes", "shop.test:http/;01", "--all"].iter().all(|part| removed.contains(part)), "{removed}");

    // Neither a missing confirmation nor a missing right removes a part.
    let unconfirmed = cli::roo(Some(&node), &["route", "rm", "shop.test", "--all"]).await?;
    ensure!(cli::text(&unconfirmed).contains("add --yes"), "{}", cli::text(&unconfirmed));
    let add = ["token", "add", "api", "--read", "com.roo.host:", "--write", "com.roo.host:shop.test:http/api/"];
    let token = cli::ok(&node, &add).await?;
    let refused =
        cli::roo(Some(&node), &["route", "rm", "shop.test", "--all", "--yes", "--token", token.trim()]).await?;
    ensure!(!refused.status.success(), "{}", cli::text(&refused));
    assert_eq!(node.api.get("/roo/v1/routes").await?.header("x-roo-total"), "4");

    let result: Value = cli::ok(&node, &["route", "rm", "shop.test", "--all", "--yes", "--json"]).await?.parse()?;
    assert_eq!(result["results"].as_array().map(Vec::len), Some(3));
    assert_eq!(node.api.get("/roo/v1/routes").await?.header("x-roo-total"), "1");
    Ok(())
}

#[tokio::test]
async fn the_removal_of_a_missing_https_route_names_the_http_route() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::saying("hello").await?;
    let node = shop_and_blog(&context, &upstream).await?;

    let printed = cli::text(&cli::roo(Some(&node), &["route", "rm", "blog.test"]).await?);
    for part in ["there is no route blog.test:https", "blog.test has 1 route:", "blog.test:http\n"] {
        ensure!(printed.contains(part), "{printed}");
    }
    Ok(())
}

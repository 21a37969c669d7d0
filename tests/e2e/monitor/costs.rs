//! How many rules the status views visit. The node's debug log has the counts.

use serde_json::{Value, json};

use super::{findings, route, shows, start, visit};
use crate::support::cli;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const ROUTES: usize = 300;
const FACTS: &str = "collecting the facts of rules";
const FINDINGS: &str = "computing the findings of the route table";
const SEARCH: &str = "searching all rules for problems";

/// A node with many healthy routes.
async fn node_with_routes(context: &Context, upstream: &Upstream) -> Result<Node> {
    let node = start(Start::new(context, "node").environment("ROO_LOG", "info,roo=debug,roo_proxy=debug")).await?;
    let put =
        |number| json!({ "op": "put", "key": format!("com.roo.host:r{number}.test:http"), "text": upstream.url() });
    let puts: Vec<Value> = (0..ROUTES).map(put).collect();

    let written = node.api.call(http::Method::POST, "/roo/v1/txn", json!({ "success": puts }).to_string()).await?;
    ensure!(written.status == 200, "{}", written.text());
    Ok(node)
}

/// The number of rules in each log line with this message.
fn counts(node: &Node, message: &str) -> Vec<u64> {
    let log = node.process.output();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter(|line| line["message"] == message).filter_map(|line| line["rules"].as_u64()).collect()
}

/// Requests a page of `size` routes, and waits for its log line. All earlier lines are then in the log too.
async fn flush_log(node: &Node, size: u64) -> Result<()> {
    node.api.get(&format!("/roo/v1/routes?traffic=1&limit={size}")).await?;
    until("the page is logged", async || {
        ensure!(counts(node, FACTS).contains(&size), "{:?}", counts(node, FACTS));
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_view_of_some_routes_computes_only_those() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::saying("hello").await?;
    let node = node_with_routes(&context, &upstream).await?;

    for path in [
        "instances/r7.test:http",
        "routes?traffic=1&sort=requests&limit=8",
        "routes?traffic=1&order=rule&limit=8&offset=100",
        "route-hosts?limit=8",
    ] {
        ensure!(node.api.get(&format!("/roo/v1/{path}")).await?.status == 200, "{path}");
    }
    for line in ["route show r7.test:http", "route ls r77.test", "route wait r7.test", "status"] {
        cli::ok(&node, &Vec::from_iter(line.split(' '))).await?;
    }

    flush_log(&node, 9).await?;
    let counts = counts(&node, FACTS);
    ensure!(counts.contains(&1) && counts.contains(&8) && counts.iter().all(|count| *count <= 9), "{counts:?}");
    Ok(())
}

#[tokio::test]
async fn polls_for_problems_leave_out_healthy_routes_and_still_find_a_new_failure() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::saying("hello").await?;
    let node = node_with_routes(&context, &upstream).await?;
    let application = Upstream::saying("hello").await?;
    route(std::slice::from_ref(&node), "shop.test:http", &application.url()).await?;
    ensure!(visit(&node, "shop.test", "/").await? == 200);

    node.api.get("/roo/v1/attention").await?;
    flush_log(&node, 2).await?;
    let walks = || [FINDINGS, SEARCH].map(|message| counts(&node, message).len());
    let before = walks();
    ensure!(before.iter().all(|count| *count > 0), "{before:?}");

    for _ in 0..5 {
        node.api.get("/roo/v1/attention").await?;
    }
    flush_log(&node, 3).await?;
    assert_eq!(walks(), before);

    drop(application);
    until("the application is gone", async || {
        ensure!(visit(&node, "shop.test", "/").await? >= 500);
        Ok(())
    })
    .await?;
    shows(&node.api, "/roo/v1/attention", |all| findings(all).iter().any(|it| it.ends_with(" shop.test:http"))).await?;

    flush_log(&node, 4).await?;
    assert_eq!(walks()[0], before[0]);
    ensure!(counts(&node, FACTS).iter().all(|count| *count <= 4), "{:?}", counts(&node, FACTS));
    Ok(())
}

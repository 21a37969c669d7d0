//! The figures behind the dashboard's charts and lists.

use std::time::Duration;

use http::{Method, Request, Response};
use http_body_util::Full;
use serde_json::{Value, json};

use super::{findings, id, route, scoped, shows, start, visit};
use crate::support::api::{request, send};
use crate::support::cluster::{Cluster, Start};
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::upstream::Upstream;
use crate::support::{Result, cli, ensure};

const HISTORY: &str = "/roo/v1/traffic-history";
const SLOW: Duration = Duration::from_millis(300);

/// Responds with the status in the path, and to `/slow` after a delay.
async fn upstream() -> Result<Upstream> {
    Upstream::serve(|request: Request<_>| async move {
        if request.uri().path() == "/slow" {
            tokio::time::sleep(SLOW).await;
        }
        let status = request.uri().path()[1..].parse().unwrap_or(200);
        Response::builder().status::<u16>(status).body(Full::default()).expect("a response")
    })
    .await
}

fn counts(totals: &Value) -> [u64; 3] {
    ["requests", "client_errors", "errors"].map(|name| totals[name].as_u64().unwrap_or(u64::MAX))
}

fn sum(column: &Value) -> u64 {
    column.as_array().into_iter().flatten().filter_map(Value::as_u64).sum()
}

#[tokio::test]
async fn traffic_is_summed_over_all_nodes_within_a_tokens_scope_and_without_a_quorum() -> Result<()> {
    let (context, upstream) = (Context::new(), upstream().await?);
    let mut cluster = Cluster::start(&context, 3, &[]).await?;
    for rule in ["shop.test:http", "blog.test:http", "idle.test:http"] {
        route(&cluster.nodes, rule, &upstream.url()).await?;
    }
    for node in &cluster.nodes {
        for (host, path, status) in [
            ("shop.test", "/200", 200),
            ("shop.test", "/403", 403),
            ("shop.test", "/500", 500),
            ("shop.test", "/slow", 200),
            ("blog.test", "/200", 200),
            ("unrouted.test", "/", 404),
        ] {
            assert_eq!(visit(node, host, path).await?, status);
        }
    }
    let api = cluster.nodes[0].api.clone();
    let all = shows(&api, "/roo/v1/traffic", |all| counts(&all["hour"]) == [18, 6, 3]).await?;
    assert_eq!(all["nodes"], json!({ "answered": 3, "missing": [] }));
    assert_eq!((&all["step"], all["series"]["p99_ms"].as_array().map(Vec::len)), (&json!(10), Some(360)));
    assert_eq!(["requests", "client_errors", "errors"].map(|name| sum(&all["series"][name])), [18, 6, 3]);
    ensure!(all["recent"] == all["hour"] && all["series"]["p50_ms"][0].is_null(), "{all}");

    let shop = shows(&api, "/roo/v1/traffic/shop.test:http", |shop| counts(&shop["hour"]) == [12, 3, 3]).await?;
    ensure!(shop["step"] == 60 && shop["hour"]["p90_ms"].as_f64() > Some(250.0), "a quarter is slow: {shop}");
    let page = api.get("/roo/v1/routes?traffic=1").await?.json()?;
    let row = |row: &Value| {
        json!([row["rule"], sum(&row["traffic"]["spark"]), row["traffic"]["errors"], row["health"]["state"]])
    };
    let expected =
        json!([["blog.test:http", 3, 0, "up"], ["idle.test:http", 0, 0, "unknown"], ["shop.test:http", 12, 3, "up"]]);
    assert_eq!(page.as_array().into_iter().flatten().map(row).collect::<Value>(), expected);
    for (query, rules) in
        [("requests", json!(["shop.test:http", "blog.test:http"])), ("errors&search=shop", json!(["shop.test:http"]))]
    {
        let top = api.get(&format!("/roo/v1/routes?limit=2&sort={query}")).await?;
        assert_eq!(
            top.json()?.as_array().into_iter().flatten().map(|row| row["rule"].clone()).collect::<Value>(),
            rules
        );
        assert_eq!(top.header("x-roo-cursor"), "");
    }
    for (path, status) in [
        ("traffic/none.test:http", 404),
        ("instances/none.test", 404),
        ("routes?traffic=1&limit=201", 400),
        ("routes?sort=name", 400),
        ("routes?sort=errors&cursor=a", 400),
    ] {
        assert_eq!(api.get(&format!("/roo/v1/{path}")).await?.status, status, "{path}");
    }

    let blogger = scoped(&cluster.nodes[0], "com.roo.host:blog.").await?;
    assert_eq!(counts(&blogger.get("/roo/v1/traffic").await?.json()?["hour"]), [3, 0, 0]);
    ensure!(!blogger.get("/roo/v1/routes?traffic=1").await?.text().contains("shop.test"));
    for path in ["traffic/shop.test:http", "instances/shop.test:http", "doctor"] {
        assert_eq!(blogger.get(&format!("/roo/v1/{path}")).await?.status, 403, "{path}");
    }

    shows(&api, HISTORY, |all| counts(&all["total"]) == [18, 6, 3]).await?;
    let own = blogger.get(HISTORY).await?;
    ensure!(counts(&own.json()?["total"]) == [3, 0, 0] && !own.text().contains("shop.test"), "{own:?}");
    for query in ["rule=shop.test", "rule=shop.test:http&exact=1"] {
        assert_eq!(blogger.get(&format!("{HISTORY}?{query}")).await?.status, 403, "{query}");
    }

    let mut gone = Vec::new();
    for node in &mut cluster.nodes[1..] {
        gone.push(json!({ "id": id(node).await?, "address": node.raft }));
        node.process.kill().await?;
    }
    gone.sort_by_key(|node| node["id"].to_string());
    shows(&api, "/roo/v1/status", |status| status["state"] == "no-leader").await?;
    let rest = shows(&api, "/roo/v1/traffic", |rest| counts(&rest["hour"]) == [6, 2, 1]).await?;
    assert_eq!(rest["nodes"], json!({ "answered": 1, "missing": gone }));
    assert_eq!(api.get("/roo/v1/routes?traffic=1").await?.header("x-roo-missing-nodes"), "2");
    shows(&api, HISTORY, |rest| counts(&rest["total"]) == [6, 2, 1] && sum(&rest["series"]["missing_nodes"]) > 0)
        .await?;
    Ok(())
}

#[tokio::test]
async fn the_history_survives_a_restart_and_damage_costs_nothing_else() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let plan = Start::new(&context, "node");
    let mut node = start(plan.clone()).await?;
    for rule in ["shop.test:http", "shop.test:http/api/"] {
        route(std::slice::from_ref(&node), rule, &upstream.url()).await?;
    }
    route(std::slice::from_ref(&node), "down.test:http", &format!("http://{}", free_address()?)).await?;
    ensure!(visit(&node, "down.test", "/").await? >= 500);
    shows(&node.api, "/roo/v1/attention", |found| found.to_string().contains("down.test")).await?;
    let down = cli::ok(&node, &["traffic", "down.test"]).await?;
    ensure!(down.lines().any(|line| line.contains(" ongoing ") && line.contains("no healthy instance")), "{down}");
    node.api.call(Method::DELETE, "/roo/v1/kv/com.roo.host:down.test:http", "").await?;
    let sent = send(node.http, request(Method::POST, "shop.test", "/", "1234567")).await?.body.len();
    assert_eq!(visit(&node, "shop.test", "/api/").await?, 200);
    node.stop().await?;

    let mut node = start(plan.clone()).await?;
    for (since, step) in [("24h", 600), ("7d", 3600), ("30d", 14_400)] {
        let shop: Value = cli::ok(&node, &["traffic", "shop.test", "--since", since, "--json"]).await?.parse()?;
        let found = json!([shop["step"], shop["total"]["requests"], shop["series"]["seconds"][0], shop["problems"]]);
        assert_eq!(found, json!([step, 2, 0, []]));
    }
    let root = &node.api.get(&format!("{HISTORY}?rule=shop.test:http&exact=1")).await?.json()?["total"];
    assert_eq!(json!([root["requests"], root["received_bytes"], root["sent_bytes"]]), json!([1, 7, sent]));
    ensure!(root["p99_ms"].is_f64(), "{root}");
    let removed = cli::ok(&node, &["traffic", "down.test"]).await?.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(removed.contains("down.test:http 1 0 1") && removed.contains("no healthy instance"), "{removed}");
    ensure!(!removed.contains("ongoing"), "{removed}");
    for (query, status) in [("since=31d", 400), ("since=today", 400), ("exact=1", 400), ("rule=typo.test", 404)] {
        assert_eq!(node.api.get(&format!("{HISTORY}?{query}")).await?.status, status, "{query}");
    }
    node.stop().await?;

    for file in std::fs::read_dir(context.path("node/traffic"))? {
        std::fs::write(file?.path(), "damaged")?;
    }
    let node = start(plan).await?;
    assert_eq!(visit(&node, "shop.test", "/").await?, 200);
    shows(&node.api, HISTORY, |all| counts(&all["total"]) == [1, 0, 0]).await?;
    Ok(())
}

#[tokio::test]
async fn an_instance_that_one_node_has_ejected_is_shown_on_the_other() -> Result<()> {
    let (context, upstream, closed) = (Context::new(), upstream().await?, free_address()?);
    let cluster = Cluster::start(&context, 2, &[]).await?;
    let document = json!({ "to": [upstream.url(), format!("http://{closed}")] });
    route(&cluster.nodes, "shop.test:http", &document.to_string()).await?;
    for _ in 0..12 {
        assert_eq!(visit(&cluster.nodes[1], "shop.test", "/").await?, 200);
    }
    let api = &cluster.nodes[0].api;
    let health = shows(api, "/roo/v1/instances/shop.test:http", |health| health["state"] == "degraded").await?;
    let mut instances = health["instances"].as_array().into_iter().flatten();
    let ejected = instances.find(|instance| instance["address"] == closed.to_string()).cloned().unwrap_or_default();
    assert_eq!(
        json!([health["healthy"], health["total"], ejected["state"], ejected["cause"], ejected["down_on"]]),
        json!([1, 2, "ejected", "upstream-refused", [id(&cluster.nodes[1]).await?]])
    );
    assert_eq!(findings(&api.get("/roo/v1/attention").await?.json()?), ["warning instances shop.test:http"]);
    Ok(())
}

#[tokio::test]
async fn the_dashboards_own_requests_are_not_counted() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node").secret()?.args(["--dashboard-host", "dash.localhost"])).await?;
    assert_eq!(node.https_client().await?.get(node.https, "dash.localhost", "/").await?.status, 200);
    // One worker records both requests, in this order.
    assert_eq!(visit(&node, "unrouted.test", "/").await?, 404);
    let all = shows(&node.api, "/roo/v1/traffic", |all| all["hour"]["client_errors"] == 1).await?;
    assert_eq!(counts(&all["hour"]), [1, 1, 0]);
    Ok(())
}

#[tokio::test]
async fn certificates_are_searched_and_paged() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    for host in ["c.shop.test", "a.shop.test", "blog.test", "b.shop.test"] {
        node.route(&format!("{host}:https"), "http://127.0.0.1:9").await?;
    }
    shows(&node.api, "/roo/v1/certs?state=ready", |ready| ready.as_array().map(Vec::len) == Some(4)).await?;
    for (query, names, total, cursor) in [
        ("search=SHOP&limit=2", &["a.shop.test", "b.shop.test"][..], "3", "b.shop.test"),
        ("search=shop&limit=2&cursor=b.shop.test", &["c.shop.test"], "3", ""),
        ("state=failed", &[], "0", ""),
    ] {
        let page = node.api.get(&format!("/roo/v1/certs?{query}")).await?;
        let found: Value = page.json()?.as_array().into_iter().flatten().map(|row| row["name"].clone()).collect();
        assert_eq!((found, page.header("x-roo-total"), page.header("x-roo-cursor")), (json!(names), total, cursor));
    }
    let refused = node.api.get("/roo/v1/certs?state=good").await?;
    ensure!(refused.status == 400 && refused.text().contains("ready, waiting"), "{refused:?}");
    Ok(())
}

//! A route keeps the protection of the route whose requests it takes, and every report says so.

use http::Method;
use serde_json::json;

use super::{ANN, LAN, LOGIN, behind_a_proxy, get, run};
use crate::support::api::{request, send};
use crate::support::cluster::{Cluster, Start};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

#[tokio::test]
async fn a_new_path_keeps_the_password_and_the_lists_of_each_request() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node")).await?;
    let upstream = super::caches::application().await?.0;
    let url = upstream.url();
    run(&node, &format!("route add http://app.test {url} --basic-auth {ANN}")).await?;

    let written = run(&node, &format!("route add http://app.test/api {url}")).await?;
    assert_eq!(get(&node, "app.test", "/api/users", &[]).await?.status, 401);
    assert_eq!(get(&node, "app.test", "/api/users", &[LOGIN]).await?.status, 200);
    for (printed, expected) in [
        (written, "keeps the protection of app.test:http (auth)"),
        (run(&node, "route explain http://app.test/api/users").await?, "keeps the protection of app.test:http (auth)"),
        (run(&node, "route show http://app.test/api").await?, "auth from app.test:http"),
        (run(&node, "route ls").await?, "from:app.test:http"),
    ] {
        ensure!(printed.contains(expected), "{printed}");
    }
    assert_eq!(node.api.status().await?["route_warnings"], json!([]));

    let public = json!({ "routes": { "http://app.test/api": { "to": url, "auth": "none" } }, "adopt": true });
    let answer = node.api.call_with(Method::POST, "/roo/v1/apply", &[], public.to_string()).await?;
    ensure!(answer.text().contains("protection-lost"), "{}", answer.text());

    let posts = json!({ "to": url, "match": { "methods": "POST" }, "allow_clients": [LAN] }).to_string();
    let answer = node.api.call(Method::PUT, "/roo/v1/kv/com.roo.host:app.test:http/;posts", posts).await?;
    ensure!(answer.status == 200, "{}", answer.text());
    assert_eq!(get(&node, "app.test", "/api/users", &[LOGIN]).await?.status, 200);
    assert_eq!(send(node.http, request(Method::POST, "app.test", "/api/users", "")).await?.status, 403);

    run(&node, &format!("route add http://app.test/new {url} --no-auth")).await?;
    assert_eq!(get(&node, "app.test", "/new", &[]).await?.status, 200);
    Ok(())
}

#[tokio::test]
async fn an_opt_out_needs_a_confirmation_also_by_a_policy_and_below_a_closed_route() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node")).await?;
    let upstream = super::caches::application().await?.0;
    let url = upstream.url();
    run(&node, "policy add speed --compress").await?;
    run(&node, &format!("route add http://app.test {url} --basic-auth {ANN}")).await?;
    run(&node, &format!("route add http://app.test/api {url} --policy speed")).await?;

    let is_refused = async |method: Method, path: &str, body: serde_json::Value| -> Result<()> {
        let answer = node.api.call_with(method, path, &[], body.to_string()).await?;
        ensure!(answer.text().contains("protection-lost"), "{path}: {}", answer.text());
        Ok(())
    };
    let public = json!({ "auth": "none" });
    is_refused(Method::PUT, "/roo/v1/policies/speed", public.clone()).await?;
    is_refused(Method::POST, "/roo/v1/apply", json!({ "policies": { "speed": public }, "adopt": true })).await?;
    assert_eq!(get(&node, "app.test", "/api/users", &[]).await?.status, 401);

    run(&node, &format!("route add http://app.test {url} --basic-auth {ANN} --policy missing --yes")).await?;
    is_refused(Method::PUT, "/roo/v1/kv/com.roo.host:app.test:http/api/", json!({ "to": url, "auth": "none" })).await?;
    assert_eq!(get(&node, "app.test", "/api/users", &[]).await?.status, 503);
    Ok(())
}

#[tokio::test]
async fn the_end_of_a_lease_opens_no_route_that_inherits() -> Result<()> {
    let context = Context::new();
    let cluster = Cluster::start(&context, 3, &[]).await?;
    let node = &cluster.nodes[0];
    let upstream = super::caches::application().await?.0;
    let url = upstream.url();

    let lease = node.api.call(Method::POST, "/roo/v1/leases", r#"{"ttl": "10m"}"#).await?.json()?;
    let lease = lease["id"].as_str().unwrap_or_default();
    let protected = json!({ "to": url, "auth": { "basic": ANN } }).to_string();
    for host in ["app.test", "removed.test", "alone.test"] {
        let path = format!("/roo/v1/kv/com.roo.host:{host}:http?lease={lease}");
        assert_eq!(node.api.call(Method::PUT, &path, protected.clone()).await?.status, 200);
    }
    for host in ["app.test", "removed.test"] {
        run(node, &format!("route add http://{host}/api {url}")).await?;
    }

    let all_answer = async |host: &str, path: &str, status: u16| {
        until(&format!("{host}{path} answers {status}"), async || {
            for node in &cluster.nodes {
                let answer = get(node, host, path, &[]).await?;
                ensure!(answer.status == status, "{}", answer.status);
            }
            Ok(())
        })
        .await
    };
    run(node, "route rm http://removed.test --yes").await?;
    all_answer("removed.test", "/api/users", 200).await?;

    assert_eq!(node.api.call(Method::DELETE, &format!("/roo/v1/leases/{lease}"), "").await?.status, 200);
    all_answer("alone.test", "/", 404).await?;
    for node in &cluster.nodes {
        assert_eq!(get(node, "app.test", "/api/users", &[]).await?.status, 401);
        assert_eq!(get(node, "app.test", "/api/users", &[LOGIN]).await?.status, 200);
        assert_eq!(get(node, "app.test", "/", &[LOGIN]).await?.status, 503);
    }

    until("the kept route is stored", async || {
        let routes = run(node, "route ls").await?;
        ensure!(routes.contains("kept:lease") && !routes.contains("alone.test"), "{routes}");
        Ok(())
    })
    .await?;
    run(node, "route rm http://app.test --yes").await?;
    all_answer("app.test", "/api/users", 200).await
}

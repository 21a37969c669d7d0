//! What `roo doctor` says about routes that are more open or more closed than their own settings, and its remedies.

use anyhow::Context as _;
use serde_json::json;

use super::{ANN, get};
use crate::support::cli;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

async fn doctor(node: &Node) -> Result<String> {
    Ok(cli::text(&cli::roo(Some(node), &["doctor", "--skip", "dns,instances"]).await?))
}

async fn statuses(node: &Node, host: &str, expected: &[(&str, u16)]) -> Result<()> {
    until("the routes are served", async || {
        for (path, status) in expected {
            let answer = get(node, host, path, &[]).await?;
            ensure!(answer.status == *status, "{host}{path}: {}", answer.status);
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn doctor_names_the_routes_that_a_public_main_route_opens() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    let upstream = Upstream::saying("page").await?;
    let to = upstream.url();
    let routes = json!({ "routes": {
        "*.shop.test:http": { "to": to, "auth": { "basic": [ANN] } },
        // Each of these says by itself whether it is public, or inherits as usual.
        "docs.shop.test:http": { "to": to, "auth": "none" },
        "docs.shop.test:http;canary": { "to": to, "weight": 5 },
        "docs.shop.test:http/api": { "to": to, "auth": "none" },
        "docs.shop.test:http/edit": { "to": to, "auth": { "basic": [ANN] } },
        "docs.shop.test:http/old": { "redirect": "https://docs.shop.test/" },
        "wiki.shop.test:http": { "to": to },
        "wiki.shop.test:http/api": { "to": to },
    } });
    let file = context.path("routes.json");
    std::fs::write(&file, routes.to_string())?;
    cli::ok(&node, &["apply", &file.display().to_string(), "--yes"]).await?;
    cli::ok(&node, &["route", "add", "http://www.shop.test", &to, "--no-auth", "--yes"]).await?;
    cli::ok(&node, &["route", "add", "http://www.shop.test/admin", &to, "--yes"]).await?;
    statuses(&node, "www.shop.test", &[("/", 200), ("/admin", 200)]).await?;

    let report = doctor(&node).await?;
    ensure!(report.matches("route-public:").count() == 1, "{report}");
    ensure!(report.contains("protection of *.shop.test from www.shop.test:http/admin"), "{report}");

    let remedy = report.split('`').find(|part| part.starts_with("roo route set")).context("no remedy")?;
    for command in remedy.split(" && ") {
        cli::ok(&node, &Vec::from_iter(command.split(' ').skip(1))).await?;
    }
    statuses(&node, "www.shop.test", &[("/", 200), ("/admin", 401)]).await?;
    let report = doctor(&node).await?;
    ensure!(!report.contains("route-public:"), "{report}");
    Ok(())
}

#[tokio::test]
async fn the_remedy_names_the_file_or_the_policy_that_makes_a_main_route_public() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    let to = "127.0.0.1:1";
    let password = json!({ "basic": [ANN] });
    let routes = json!({ "policies": { "public": { "auth": "none" } }, "routes": {
        "*.shop.test:http": { "to": to, "auth": password },
        "file.shop.test:http": { "to": to, "auth": "none" },
        "file.shop.test:http/admin": { "to": to },
        "policy.shop.test:http": { "to": to, "policies": ["public"] },
        "policy.shop.test:http/admin": { "to": to },
        // HTTP redirects to the protected HTTPS route, so nothing is open.
        "secure.shop.test:http": { "to": to, "auth": "none" },
        "secure.shop.test:http/admin": { "to": to },
        "secure.shop.test:https/admin": { "to": to, "auth": password },
    } });
    let file = context.path("routes.json");
    std::fs::write(&file, routes.to_string())?;
    cli::ok(&node, &["apply", &file.display().to_string(), "--yes"]).await?;
    statuses(&node, "secure.shop.test", &[("/admin", 308)]).await?;

    let report = doctor(&node).await?;
    ensure!(report.matches("route-public:").count() == 2, "{report}");
    ensure!(report.contains("in its file") && report.contains("in place of its policy"), "{report}");
    Ok(())
}

#[tokio::test]
async fn doctor_names_an_untrusted_proxy_once_a_list_has_refused_it() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    node.route("lan.test:http", r#"{"respond": "ok", "allow_clients": ["127.0.0.0/8"]}"#).await?;
    statuses(&node, "lan.test", &[("/", 200)]).await?;
    ensure!(!doctor(&node).await?.contains("ingress-proxy"));

    assert_eq!(get(&node, "lan.test", "/", &[("via", "1.1 proxy")]).await?.status, 403);
    let report = doctor(&node).await?;
    ensure!(report.contains("ingress-proxy:127.0.0.1") && report.contains("trusted-proxies"), "{report}");

    cli::ok(&node, &["config", "set", "trusted-proxies=127.0.0.1"]).await?;
    let headers = [("via", "1.1 proxy"), ("x-forwarded-for", "127.0.0.9")];
    assert_eq!(get(&node, "lan.test", "/", &headers).await?.status, 200);
    let report = doctor(&node).await?;
    ensure!(!report.contains("ingress-proxy"), "{report}");
    Ok(())
}

//! Tokens from `roo token add --host`.

use http::Method;
use serde_json::json;

use super::{add_token, start};
use crate::support::api::Api;
use crate::support::cli::{ok, roo, text};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

async fn host_token(node: &Node) -> Result<Api> {
    let request = json!({ "name": "ci", "hosts": ["Shop.Example", "*.preview.example"], "sites": ["docs"] });
    add_token(node, request).await
}

#[tokio::test]
async fn a_token_writes_and_lists_the_routes_of_its_hosts() -> Result<()> {
    let context = Context::new();
    let node = start(&Start::new(&context, "node").secret()?).await?;
    let upstream = Upstream::saying("here").await?;
    let ci = host_token(&node).await?;
    node.route("bank.example:http", &upstream.url()).await?;

    for rule in ["shop.example:http/api/", "pr-1.preview.example:http", "*.preview.example:http"] {
        ci.put(&format!("com.roo.host:{rule}"), upstream.url()).await?;
    }
    for path in ["/roo/v1/routes", "/roo/v1/route-hosts", "/roo/v1/kvs/com.roo.", "/roo/v1/export"] {
        let listed = ci.get(path).await?.text();
        ensure!(listed.contains("pr-1.preview.example") && !listed.contains("bank.example"), "{path}: {listed}");
    }
    until("the preview is ready", async || {
        let readiness = ci.get("/roo/v1/readiness/pr-1.preview.example").await?.json()?;
        ensure!(readiness["state"] == "ready", "{readiness}");
        Ok(())
    })
    .await?;
    ensure!(ci.call(Method::PUT, "/roo/v1/pauses/pr-1.preview.example", "").await?.status == 200);

    let listed = ok(&node, &["token", "ls"]).await?;
    ensure!(listed.contains("shop.example *.preview.example") && listed.contains("docs"), "{listed}");
    ensure!(!listed.contains("com.roo"), "{listed}");
    Ok(())
}

#[tokio::test]
async fn a_token_cannot_take_the_requests_of_another_host() -> Result<()> {
    let context = Context::new();
    let node = start(&Start::new(&context, "node").secret()?).await?;
    let upstream = Upstream::saying("here").await?;
    let to = upstream.url();
    let ci = host_token(&node).await?;
    node.route("bank.example:https", &to).await?;
    ci.put("com.roo.host:shop.example:https", to.clone()).await?;

    let asking = json!({ "to": to, "domains": { "ask": "/check" } }).to_string();
    let delete_prefix = json!({ "success": [{ "op": "delete-prefix", "prefix": "com.roo.host:shop.example" }] });
    for (method, path, body) in [
        (Method::PUT, "kv/com.roo.host:bank.example:https", to.clone()),
        (Method::PUT, "kv/com.roo.host:*.example:https", to.clone()),
        (Method::PUT, "kv/com.roo.host:*:http", to.clone()),
        (Method::PUT, "kv/com.roo.host:*:5432:tcp", to.replace("http:", "tcp:")),
        (Method::PUT, "kv/com.roo.host:a.pr-1.preview.example:https", to.clone()),
        (Method::PUT, "kv/com.roo.host:shop.example:https", asking.clone()),
        (Method::PUT, "domains/other.test", json!({ "route": "shop.example" }).to_string()),
        (Method::PUT, "pauses/bank.example", String::new()),
        (Method::PUT, "policies/all", json!({ "hsts": true }).to_string()),
        (Method::POST, "copy/shop.example:https?to=other.example", String::new()),
        (Method::POST, "copy/bank.example:https?to=pr-2.preview.example", String::new()),
        (Method::POST, "txn", delete_prefix.to_string()),
        (Method::GET, "kv/com.roo.host:bank.example:https", String::new()),
    ] {
        let answer = ci.call(method, &format!("/roo/v1/{path}"), body).await?;
        ensure!(answer.status == 403, "{path}: {answer:?}");
    }

    let file = context.path("routes.json");
    std::fs::write(&file, format!(r#"{{"routes": {{"pr-1.preview.example": {asking}}}}}"#))?;
    let token = ci.token.as_deref().unwrap_or_default();
    let applied = roo(Some(&node), &["apply", &file.to_string_lossy(), "--token", token]).await?;
    ensure!(text(&applied).contains("may not change `domains.ask`"), "{}", text(&applied));

    // It may deploy a route whose `domains` an administrator has set.
    node.route("shop.example:https", &asking).await?;
    ci.put("com.roo.host:shop.example:https", asking).await?;

    let any =
        node.api.call(Method::POST, "/roo/v1/tokens", json!({ "name": "any", "hosts": ["*"] }).to_string()).await?;
    ensure!(any.status == 400 && any.text().contains("invalid host"), "{any:?}");
    Ok(())
}

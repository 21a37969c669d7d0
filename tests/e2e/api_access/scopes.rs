//! On a locked API, status, metrics and the lists obey token scopes.

use http::Method;
use serde_json::json;

use super::{add_token, start};
use crate::support::api::{Api, request, send};
use crate::support::cli::ok;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// Paths whose response names both applications for a caller that may see both.
const LISTS: [&str; 9] = [
    "/metrics",
    "/roo/v1/certs",
    "/roo/v1/routes",
    "/roo/v1/route-hosts",
    "/roo/v1/services",
    "/roo/v1/services?node=box",
    "/roo/v1/sd/prometheus",
    "/etcd/services",
    "/registry/list",
];

async fn body(api: &Api, path: &str) -> Result<String> {
    let answer = api.get(path).await?;
    ensure!(answer.status == 200, "{path}: {}", answer.text());
    Ok(answer.text())
}

#[tokio::test]
async fn a_scoped_token_sees_only_its_own_once_the_api_is_locked() -> Result<()> {
    let context = Context::new();
    let node = start(&Start::new(&context, "node").secret()?).await?;
    let upstream = Upstream::saying("hello").await?;
    let mut leases = Vec::new();
    for name in ["shop", "bank"] {
        for scheme in ["http", "https"] {
            node.route(&format!("{name}.localhost:{scheme}"), &upstream.url()).await?;
        }
        let instance = json!({ "address": "127.0.0.1:9", "node": "box" }).to_string();
        node.api.call(Method::PUT, &format!("/roo/v1/services/{name}/1"), instance).await?;
        let lease = ok(&node, &["lease", "grant", "10m"]).await?.trim().to_owned();
        node.api.put(&format!("{name}/key?lease={lease}"), "value").await?;
        leases.push(lease);
    }
    until("all lists name both", async || {
        send(node.http, request(Method::GET, "bank.localhost", "/", "")).await?;
        ensure!(node.api.status().await?["certificates"] == 2);
        ensure!(body(&node.api, "/metrics").await?.contains("route=\"bank.localhost:http\""));
        for path in LISTS {
            let text = body(&node.api, path).await?;
            ensure!(text.contains("shop") && text.contains("bank"), "{path}: {text}");
        }
        Ok(())
    })
    .await?;
    send(node.http, request(Method::GET, "shop.localhost", "/", "")).await?;
    until("the request is counted", async || {
        ensure!(body(&node.api, "/metrics").await?.contains("route=\"shop.localhost:http\""));
        Ok(())
    })
    .await?;
    let read = ["shop/", "com.roo.host:shop.", "com.roo.service:shop:"];
    let shop = add_token(&node, json!({ "name": "app", "read": read })).await?;
    let single = ["/roo/v1/certs/bank.localhost", "/roo/v1/services/bank/1", &format!("/roo/v1/leases/{}", leases[1])];
    for path in single.into_iter().chain(["/metrics", "/roo/v1/certs", "/roo/v1/services"]) {
        let text = body(&shop, path).await?;
        ensure!(text.contains("bank") || text.contains(&leases[1]), "unlocked, {path} hides something");
    }

    ok(&node, &["api", "lock"]).await?;
    for path in LISTS {
        let text = body(&shop, path).await?;
        ensure!(text.contains("shop") && !text.contains("bank"), "{path}: {text}");
    }
    let metrics = body(&shop, "/metrics").await?;
    ensure!(metrics.contains("route=\"shop.localhost:http\"") && metrics.contains("roo_api_locked 1"), "{metrics}");
    for path in single {
        ensure!(shop.get(path).await?.status == 403, "{path}");
    }
    body(&shop, "/roo/v1/certs/shop.localhost").await?;
    ensure!(shop.get("/roo/v1/services/bank").await?.json()? == json!([]));
    let listed = body(&shop, "/roo/v1/leases").await?;
    ensure!(listed.contains(&leases[0]) && !listed.contains(&leases[1]), "{listed}");
    let (scoped, all) = (shop.status().await?, node.api.status().await?);
    ensure!(scoped["routes"] == 2 && scoped["certificates"] == 1, "{scoped}");
    ensure!(all["routes"] == 4 && all["certificates"] == 2, "{all}");
    Ok(())
}

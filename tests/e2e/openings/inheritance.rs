//! A route keeps the protection of the route whose requests it takes, and every report says so.

use http::Method;
use serde_json::json;

use super::{ANN, LAN, LOGIN, behind_a_proxy, get, run};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::{Result, ensure};

#[tokio::test]
async fn a_new_path_keeps_the_password_unless_the_protections_differ() -> Result<()> {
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
    ensure!(answer.status == 200 && answer.text().contains("so it answers 503"), "{}", answer.text());
    assert_eq!(get(&node, "app.test", "/api/users", &[LOGIN]).await?.status, 503);

    let file = json!({ "routes": { "http://app.test/new": url } }).to_string();
    for (method, path, body) in [
        (Method::PUT, "/roo/v1/kv/com.roo.host:app.test:http/new/", url.clone()),
        (Method::POST, "/roo/v1/apply", file),
    ] {
        let answer = node.api.call(method, path, body).await?;
        ensure!(
            answer.status.is_client_error() && answer.text().contains("protected differently"),
            "{}",
            answer.text()
        );
    }
    run(&node, &format!("route add http://app.test/new {url} --no-auth")).await?;
    assert_eq!(get(&node, "app.test", "/new", &[]).await?.status, 200);
    Ok(())
}

//! Address lists from URLs.

use std::sync::{Arc, Mutex};

use http::{Method, Response};
use http_body_util::Full;
use serde_json::json;

use super::{all_answer, has_metric, logged, visit};
use crate::support::cluster::{Cluster, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::{Result, ensure};

const DENIED: &str = "403 client-denied";

/// A server of one document, and a function that replaces the document.
async fn publish(first: &'static str) -> Result<(Upstream, impl Fn(&'static str))> {
    let document = Arc::new(Mutex::new(first));
    let served = document.clone();
    let handler = move |_| std::future::ready(Response::new(Full::from(*served.lock().expect("not poisoned"))));
    Ok((Upstream::serve(handler).await?, move |text| *document.lock().expect("not poisoned") = text))
}

#[tokio::test]
async fn one_node_fetches_lists_for_all_and_they_outlast_outages_and_restarts() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("here").await?);
    let (cdn, set_cdn) =
        publish(r#"[{"use": "edge", "addresses": ["127.0.0.0/8"]}, {"addresses": ["203.0.113.9"]}]"#).await?;
    let (office, set_office) = publish("<html>busy</html>").await?;
    let (proxies, lists) =
        (format!("10.0.0.1,{}#use=edge", cdn.url()), format!("office={}/list?key=hidden", office.url()));
    let settings = ["--trusted-proxies", &proxies, "--address-lists", &lists, "--address-list-interval", "1s"];
    let mut cluster = Cluster::start(&context, 2, &settings).await?;
    for field in ["allow", "deny"] {
        let route = json!({"to": upstream.url(), format!("{field}_lists"): "office"});
        cluster.nodes[0].route(&format!("{field}.test:http"), &route.to_string()).await?;
        all_answer(&cluster.nodes, "192.0.2.7", &format!("{field}.test"), "503 address-list-unavailable").await?;
    }
    for (method, path, body, is_warned) in [
        (Method::PUT, "kv/com.roo.host:typo.test:http", json!({"respond": "a", "deny_lists": "Office"}), false),
        (Method::PUT, "kv/com.roo.host:typo.test:http", json!({"respond": "a", "deny_lists": "office,ofice"}), true),
        (Method::POST, "validate/typo.test:https", json!({"respond": "a", "allow_lists": "ofice"}), true),
        (Method::PUT, "policies/typo", json!({"allow_lists": "ofice"}), true),
    ] {
        let answer = cluster.nodes[0].api.call(method, &format!("/roo/v1/{path}"), body.to_string()).await?;
        ensure!(answer.status == 200 && answer.text().contains("use one of [office]") == is_warned, "{answer:?}");
    }
    logged(&cluster.nodes, "line 1: invalid network").await?;

    // These pass only if the forwarded address counts.
    set_office("# office\r\n192.0.2.0/24\r\n");
    all_answer(&cluster.nodes, "192.0.2.7", "allow.test", "200").await?;
    all_answer(&cluster.nodes, "192.0.2.7", "deny.test", DENIED).await?;
    ensure!(visit(&cluster.nodes[0], "192.0.2.7, 203.0.113.9", "allow.test").await? == DENIED, "the filter applies");
    set_office("198.51.100.0/24");
    all_answer(&cluster.nodes, "192.0.2.7", "allow.test", DENIED).await?;
    ensure!(
        has_metric(&cluster.nodes[0], "roo_address_list_fetches").await?
            || has_metric(&cluster.nodes[1], "roo_address_list_fetches").await?
    );

    set_cdn("");
    set_office("");
    logged(&cluster.nodes, "the response lists no network").await?;
    ensure!(cluster.nodes.iter().all(|node| !node.process.output().contains("hidden")));
    cluster.nodes[1].process.kill().await?;
    cluster.nodes[0].stop().await?;
    let alone = [cluster.starts[0].spawn().await?];
    all_answer(&alone, "198.51.100.1", "allow.test", "200").await?;
    ensure!(visit(&alone[0], "192.0.2.7", "allow.test").await? == DENIED);
    Ok(())
}

#[tokio::test]
async fn bad_settings_are_refused_together() -> Result<()> {
    let context = Context::new();
    let settings = [
        "--address-lists",
        "http://127.0.0.1:9/",
        "--trusted-proxies",
        "ftp://127.0.0.1/",
        "--crowdsec",
        "http://127.0.0.1:9",
    ];
    let refusal = Start::new(&context, "a").args(settings).refused().await?;
    ensure!(
        ["NAME=URL", "invalid URL `ftp", "needs --crowdsec-key"].iter().all(|part| refusal.contains(part)),
        "{refusal}"
    );
    Ok(())
}

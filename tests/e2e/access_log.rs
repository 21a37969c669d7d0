//! The access log of a node: its settings, the signal and the call that open it anew.

use std::path::Path;

use anyhow::Context as _;
use http::Method;
use serde_json::Value;

use crate::support::api::{request, send};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

async fn ask(node: &Node, host: &str, path: &str) -> Result<u16> {
    Ok(send(node.http, request(Method::GET, host, path, "")).await?.status.as_u16())
}

/// The lines of a file, once one of them holds `text`.
async fn lines(file: &Path, text: &str) -> Result<Vec<String>> {
    until("the line is there", async || {
        let lines: Vec<String> = std::fs::read_to_string(file)?.lines().map(str::to_owned).collect();
        ensure!(lines.iter().any(|line| line.contains(text)), "{lines:#?}");
        Ok(lines)
    })
    .await
}

#[tokio::test]
async fn a_file_has_the_lines_and_is_opened_anew_when_asked() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::echo().await?;
    let (file, moved, again) = (context.path("access.log"), context.path("access.1"), context.path("access.2"));
    let path = file.to_str().context("a path")?;
    let node = Start::new(&context, "node").args(["--access-log", path]).spawn().await?;
    node.ready().await?;
    node.route("shop.localhost:http", &upstream.url()).await?;
    until("the route is live", async || {
        ensure!(ask(&node, "shop.localhost", "/first?token=hidden").await? == 200);
        Ok(())
    })
    .await?;
    let first = lines(&file, "/first").await?;
    let line: Value = serde_json::from_str(first.iter().rfind(|line| line.contains("shop")).context("a line")?)?;
    ensure!(line["node"] == node.api.status().await?["node"], "{line}");
    ensure!(line["path"] == "/first?token=***" && line["client"] == "127.0.0.1", "{line}");

    std::fs::rename(&file, &moved)?;
    node.process.signal("USR1").await?;
    until("the file is there again", async || {
        ensure!(file.exists());
        Ok(())
    })
    .await?;
    ask(&node, "shop.localhost", "/second").await?;
    lines(&file, "/second").await?;
    ensure!(!std::fs::read_to_string(&moved)?.contains("/second"));

    std::fs::rename(&file, &again)?;
    let answer = node.api.call(Method::POST, "/roo/v1/access-log/reopen", "").await?;
    ensure!(answer.status == 200, "{answer:?}");
    until("the file is there again", async || {
        ensure!(file.exists());
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test]
async fn errors_alone_go_to_standard_output_in_the_combined_format() -> Result<()> {
    let context = Context::new();
    let args = ["--access-log", "stdout", "--access-log-format", "clf", "--access-log-only", "errors"];
    let node = Start::new(&context, "node").args(args).spawn().await?;
    node.ready().await?;
    ensure!(ask(&node, "stranger.localhost", "/nobody").await? == 404);
    let line = until("the line is printed", async || {
        let output = node.process.output();
        output.lines().find(|line| line.contains("/nobody")).map(str::to_owned).context(output.clone())
    })
    .await?;
    ensure!(line.starts_with("127.0.0.1 - - [") && line.contains("] \"GET /nobody HTTP/1.1\" 404 "), "{line}");
    Ok(())
}

#[tokio::test]
async fn goaccess_counts_the_requests_of_each_host_in_the_vcombined_format() -> Result<()> {
    let context = Context::new();
    let file = context.path("sites.access");
    let args = ["--access-log", file.to_str().context("a path")?, "--access-log-format", "vcombined"];
    let node = Start::new(&context, "node").args(args).spawn().await?;
    node.ready().await?;

    for (host, path) in
        [("shop.localhost", "/a"), ("Shop.Localhost.:80", "/b"), ("blog.localhost", "/c"), ("a b", "/d")]
    {
        ask(&node, host, path).await?;
        lines(&file, &format!("GET {path} ")).await?;
    }
    let log = std::fs::read_to_string(&file)?;
    ensure!(log.starts_with(&format!("shop.localhost:{} 127.0.0.1 - - [", node.http.port())), "{log}");

    let mut goaccess = tokio::process::Command::new("goaccess");
    let output =
        goaccess.arg(&file).args(["--log-format=VCOMBINED", "--no-global-config", "-o", "json"]).output().await?;
    let report: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let busiest = &report["vhosts"]["data"][0];
    ensure!(report["general"]["valid_requests"] == 4, "{}\n{log}", report["general"]);
    ensure!(busiest["data"] == "shop.localhost" && busiest["hits"]["count"] == 2, "{busiest}");
    Ok(())
}

#[tokio::test]
async fn a_node_without_a_log_says_so_and_survives_the_signal() -> Result<()> {
    let context = Context::new();
    let mut node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    node.process.signal("USR1").await?;
    until("the node says so", async || {
        let output = node.process.output();
        ensure!(output.contains("set --access-log"), "{output}");
        Ok(())
    })
    .await?;
    let answer = node.api.call(Method::POST, "/roo/v1/access-log/reopen", "").await?;
    ensure!(answer.status == 409 && answer.text().contains("no-access-log"), "{answer:?}");
    ensure!(node.process.is_running());
    Ok(())
}

#[tokio::test]
async fn a_mask_shortens_the_addresses_in_both_formats_but_not_for_the_application() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::echo().await?);
    for (format, settings) in [("json", r#"{"access-log-mask": [24, 48]}"#), ("clf", r#"{"access-log-mask": "24,48"}"#)]
    {
        let (file, config) = (context.path(&format!("{format}.access")), context.path(&format!("{format}.json")));
        std::fs::write(&config, settings)?;
        let start =
            Start::new(&context, format).args(["--trusted-proxies", "127.0.0.1", "--access-log-format", format]);
        let start = start.args(["--access-log", &file.to_string_lossy(), "--config", &config.to_string_lossy()]);
        let node = start.spawn().await?;
        node.ready().await?;
        node.route("shop.localhost:http", &upstream.url()).await?;

        for client in ["198.51.100.77", "2001:db8:1:2::77"] {
            let mut forwarded = request(Method::GET, "shop.localhost", "/forwarded", "");
            forwarded.headers_mut().insert("x-forwarded-for", client.parse()?);
            let echo = send(node.http, forwarded).await?.text();
            ensure!(echo.contains(client), "{echo}");
        }
        ask(&node, "shop.localhost", "/direct").await?;

        for masked in ["198.51.100.0", "2001:db8:1::"] {
            lines(&file, masked).await?;
        }
        for line in lines(&file, "/direct").await? {
            // The address of the upstream is no visitor's.
            let line = line.replace(&upstream.address.to_string(), "");
            ensure!(["100.77", "::77", "127.0.0.1"].iter().all(|full| !line.contains(full)), "{line}");
        }
    }
    Ok(())
}

//! The record of failed and slow requests.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use http::{Method, Request, Response};
use http_body_util::Full;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::requests::{columns, send_raw, upstream};
use super::{route, shows, start, visit};
use crate::support::api::{request, send};
use crate::support::cli::{self, ok};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::{PATIENCE, until};
use crate::support::{Result, ensure};
use crate::upgrade::Group;

const LAST_HOUR: &str = "/roo/v1/requests?since=1h";

async fn until_status(node: &Node, host: &str, path: &str, status: u16) -> Result<()> {
    until("the route is served", async || {
        ensure!(visit(node, host, path).await? == status);
        Ok(())
    })
    .await
}

/// Routes `shop.test` to an upstream that responds with the status in the path.
async fn serve_shop(node: &Node) -> Result<Upstream> {
    let upstream = upstream().await?;
    route(std::slice::from_ref(node), "shop.test:http", &upstream.url()).await?;
    until_status(node, "shop.test", "/", 200).await?;
    Ok(upstream)
}

/// Returns the request ID of the response.
async fn fail(node: &Node, path: &str) -> Result<String> {
    let mut request = request(Method::GET, "shop.test", path, "");
    request.headers_mut().insert("cookie", "session=hunter2".parse()?);
    Ok(send(node.http, request).await?.header("x-request-id").to_owned())
}

/// The file that has `text`.
fn file_with(directory: &Path, text: &str) -> Result<PathBuf> {
    let mut paths = fs::read_dir(directory)?.flatten().map(|entry| entry.path());
    let has_text = |path: &PathBuf| fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text));
    paths.find(has_text).with_context(|| format!("no file has {text}"))
}

#[tokio::test]
async fn the_record_keeps_errors_and_refusals_privately_and_through_restarts() -> Result<()> {
    let context = Context::new();
    let plan = Start::new(&context, "node");
    let mut node = start(plan.clone()).await?;
    let upstream = serve_shop(&node).await?;
    ok(&node, &["route", "add", "http://closed.test/admin", &upstream.url(), "--allow-client", "192.0.2.1"]).await?;
    until_status(&node, "closed.test", "/admin/", 403).await?;

    assert_eq!(visit(&node, "closed.test", "/elsewhere").await?, 404);
    assert_eq!(visit(&node, "unrouted.test", "/").await?, 404);
    assert_eq!(visit(&node, "shop.test", "/404").await?, 404);
    let id = fail(&node, "/500?card=hunter2").await?;
    node.stop().await?;

    let directory = context.dir().join("node/requests");
    let file = file_with(&directory, &id)?;
    assert_eq!(
        [&directory, &file].map(|path| fs::metadata(path).map_or(0, |it| it.permissions().mode() & 0o777)),
        [0o700, 0o600]
    );
    assert!(file_with(&directory, "hunter2").is_err());

    // With the record off, old requests can be found, and no new one is added.
    let node = start(plan.args(["--request-record=false"])).await?;
    fail(&node, "/503").await?;
    let found = node.api.get(&format!("{LAST_HOUR}&query=1")).await?.json()?;
    ensure!(found["warnings"][0].as_str().is_some_and(|text| text.contains("--request-record=false")), "{found}");
    let requests = found["requests"].as_array().context("requests")?;
    // On a busy machine, the other requests may have been slow.
    let is_only_slow =
        |it: &&Value| it["duration_ms"].as_f64() > Some(1000.0) && (it["path"] == "/" || it["path"] == "/404");
    let failed: Value = requests.iter().filter(|it| !is_only_slow(it)).cloned().collect();
    let expected = json!([["client-denied"], ["unknown-path"], ["upstream-status"]]);
    assert_eq!(columns(&failed, &["cause"]), expected);

    let fields = ["request_id", "rule", "method", "path", "query", "client", "client_bits", "instance"];
    let instance = upstream.url().replace("http://", "");
    let expected = json!([[id, "shop.test:http", "GET", "/500", null, "127.0.0.0", 24, instance]]);
    assert_eq!(columns(&json!([failed[2]]), &fields), expected);

    let time = failed[2]["time"].as_str().context("a time")?;
    for (args, is_listed) in [
        (&["--since", time, "--client", "127.0.0.1"][..], true),
        (&["--until", time], false),
        (&["--since", "2h", "--status", "4xx"], false),
        (&["--since", "2h", "--client", "127.0.1.1"], false),
        (&["--since", "2h", "closed.test"], false),
    ] {
        let text = ok(&node, &[&["tail"], args].concat()).await?;
        assert_eq!(text.contains(&format!(" id={id}")), is_listed, "{args:?}: {text}");
    }
    let output = cli::roo(Some(&node), &["tail", "--id", "absent"]).await?;
    ensure!(output.status.code() == Some(1) && cli::text(&output).contains("found no request with the ID `absent`"));
    Ok(())
}

#[tokio::test]
async fn a_flood_is_counted_and_a_frozen_record_delays_no_request() -> Result<()> {
    const FLOOD: u64 = 1500;
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let _upstream = serve_shop(&node).await?;
    let directory = context.dir().join("node/requests");
    let before = fail(&node, "/501").await?;
    until("the request is saved", async || file_with(&directory, &before)).await?;

    // While another process has this lock, every access of the node to its record blocks.
    let lock = File::open(&directory)?;
    lock.lock()?;
    ok(&node, &["route", "add", "http://closed.test", "http://127.0.0.1:9", "--allow-client", "192.0.2.1"]).await?;
    until_status(&node, "closed.test", "/", 403).await?;
    let head = "GET /scan HTTP/1.1\r\nHost: closed.test\r\n";
    let flood = format!("{}{head}Connection: close\r\n\r\n", format!("{head}\r\n").repeat(FLOOD as usize - 2));
    assert_eq!(send_raw(&node, flood.as_bytes()).await?.matches("HTTP/1.1 403").count() as u64, FLOOD - 1);
    let during = fail(&node, "/500").await?;
    let found = node.api.get(LAST_HOUR).await?.json()?;
    ensure!(found["warnings"][0].as_str().is_some_and(|text| text.contains("could not read its record")), "{found}");
    drop(lock);

    let is_complete = |found: &Value| {
        let kept = found["requests"].as_array().map_or(0, Vec::len) as u64;
        found["left_out"][0]["count"].as_u64().is_some_and(|left_out| kept + left_out == FLOOD)
    };
    shows(&node.api, &format!("{LAST_HOUR}&status=403"), is_complete).await?;
    let text = cli::text(&cli::roo(Some(&node), &["tail", "--no-follow"]).await?);
    ensure!(text.contains(&before) && text.contains(&during), "{text}");
    ensure!(text.contains("the record left out") && text.contains("closed.test:http 403 client-denied"), "{text}");
    Ok(())
}

#[tokio::test]
async fn the_last_request_of_a_process_that_has_handed_over_is_recorded() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node").secret()?.under(["setsid".to_owned()])).await?;
    let _group = Group(node.process.id().context("it runs")?);
    let arrived = Arc::new(Notify::new());
    let released = Arc::new(Notify::new());

    let signals = (arrived.clone(), released.clone());
    let upstream = Upstream::serve(move |request: Request<_>| {
        let (arrived, released) = signals.clone();
        let is_held = request.uri().path() == "/held";
        async move {
            if is_held {
                arrived.notify_one();
                released.notified().await;
            }
            Response::builder()
                .status::<u16>(if is_held { 500 } else { 200 })
                .body(Full::default())
                .expect("a response")
        }
    })
    .await?;
    route(std::slice::from_ref(&node), "shop.test:http", &upstream.url()).await?;
    until_status(&node, "shop.test", "/", 200).await?;

    let upgrade = async {
        timeout(PATIENCE, arrived.notified()).await?;
        ok(&node, &["upgrade"]).await?;
        released.notify_one();
        node.process.has_drained().await
    };
    let (id, ()) = tokio::try_join!(fail(&node, "/held"), upgrade)?;

    node.ready().await?;
    let text = ok(&node, &["tail", "--id", id.as_str()]).await?;
    ensure!(text.contains("shop.test/held"), "{text}");
    Ok(())
}

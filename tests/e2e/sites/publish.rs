//! Publishing, rolling back and removing sites.

use std::cell::Cell;

use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::*;
use crate::support::cluster::Cluster;

fn sha256(bytes: &[u8]) -> String {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes);
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The manifest of a site with one small file.
fn manifest(path: &str, content: &[u8]) -> String {
    json!({"files": {path: {"identity": {"size": content.len(), "chunks": [sha256(content)]}}}}).to_string()
}

async fn put(node: &Node, path: &str, body: impl Into<bytes::Bytes>, status: u16) -> Result<Value> {
    let response = node.api.call(Method::PUT, &format!("/roo/v1/sites/{path}"), body).await?;
    ensure!(response.status == status, "{path}: {response:?}");
    response.json()
}

async fn stored_keys(node: &Node) -> Result<String> {
    Ok(node.api.get("/roo/v1/kvs/com.roo.site:").await?.json()?["results"].to_string())
}

#[tokio::test]
async fn all_nodes_switch_without_a_failed_request_and_a_backup_has_the_site() -> Result<()> {
    let context = Context::new();
    let cluster = Cluster::start(&context, 3, &[]).await?;
    let (nodes, video) = (&cluster.nodes, noise(1, 600_000));
    let version = |number: u8| {
        let (page, script) = (format!("version {number}"), format!("app-{number}.js"));
        let files = [("index.html", page.as_bytes()), (&script, b"script"), ("media/a.mp4", &video), (".env", b"x")];
        directory(&context, &format!("v{number}"), &files)
    };
    let publish = async |number: u8, parts: &[&str]| {
        roo(&nodes[usize::from(number) % 3], &format!("site publish docs {}", version(number)?), 0, parts).await
    };
    let everywhere = async |path: &str, status: u16, text: &str| {
        futures_util::future::try_join_all(nodes.iter().map(|node| expect(node, path, status, text))).await
    };
    until("the cluster takes the route", async || {
        roo(&nodes[0], "route add docs.test:http site:docs", 0, &["503 until the site is published"]).await
    })
    .await?;
    everywhere("/", 503, "").await?;
    publish(1, &["published site docs", "3 files", "uploaded 585.95 KiB"]).await?;
    let first = everywhere("/", 200, "version 1").await?;
    ensure!(first.iter().all(|response| response.header("etag") == first[0].header("etag")));

    let is_done = Cell::new(false);
    let load = async {
        let mut rounds = 0;
        while !is_done.get() || rounds < 3 {
            let (page, file) = (get(&nodes[rounds % 3], "/").await?, get(&nodes[rounds % 3], "/media/a.mp4").await?);
            ensure!(page.status == 200 && page.text().starts_with("version "), "{page:?}");
            ensure!(file.status == 200 && file.body == video, "{}", file.status);
            rounds += 1;
        }
        Ok(())
    };
    let changes = async {
        publish(2, &["uploaded 9 B"]).await?;
        // Two at once: each is published whole.
        tokio::try_join!(publish(3, &[]), publish(4, &[]))?;
        publish(5, &[]).await?;
        publish(6, &[]).await?;
        is_done.set(true);
        Ok(())
    };
    tokio::try_join!(load, changes)?;
    let sixth = everywhere("/", 200, "version 6").await?;
    everywhere("/app-5.js", 200, "script").await?;
    everywhere("/app-2.js", 200, "script").await?;
    ensure!(!stored_keys(&nodes[0]).await?.contains(&sha256(b"version 2")));

    publish(6, &["site docs is unchanged"]).await?;
    roo(&nodes[1], "site rollback docs", 0, &["rolled site docs back"]).await?;
    let fifth = everywhere("/", 200, "version 5").await?;
    ensure!(fifth[0].header("etag") != sixth[0].header("etag"));
    roo(&nodes[1], "site ls", 0, &["docs", "585.95 KiB", "of 32.00 MiB"]).await?;
    roo(&nodes[1], "route ls", 0, &["site:docs"]).await?;

    let backup = context.path("store.backup").display().to_string();
    roo(&nodes[2], &format!("backup {backup}"), 0, &[]).await?;
    roo(&nodes[2], "site rm docs", 1, &["docs.test:http", "--force"]).await?;
    roo(&nodes[2], "site rm docs --force", 0, &["removed site docs"]).await?;
    everywhere("/", 503, "").await?;
    ensure!(stored_keys(&nodes[0]).await? == "{}");
    drop(cluster);

    let plan = || Start::new(&context, "restored");
    let mut restored = start(plan()).await?;
    roo(&restored, &format!("restore {backup}"), 0, &[]).await?;
    expect(&restored, "/", 200, "version 5").await?;
    restored.stop().await?;
    let restored = start(plan()).await?;
    ensure!(expect(&restored, "/media/a.mp4", 200, "").await?.body == video);
    roo(&restored, "site rollback docs", 0, &[]).await?;
    expect(&restored, "/", 200, "version 6").await.map(drop)
}

#[tokio::test]
async fn an_interrupted_publish_changes_nothing_and_blocks_nothing() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let publish = async |text: &str| {
        let files = directory(&context, text, &[("index.html", text.as_bytes())])?;
        roo(&node, &format!("site publish docs {files}"), 0, &[]).await
    };
    publish("one").await?;
    ensure!(put(&node, "docs", manifest("index.html", b"killed"), 202).await?["missing"] == json!([sha256(b"killed")]));
    put(&node, &format!("docs/chunks/{}", sha256(b"killed")), "killed", 200).await?;
    put(&node, &format!("shop/chunks/{}", sha256(b"shop")), "shop", 200).await?;
    // More uploads than a node writes at a time stop in the middle of their bodies.
    let mut stalled = Vec::new();
    for _ in 0..16 {
        let (token, hash) = (node.api.token.as_deref().unwrap_or_default(), sha256(b"stalled"));
        let head = format!(
            "PUT /roo/v1/sites/docs/chunks/{hash} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}"
        );
        let mut socket = TcpStream::connect(node.api.address).await?;
        socket.write_all(format!("{head}\r\nContent-Length: 7\r\n\r\nstal").as_bytes()).await?;
        stalled.push(socket);
    }
    roo(&node, "route add docs.test:http site:docs", 0, &[]).await?;
    expect(&node, "/", 200, "one").await?;
    roo(&node, "site ls", 0, &["shop", "unfinished"]).await?;

    publish("two").await?;
    ensure!(get(&node, "/").await?.text() == "two");
    drop(stalled);
    let keys = stored_keys(&node).await?;
    ensure!(!keys.contains(&sha256(b"killed")) && keys.contains(&sha256(b"shop")), "{keys}");
    put(&node, "docs", manifest("index.html", b"killed"), 202).await?;
    put(&node, "shop", manifest("index.html", b"shop"), 200).await.map(drop)
}

#[tokio::test]
async fn tokens_limits_and_bad_input() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node").args(["--site-bytes", "1MB"])).await?;
    let [one, two] = [1, 2].map(|seed| directory(&context, &format!("v{seed}"), &[("a.bin", &noise(seed, 600_000))]));
    let (one, two) = (one?, two?);

    let token = roo(&node, "token add ci --site docs", 0, &[]).await?;
    let ci = format!("--token {}", token.trim());
    until("the token is accepted", async || roo(&node, &format!("site publish docs {one} {ci}"), 0, &[]).await).await?;
    for line in [format!("site publish docs2 {one}"), "route add docs.test:http site:docs".to_owned()] {
        roo(&node, &format!("{line} {ci}"), 1, &["`ci` may not write"]).await?;
    }

    roo(&node, "route add docs.test:http site:docs", 0, &[]).await?;
    let keys = stored_keys(&node).await?;
    for name in ["docs", "shop"] {
        roo(&node, &format!("site publish {name} {two}"), 1, &["the limit is 1048576", "--site-bytes"]).await?;
    }
    ensure!(stored_keys(&node).await? == keys);
    roo(&node, &format!("site publish docs {two} --discard-previous"), 0, &[]).await?;
    ensure!(expect(&node, "/a.bin", 200, "").await?.body == noise(2, 600_000));
    roo(&node, "site rollback docs", 1, &["no previous version"]).await?;

    let linked = directory(&context, "linked", &[("index.html", b"page")])?;
    std::os::unix::fs::symlink(&one, context.path("linked/out"))?;
    let looped = directory(&context, "looped", &[("a/index.html", b"page")])?;
    std::os::unix::fs::symlink("..", context.path("looped/a/up"))?;
    for (files, code, part) in [
        (directory(&context, "large", &[("a.bin", &noise(3, 1_100_000))])?, 1, "more than 1.00 MiB"),
        (directory(&context, "hidden", &[(".env", b"x")])?, 1, "no files to publish"),
        (directory(&context, "named", &[("a\\b", b"x")])?, 1, "rename it"),
        (linked, 1, "link out of the directory"),
        (looped, 1, "link to a directory that holds it"),
        (format!("{one}/none"), 1, "cannot read"),
        (format!("{one}/a.bin"), 2, "not a directory"),
    ] {
        roo(&node, &format!("site publish docs {files}"), code, &[part]).await?;
    }
    roo(&node, &format!("site publish 8080 {one}"), 2, &["start with a letter"]).await?;
    roo(&node, "site rm shop", 1, &["there is no site `shop`"]).await?;

    let chunk = format!("docs/chunks/{}", sha256(b"page"));
    put(&node, &chunk, "other", 400).await?;
    put(&node, &chunk, vec![0; 256 * 1024 + 1], 413).await?;
    put(&node, &chunk, "page", 200).await?;
    let wrong_size = manifest("a", b"page").replace(r#""size":4"#, r#""size":5"#);
    for invalid in [manifest("../a", b"page"), manifest(".env", b"page"), wrong_size, r#"{"files": {}}"#.to_owned()] {
        put(&node, "docs", invalid, 400).await?;
    }
    // Chunks that no manifest names are bounded too.
    until("uploads are refused", async || {
        let chunk = noise(fastrand::u64(..), 256 * 1024);
        put(&node, &format!("shop/chunks/{}", sha256(&chunk)), chunk, 507).await
    })
    .await?;
    roo(&node, "site rm shop", 0, &[]).await?;
    ensure!(get(&node, "/a.bin").await?.status == 200);
    Ok(())
}

#[tokio::test]
async fn a_file_keeps_its_variants_unless_the_previous_version_is_discarded() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let page = "page ".repeat(200);
    let files = directory(&context, "site", &[("index.html", page.as_bytes())])?;
    let token = roo(&node, "token add ci --site docs", 0, &[]).await?;

    // No compressor writes this variant, so it stays only if the file is not compressed again.
    let blob = |text: &str| json!({"size": text.len(), "chunks": [sha256(text.as_bytes())]});
    for text in [page.as_str(), "variant"] {
        put(&node, &format!("docs/chunks/{}", sha256(text.as_bytes())), text.to_owned(), 200).await?;
    }
    let stored = json!({"files": {"index.html": {"identity": blob(&page), "br": blob("variant")}}});
    put(&node, "docs", stored.to_string(), 200).await?;

    let line = format!("site publish docs {files} --token {}", token.trim());
    until("the token is accepted", async || roo(&node, &line, 0, &["is unchanged"]).await).await?;
    roo(&node, &format!("{line} --discard-previous"), 0, &["published site docs"]).await?;
    ensure!(!stored_keys(&node).await?.contains(&sha256(b"variant")));
    Ok(())
}

#[tokio::test]
async fn a_site_over_the_limit_is_refused_before_it_is_compressed() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node").args(["--site-bytes", "1MB"])).await?;
    let other = directory(&context, "other", &[("a.bin", &noise(1, 600_000))])?;
    roo(&node, &format!("site publish shop {other}"), 0, &[]).await?;

    // The variants of this text would add over 600,000 bytes to the sum in the message.
    let text: Vec<u8> = noise(2, 600_000).iter().map(|byte| b'a' + byte % 16).collect();
    let files = directory(&context, "site", &[("a.txt", &text)])?;
    roo(&node, &format!("site publish docs {files}"), 1, &["all sites would take 120"]).await.map(drop)
}

#[tokio::test]
async fn a_site_of_10_000_text_files_is_published() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let page = "page ".repeat(200);
    let one = directory(&context, "one", &[("index.html", page.as_bytes())])?;
    roo(&node, &format!("site publish docs {one}"), 0, &[]).await?;

    let paths: Vec<String> = (0..10_000).map(|number| format!("{number:075}.html")).collect();
    let files: Vec<(&str, &[u8])> = paths.iter().map(|path| (path.as_str(), page.as_bytes())).collect();
    let all = directory(&context, "all", &files)?;
    roo(&node, &format!("site publish docs {all}"), 0, &["published site docs", "uploaded 0 B"]).await?;
    roo(&node, "route add docs.test:http site:docs", 0, &[]).await?;
    expect(&node, &format!("/{}", paths[9_999]), 200, "page").await.map(drop)
}

//! `--file-roots`, what the CLI says about paths, and REDbot's verdict.

use std::time::{Duration, SystemTime};

use serde_json::Value;
use tokio::process::Command;

use super::*;
use crate::support::process::python;
use crate::support::wait::PATIENCE;

/// Bytes that the proxy's worker thread has read from files. Sockets do not count.
fn read_by_worker(node: &Node) -> Result<u64> {
    for task in std::fs::read_dir(format!("/proc/{}/task", node.process.id().unwrap_or_default()))? {
        let task = task?.path();
        if std::fs::read_to_string(task.join("comm")).is_ok_and(|name| name.trim() == "roo-proxy-0") {
            let counts = std::fs::read_to_string(task.join("io"))?;
            return Ok(counts.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap_or_default().parse()?);
        }
    }
    anyhow::bail!("the node has no worker thread")
}

#[tokio::test]
async fn a_directory_is_served_only_below_the_roots_and_read_from_the_page_cache_by_the_worker() -> Result<()> {
    let context = Context::new();
    let large = noise(1, 4_000_000);
    let www = directory(&context, "www", &[("index.html", b"home"), ("large.bin", &large)])?;
    let other = directory(&context, "other", &[("index.html", b"other")])?;
    let node = start(Start::new(&context, "node").args(["--file-roots", &www])).await?;

    let advice = [format!("roo site publish NAME {www}"), format!("file:{www}"), format!("--file-roots {www}")];
    roo(&node, &format!("route add docs.test:http {www}"), 2, &advice.each_ref().map(String::as_str)).await?;
    roo(&node, &format!("route add docs.test:http file:{other}"), 0, &["not below its --file-roots"]).await?;
    ensure!(expect(&node, "/", 503, "").await?.header("roo-error") == "files-unavailable");

    roo(&node, &format!("route add docs.test:http file:{www} --files-index index.html"), 0, &[]).await?;
    expect(&node, "/", 200, "home").await?;
    let before = read_by_worker(&node)?;
    ensure!(get(&node, "/large.bin").await?.body == large);
    // overlayfs and tmpfs refuse reads that must not wait.
    let probe = "import os, sys; os.preadv(os.open(sys.argv[1], os.O_RDONLY), [bytearray(1)], 0, os.RWF_NOWAIT)";
    let probe = Command::new(python()).args(["-c", probe, &format!("{www}/large.bin")]).output().await?;
    ensure!((read_by_worker(&node)? - before > 2_000_000) == probe.status.success());
    roo(&node, "route explain http://docs.test/", 0, &["respond", &format!("serves the files of file:{www}")]).await?;

    roo(&node, "route add docs.test:http/gone --respond Gone --respond-status 410", 0, &["a fixed response"]).await?;
    expect(&node, "/gone", 410, "Gone").await?;
    roo(&node, "route explain http://docs.test/gone", 0, &["answers 410"]).await.map(drop)
}

#[tokio::test]
async fn a_directory_that_cannot_be_opened_is_reported_with_its_cause() -> Result<()> {
    let context = Context::new();
    let www = directory(&context, "www", &[("v1/index.html", b"home")])?;
    std::os::unix::fs::symlink(context.dir(), format!("{www}/current"))?;
    let node = start(Start::new(&context, "node").args(["--file-roots", &www])).await?;
    let app = std::net::TcpListener::bind("127.0.0.1:0")?;
    for (to, cause) in [
        (format!("file:{www}/typo"), "no such directory"),
        (format!("file:{www}/current"), "a link that leads out of --file-roots"),
        (format!("file:{www}/v1/index.html"), "no such directory"),
        (format!("http://{} --files-root {www}-other", app.local_addr()?), "not below --file-roots"),
        (format!("fastcgi://{} --files-root {www}/typo", app.local_addr()?), "no such directory"),
    ] {
        for line in [&format!("route add docs.test:http {to}"), "doctor", "route ls", "route explain http://docs.test/"]
        {
            until(line, async || {
                let text = cli::text(&cli::roo(Some(&node), &line.split(' ').collect::<Vec<_>>()).await?);
                ensure!(text.contains(cause), "{to}: {text}");
                let state = if to.starts_with("http:") { "cannot read its files" } else { "is down" };
                ensure!(line != "doctor" || text.contains(&format!("docs.test:http {state}")), "{to}: {text}");
                Ok(())
            })
            .await?;
        }
    }
    roo(&node, &format!("route add docs.test:http file:{www}/v1"), 0, &[]).await?;
    ensure!(!cli::text(&cli::roo(Some(&node), &["doctor"]).await?).contains("cannot be served"));
    Ok(())
}

#[tokio::test]
async fn a_link_is_logged_until_it_is_followed_and_never_leads_into_the_data_directory() -> Result<()> {
    let context = Context::new();
    let www = directory(&context, "www", &[("index.html", b"home")])?;
    std::os::unix::fs::symlink(context.dir(), format!("{www}/all"))?;
    directory(&context, "data", &[("node", b"identity"), ("wal/1", b"log")])?;
    let node = start(Start::new(&context, "node").args(["--file-roots", &context.dir().to_string_lossy()])).await?;
    roo(&node, &format!("route add docs.test:http file:{www}"), 0, &[]).await?;
    until("the link is logged", async || {
        crate::apply::expect(&node, "docs.test/all/www/", None, 404).await?;
        ensure!(node.process.output().contains("set files.follow_links"));
        Ok(())
    })
    .await?;
    roo(&node, &format!("route add docs.test:http file:{www} --files-follow-links"), 0, &[]).await?;
    crate::apply::expect(&node, "docs.test/all/www/", None, 200).await?;
    crate::apply::expect(&node, "docs.test/all/data/wal/1", None, 404).await.map(drop)
}

#[tokio::test]
async fn redbot_finds_no_error() -> Result<()> {
    let context = Context::new();
    let (page, image) = (format!("<!doctype html><title>Docs</title>{}", "<p>Text\n".repeat(500)), noise(1, 100_000));
    let www = directory(&context, "www", &[("index.html", page.as_bytes()), ("a.png", &image)])?;
    for name in ["index.html", "a.png"] {
        std::fs::File::open(format!("{www}/{name}"))?.set_modified(SystemTime::now() - Duration::from_hours(1))?;
    }
    ensure!(Command::new("gzip").args(["--keep", &format!("{www}/index.html")]).status().await?.success());
    let node = start(Start::new(&context, "node").args(["--file-roots", &www])).await?;
    roo(&node, &format!("site publish docs {www}"), 0, &[]).await?;
    // REDbot asks the DNS for every name, also for `localhost`.
    roo(&node, "route add 127.0.0.1:http/site site:docs --strip-prefix", 0, &[]).await?;
    roo(&node, &format!("route add 127.0.0.1:http/disk file:{www} --strip-prefix"), 0, &[]).await?;
    for (path, passed) in [
        ("site/", ["INM_304", "RANGE_CORRECT", "CONNEG_GZIP_GOOD"]),
        ("disk/", ["INM_304", "RANGE_CORRECT", "CONNEG_GZIP_GOOD"]),
        ("disk/a.png", ["INM_304", "RANGE_CORRECT", "IMS_304"]),
    ] {
        let mut redbot = Command::new(python().with_file_name("redbot"));
        redbot.args(["-o", "har", &format!("http://{}/{path}", node.http)]).env_clear().kill_on_drop(true);
        let output = tokio::time::timeout(PATIENCE, redbot.output()).await??;
        ensure!(output.status.success(), "{}", cli::text(&output));
        let notes = serde_json::from_slice::<Value>(&output.stdout)?["log"]["entries"][0]["_red_messages"].to_string();
        ensure!(!notes.contains(r#""BAD""#) && passed.iter().all(|note| notes.contains(note)), "{path}: {notes}");
    }
    Ok(())
}

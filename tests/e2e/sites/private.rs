//! Files that must not be served.

use super::*;

#[tokio::test]
async fn a_rollback_withdraws_files_at_once() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let good = directory(&context, "good", &[("index.html", b"good")])?;
    let bad = directory(&context, "bad", &[("index.html", b"bad"), ("customers.csv", b"private")])?;
    for files in [good, bad] {
        roo(&node, &format!("site publish docs {files}"), 0, &[]).await?;
    }
    roo(&node, "route add docs.test:http site:docs", 0, &[]).await?;
    expect(&node, "/customers.csv", 200, "private").await?;
    roo(&node, "site rollback docs", 0, &[]).await?;
    expect(&node, "/", 200, "good").await?;
    ensure!(get(&node, "/customers.csv").await?.status == 404);
    Ok(())
}

#[tokio::test]
async fn data_directories_and_backups_are_neither_published_nor_served() -> Result<()> {
    let context = Context::new();
    let root = directory(&context, "", &[("saved/index.html", b"page")])?;
    let node = start(Start::new(&context, "node").args(["--file-roots", &root])).await?;
    let www = directory(&context, "node/www", &[("index.html", b"page")])?;
    for path in ["", "node", "node/wal"] {
        roo(&node, &format!("site publish docs {root}{path}"), 1, &["node is a Roo data directory"]).await?;
    }
    roo(&node, &format!("backup {root}saved/monday"), 0, &[]).await?;
    roo(&node, &format!("site publish docs {root}saved"), 1, &["monday is a Roo backup"]).await?;
    let kept = directory(&context, "kept", &[("roo.backup.secret", b"text")])?;
    roo(&node, &format!("site publish docs {kept}"), 1, &["roo.backup.secret is the cluster's secret"]).await?;
    roo(&node, &format!("site publish docs {www}"), 0, &[]).await?;

    std::os::unix::fs::symlink("node/node", context.path("link"))?;
    roo(&node, &format!("route add docs.test:http file:{root}"), 0, &[]).await?;
    expect(&node, "/node/www/", 200, "page").await?;
    for name in ["saved/monday.secret", "a.backup.secret", "a.unfinished", "own.secret"] {
        std::fs::write(context.path(name), "text")?;
    }
    std::fs::copy(context.path("saved/monday"), context.path("a.backup"))?;
    expect(&node, "/own.secret", 200, "text").await?;
    let mut paths = ["/node/node", "/link", "/saved/monday", "/saved/monday.secret", "/a.backup", "/a.backup.secret"]
        .map(str::to_owned)
        .to_vec();
    for segment in std::fs::read_dir(context.path("node/wal"))? {
        paths.push(format!("/node/wal/{}", segment?.file_name().display()));
    }
    for path in paths {
        ensure!(get(&node, &path).await?.status == 404, "{path} is served");
    }

    let route = serde_json::json!({"to": format!("file:{root}"), "files": {"list": true}});
    node.route("docs.test:http", &route.to_string()).await?;
    let listing = until("the directory is listed", async || {
        let page = get(&node, "/").await?;
        ensure!(page.status == 200);
        Ok(page.text())
    })
    .await?;
    ensure!(listing.contains("saved/"), "{listing}");
    ensure!(![">a.backup", ">a.unfinished", ">link<"].iter().any(|name| listing.contains(name)), "{listing}");
    for path in ["/node/", "/node/wal/"] {
        let listing = get(&node, path).await?.text();
        ensure!(listing.matches("href=").count() == 1, "{path} lists more than its parent: {listing}");
    }
    Ok(())
}

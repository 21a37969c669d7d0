//! What a publish keeps, warns of and costs.

use super::*;

#[tokio::test]
async fn deleted_assets_outlast_further_publishes_while_they_fit() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node").args(["--site-bytes", "1MB"])).await?;
    roo(&node, "route add docs.test:http site:docs", 0, &[]).await?;
    for (number, flag, served) in
        [(1, "", 1..=1), (2, "", 1..=2), (3, "", 1..=3), (4, "", 2..=4), (4, " --discard-previous", 4..=4)]
    {
        let files =
            directory(&context, &format!("v{number}"), &[(&format!("{number}.woff2"), &noise(number, 300_000))])?;
        roo(&node, &format!("site publish docs {files}{flag}"), 0, &[]).await?;
        for asset in (1..=4).rev() {
            expect(&node, &format!("/{asset}.woff2"), if served.contains(&asset) { 200 } else { 404 }, "").await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_publish_names_what_it_leaves_out_and_a_lost_index() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let names = ["index.html", "tags/.net/index.html", ".env", "_redirects", "_headers"];
    let public = directory(&context, "www/public", &names.map(|name| (name, &b"x"[..])))?;
    let parts =
        ["2 hidden names", "tags/.net", ".env", "_redirects", "--redirect", "_headers", "--response-header", "1 file,"];
    roo(&node, &format!("site publish docs {public}"), 0, &parts).await?;
    let parts = ["lost its index.html", "roo site rollback docs", "all files are below"];
    roo(&node, &format!("site publish docs {public}/.."), 0, &parts).await?;

    let plain = directory(&context, "plain", &[("a.txt", b"x")])?;
    let text = cli::text(&cli::roo(Some(&node), &["site", "publish", "docs", &plain]).await?);
    ensure!(text.contains("published") && !text.contains("warning"), "{text}");
    Ok(())
}

/// The most memory that the node has had, in bytes.
fn peak(node: &Node) -> Result<usize> {
    status_bytes(node, "VmHWM:")
}

fn status_bytes(node: &Node, name: &str) -> Result<usize> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.process.id().unwrap_or_default()))?;
    let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
    Ok(line.trim_end_matches("kB").trim().parse::<usize>()? << 10)
}

#[tokio::test]
async fn a_small_node_publishes_4_000_files_within_its_128_mb() -> Result<()> {
    const FILES: usize = 4_000;
    const FILE_BYTES: usize = 3_000;
    let context = Context::new();
    let meminfo = context.path("meminfo");
    std::fs::write(&meminfo, "MemTotal: 131072 kB\n")?;
    let mount = r#"mount --bind "$0" /proc/meminfo && exec "$@""#;
    let small = ["unshare", "--mount", "sh", "-c", mount, &meminfo.to_string_lossy()].map(str::to_owned);
    let node = start(Start::new(&context, "node").environment("TOKIO_WORKER_THREADS", "2").under(small)).await?;
    let files = directory(&context, "www", &[])?;
    for number in 0..FILES {
        std::fs::write(format!("{files}/{number}.jpg"), noise(number as u64, FILE_BYTES))?;
    }

    // VmHWM would also count the pages of the debug binary that the publish touches.
    let command = format!("site publish docs {files}");
    let mut publish = std::pin::pin!(roo(&node, &command, 0, &[]));
    let mut most = 0;
    loop {
        most = most.max(status_bytes(&node, "RssAnon:")?);
        if let Ok(published) = tokio::time::timeout(std::time::Duration::from_millis(2), &mut publish).await {
            published?;
            break;
        }
    }

    // As for an apply, an eighth of the memory stays free for requests and for the binary.
    println!("the peak is {} MiB", most >> 20);
    ensure!(most <= (128 << 20) / 8 * 7, "the peak is {} MiB", most >> 20);
    Ok(())
}

#[tokio::test]
async fn a_publish_takes_at_most_three_times_the_site_in_memory() -> Result<()> {
    const SITE_BYTES: usize = 30 << 20;
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let (files, before) = (directory(&context, "www", &[("a.jpg", &noise(1, SITE_BYTES))])?, peak(&node)?);
    roo(&node, &format!("site publish docs {files}"), 0, &[]).await?;
    until("a snapshot is written", async || {
        let mut files = std::fs::read_dir(context.path("node/snapshots"))?.flatten();
        ensure!(files.any(|file| file.metadata().is_ok_and(|it| it.len() > SITE_BYTES as u64 / 2)));
        Ok(())
    })
    .await?;
    let grown = peak(&node)? - before;
    ensure!(grown <= 3 * SITE_BYTES, "the peak grew by {} MiB", grown >> 20);
    Ok(())
}

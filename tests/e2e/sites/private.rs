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

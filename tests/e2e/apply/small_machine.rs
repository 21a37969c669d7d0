//! An apply on a node that has 128 MB of memory.

use super::*;

fn file_with(routes: usize) -> String {
    let routes: Value = (0..routes).map(|number| (format!("h{number}.test:http"), "127.0.0.1:9")).collect();
    json!({ "routes": routes }).to_string()
}

#[tokio::test]
async fn routes_that_would_not_fit_the_memory_are_refused_before_anything_is_stored() -> Result<()> {
    let context = Context::new();
    let meminfo = context.path("meminfo");
    std::fs::write(&meminfo, "MemTotal: 131072 kB\n")?;
    let mount = r#"mount --bind "$0" /proc/meminfo && exec "$@""#;
    let small = ["unshare", "--mount", "sh", "-c", mount, &meminfo.to_string_lossy()].map(str::to_owned);
    let node = start(Start::new(&context, "node").under(small)).await?;
    let roo = Cli::new(&context, &node.api);

    roo.write("large.json", file_with(12_000))?;
    contains(
        &roo.run("apply large.json", 1).await?,
        &["of memory for 12000 routes", "nothing was changed", "in parts"],
    )?;
    ensure!(node.api.status().await?["routes"] == 0);

    roo.write("small.json", file_with(100))?;
    contains(&roo.run("apply small.json", 0).await?, &["100 added"])
}

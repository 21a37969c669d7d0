//! `roo run --apply`.

use super::*;
use crate::support::cluster::{Cluster, formed};

async fn logs(node: &Node, text: &str) -> Result<()> {
    until(text, async || contains(&node.process.output(), &[text])).await
}

#[tokio::test]
async fn a_node_serves_its_file_and_follows_changes() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let (files, to) = (Cli::offline(&context), upstream.url());
    let with_file = Start::new(&context, "node").args(["--apply", &context.path("sites.yml").to_string_lossy()]);
    files.write("sites.yml", "routes:\n  a.test: {compres: true}")?;
    contains(&with_file.refused().await?, &["--apply", "line 2", "compres"])?;

    files.write("sites.yml", format!("routes:\n  shop.test: {to}\n  a.test:http: {to}"))?;
    let node = start(with_file).await?;
    let client = node.https_client().await?;
    until("the site has HTTPS", async || contains(&client.get(node.https, "shop.test", "/").await?.text(), &["hello"]))
        .await?;

    let before = revisions(&node).await?;
    for (broken, message) in [("routes:\n  b.test:http: ftp://a", "line 2"), ("", "has no `routes`")] {
        files.write("sites.yml", broken)?;
        until("the error is reported", async || {
            contains(&node.api.get("/roo/v1/attention").await?.text(), &["--apply", message])
        })
        .await?;
        ensure!(revisions(&node).await? == before);
    }
    contains(&Cli::new(&context, &node.api).run("doctor --skip dns", 1).await?, &["--apply"])?;
    files.write("users.txt", ANN)?;
    files
        .write("next.tmp", format!("routes:\n  b.test:http: {{to: '{to}', auth: {{basic: '${{file:users.txt}}'}}}}"))?;
    std::fs::rename(context.path("next.tmp"), context.path("sites.yml"))?;
    expect(&node, "b.test/", Some(AS_ANN), 200).await?;
    expect(&node, "a.test/", None, 404).await?;
    files.write("users.txt", ANN.replace("ann", "bob"))?;
    expect(&node, "b.test/", Some(AS_ANN), 401).await?;
    ensure!(
        !node.api.get("/roo/v1/attention").await?.text().contains("--apply") && !node.process.output().contains(HASH)
    );
    Ok(())
}

#[tokio::test]
async fn nodes_with_an_old_and_a_new_file_do_not_take_turns() -> Result<()> {
    let context = Context::new();
    let files = Cli::offline(&context);
    let write =
        |node: usize, host: &str| files.write(&format!("{node}.yml"), format!("routes:\n  {host}:http: 127.0.0.1:9"));
    let with_file =
        |(k, start): (usize, Start)| start.args(["--apply", &context.path(&format!("{k}.yml")).to_string_lossy()]);
    let starts: Vec<Start> = Cluster::plan(&context, 3, &[])?.into_iter().enumerate().map(with_file).collect();
    let mut nodes = Vec::new();
    for (k, start) in starts.iter().enumerate() {
        write(k, "old.test")?;
        nodes.push(start.spawn().await?);
    }
    formed(&nodes).await?;
    for node in &nodes {
        logs(node, "applied the file").await?;
    }
    let serves = async |node: &Node, rule: &str| {
        until(rule, async || {
            let found = names(node).await?;
            ensure!(found == json!([rule]), "{found}");
            Ok(())
        })
        .await
    };
    nodes[0].stop().await?;
    write(0, "new.test")?;
    nodes[0] = starts[0].spawn().await?;
    serves(&nodes[2], "new.test:http").await?;
    let before = revisions(&nodes[2]).await?;

    nodes[1].stop().await?;
    nodes[1] = starts[1].spawn().await?;
    logs(&nodes[1], "another node has a newer file").await?;
    ensure!(revisions(&nodes[2]).await? == before);

    // A rollback.
    write(0, "old.test")?;
    serves(&nodes[2], "old.test:http").await
}

#[tokio::test]
async fn the_file_is_applied_after_an_awaited_restore() -> Result<()> {
    let context = Context::new();
    let old = start(Start::new(&context, "old").secret()?).await?;
    let roo = Cli::new(&context, &old.api);
    roo.run("route add old.test:http http://127.0.0.1:9", 0).await?;
    roo.run("backup store.backup", 0).await?;

    roo.write("sites.yml", "routes:\n  file.test:http: {respond: hello}")?;
    let file = context.path("sites.yml").to_string_lossy().into_owned();
    let new = start(Start::new(&context, "new").secret()?.args(["--await-restore", "--apply", file.as_str()])).await?;
    logs(&new, "--apply: waiting").await?;
    logs(&new, "serving no requests, because --await-restore").await?;
    expect(&new, "192.0.2.1/.roo/health", None, 503).await?;
    Cli::new(&context, &new.api).run("restore store.backup", 0).await?;
    expect(&new, "file.test/", None, 200).await?;
    let listed = names(&new).await?;
    ensure!(listed == json!(["file.test:http", "old.test:http"]), "{listed}");
    Ok(())
}

#[tokio::test]
async fn a_configured_node_awaits_no_restore() -> Result<()> {
    let context = Context::new();
    let mut node = start(Start::new(&context, "node").secret()?).await?;
    Cli::new(&context, &node.api).run("route add a.test:http --respond hello", 0).await?;
    node.stop().await?;
    let node = start(Start::new(&context, "node").secret()?.args(["--await-restore"])).await?;
    expect(&node, "a.test/", None, 200).await.map(drop)
}

#[tokio::test]
async fn a_new_node_serves_nothing_before_its_first_apply_and_an_empty_file_removes_nothing() -> Result<()> {
    let context = Context::new();
    let (files, login) =
        (Cli::offline(&context), format!("policies: {{all: {{hosts: '*', auth: {{basic: '{ANN}'}}}}}}"));
    files.write("sites/a.yml", "routes: {a.test:http: {respond: private}}")?;
    files.write("sites/login.yml", "")?;
    let plan = Start::new(&context, "node").args(["--apply", &context.path("sites").to_string_lossy()]);
    let reports = async |node: &Node, parts: &[&str]| {
        until("it is reported", async || contains(&node.api.get("/roo/v1/attention").await?.text(), parts)).await
    };
    let mut node = plan.spawn().await?;
    reports(&node, &["serves no requests", "login.yml has no `routes`"]).await?;
    Cli::new(&context, &node.api).run("route add manual.test:http --respond private", 0).await?;
    node.stop().await?;
    node = plan.spawn().await?;
    reports(&node, &["serves no requests"]).await?;
    contains(&node.api.get("/readyz").await?.text(), &["[-] apply"])?;
    expect(&node, "manual.test/.roo/health", None, 503).await?;

    files.write("sites/login.yml", &login)?;
    node.ready().await?;
    ensure!(get(&node, "manual.test/", None).await?.status == 401);
    files.write("sites/login.yml", "# generated")?;
    reports(&node, &["login.yml has no `routes`"]).await?;
    contains(&Cli::new(&context, &node.api).run("apply sites --name run --prune --yes", 2).await?, &["login.yml"])?;
    node.stop().await?;
    expect(&start(plan).await?, "a.test/", None, 401).await.map(drop)
}

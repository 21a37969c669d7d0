//! `roo route pause` and `roo route resume`.

use super::*;
use crate::support::upstream::Upstream;

#[tokio::test]
async fn a_pause_covers_its_rules_outlasts_writes_and_restarts_and_may_hold_requests() -> Result<()> {
    let context = Context::new();
    let plan = Start::new(&context, "node").secret()?;
    let mut node = start(&plan).await?;
    let upstream = Upstream::saying("hello").await?;
    for rule in ["a.test:http", "a.test:http/api", "b.test:http"] {
        node.route(rule, &upstream.url()).await?;
    }
    contains(&roo(&node, "route pause a.test --message back-at-noon", 0).await?, &["paused a.test (2 routes)"])?;
    contains(&roo(&node, "route ls", 0).await?, &["PAUSED SINCE"])?;
    ensure!(read(&node.api, "routes/a.test:http/api").await?["paused"]["by"] == "root");
    roo(&node, "route rm a.test:http/api", 0).await?;
    contains(&roo(&node, &format!("route add a.test:http/api {}", upstream.url()), 0).await?, &["is paused"])?;
    node.stop().await?;
    let node = start(&plan).await?;
    for url in ["a.test/", "a.test/api/x"] {
        let answer = get(&node, url, None).await?;
        ensure!(answer.status == 503 && answer.text().contains("back-at-noon"), "{answer:?}");
    }
    expect(&node, "b.test/", None, 200).await?;
    contains(&roo(&node, "route resume a.test:http/api", 1).await?, &["`roo route resume a.test`"])?;
    contains(&roo(&node, "route resume a.test", 0).await?, &["resumed a.test"])?;

    let team = scoped(&node, "team", "com.roo.host:a.test:http/api/").await?;
    call(&team, Method::PUT, "pauses/a.test", "", 403).await?;
    call(&team, Method::PUT, "pauses/a.test:http/api", "", 200).await?;
    expect(&node, "a.test/api/x", None, 503).await?;
    expect(&node, "a.test/", None, 200).await?;
    contains(&roo(&node, "route pause typo.test", 1).await?, &["no route for typo.test"])?;
    contains(&roo(&node, "route pause a.test --hold 1h", 2).await?, &["hold"])?;

    roo(&node, "route pause a.test:http/api --hold 25s", 0).await?;
    let held = get(&node, "a.test/api/x", None);
    tokio::pin!(held);
    ensure!(tokio::time::timeout(std::time::Duration::from_millis(200), &mut held).await.is_err(), "it was not held");
    roo(&node, "route resume a.test", 0).await?;
    ensure!(held.await?.text() == "hello" && read(&node.api, "pauses").await? == json!([]));
    Ok(())
}

#[tokio::test]
async fn the_printed_resume_command_quotes_a_rule_that_a_shell_would_change() -> Result<()> {
    let context = Context::new();
    let node = start(&Start::new(&context, "node").secret()?).await?;

    for (rule, quoted) in [
        ("a.test:http/;beta", "'a.test:http/;beta'"),
        ("a.test:http/l'hotel/", r"'a.test:http/l'\''hotel/'"),
        ("a.test:http/$(id)/", "'a.test:http/$(id)/'"),
    ] {
        roo(&node, &format!("route add {rule} --respond hello --match-method GET"), 0).await?;
        roo(&node, &format!("route pause {rule}"), 0).await?;

        let command = format!("`roo route resume {quoted}`");
        contains(&roo(&node, &format!("route show {rule}"), 0).await?, &[&command])?;
        let attention = read(&node.api, "attention").await?;
        ensure!(attention.to_string().contains(json!(command).to_string().trim_matches('"')), "{attention}");
    }
    Ok(())
}

//! What the operator learns about a route with a standby.

use serde_json::json;

use super::application::Application;
use super::notify::webhook;
use super::{advice, doctor, has_state, route, shows, start, visit};
use crate::support::cli;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const RULE: &str = "shop.test:http";

#[tokio::test]
async fn a_route_on_its_standby_is_degraded_notified_and_not_ready() -> Result<()> {
    let (context, (server, inbox)) = (Context::new(), webhook().await?);
    let node = start(Start::new(&context, "node").args(["--notify", &server.url(), "--notify-after", "1s"])).await?;
    let (mut first, mut standby) = (Application::running(200).await?, Application::running(202).await?);
    cli::ok(&node, &["route", "add", "http://shop.test", &first.url(), "--standby", &standby.address.to_string()])
        .await?;
    shows(&node.api, &format!("/roo/v1/routes/{RULE}"), |_| true).await?;
    assert_eq!(visit(&node, "shop.test", "/").await?, 200);
    let explained = cli::ok(&node, &["route", "explain", "http://shop.test/"]).await?;
    ensure!(explained.contains(&format!("requests go to {} while", standby.url())), "{explained}");

    first.stop().await;
    assert_eq!(visit(&node, "shop.test", "/").await?, 202);
    has_state(&node, RULE, "degraded", "is served by its standby").await?;
    inbox.ends_with(RULE, "firing").await?;
    let problem = &inbox.open_problems()[0];
    ensure!(problem["check"] == "instances" && problem.to_string().contains("standby"), "{problem}");

    let waited = cli::roo(Some(&node), &["route", "wait", "http://shop.test", "--timeout", "1s"]).await?;
    ensure!(!waited.status.success() && cli::text(&waited).contains("standby"), "{}", cli::text(&waited));
    assert_eq!(visit(&node, "shop.test", "/").await?, 202);
    assert_eq!(inbox.statuses(RULE), ["firing"], "the standby's responses resolve nothing");

    let explained = cli::ok(&node, &["route", "explain", "http://shop.test/"]).await?;
    let unused = explained.lines().find(|line| line.starts_with(&first.address.to_string())).unwrap_or_default();
    ensure!(unused.contains(" 0.0 ") && !unused.contains("next request"), "{explained}");

    first.start().await?;
    cli::ok(&node, &["route", "wait", "http://shop.test"]).await?;
    assert_eq!(visit(&node, "shop.test", "/").await?, 200);
    inbox.ends_with(RULE, "resolved").await?;

    standby.stop().await;
    until("doctor reports the standby", async || {
        let advice = advice(&doctor(&node, &[]).await?.1, "instances");
        ensure!(advice.contains("standby that is down") && advice.contains(&standby.address.to_string()), "{advice}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_name_without_a_dns_answer_is_reported_on_either_side() -> Result<()> {
    let (context, no_server) = (Context::new(), free_address()?.to_string());
    let node = start(Start::new(&context, "node").args(["--resolver", &no_server])).await?;
    let working = Application::running(200).await?;
    let (url, name) = (working.url(), "http://app.example.test");
    for (rule, to, standby) in [(RULE, name, &*url), ("spare.test:http", &*url, name)] {
        let document = json!({ "to": to, "standby": standby, "connect_timeout": "1s" });
        route(std::slice::from_ref(&node), rule, &document.to_string()).await?;
    }

    let cause = "no DNS server answers for the name app.example.test";
    assert_eq!(visit(&node, "shop.test", "/").await?, 200);
    has_state(&node, RULE, "degraded", &format!("is served by its standby, since {cause}")).await?;

    // No request needs this standby, so only doctor looks its name up.
    doctor(&node, &[]).await?;
    has_state(&node, "spare.test:http", "degraded", &format!("has a standby that is down: {cause}")).await
}

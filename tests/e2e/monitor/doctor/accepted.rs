//! `roo doctor accept`, `accepted` and `unaccept`. The tests of the checks `ingress` and `dns` accept their findings too.

use serde_json::{Value, json};

use crate::docker::daemon::{Daemon, State, backends, container, isolated};
use crate::monitor::{FEW_CONNECTIONS, diagnosed, doctor, findings, scoped, shows, start};
use crate::openings::{ANN, run};
use crate::support::api::Api;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

const HOOK: &str = "route:*.app.test:http/hook/";
const FEED: &str = "route:*.app.test:http/feed/";

/// The output of a command that must fail.
async fn refused(node: &Node, args: &[&str]) -> Result<String> {
    let output = cli::roo(Some(node), args).await?;
    ensure!(!output.status.success(), "{args:?}: {}", cli::text(&output));
    Ok(cli::text(&output))
}

async fn accepted(api: &Api) -> Result<Value> {
    Ok(api.get("/roo/v1/accepted").await?.json()?["accepted"].take())
}

/// Adds the routes of [`HOOK`] and [`FEED`], each with a weight that it shares with no other route.
async fn add_warned_routes(node: &Node, upstream: &Upstream) -> Result<()> {
    let url = upstream.url();
    run(node, &format!("route add http://*.app.test/hook/ {url} --weight 50")).await?;
    run(node, &format!("route add http://*.app.test/feed/ {url} --weight 50")).await?;
    let expected = ["warning route *.app.test:http/feed/", "warning route *.app.test:http/hook/"];
    diagnosed(node, &[], &expected).await.map(drop)
}

#[tokio::test]
async fn an_accepted_warning_leaves_doctor_the_status_and_the_attention_list() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let node = start(Start::new(&context, "node").args(FEW_CONNECTIONS)).await?;
    add_warned_routes(&node, &upstream).await?;
    let printed = run(&node, "doctor").await?;
    ensure!(printed.contains(&format!("if intended: roo doctor accept '{HOOK}'\n")), "{printed}");

    // The same finding about another route still shows.
    cli::ok(&node, &["doctor", "accept", HOOK, "--reason", "a canary follows"]).await?;
    let (code, found) = doctor(&node, &["--strict"]).await?;
    assert_eq!((code, &found["accepted"], &found["findings"][0]["id"]), (1, &1.into(), &FEED.into()), "{found}");
    assert_eq!(findings(&node.api.get("/roo/v1/attention").await?.json()?), ["warning route *.app.test:http/feed/"]);
    let status = run(&node, "status").await?;
    ensure!(status.contains("/feed/") && !status.contains("/hook/"), "{status}");
    // The dashboard's page of a route shows the same warnings.
    let shown = run(&node, "route show http://*.app.test/feed/").await?;
    ensure!(shown.contains("/feed/ has the weight") && !shown.contains("/hook/ has the weight"), "{shown}");

    cli::ok(&node, &["doctor", "accept", FEED]).await?;
    let printed = run(&node, "doctor --strict").await?;
    ensure!(printed.contains("2 accepted findings") && !printed.contains("/feed/"), "{printed}");
    let list = run(&node, "doctor accepted").await?;
    ensure!(list.lines().any(|line| line.starts_with(HOOK) && line.ends_with("a canary follows")), "{list}");

    refused(&node, &["doctor", "unaccept", HOOK, "voters"]).await?;
    assert_eq!(doctor(&node, &[]).await?.1["accepted"], 2);
    cli::ok(&node, &["doctor", "unaccept", HOOK, HOOK]).await?;
    assert_eq!(findings(&doctor(&node, &[]).await?.1), ["warning route *.app.test:http/hook/"]);
    let error = refused(&node, &["doctor", "unaccept", HOOK]).await?;
    ensure!(error.contains("is not accepted") && error.contains(FEED), "{error}");
    Ok(())
}

#[tokio::test]
async fn an_accepted_warning_about_a_route_does_not_hide_its_outage() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let node = start(Start::new(&context, "node").args(FEW_CONNECTIONS)).await?;
    let add = format!("route add http://app.test {}", upstream.url());
    let ids = async || -> Result<Value> {
        let found = node.api.get("/roo/v1/attention").await?.json()?;
        let all = found["findings"].as_array().into_iter().flatten();
        Ok(all.filter(|finding| finding["check"] == "route").map(|finding| finding["id"].clone()).collect())
    };
    run(&node, &format!("{add} --weight 50")).await?;
    run(&node, "doctor accept route:app.test:http").await?;
    assert_eq!(ids().await?, json!([]));

    run(&node, &format!("{add} --allow-client 10.0.0.0/8 --deny-client 10.0.0.0/8")).await?;
    assert_eq!(ids().await?, json!([null]));
    Ok(())
}

#[tokio::test]
async fn an_acceptance_ends_when_its_route_is_removed_or_matches_other_requests() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node").args(FEW_CONNECTIONS)).await?;
    let rule = "app.test:http/api/";
    // A weight without a second rule gets a warning.
    let add = |flags: &str| format!("route add {rule} --respond hello --weight 50 {flags}");
    let accept = format!("doctor accept route:{rule}");
    let has_ended = async || {
        until("the acceptance has ended", async || {
            ensure!(accepted(&node.api).await? == json!([]));
            Ok(())
        })
        .await
    };

    ensure!(run(&node, &add("--match-method GET")).await?.contains("warning"));
    run(&node, &accept).await?;
    let printed = run(&node, &add("--match-method GET --compress")).await?;
    ensure!(!printed.contains("warning"), "{printed}");
    run(&node, "route add other.test:http --respond hello").await?;
    run(&node, "route rm other.test:http").await?;
    assert_eq!(doctor(&node, &[]).await?.1["accepted"], 1);

    let printed = run(&node, &add("--match-method POST")).await?;
    ensure!(printed.contains("warning"), "{printed}");
    has_ended().await?;

    run(&node, &accept).await?;
    run(&node, &format!("route rm {rule}")).await?;
    has_ended().await
}

#[tokio::test]
async fn a_policy_that_precedes_its_route_is_not_called_a_mistake() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node").args(FEW_CONNECTIONS)).await?;
    let add = format!("policy add staging --hosts staging.test --basic-auth {ANN}");
    let printed = run(&node, &add).await?;
    ensure!(printed.contains("if you add that route next, the policy applies from its first request"), "{printed}");

    run(&node, "doctor accept route-policy:staging/staging.test").await?;
    let printed = run(&node, &format!("{add} --hsts")).await?;
    ensure!(!printed.contains("no route has such a host"), "{printed}");
    Ok(())
}

#[tokio::test]
async fn only_an_administrator_accepts_and_only_what_may_be_intended() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let node = start(Start::new(&context, "node").args(FEW_CONNECTIONS).secret()?).await?;
    add_warned_routes(&node, &upstream).await?;
    run(&node, "route add http://down.test http://nobody.service.roo").await?;
    let is_outage = |finding: &Value| finding["check"] == "instances";
    let attention = shows(&node.api, "/roo/v1/attention", |found| is_outage(&found["findings"][0])).await?;
    assert_eq!(attention["findings"][0].get("id"), None);

    for unknown in ["instances:down.test:http", "route:other.test:http/hook/"] {
        let error = refused(&node, &["doctor", "accept", HOOK, unknown]).await?;
        ensure!(error.contains(unknown) && error.contains(&format!("{FEED}, {HOOK}")), "{error}");
    }
    let error = refused(&node, &["doctor", "accept", HOOK, "--reason", "two\nlines"]).await?;
    ensure!(error.contains("one line"), "{error}");

    let token = scoped(&node, "com.roo.").await?.token.unwrap_or_default();
    let error = refused(&node, &["doctor", "accept", HOOK, "--token", &token]).await?;
    ensure!(error.contains("administer"), "{error}");
    assert_eq!(accepted(&node.api).await?, Value::Array(Vec::new()));
    Ok(())
}

#[tokio::test]
async fn an_acceptance_is_audited_and_outlasts_a_restart_and_a_restore() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let first = Start::new(&context, "first").args(FEW_CONNECTIONS).secret()?;
    let mut node = start(first.clone()).await?;
    add_warned_routes(&node, &upstream).await?;
    cli::ok(&node, &["doctor", "accept", HOOK]).await?;
    until("the audit log names the ID", async || {
        ensure!(node.process.output().contains(&format!("put com.roo.accepted:{HOOK}")));
        Ok(())
    })
    .await?;

    node.stop().await?;
    let node = start(first).await?;
    diagnosed(&node, &[], &["warning route *.app.test:http/feed/"]).await?;

    let backup = context.path("backup").display().to_string();
    cli::ok(&node, &["backup", &backup]).await?;
    let second = start(Start::new(&context, "second").args(FEW_CONNECTIONS).secret()?).await?;
    cli::ok(&second, &["restore", &backup]).await?;
    diagnosed(&second, &[], &["warning route *.app.test:http/feed/"]).await?;
    assert_eq!(accepted(&second.api).await?, accepted(&node.api).await?);
    Ok(())
}

#[tokio::test]
async fn a_pin_at_level_7_counts_as_the_oldest_level_and_allows_an_acceptance() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let node = start(Start::new(&context, "node").args(FEW_CONNECTIONS).args(["--feature-level", "7"])).await?;
    add_warned_routes(&node, &upstream).await?;

    crate::support::cli::ok(&node, &["doctor", "accept", HOOK]).await?;
    assert_eq!(accepted(&node.api).await?.as_array().map(Vec::len), Some(1));
    assert_eq!(node.api.status().await?["feature_level"], roo_kv::OLDEST_LEVEL);
    Ok(())
}

#[tokio::test]
async fn a_node_without_the_api_for_acceptances_is_named_as_older() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    // What 0.10.0 answers.
    let body = json!({ "code": "not-found", "error": "there is no /roo/v1/accepted here" }).to_string();
    cli::ok(&node, &["route", "add", "*:http", "--respond", &body, "--respond-status", "404"]).await?;

    let error = refused(&node, &["doctor", "accept", "voters", "--addr", &node.http.to_string()]).await?;
    ensure!(error.contains("older release"), "{error}");
    Ok(())
}

#[tokio::test]
async fn an_accepted_warning_about_a_label_leaves_the_status_and_the_metrics() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1]).await?;
        let mut shop = container("shop", "shop.test", 1);
        shop["Labels"]["roo.prot"] = "80".into();
        let daemon = Daemon::start(&context, "docker", State { containers: vec![shop], ..State::default() })?;
        let node = start(Start::new(&context, "node").args(FEW_CONNECTIONS).args(daemon.args())).await?;
        diagnosed(&node, &[], &["warning label shop"]).await?;
        ensure!(run(&node, "status").await?.contains("roo.prot"));
        ensure!(node.api.get("/metrics").await?.text().contains("roo.prot"));

        run(&node, "doctor accept label:shop/roo.prot").await?;
        let printed = run(&node, "status").await? + &run(&node, "doctor --strict").await?;
        ensure!(!printed.contains("roo.prot"), "{printed}");
        ensure!(!node.api.get("/metrics").await?.text().contains("roo.prot"));
        Ok(())
    })
    .await
}

//! Manual and automatic bans.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};

use super::{TRUSTING, all_answer, has_metric, logged, visit, wait_for_metric};
use crate::support::cli::{ok, roo, text};
use crate::support::cluster::{Cluster, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const BANNED: &str = "403 banned";

#[tokio::test]
async fn bans_hold_on_all_nodes_survive_a_restart_and_end_without_a_quorum() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("here").await?);
    let mut cluster = Cluster::start(&context, 2, &TRUSTING).await?;
    let (a, b) = (&cluster.nodes[0], &cluster.nodes[1]);
    a.route("shop.test:http", &upstream.url()).await?;
    let counted = json!({"to": upstream.url(), "ban": {"after": "2/d", "on": "200"}});
    a.route("counted.test:http", &counted.to_string()).await?;
    let trap = json!({"to": upstream.url(), "ban": {"paths": "/.env", "for": "2s"}});
    a.route("trap.test:http", &trap.to_string()).await?;
    all_answer(&cluster.nodes, "192.0.2.7", "trap.test", "200").await?;

    ok(a, &["ban", "add", "192.0.2.7", "--for", "4h", "--reason", "scraping"]).await?;
    ensure!(visit(a, "192.0.2.7", "shop.test").await? == BANNED);
    all_answer(&cluster.nodes, "192.0.2.7", "shop.test", BANNED).await?;
    let explained = ok(b, &["route", "explain", "http://shop.test", "--client", "192.0.2.7"]).await?;
    ensure!(
        explained.contains("refuse: manual ban of 192.0.2.7 by root until 2") && explained.contains("(scraping)"),
        "{explained}"
    );
    ensure!(has_metric(b, r#"roo_ban_refusals_total{cause="manual"} 1"#).await?);
    wait_for_metric(b, r#"roo_bans{cause="manual"} 1"#).await?;

    ok(b, &["ban", "add", "192.0.2.9/24"]).await?;
    let removed = text(&roo(Some(b), &["ban", "rm", "192.0.2.7"]).await?);
    ensure!(removed.contains("`roo ban rm 192.0.2.0/24`"), "{removed}");
    ensure!(visit(b, "192.0.2.7", "shop.test").await? == BANNED);

    // One failure on each node. The second may come before the report of the first, so each attempt waits longer.
    let mut attempts = 0;
    let client = until("failures add up over the nodes", async || {
        attempts += 1;
        let client = format!("198.51.100.{attempts}");
        for node in [a, b] {
            ensure!(visit(node, &client, "counted.test").await? == "200");
            tokio::time::sleep(Duration::from_millis(300) * attempts).await;
        }
        ensure!(visit(b, &client, "shop.test").await? == BANNED);
        Ok(client)
    })
    .await?;
    all_answer(&cluster.nodes, &client, "shop.test", BANNED).await?;
    let listed = ok(a, &["ban", "ls", &client]).await?;
    ensure!(["automatic", "counted.test:http", "status 200"].iter().all(|part| listed.contains(part)), "{listed}");
    wait_for_metric(b, r#"roo_automatic_bans_total{route="counted.test:http",trigger="status",result="banned"}"#)
        .await?;
    ok(a, &["ban", "rm", &client]).await?;
    all_answer(&cluster.nodes, &client, "shop.test", "200").await?;
    // Bans are requested in order, so the other client's ban shows that this failure has caused none.
    for client in [&client, "203.0.113.9", "203.0.113.9"] {
        visit(b, client, "counted.test").await?;
    }
    all_answer(&cluster.nodes, "203.0.113.9", "shop.test", BANNED).await?;
    ensure!(visit(b, &client, "shop.test").await? == "200", "a removed ban forgets the failures");
    visit(b, &client, "counted.test").await?;
    all_answer(&cluster.nodes, &client, "shop.test", BANNED).await?;

    // A stored ban and one that cannot be stored both end, on a node that is alone.
    ok(a, &["ban", "add", "203.0.113.1", "--for", "4s"]).await?;
    cluster.nodes[1].process.kill().await?;
    cluster.nodes[0].stop().await?;
    cluster.nodes[0] = cluster.starts[0].spawn().await?;
    let alone = &cluster.nodes[..1];
    all_answer(alone, "203.0.113.1", "shop.test", "200").await?;
    for client in ["192.0.2.7", &client] {
        ensure!(visit(&alone[0], client, "shop.test").await? == BANNED, "{client}");
    }
    all_answer(alone, "203.0.113.2", "trap.test/.env", BANNED).await?;
    all_answer(alone, "203.0.113.2", "shop.test", "200").await
}

#[tokio::test]
async fn bad_bans_are_refused_and_exemptions_dry_runs_and_scopes_hold() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("here").await?);
    let nodes =
        [Start::new(&context, "a").secret()?.args(TRUSTING).args(["--ban-exempt", "192.0.2.0"]).spawn().await?];
    let node = &nodes[0];
    node.ready().await?;
    for (ban, error) in [
        (json!({"network": "192.0.2.300"}), "invalid network `192.0.2.300`"),
        (json!({"network": "::/0"}), "every client"),
        (json!({"network": "192.0.2.7", "for": "0s"}), "from 1s"),
        (json!({"network": "192.0.2.7", "until": "4h"}), "until"),
        (json!({"network": "192.0.2.7", "reason": "x".repeat(201)}), "200 characters"),
    ] {
        let answer = node.api.call(Method::POST, "/roo/v1/bans", ban.to_string()).await?;
        ensure!(answer.json()?["code"] == "bad-ban" && answer.text().contains(error), "{}", answer.text());
    }
    let dry = json!({"to": upstream.url(), "ban": {"paths": "/.env", "dry_run": true}});
    node.route("dry.test:http", &dry.to_string()).await?;
    all_answer(&nodes, "198.51.100.1", "dry.test/.env", "200").await?;
    logged(&nodes, "would ban a client").await?;
    ensure!(node.api.get("/roo/v1/bans").await?.json()?["total"] == 0);

    let added = text(&roo(Some(node), &["ban", "add", "::ffff:192.0.2.0/120", "--reason", "private\u{1b}[2J"]).await?);
    ensure!(added.contains("banned 192.0.2.0/24") && added.contains("does not affect 192.0.2.0"), "{added}");
    ensure!(
        visit(node, "192.0.2.0", "dry.test").await? == "200" && visit(node, "192.0.2.1", "dry.test").await? == BANNED
    );
    ensure!(!ok(node, &["ban", "ls"]).await?.contains('\u{1b}'));
    let missed = roo(Some(node), &["ban", "rm", "192.0.2.1"]).await?;
    ensure!(!missed.status.success() && text(&missed).contains("`roo ban rm 192.0.2.0/24`"), "{}", text(&missed));

    // The owner of one route must not ban the clients of all.
    let grant = json!({"name": "shop", "read": [""], "write": [""]});
    let token = node.api.call(Method::POST, "/roo/v1/tokens", grant.to_string()).await?.json()?;
    let mut scoped = node.api.clone();
    scoped.token = token["token"].as_str().map(str::to_owned);
    let explained: Value = until("the token is known", async || {
        let answer = scoped.get("/roo/v1/explain?url=http://dry.test&client=192.0.2.1").await?;
        ensure!(answer.status == 200, "{}", answer.text());
        answer.json()
    })
    .await?;
    ensure!(explained["ban"]["cause"] == "manual" && !explained.to_string().contains("private"), "{explained}");
    for (path, body) in [("kv/com.roo.host:dry.test:http", dry), ("policies/p", json!({"ban": {"on": "200"}}))] {
        let answer = scoped.call(Method::PUT, &format!("/roo/v1/{path}"), body.to_string()).await?;
        ensure!(answer.status == 403 && answer.text().contains("`ban` settings"), "{}", answer.text());
    }

    ok(node, &["ban", "rm", "192.0.2.0/24"]).await?;
    ensure!(visit(node, "192.0.2.1", "dry.test").await? == "200");
    Ok(())
}

#[tokio::test]
async fn a_ban_of_the_callers_own_address_warns() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    for (network, is_own) in [("192.0.2.7", false), ("127.0.0.0/8", true), ("::ffff:127.0.0.1", true)] {
        let before = node.api.get(&format!("/roo/v1/bans?network={network}")).await?.json()?;
        ensure!((before["own_address"] == "127.0.0.1") == is_own, "{before}");
        let added = text(&roo(Some(&node), &["ban", "add", network]).await?);
        ensure!(added.contains("covers your own address 127.0.0.1") == is_own, "{added}");
    }
    Ok(())
}

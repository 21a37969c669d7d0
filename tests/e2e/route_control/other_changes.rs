//! Pauses, named policies and manual bans in `roo route history`.

use http::Method;
use serde_json::{Value, json};

use crate::support::cli::ok;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::{Result, ensure};

/// Checks that the newest rows of the table have the words of `expected`, which is oldest first. Returns the number of rows.
async fn check_table(node: &Node, args: &[&str], expected: &[&str]) -> Result<usize> {
    let table = ok(node, &[&["route", "history"], args].concat()).await?;
    let rows: Vec<&str> = table.lines().skip(1).collect();
    ensure!(rows.len() >= expected.len(), "{table}");
    for (row, words) in rows.iter().zip(expected.iter().rev()) {
        let has_words = words.split(' ').all(|word| row.split_whitespace().any(|cell| cell == word));
        ensure!(has_words, "{words}: {table}");
    }
    Ok(rows.len())
}

#[tokio::test]
async fn the_history_says_who_has_changed_pauses_policies_and_bans() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").secret()?.spawn().await?;
    node.ready().await?;
    let token = ok(&node, &["token", "add", "ann", "--host", "shop.test"]).await?;
    let token = token.trim();
    for rule in ["shop.test:http", "bank.test:http"] {
        node.route(rule, r#"{"respond": "ok"}"#).await?;
    }

    ok(&node, &["route", "pause", "shop.test", "--token", token]).await?;
    ok(&node, &["route", "resume", "shop.test"]).await?;
    ok(&node, &["route", "pause", "bank.test"]).await?;
    ok(&node, &["policy", "add", "staff", "--hosts", "shop.test", "--compress"]).await?;
    // The change that takes the policy off a host belongs to that host's history too.
    ok(&node, &["policy", "set", "staff", "hosts=bank.test"]).await?;
    ok(&node, &["policy", "rm", "staff"]).await?;
    let set = json!({ "policies": { "applied": { "hsts": true } } });
    assert_eq!(node.api.call(Method::POST, "/roo/v1/apply", set.to_string()).await?.status, 200);
    ok(&node, &["ban", "add", "192.0.2.7"]).await?;
    ok(&node, &["ban", "rm", "192.0.2.7"]).await?;
    assert_eq!(node.api.call(Method::DELETE, "/roo/v1/bans/192.0.2.8", "").await?.status, 404);

    let of_shop = ["root added", "ann paused shop.test", "root resumed shop.test"];
    let of_policy = ["root added policy staff", "root changed policy staff `hosts`"];
    assert_eq!(check_table(&node, &["http://shop.test"], &[&of_shop[..], &of_policy].concat()).await?, 5);
    assert_eq!(check_table(&node, &["--token", token], &of_shop).await?, 3);

    let last = [
        "root removed policy staff",
        "root added policy applied",
        "root added ban of 192.0.2.7",
        "root removed ban of 192.0.2.7",
    ];
    assert_eq!(check_table(&node, &[], &last).await?, 11);

    // A script picks a version from the JSON, so each item has one.
    for (args, count) in [(&["http://shop.test"][..], 1), (&[], 2), (&["--limit", "1"], 1)] {
        let output = ok(&node, &[&["route", "history", "--json"], args].concat()).await?;
        let versions: Vec<Value> = serde_json::from_str(&output)?;
        ensure!(versions.len() == count && versions.iter().all(|it| it["version"].is_u64()), "{output}");
    }
    Ok(())
}

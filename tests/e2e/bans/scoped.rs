//! The route of a token without admin rights bans from that route only.

use super::*;
use crate::support::api::Api;
use crate::support::cli::ok;
use crate::support::cluster::Start;
use crate::support::context::Context;

const CLIENT: &str = "192.0.2.7";

#[tokio::test]
async fn a_policy_gives_a_scoped_token_no_bans_from_other_routes() -> Result<()> {
    let context = Context::new();
    let start = Start::new(&context, "node").args(TRUSTING).secret()?;
    let mut nodes = [start.spawn().await?];
    let node = &nodes[0];
    node.ready().await?;
    let route = r#"{"respond": "ok", "policies": ["strict"]}"#;
    ok(node, &["policy", "add", "strict", "--ban-path", "/.env"]).await?;
    node.route("bank.test:http", route).await?;
    let token = ok(node, &["token", "add", "shop", "--write", "com.roo.host:shop.test:"]).await?;
    let scoped = Api { token: Some(token.trim().to_owned()), ..node.api.clone() };
    scoped.put("com.roo.host:shop.test:http", route).await?;

    all_answer(&nodes, CLIENT, "shop.test/.env", "403 banned").await?;
    ensure!(visit(node, CLIENT, "bank.test").await? == "200");
    ensure!(ok(node, &["ban", "ls"]).await?.contains("from this route only"));
    for (url, is_banned) in [("http://shop.test", true), ("http://bank.test", false)] {
        let explained = ok(node, &["route", "explain", url, "--client", CLIENT]).await?;
        ensure!(explained.contains("automatic ban of") == is_banned, "{explained}");
    }
    // The administrator's route still bans from all.
    all_answer(&nodes, "192.0.2.8", "bank.test/.env", "403 banned").await?;
    ensure!(visit(node, "192.0.2.8", "shop.test").await? == "403 banned");

    nodes[0].stop().await?;
    let nodes = [start.spawn().await?];
    nodes[0].ready().await?;
    all_answer(&nodes, CLIENT, "shop.test", "403 banned").await?;
    ensure!(visit(&nodes[0], CLIENT, "bank.test").await? == "200");
    ok(&nodes[0], &["ban", "rm", CLIENT]).await?;
    all_answer(&nodes, CLIENT, "shop.test", "200").await
}

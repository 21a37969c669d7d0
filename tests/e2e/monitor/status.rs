//! `roo status` on a cluster without Docker.

use super::{route, shows, start, visit};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

#[tokio::test]
async fn it_names_the_routes_that_are_down_and_no_others() -> Result<()> {
    let (context, upstream, closed) = (Context::new(), Upstream::saying("hello").await?, free_address()?);
    let nodes = [start(Start::new(&context, "node")).await?];
    let node = &nodes[0];
    route(&nodes, "up.test:http", &upstream.url()).await?;
    route(&nodes, "gone.test:http", &format!("http://{closed}")).await?;
    ensure!(visit(node, "up.test", "/").await? == 200 && visit(node, "gone.test", "/").await? >= 500);
    until("the status names the outage", async || {
        let status = cli::ok(node, &["status"]).await?;
        let down: Vec<_> = status.lines().filter(|line| line.starts_with("down:")).collect();
        let parts = ["route gone.test:http", &closed.to_string(), "correct the port"];
        ensure!(down.len() == 1 && parts.iter().all(|part| down[0].contains(part)), "{status}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn it_counts_the_routes_that_it_leaves_out_and_its_json_names_them() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    for number in 0..33 {
        node.route(&format!("r{number}.test:http"), "http://nobody.service.roo").await?;
    }
    until("all routes are named or counted", async || {
        let status = cli::ok(&node, &["status"]).await?;
        ensure!(status.matches("\ndown:").count() == 20 && status.contains(" 13 more routes "), "{status}");
        let json: serde_json::Value = cli::ok(&node, &["status", "--json"]).await?.parse()?;
        ensure!(json["route_problems"].as_array().map(Vec::len) == Some(33) && json["route_problems_omitted"] == 0);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_resumed_route_is_not_failing_because_of_its_pause() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let node = start(Start::new(&context, "node")).await?;
    node.route("shop.test:http", &upstream.url()).await?;
    for (command, expected, state) in [("pause", 503, "paused"), ("resume", 200, "up")] {
        until(command, async || cli::ok(&node, &["route", command, "shop.test"]).await).await?;
        for _ in 0..6 {
            until("the change is served", async || {
                ensure!(visit(&node, "shop.test", "/").await? == expected);
                Ok(())
            })
            .await?;
        }
        let is_shown = |routes: &serde_json::Value| {
            routes[0]["traffic"]["errors"].as_u64() >= Some(6) && routes[0]["status"]["state"] == state
        };
        shows(&node.api, "/roo/v1/routes?traffic=1", is_shown).await?;
    }
    Ok(())
}

#[tokio::test]
async fn an_import_keeps_an_open_rule_below_a_protected_one_open() -> Result<()> {
    let context = Context::new();
    let (node, file) = (start(Start::new(&context, "node")).await?, context.path("nginx.conf"));
    let site = "server { listen 80; server_name a.test; root /srv/www;
        location / { allow 10.0.0.0/8; deny all; proxy_pass http://127.0.0.1:9; }
        location ~ \\.php$ {
            fastcgi_param SCRIPT_FILENAME $document_root$fastcgi_script_name; fastcgi_pass 127.0.0.1:9; } }";
    std::fs::write(&file, site)?;
    let (file, warning) = (file.to_string_lossy(), "keeps the protection");
    for args in [&["check", &file][..], &["apply", "--from", "nginx", &file]] {
        let output = cli::roo(Some(&node), args).await?;
        ensure!(output.status.success() && !cli::text(&output).contains(warning), "{}", cli::text(&output));
    }
    let listed = cli::ok(&node, &["route", "ls"]).await?;
    ensure!(listed.contains("a.test:http/;01") && !listed.contains("from:"), "{listed}");
    Ok(())
}

#[tokio::test]
async fn it_prints_an_error_that_none_of_its_other_lines_shows() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    std::fs::remove_dir_all(context.path("node"))?;

    until("the status names the deleted data directory", async || {
        let status = cli::ok(&node, &["status"]).await?;
        let errors: Vec<_> = status.lines().filter(|line| line.starts_with("error:")).collect();
        ensure!(errors.len() == 1 && errors[0].contains("was deleted") && errors[0].contains("roo backup"), "{status}");
        Ok(())
    })
    .await
}

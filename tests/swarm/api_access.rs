//! The API calls of legacy Roo's README, from a container on `forenet`: with a token, and unchanged with `ROO_API_LOCKED=false`.

use anyhow::{Context as _, Result, ensure};

use crate::deploy::{self, ROO, Trust};
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::image;
use crate::shell::{command, output};
use crate::support::process::find_program;
use crate::support::wait::until;

const API: &str = "roo_roo:6299";
const CLIENT: &str = "client";

pub async fn need_a_token_or_one_setting(fleet: &mut Fleet) -> Result<()> {
    let node = fleet.node(1);
    deploy::roo_with(fleet, Trust::Kin, &[("ROO_DEBUG", "true")]).await?;
    deploy::origin(node, "test_test", &["--endpoint-mode", "dnsrr"]).await?;
    let dockerfile = format!("FROM {}\nCOPY rootfs/ /\n", image::ORIGIN);
    image::build(node, CLIENT, &dockerfile, &[find_program("curl").context("curl is missing")?], &[]).await?;
    node.docker(&["run", "--detach", "--name", CLIENT, "--network", "forenet", CLIENT]).await?;

    step("a container without a token is refused");
    let refusal = curl(node, &[], "/roo/v1/kv/com.roo.host:refused.test:https", &["-X", "PUT", "-d", "http://a"]).await;
    ensure!(refusal.is_err_and(|error| format!("{error:#}").contains("401")), "the route is written");
    let refusal = pprof(node, &heap_url(node).await?).await;
    ensure!(refusal.is_err_and(|error| format!("{error:#}").contains("401")), "the profile is sent");

    step("the calls work with a token");
    let header = format!("Authorization: Bearer {}", deploy::verb(node, &["token"]).await?);
    calls_work(node, &["-H", &header], "token.test").await?;

    step("the calls work unchanged with ROO_API_LOCKED=false");
    deploy::stack(node, Trust::Kin, &[("ROO_DEBUG", "true"), ("ROO_API_LOCKED", "false")]).await?;
    until("the new task is unlocked", async || curl(node, &[], "/roo/v1/status", &[]).await).await?;
    calls_work(node, &[], "unlocked.test").await?;
    pprof(node, &heap_url(node).await?).await
}

async fn calls_work(node: &Engine, token: &[&str], host: &str) -> Result<()> {
    let route = format!("/roo/v1/kv/com.roo.host:{host}:https");
    curl(node, token, &route, &["-X", "PUT", "-d", "http://test_test:80"]).await?;
    deploy::serve_https(&[node], host).await?;

    curl(node, token, "/roo/v1/kv/test", &["-X", "PUT", "-d", host]).await?;
    ensure!(curl(node, token, "/roo/v1/kv/test", &["-X", "GET"]).await? == host);
    for path in ["/roo/v1/kvs/te", "/roo/v1/kvs/", "/roo/v1/kvs"] {
        let listed = curl(node, token, path, &["-X", "GET"]).await?;
        ensure!(listed.contains(r#""test":"#), "{path}: {listed}");
    }

    // `go tool pprof` cannot send a token, so it reads a saved profile.
    curl(node, token, "/debug/pprof/heap", &["-o", "/heap.pprof"]).await?;
    let saved = node.path("heap.pprof").display().to_string();
    node.docker(&["cp", &format!("{CLIENT}:/heap.pprof"), &saved]).await?;
    pprof(node, &saved).await
}

async fn curl(node: &Engine, token: &[&str], path: &str, options: &[&str]) -> Result<String> {
    let start = ["exec", CLIENT, "/usr/bin/curl", "-sS", "--fail", "--max-time", "60"];
    node.docker(&[&start, token, options, &[&format!("{API}{path}")]].concat()).await
}

/// By the task's address on `forenet`: this machine's Go does not use the container's resolver.
async fn heap_url(node: &Engine) -> Result<String> {
    let format = "{{.NetworkSettings.Networks.forenet.IPAddress}}";
    let address = node.docker(&["inspect", "-f", format, &node.container(ROO).await?]).await?;
    Ok(format!("http://{address}:6299/debug/pprof/heap"))
}

/// Runs `go tool pprof` in the network of the client's container.
async fn pprof(node: &Engine, source: &str) -> Result<()> {
    let process = node.docker(&["inspect", "-f", "{{.State.Pid}}", CLIENT]).await?;
    let mut go = command("nsenter", &["-t", &process, "-n", "go", "tool", "pprof", "-top", source]);
    go.env("PPROF_TMPDIR", node.path("pprof")).env("NO_PROXY", "*").env("GOPROXY", "off").env("GOTOOLCHAIN", "local");
    let printed = output(go).await?;
    ensure!(printed.contains("Type: inuse_space"), "{printed}");
    Ok(())
}

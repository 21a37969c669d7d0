//! The instructions that the traffic history costs. A timer samples the request metrics.

use anyhow::{Context as _, Result, ensure};
use http::Method;

use crate::support::api::{request, send};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;

const ROUTES: u64 = 100;

/// Counts the sampler alone, from the start of a node until it has sampled a request to each route.
pub async fn run() -> Result<String> {
    let (context, upstream) = (Context::new(), Upstream::saying("here").await?);
    let profile = context.path("profile");
    let output = format!("--callgrind-out-file={}", profile.display());
    let tool =
        ["valgrind", "--tool=callgrind", "--fair-sched=yes", "--toggle-collect=*traffic::Recorder*::sample", &output];
    let mut node = Start::new(&context, "roo").under(tool.map(str::to_owned)).spawn().await?;
    node.ready().await?;
    for number in 0..ROUTES {
        node.route(&format!("r{number}.test:http"), &upstream.url()).await?;
    }
    for number in 0..ROUTES {
        let answer = send(node.http, request(Method::GET, &format!("r{number}.test"), "/", "")).await?;
        ensure!(answer.status == 200, "route {number} responds with {}", answer.status);
    }
    until("the requests are sampled", async || {
        ensure!(node.api.get("/roo/v1/traffic").await?.json()?["hour"]["requests"] == ROUTES);
        Ok(())
    })
    .await?;
    node.stop().await?;
    let text = std::fs::read_to_string(profile)?;
    let total = text.lines().rev().find_map(|line| line.strip_prefix("totals: ")).context("there is no total")?;
    let per_route = total.trim().parse::<u64>()? / ROUTES;
    ensure!(per_route > 0, "callgrind did not find the sampler; the binary needs its symbols");
    Ok(format!(
        "\nThe traffic history reads the request metrics. Sampling the counters, every 10 s, takes at most {per_route} \
         instructions per active route (callgrind, {ROUTES} routes, with the cost of each route's first sample).\n"
    ))
}

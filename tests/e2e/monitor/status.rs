//! `roo status` on a cluster without Docker.

use super::{route, start, visit};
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

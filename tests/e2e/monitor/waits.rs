//! Waits, retries and timeouts in `roo tail`, `roo upstream ls`, the metrics and the log.

use serde_json::json;

use super::{route, shows, start, visit};
use crate::support::cli::ok;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

#[tokio::test]
async fn waits_and_retries_are_reported() -> Result<()> {
    let (context, silent) = (Context::new(), Upstream::serve(|_| std::future::pending()).await?);
    let nodes = [start(Start::new(&context, "node")).await?];
    let (node, to) = (&nodes[0], [format!("http://{}", free_address()?), silent.url()]);
    let document = json!({
        "to": to, "response_timeout": "2s", "max_in_flight": 1, "queue": "1m", "ejection": {"backoff": "1h"},
    });
    route(&nodes, "shop.test:http", &document.to_string()).await?;
    until("the proxy has the route", async || ok(node, &["route", "explain", "http://shop.test/"]).await).await?;

    let queued = shows(&node.api, "/roo/v1/upstreams", |all| all[0]["waiting"] == 1);
    let (first, second, _) = tokio::try_join!(visit(node, "shop.test", "/"), visit(node, "shop.test", "/"), queued)?;
    assert_eq!((first, second), (504, 504));

    until("all reports are complete", async || {
        let tail = ok(node, &["tail", "--no-follow"]).await?;
        ensure!(tail.contains(" retries=1") && tail.contains(" waited=queue:"), "{tail}");
        let table = ok(node, &["upstream", "ls"]).await?;
        let refused = table.lines().find(|line| line.contains("upstream-refused")).unwrap_or_default();
        ensure!(refused.split_whitespace().rev().take(2).eq(["0", "1"]), "{table}");
        let metrics = node.api.get("/metrics").await?.text().to_string();
        for (name, reason) in [("roo_upstream_waits_total", "queue"), ("roo_upstream_avoided_total", "connect")] {
            ensure!(
                metrics.lines().any(|line| line.starts_with(name) && line.contains(reason) && line.ends_with(" 1")),
                "{metrics}"
            );
        }
        ensure!(node.process.output().contains("the route's response_timeout of 2s"));
        ensure!(node.process.output().contains("upstream connection failed: cannot connect: Connection refused"));
        Ok(())
    })
    .await
}

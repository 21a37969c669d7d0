//! Bans, CrowdSec, countries and address lists. The tests' own address is a trusted proxy, so they can name any client.

mod cluster;
pub(crate) mod countries;
mod crowdsec;
mod lists;
mod private;
mod scoped;

use http::Method;

use crate::support::api::{request, send};
use crate::support::cluster::Node;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const TRUSTING: [&str; 2] = ["--trusted-proxies", "127.0.0.1"];

/// The status of a request for `host/path`, followed by any `Roo-Error`.
async fn visit(node: &Node, client: &str, url: &str) -> Result<String> {
    let (host, path) = url.split_at(url.find('/').unwrap_or(url.len()));
    let mut request = request(Method::GET, host, if path.is_empty() { "/" } else { path }, "");
    request.headers_mut().insert("x-forwarded-for", client.parse()?);
    let answer = send(node.http, request).await?;
    Ok(format!("{} {}", answer.status.as_u16(), answer.header("roo-error")).trim().to_owned())
}

/// Waits until every node responds with `expected`.
async fn all_answer(nodes: &[Node], client: &str, url: &str, expected: &str) -> Result<()> {
    for node in nodes {
        until(&format!("{client} gets {expected} for {url}"), async || {
            let outcome = visit(node, client, url).await?;
            ensure!(outcome == expected, "{outcome}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Waits until one of the nodes has logged `text`.
async fn logged(nodes: &[Node], text: &str) -> Result<()> {
    until(&format!("a node logs {text}"), async || {
        ensure!(nodes.iter().any(|node| node.process.output().contains(text)));
        Ok(())
    })
    .await
}

async fn has_metric(node: &Node, line: &str) -> Result<bool> {
    Ok(node.api.get("/metrics").await?.text().contains(&format!("\n{line}")))
}

async fn wait_for_metric(node: &Node, line: &str) -> Result<()> {
    until(line, async || {
        ensure!(has_metric(node, line).await?);
        Ok(())
    })
    .await
}

//! Second ways into a protected site: caches in front of Roo, other routes, and copies of a route.

mod caches;
mod confirmations;
mod copies;
mod doctor;
mod htaccess;
mod inheritance;
mod real_caches;
mod tokens;
mod writes;

use http::Method;

use crate::support::api::{Answer, request, send};
use crate::support::cluster::{Node, Start};
use crate::support::{Result, cli, ensure};

/// The password is `password`.
pub const ANN: &str = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
pub const LOGIN: (&str, &str) = ("authorization", "Basic YW5uOnBhc3N3b3Jk");
pub const LAN: &str = "192.168.1.0/24";
pub const FROM_LAN: (&str, &str) = ("x-forwarded-for", "192.168.1.5");

/// A node that takes each client's address from `X-Forwarded-For`.
pub async fn behind_a_proxy(start: Start) -> Result<Node> {
    let node = start.args(["--trusted-proxies", "127.0.0.1"]).spawn().await?;
    node.ready().await?;
    Ok(node)
}

pub async fn get(node: &Node, host: &str, path: &str, headers: &[(&'static str, &str)]) -> Result<Answer> {
    let mut request = request(Method::GET, host, path, "");
    for (name, value) in headers {
        request.headers_mut().append(*name, value.parse()?);
    }
    send(node.http, request).await
}

/// Runs a command that must succeed, and returns all of its output. Spaces separate the arguments.
pub async fn run(node: &Node, command: &str) -> Result<String> {
    let arguments: Vec<&str> = command.split_whitespace().collect();
    let output = cli::confirmed(node, &arguments).await?;
    ensure!(output.status.success(), "{command}: {}", cli::text(&output));
    Ok(cli::text(&output))
}

/// Runs a shell command whose standard input is the password `secret`.
pub async fn run_with_password(node: &Node, roo: &std::path::Path, arguments: &str) -> Result<()> {
    let mut shell = tokio::process::Command::new("sh");
    shell.args(["-c", &format!("echo secret | \"$0\" {arguments}")]).arg(roo);
    let output = shell.env_clear().env("ROO_ADDR", node.api.address.to_string()).output().await?;
    ensure!(output.status.success(), "{arguments}: {}", cli::text(&output));
    Ok(())
}

//! `roo site`, `file:` and `respond` on the real binary.

mod accel_redirect;
mod archive;
mod directory;
mod private;
mod publish;
mod versions;

use std::path::Path;

use http::Method;

use crate::support::api::{self, Answer};
use crate::support::cli;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const HOST: &str = "docs.test";

async fn start(start: Start) -> Result<Node> {
    let node = start.secret()?.spawn().await?;
    node.ready().await?;
    Ok(node)
}

/// Runs the CLI with the words of `line`. It must exit with `code`, and print all `parts`.
async fn roo(node: &Node, line: &str, code: i32, parts: &[&str]) -> Result<String> {
    let output = cli::roo(Some(node), &line.split(' ').collect::<Vec<_>>()).await?;
    let text = cli::text(&output);
    let is_expected = output.status.code() == Some(code) && parts.iter().all(|part| text.contains(part));
    ensure!(is_expected, "`roo {line}` should exit with {code} and print {parts:?}; {}: {text}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

/// Creates a directory with these files, and returns its path.
fn directory(context: &Context, name: &str, files: &[(&str, &[u8])]) -> Result<String> {
    let root = context.path(name);
    std::fs::create_dir_all(&root)?;
    for (path, content) in files {
        std::fs::create_dir_all(root.join(Path::new(path).parent().unwrap_or(&root)))?;
        std::fs::write(root.join(path), content)?;
    }
    Ok(root.display().to_string())
}

fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    fastrand::Rng::with_seed(seed).fill(&mut bytes);
    bytes
}

async fn get(node: &Node, path: &str) -> Result<Answer> {
    api::send(node.http, api::request(Method::GET, HOST, path, "")).await
}

/// Waits until a request gets `status`, and a body that starts with `text`.
async fn expect(node: &Node, path: &str, status: u16, text: &str) -> Result<Answer> {
    until(&format!("{path} answers {status} {text}"), async || {
        let response = get(node, path).await?;
        ensure!(response.status == status && response.body.starts_with(text.as_bytes()), "{response:?}");
        Ok(response)
    })
    .await
}

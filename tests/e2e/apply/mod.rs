//! `roo apply`, `roo export`, `--apply`, and `set` and `unset` of routes and policies.

mod access;
mod all_hosts;
mod atomic;
mod edit;
mod follow;
mod input;
mod protection;
mod sets;
mod small_machine;
mod values;

use std::process::Stdio;

use http::Method;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::support::api::{self, Answer, Api};
use crate::support::cluster::{Node, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

/// The user `ann` with the password `password`.
pub const ANN: &str = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
pub const HASH: &str = "W6ph5Mm5Pz8GgiULbPgzG37mj9g";
pub const AS_ANN: &str = "Basic YW5uOnBhc3N3b3Jk";

pub async fn start(start: Start) -> Result<Node> {
    let node = start.spawn().await?;
    node.ready().await?;
    Ok(node)
}

/// The CLI in a test's directory.
pub struct Cli<'a> {
    context: &'a Context,
    environment: Vec<(&'static str, String)>,
}

impl<'a> Cli<'a> {
    pub fn offline(context: &'a Context) -> Self {
        Self { context, environment: Vec::new() }
    }

    pub fn new(context: &'a Context, api: &Api) -> Self {
        let cli = Self::offline(context).with("ROO_ADDR", &api.address.to_string());
        cli.with("ROO_TOKEN", api.token.as_deref().unwrap_or_default())
    }

    pub fn with(mut self, name: &'static str, value: &str) -> Self {
        self.environment.push((name, value.to_owned()));
        self
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.context.path(name);
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        Ok(std::fs::write(path, content)?)
    }

    /// Runs the words of `line`, which must exit with `code`. Returns stdout, followed by stderr.
    pub async fn run(&self, line: &str, code: i32) -> Result<String> {
        self.pipe("", line, code).await
    }

    pub async fn pipe(&self, input: &str, line: &str, code: i32) -> Result<String> {
        self.finish(Command::new(roo_bin()), input, line, code).await
    }

    /// Runs it on a terminal, at which `typed` is entered.
    async fn at_terminal(&self, typed: &str, line: &str, code: i32) -> Result<String> {
        let mut command = Command::new(crate::support::process::python());
        command.args(["-c", "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))"]);
        command.arg(roo_bin());
        self.finish(command, typed, line, code).await
    }

    async fn finish(&self, mut command: Command, input: &str, line: &str, code: i32) -> Result<String> {
        command
            .args(cli::with_timeout(line.split_whitespace()))
            .current_dir(self.context.dir())
            .env_clear()
            .envs(self.environment.clone());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input.as_bytes()).await?;
        }
        let output = cli::without_timeout_warning(child.wait_with_output().await?);
        let text = cli::text(&output);
        ensure!(output.status.code() == Some(code), "`roo {line}` ends with {}: {text}", output.status);
        Ok(text)
    }

    /// The JSON that a successful command prints first.
    pub async fn json(&self, line: &str) -> Result<Value> {
        let text = self.run(line, 0).await?;
        Ok(serde_json::Deserializer::from_str(&text).into_iter().next().transpose()?.unwrap_or_default())
    }
}

pub fn contains(text: &str, parts: &[&str]) -> Result<()> {
    let missing: Vec<_> = parts.iter().filter(|part| !text.contains(**part)).collect();
    ensure!(missing.is_empty(), "{missing:?} not in: {text}");
    Ok(())
}

/// Requests `host/path` over plain HTTP.
async fn get(node: &Node, url: &str, authorization: Option<&str>) -> Result<Answer> {
    let (host, path) = url.split_at(url.find('/').unwrap_or(url.len()));
    let mut request = api::request(Method::GET, host, path, "");
    if let Some(value) = authorization {
        request.headers_mut().insert("authorization", value.parse()?);
    }
    api::send(node.http, request).await
}

/// Waits until a request gets `status`.
pub async fn expect(node: &Node, url: &str, authorization: Option<&str>, status: u16) -> Result<Answer> {
    until(&format!("{url} answers {status}"), async || {
        let answer = get(node, url, authorization).await?;
        ensure!(answer.status == status, "{answer:?}");
        Ok(answer)
    })
    .await
}

/// The revision of each route and named policy.
async fn revisions(node: &Node) -> Result<Vec<(Value, Value)>> {
    let mut all = Vec::new();
    for (path, name) in [("/roo/v1/routes", "rule"), ("/roo/v1/policies", "name")] {
        let list = node.api.get(path).await?.json()?;
        ensure!(list.is_array(), "{path}: {list}");
        all.extend(list.as_array().into_iter().flatten().map(|item| (item[name].clone(), item["revision"].clone())));
    }
    Ok(all)
}

/// The names of the routes and named policies.
async fn names(node: &Node) -> Result<Value> {
    Ok(revisions(node).await?.into_iter().map(|(name, _)| name).collect())
}

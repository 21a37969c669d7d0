//! Calls to a node's API for its members and services.

use anyhow::{Context as _, Result, ensure};
use http::Method;
use serde_json::Value;

use crate::api::{Answer, request, send};
use crate::cluster::Node;
use crate::context::roo_bin;
use crate::wait::until;

impl Node {
    pub async fn id(&self) -> Result<String> {
        self.api.status().await?["node"].as_str().map(str::to_owned).context("no id")
    }

    pub async fn nodes(&self) -> Result<Vec<Value>> {
        self.api.get("/roo/v1/nodes").await?.json()?.as_array().cloned().context("no list")
    }

    pub async fn change(&self, method: Method, rest: &str) -> Result<Answer> {
        self.api.call(method, &format!("/roo/v1/nodes/{rest}"), "").await
    }

    /// The exit code of `roo rescue`, and what it prints.
    pub async fn rescue(&self, args: &[&str]) -> Result<(Option<i32>, String)> {
        let mut command = tokio::process::Command::new(roo_bin());
        command.args(super::cli::with_timeout(["rescue"])).args(["--addr", &self.api.address.to_string()]).args(args);
        if let Some(token) = &self.api.token {
            command.args(["--token", token]);
        }
        let output = command.kill_on_drop(true).output().await?;
        let text = [output.stdout, output.stderr].concat();
        Ok((output.status.code(), String::from_utf8_lossy(&text).into_owned()))
    }

    pub async fn register(&self, path: &str, body: Value) -> Result<Value> {
        let answer = self.api.call(Method::PUT, &format!("/roo/v1/services/{path}"), body.to_string()).await?;
        ensure!(answer.status == 200, "PUT {path} {body}: {answer:?}");
        answer.json()
    }

    pub async fn instances(&self, service: &str) -> Result<Vec<Value>> {
        let answer = self.api.get(&format!("/roo/v1/services/{service}")).await?;
        ensure!(answer.status == 200, "{answer:?}");
        Ok(answer.json()?.as_array().cloned().unwrap_or_default())
    }

    /// Waits until the node knows exactly these instances of the service.
    pub async fn knows(&self, service: &str, ids: &[&str]) -> Result<()> {
        until("the node knows the instances", async || {
            let found = self.instances(service).await?;
            let found: Vec<_> = found.iter().filter_map(|instance| instance["id"].as_str()).collect();
            ensure!(found == ids, "{service}: {found:?}, not {ids:?}");
            Ok(())
        })
        .await
    }

    /// `GET /` of a host in plain http.
    pub async fn ask(&self, host: &str) -> Result<Answer> {
        send(self.http, request(Method::GET, host, "/", "")).await
    }
}

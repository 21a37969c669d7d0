//! Data directories and backups written by a release open whole. See `tests/fixtures/README.md`.

mod record;

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::Context as _;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::Method;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::support::api::{Api, request, send};
use crate::support::cli::ok;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::wait::until;
use crate::support::{Result, bail, ensure};

/// The name of the imported certificate.
const IMPORTED: &str = "imported.test";

/// From version 2 on: the paths with a password on `early.test` and `late.test`. The user is the host's first label.
const PROTECTED: [&str; 2] = ["/admin/", "/staff/"];

macro_rules! versions {
    ($($version:ident),*) => {$(
        mod $version {
            use super::*;

            #[tokio::test]
            async fn the_data_directory_opens() -> Result<()> {
                open_directory(stringify!($version)).await
            }

            #[tokio::test]
            async fn the_data_directory_opens_from_its_snapshot_and_log_alone() -> Result<()> {
                open_without_checkpoint(stringify!($version)).await
            }

            #[tokio::test]
            async fn the_backup_is_restored() -> Result<()> {
                restore_backup(stringify!($version)).await
            }
        }
    )*};
}

versions!(v1, v2, v3, v4, v5, v6, v7, v8, v9, v10, v11);

/// That format has them under a key of their own.
#[tokio::test]
async fn the_label_settings_of_format_9_become_stored_settings() -> Result<()> {
    let (context, fixture) = (Context::new(), Fixture::open("v9")?);
    fixture.unpack(&context).await?;
    let node = fixture.start(&context).await?;
    ok(&node, &["config", "set", "idle-timeout=2m"]).await?;

    let expected = json!({ "labels-from": "traefik", "traefik-entrypoints": "none", "idle-timeout": "2m" });
    contains(&stored_settings(&node).await?, &expected, "settings")
}

async fn open_directory(version: &str) -> Result<()> {
    let (context, fixture) = (Context::new(), Fixture::open(version)?);
    fixture.unpack(&context).await?;
    let node = fixture.start(&context).await?;
    ensure!(node.cluster_id().await? == fixture.text("cluster")?, "the cluster ID changed");
    fixture.check_expiring(&node).await?;
    fixture.check(&node).await
}

async fn open_without_checkpoint(version: &str) -> Result<()> {
    let (context, fixture) = (Context::new(), Fixture::open(version)?);
    fixture.unpack(&context).await?;
    std::fs::remove_dir_all(context.path("data/db"))?;
    ensure!(std::fs::read_dir(context.path("data/snapshots"))?.count() > 0, "the fixture has no snapshot");
    let node = fixture.start(&context).await?;
    fixture.check_expiring(&node).await?;
    fixture.check(&node).await
}

async fn restore_backup(version: &str) -> Result<()> {
    let (context, fixture) = (Context::new(), Fixture::open(version)?);
    let node = fixture.start(&context).await?;
    ok(&node, &["restore", &fixture.dir.join("store.backup").to_string_lossy()]).await?;
    fixture.check(&node).await
}

struct Fixture {
    dir: PathBuf,
    expected: Value,
}

impl Fixture {
    fn open(version: &str) -> Result<Self> {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(version);
        let expected = serde_json::from_slice(&std::fs::read(dir.join("expected.json"))?)?;
        Ok(Self { dir, expected })
    }

    fn text(&self, field: &str) -> Result<&str> {
        self.expected[field].as_str().with_context(|| format!("expected.json has no `{field}`"))
    }

    async fn unpack(&self, context: &Context) -> Result<()> {
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"]).arg(self.dir.join("data.tar.gz")).arg("-C").arg(context.dir());
        ensure!(tar.status().await?.success(), "tar failed");
        Ok(())
    }

    /// Starts a node on the fixture's ACME directory, where nothing listens, so no certificate is replaced.
    async fn start(&self, context: &Context) -> Result<Node> {
        let start = Start::new(context, "data").secret()?.without_authority();
        // As when the fixture was written. Without a CA file, names under `.test` belong to the internal CA and show no account.
        let ca_file = context.path("ca.pem");
        std::fs::write(&ca_file, self.text("imported_root")?)?;
        let start = start.args(["--acme-ca-file", &ca_file.to_string_lossy()]);
        let start = start.args(["--acme-directory", self.text("acme_directory")?]);

        let node = self.at_time_of_writing(start)?.spawn().await?;
        node.ready().await?;
        Ok(node)
    }

    /// From version 11 on: sets the node's clock back, so that nothing in the fixture has expired.
    fn at_time_of_writing(&self, start: Start) -> Result<Start> {
        let Some(written) = self.expected["written"].as_i64() else { return Ok(start) };
        let (start, control) = start.with_shim()?;
        control.shift_clock(written - unix_seconds()?)?;
        Ok(start)
    }

    /// From version 11 on: a deployment, mutes and recorded requests. A restore brings back none of them.
    async fn check_expiring(&self, node: &Node) -> Result<()> {
        for (path, expected) in self.expected["expiring"].as_object().into_iter().flatten() {
            until(path, async || contains(&get(&node.api, path).await?, expected, path)).await?;
        }
        Ok(())
    }

    async fn check(&self, node: &Node) -> Result<()> {
        let responses = self.expected["responses"].as_object().context("expected.json has no responses")?;
        ensure!(!responses.is_empty());
        let exporter = self.api(node, "export_token")?;
        for (path, expected) in responses {
            let api = if path.ends_with("/export") { &exporter } else { &node.api };
            until(path, async || contains(&get(api, path).await?, expected, path)).await?;
        }
        self.check_settings(node).await?;
        self.check_token_scope(node).await?;
        self.check_handshake(node).await?;
        self.check_passwords(node).await?;
        self.check_served(node).await?;
        self.check_lock(node).await?;
        check_acme_account(node).await
    }

    fn api(&self, node: &Node, token: &str) -> Result<Api> {
        Ok(Api { address: node.api.address, token: Some(self.text(token)?.to_owned()) })
    }

    /// From version 10 on.
    async fn check_settings(&self, node: &Node) -> Result<()> {
        let Some(expected) = self.expected.get("settings") else { return Ok(()) };
        until("the settings are stored", async || contains(&stored_settings(node).await?, expected, "settings"))
            .await?;

        until("the node runs with the settings", async || {
            let nodes = get(&node.api, "/roo/v1/settings").await?["nodes"].take();
            ensure!(nodes[0]["current"] == true, "{nodes}");
            Ok(())
        })
        .await?;
        node.ready().await
    }

    async fn check_token_scope(&self, node: &Node) -> Result<()> {
        let scoped = self.api(node, "scoped_token")?;
        scoped.put("shop/new", "allowed").await?;
        let refused = scoped.call(Method::PUT, "/roo/v1/kv/bank/new", "denied").await?;
        ensure!(refused.status == 403, "{refused:?}");
        Ok(())
    }

    /// The right password gets as far as the upstream, which is not there.
    async fn check_passwords(&self, node: &Node) -> Result<()> {
        let Some(password) = self.expected["password"].as_str() else { return Ok(()) };
        for (user, path) in ["early", "late"].into_iter().flat_map(|user| PROTECTED.map(|path| (user, path))) {
            for (password, statuses) in [("wrong", &[401][..]), (password, &[502, 503])] {
                until("the path asks for its password", async || {
                    let mut request = request(Method::GET, &format!("{user}.test"), path, "");
                    let credentials = BASE64_STANDARD.encode(format!("{user}:{password}"));
                    request.headers_mut().insert("authorization", format!("Basic {credentials}").parse()?);
                    let response = send(node.http, request).await?;
                    ensure!(statuses.contains(&response.status.as_u16()), "{user}.test{path}: {response:?}");
                    Ok(())
                })
                .await?;
            }
        }
        Ok(())
    }

    /// From version 3 on: sites, fixed responses and pauses. From version 7 on: networks in a policy's `except`.
    async fn check_served(&self, node: &Node) -> Result<()> {
        for (host, expected) in self.expected["served"].as_object().into_iter().flatten() {
            until(host, async || contains(&json!(serve(node, host).await?), expected, host)).await?;
        }
        Ok(())
    }

    async fn check_lock(&self, node: &Node) -> Result<()> {
        let anonymous = Api { address: node.api.address, token: None };
        let status = if self.expected["is_locked"] == true { 401 } else { 200 };
        until("the API is locked as it was", async || {
            let response = anonymous.get("/roo/v1/routes").await?;
            ensure!(response.status == status, "{response:?}");
            Ok(())
        })
        .await
    }

    async fn check_handshake(&self, node: &Node) -> Result<()> {
        let client = Https::trusting(self.text("imported_root")?)?;
        until("the imported certificate is served", async || client.connect(node.https, IMPORTED, &[]).await).await?;
        Ok(())
    }
}

/// A key rollover decrypts and parses the account before it contacts the CA. Without an account it returns 404.
async fn check_acme_account(node: &Node) -> Result<()> {
    until("the rollover reaches the CA", async || {
        let response = node.api.call(Method::POST, "/roo/v1/accounts/rollover", "").await?;
        ensure!(response.status == 502 && response.text().contains("ca-failed"), "{}", response.text());
        Ok(())
    })
    .await
}

fn unix_seconds() -> Result<i64> {
    Ok(UNIX_EPOCH.elapsed()?.as_secs().try_into()?)
}

/// The status and the first line of the proxy's response for `host`.
async fn serve(node: &Node, host: &str) -> Result<(u16, String)> {
    let response = send(node.http, request(Method::GET, host, "/", "")).await?;
    Ok((response.status.as_u16(), response.text().lines().next().unwrap_or_default().to_owned()))
}

/// The stored values by their names.
async fn stored_settings(node: &Node) -> Result<Value> {
    let response = get(&node.api, "/roo/v1/settings").await?;
    let stored = response["settings"].as_array().into_iter().flatten().filter(|row| !row["stored"].is_null());
    Ok(stored.map(|row| (row["name"].as_str().unwrap_or_default(), row["stored"].clone())).collect())
}

/// The body of a successful GET: JSON, or else its bytes.
async fn get(api: &Api, path: &str) -> Result<Value> {
    let response = api.get(path).await?;
    ensure!(response.status == 200, "{path}: {} {}", response.status, response.text());
    Ok(response.json().unwrap_or_else(|_| match std::str::from_utf8(&response.body) {
        Ok(text) => text.into(),
        Err(_) => response.body.to_vec().into(),
    }))
}

/// Checks that `found` has everything in `expected`. Later releases may add fields.
fn contains(found: &Value, expected: &Value, at: &str) -> Result<()> {
    match (found, expected) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().try_for_each(|(name, value)| contains(&found[name], value, &format!("{at}.{name}")))
        }
        (Value::Array(found), Value::Array(items)) if found.len() == items.len() => {
            found.iter().zip(items).try_for_each(|(found, item)| contains(found, item, at))
        }
        _ if found == expected => Ok(()),
        _ => bail!("{at}: expected {expected}, found {found}"),
    }
}

//! The CLI on a node's machine, which asks that node for its address and credentials.

use std::os::unix::fs::PermissionsExt as _;

use tokio::process::Command;

use super::{as_caller, start};
use crate::support::cli::{text, with_timeout};
use crate::support::cluster::{SECRET, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::wait::until;
use crate::support::{Result, ensure};

const OTHER_SECRET: &str = "the secret of another cluster";

/// Runs the CLI with the data directory of `node` and `variables`. The error has its output.
async fn on_node(context: &Context, variables: &[(&str, &str)], args: &[&str]) -> Result<String> {
    let mut command = Command::new(roo_bin());
    command.args(with_timeout(args.iter().copied())).env_clear().env("ROO_DATA_DIR", context.path("node"));
    let output = command.envs(variables.iter().copied()).output().await?;
    ensure!(output.status.success(), "{args:?}: {}", text(&output));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

fn is_refused(outcome: Result<String>, reason: &str) -> Result<()> {
    ensure!(outcome.as_ref().is_err_and(|error| error.to_string().contains(reason)), "{outcome:?}");
    Ok(())
}

#[tokio::test]
async fn the_node_tells_its_address_its_token_and_that_it_has_tls() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").secret()?.default_lock().args(["--api-tls"]).spawn().await?;

    until("a write succeeds", async || on_node(&context, &[], &["kv", "put", "a", "1"]).await).await?;
    ensure!(Some(on_node(&context, &[], &["token"]).await?) == node.api.token);
    ensure!(on_node(&context, &[], &["secret", "show"]).await? == SECRET);
    ensure!(on_node(&context, &[], &["ca", "api"]).await?.starts_with("-----BEGIN CERTIFICATE"));

    on_node(&context, &[], &["upgrade"]).await?;
    ensure!(on_node(&context, &[], &["kv", "get", "a"]).await? == "1");
    Ok(())
}

#[tokio::test]
async fn a_given_address_or_token_wins() -> Result<()> {
    let context = Context::new();
    let _node = start(&Start::new(&context, "node").root_token().default_lock()).await?;
    let other = start(&Start::new(&context, "other").args(["--secret", OTHER_SECRET]).default_lock()).await?;
    let address = other.api.address.to_string();

    is_refused(on_node(&context, &[("ROO_TOKEN", "a-token-that-is-wrong")], &["token", "ls"]).await, "not valid")?;
    on_node(&context, &[("ROO_SECRET", OTHER_SECRET)], &["kv", "put", "a", "1", "--addr", &address]).await?;
    let token = on_node(&context, &[("ROO_SECRET", OTHER_SECRET)], &["token"]).await?;
    ensure!(as_caller(&other, Some(&token)).get("/roo/v1/kv/a").await?.status == 200);
    Ok(())
}

#[tokio::test]
async fn the_retired_secret_in_the_environment_locks_nobody_out() -> Result<()> {
    let context = Context::new();
    let mut node = start(&Start::new(&context, "node").secret()?.default_lock()).await?;
    let retired = [("ROO_SECRET", SECRET)];
    let file = context.path("new-secret").display().to_string();

    on_node(&context, &retired, &["secret", "rotate", "--to", &file]).await?;
    on_node(&context, &retired, &["secret", "finish"]).await?;
    until("the old token is refused", async || {
        ensure!(node.api.get("/roo/v1/tokens").await?.status == 403);
        Ok(())
    })
    .await?;

    let new = std::fs::read_to_string(&file)?.trim().to_owned();
    on_node(&context, &retired, &["kv", "put", "a", "1"]).await?;
    ensure!(on_node(&context, &retired, &["secret", "show"]).await? == new);
    let token = on_node(&context, &retired, &["token"]).await?;
    ensure!(as_caller(&node, Some(&token)).get("/roo/v1/tokens").await?.status == 200);

    node.stop().await?;
    ensure!(on_node(&context, &retired, &["secret", "show"]).await? == new);
    Ok(())
}

#[tokio::test]
async fn another_user_is_told_nothing() -> Result<()> {
    let context = Context::new();
    let _node = start(&Start::new(&context, "node").secret()?).await?;
    // Any user can then find the socket, and run the binary.
    std::fs::set_permissions(context.dir(), std::fs::Permissions::from_mode(0o755))?;
    std::fs::copy(roo_bin(), context.path("roo"))?;

    for (user, is_told) in [(0, true), (65534, false)] {
        let mut command = Command::new(context.path("roo"));
        command.args(["secret", "show", "--data-dir"]).arg(context.path("node")).env_clear().uid(user).gid(user);
        let output = until("the copy runs", async || Ok(command.output().await?)).await?;
        ensure!(text(&output).contains(SECRET) == is_told, "{user}: {}", text(&output));
    }
    Ok(())
}

#[tokio::test]
async fn the_list_of_tokens_calls_the_empty_prefix_all() -> Result<()> {
    let context = Context::new();
    let _node = start(&Start::new(&context, "node")).await?;
    on_node(&context, &[], &["token", "add", "wide", "--read", "", "--write", "app/"]).await?;

    let list = on_node(&context, &[], &["token", "ls"]).await?;
    ensure!(list.lines().any(|line| line.split_whitespace().take(3).eq(["wide", "all", "app/"])), "{list}");
    Ok(())
}

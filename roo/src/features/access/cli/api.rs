//! `roo api lock|unlock`.

use bytes::Bytes;
use clap::Subcommand;
use http::Method;

use crate::cli::client::{self, ClientArgs};
use crate::cli::output;
use crate::error::Failure;
use crate::model::access::LockChange;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Require a token for everything but the health endpoints, on all nodes
    Lock,
    /// Let private addresses use the API without a token, on all nodes
    Unlock,
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    let (method, report) = match command {
        Command::Lock => (
            Method::PUT,
            "locked the API: every call but the health checks needs a token\n\
             `roo token add` creates tokens for Prometheus, agents and scripts; `roo token ls` lists those that exist",
        ),
        Command::Unlock => (
            Method::DELETE,
            "unlocked the API: private addresses need no token; a node that starts with ROO_API_LOCKED=true locks it again",
        ),
    };
    let response = client.send(method, "/roo/v1/api-lock", Bytes::new()).await?;
    let LockChange { unconfirmed, .. } = client::parse(&response)?;
    client.done(&response, report)?;
    if unconfirmed > 0 {
        client.report(format_args!("{} will follow after catching up", output::counted(unconfirmed, "node")));
    }
    Ok(())
}

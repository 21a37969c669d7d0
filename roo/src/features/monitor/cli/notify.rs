//! `roo notify test`.

use bytes::Bytes;
use clap::Subcommand;
use http::Method;

use crate::cli::client::ClientArgs;
use crate::error::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Make the node post a test message to its --notify URL
    Test,
}

pub(crate) async fn run(client: &ClientArgs, Command::Test: &Command) -> Result<(), Failure> {
    let response = client.send(Method::POST, "/roo/v1/notify/test", Bytes::new()).await?;
    client.done(&response, "sent a test notification")
}

//! `roo cert account rollover`.

use bytes::Bytes;
use clap::Subcommand;
use http::Method;

use super::{ClientArgs, Failure, Response};
use crate::features::certs::model::RolledOver;

#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// Replace the account key at every CA
    Rollover,
}

pub(super) async fn run(client: &ClientArgs, Verb::Rollover: &Verb) -> Result<(), Failure> {
    // The rest is for the change itself.
    let path = format!("/roo/v1/accounts/rollover?wait={}", client.timeout.saturating_sub(10));
    let answer = client.send(Method::POST, &path, Bytes::new()).await?;
    let changed = Response::<RolledOver>::parse(&answer)?;
    if client.json {
        println!("{}", changed.json);
        return Ok(());
    }
    for account in &changed.accounts {
        println!("changed the key of {account}");
    }
    Ok(())
}

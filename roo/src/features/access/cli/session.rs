//! `roo session revoke`.

use bytes::Bytes;
use clap::Subcommand;
use http::Method;

use crate::cli::client::{self, ClientArgs, escape};
use crate::cli::output;
use crate::error::Failure;
use crate::input::quote;
use crate::model::access::Revoked;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// End all sessions of a user, on all hosts and nodes
    Revoke {
        /// The user's e-mail address or subject, as in the access log
        user: String,
    },
}

pub(crate) async fn run(client: &ClientArgs, Command::Revoke { user }: &Command) -> Result<(), Failure> {
    if user.trim().is_empty() {
        return Err(Failure::Usage("the user is empty; give an e-mail address or a subject".to_owned()));
    }
    let response = client.send(Method::PUT, &format!("/roo/v1/revocations/{}", escape(user)), Bytes::new()).await?;
    let Revoked { unconfirmed, .. } = client::parse(&response)?;
    let user = quote(user);
    client.done(&response, format_args!("ended any sessions of {user}; only the provider can prevent a new login"))?;
    if unconfirmed > 0 {
        client.report(format_args!("{} will follow after catching up", output::counted(unconfirmed, "node")));
    }
    Ok(())
}

//! `roo ca`, `roo ca root|api`.

use bytes::Bytes;
use clap::Subcommand;
use http::Method;

use crate::api::api_ca::ApiCa;
use crate::cli::client::ClientArgs;
use crate::cli::output;
use crate::cli::response::cells;
use crate::config::{Process, has_given_secret};
use crate::error::Failure;
use crate::features::certs::model::{Ca, CaCertificate};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the root certificate of the internal CA as PEM
    Root,
    /// Print the API's root certificate as PEM. This needs only the cluster's secret, and no running node
    Api,
}

pub(crate) async fn run(args: &Args) -> Result<(), Failure> {
    match args.command {
        None => show(&args.client).await?,
        Some(Command::Root) => {
            let pem = args.client.send(Method::GET, "/roo/v1/ca", Bytes::new()).await?;
            print!("{}", String::from_utf8_lossy(&pem));
        }
        Some(Command::Api) => {
            // A given secret may be that of another cluster.
            let node = args.client.local_node().filter(|_| !has_given_secret(&args.client.flags(), &Process));
            let secret = args.client.secret_of(node)?;
            print!("{}", ApiCa::of(&secret).map_err(|error| Failure::Failed(error.to_string()))?.pem());
        }
    }
    Ok(())
}

/// Prints the certificates of the internal CA.
async fn show(client: &ClientArgs) -> Result<(), Failure> {
    client.print(&client.get("/roo/v1/ca/facts").await?, |ca: &Ca| {
        let row = |part: &str, it: &CaCertificate| cells![part, it.subject, it.not_before, it.not_after, it.serial];
        let mut rows = vec![row("root", &ca.root)];
        rows.extend(ca.intermediate.iter().map(|intermediate| row("intermediate", intermediate)));
        output::table(&["PART", "SUBJECT", "NOT BEFORE", "NOT AFTER", "SERIAL"], &rows);
    });
    Ok(())
}

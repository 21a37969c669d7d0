//! `roo secret rotate|status|finish|show`.

use std::path::PathBuf;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::Subcommand;
use http::Method;
use roo_kv::Secret;
use serde_json::json;

use crate::cli::client::{ClientArgs, FAILOVER_DELAY};
use crate::cli::output;
use crate::cli::response::{self, cells};
use crate::config::secret_from_file_or_new;
use crate::error::Failure;
use crate::model::access::{NewSecret, RotationPhase, RotationStatus};
use crate::store::keys;

/// Between looks at how far it is.
const LOOK_EVERY: Duration = Duration::from_millis(300);

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Switch the cluster to a new secret; the old one is accepted until `roo secret finish`
    Rotate {
        /// The file with the new secret; if it does not exist, a secret is generated and saved there
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
        /// Do not wait for unreachable nodes; they need the new secret to rejoin
        #[arg(long)]
        force: bool,
    },
    /// Show the progress of a rotation
    Status,
    /// Stop accepting the old secret
    Finish,
    /// Print the secret that a local node uses
    Show,
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    let present = || client.secret_of(client.called_local_node());
    let mut client = client.clone();
    if !matches!(command, Command::Show) && !client.has_token()? {
        client.give_token(present()?.api_token());
    }
    match command {
        Command::Show => println!("{}", *client.secret_of(client.local_node())?.reveal()),
        Command::Status => client.print(&client.get("/roo/v1/secret").await?, |status: &RotationStatus| {
            let values = cells![status.current, status.phase, status.from, status.to, status.waiting_for];
            for (name, value) in ["current:", "phase:", "from:", "to:", "waiting for:"].iter().zip(values) {
                println!("{name:<13}{value}");
            }
        }),
        Command::Finish => {
            client.send(Method::POST, "/roo/v1/secret/finish", Bytes::new()).await?;
            println!("The rotation is finished. The old secret is accepted for a few more seconds.");
            println!("Earlier backups need the old secret: keep it for as long as you keep them.");
            println!("Nodes with --backup-dir write a new backup now; otherwise run: roo backup FILE");
        }
        Command::Rotate { to, force } => rotate(&client, &present()?, to, *force).await?,
    }
    Ok(())
}

async fn rotate(client: &ClientArgs, present: &Secret, to: &std::path::Path, force: bool) -> Result<(), Failure> {
    let next = secret_from_file_or_new(to).map_err(|error| Failure::Usage(format!("--to: {error}")))?;
    let sealed = present.sealer().seal(keys::SECRET, next.reveal().as_bytes());
    let sealed = sealed.map_err(|error| Failure::Failed(error.to_string()))?;
    let body = response::body(&NewSecret { next: STANDARD.encode(sealed), force });
    client.send(Method::POST, "/roo/v1/secret", body).await?;

    let client = client.with_failover(FAILOVER_DELAY);
    let mut told = String::new();
    loop {
        let RotationStatus { phase, waiting_for, .. } = client.json("/roo/v1/secret").await?;
        if phase == Some(RotationPhase::Overlap) {
            break;
        }
        let line = format!("{}: waiting for {}", output::cell(&json!(phase)), waiting_for.join(" "));
        if line != told && !waiting_for.is_empty() {
            output::report(&line);
        }
        told = line;
        tokio::time::sleep(LOOK_EVERY).await;
    }
    println!("Every node uses the new secret and still accepts the old one.");
    println!("Configure {} as the secret everywhere, then run: roo secret finish", to.display());
    Ok(())
}

//! `roo lease grant|keepalive|revoke|ls|show`.

use bytes::Bytes;
use clap::Subcommand;
use http::Method;
use serde::Deserialize;
use serde_json::json;

use crate::cli::client::{self, ClientArgs, escape};
use crate::cli::output;
use crate::cli::response::{Response, cells};
use crate::error::Failure;
use crate::model::Id;
use crate::model::store::{Lease, LeasePage, LeaseState};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a lease and print its ID
    Grant {
        /// The time to live without a keep-alive, such as 30s or 5m
        ttl: String,
    },
    /// Reset a lease's time to live
    Keepalive {
        /// The lease ID
        id: String,
    },
    /// Revoke a lease and delete its keys
    Revoke {
        /// The lease ID
        id: String,
    },
    /// List the leases
    Ls,
    /// Show a lease's remaining time and its keys
    Show {
        /// The lease ID
        id: String,
    },
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Grant { ttl } => {
            let body = Bytes::from(json!({ "ttl": ttl }).to_string());
            let granted = client.send(Method::POST, "/roo/v1/leases", body).await?;
            let Lease { id, ttl } = client::parse(&granted)?;
            if !client.json {
                println!("{id}");
            }
            client.done(&granted, format_args!("granted lease {id} with a TTL of {ttl} s"))
        }
        Command::Keepalive { id } => {
            let path = format!("{}/keepalive", path(id));
            client.done(&client.send(Method::POST, &path, Bytes::new()).await?, format_args!("renewed lease {id}"))
        }
        Command::Revoke { id } => {
            let response = client.send(Method::DELETE, &path(id), Bytes::new()).await?;
            client.done(&response, format_args!("revoked lease {id} and deleted its keys"))
        }
        Command::Ls => ls(client).await,
        Command::Show { id } => {
            let state = client.get(&format!("{}?keys=1", path(id))).await?;
            client.print(&state, |LeaseState { lease, left, keys, .. }| {
                output::table(&["ID", "TTL", "LEFT", "KEYS"], &[cells![lease.id, lease.ttl, left, keys]]);
            });
            Ok(())
        }
    }
}

fn path(id: &str) -> String {
    format!("/roo/v1/leases/{}", escape(id))
}

/// All leases, page by page.
async fn ls(client: &ClientArgs) -> Result<(), Failure> {
    /// For `--json`: the leases as the node sent them.
    #[derive(Deserialize)]
    struct RawPage {
        leases: Vec<serde_json::Value>,
    }
    let (mut all, mut json, mut cursor) = (Vec::new(), Vec::new(), Some(Id::default()));
    while let Some(after) = cursor {
        let page = client.get::<LeasePage>(&format!("/roo/v1/leases?limit=1000&cursor={after}")).await?;
        json.extend(RawPage::deserialize(&page.json).into_iter().flat_map(|page| page.leases));
        all.extend(page.body.leases.iter().map(|lease| cells![lease.id, lease.ttl]));
        cursor = page.body.cursor;
    }
    client.print(&Response { body: all, json: json.into() }, |rows| output::table(&["ID", "TTL"], rows));
    Ok(())
}

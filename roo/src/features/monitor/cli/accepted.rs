//! `roo doctor accept`, `accepted` and `unaccept`.

use std::collections::BTreeSet;

use bytes::Bytes;
use clap::Subcommand;
use http::Method;
use serde_json::json;

use crate::cli::client::{ClientArgs, escape};
use crate::cli::output;
use crate::cli::response::{Response, cells};
use crate::error::Failure;
use crate::features::monitor::model::accepted::{AcceptanceList, NewAcceptances};

const PATH: &str = "/roo/v1/accepted";

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Stop reporting findings about a setup that is intended
    Accept {
        /// The IDs that `roo doctor` prints
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
        /// Why the setup is intended
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// List the accepted findings
    Accepted,
    /// Report accepted findings again
    Unaccept {
        /// The IDs that `roo doctor accepted` prints
        #[arg(required = true, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        ids: Vec<String>,
    },
}

pub(super) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Accept { ids, reason } => {
            let body = json!(NewAcceptances { ids: ids.clone(), reason: reason.clone() }).to_string();
            let response = client.send(Method::POST, PATH, body.into()).await?;
            client.done(&response, format!("accepted {}", ids.join(", ")))
        }
        Command::Accepted => {
            let list: Response<AcceptanceList> = client.get(PATH).await?;
            client.print(&list, |list| {
                let rows = list.accepted.iter().map(|it| cells![it.id, it.by, it.since, it.reason]);
                output::table(&["ID", "BY", "SINCE", "REASON"], &Vec::from_iter(rows));
            });
            Ok(())
        }
        Command::Unaccept { ids } => unaccept(client, ids).await,
    }
}

async fn unaccept(client: &ClientArgs, ids: &[String]) -> Result<(), Failure> {
    let list: Response<AcceptanceList> = client.get(PATH).await?;
    let mut ids = Vec::from_iter(BTreeSet::from_iter(ids.iter().map(String::as_str)));
    // An unknown ID goes first, so that the node's error comes before any change.
    ids.sort_by_key(|id| list.accepted.iter().any(|acceptance| acceptance.id == *id));

    let mut response = Bytes::new();
    for id in &ids {
        response = client.send(Method::DELETE, &format!("{PATH}/{}", escape(id)), Bytes::new()).await?;
    }
    client.done(&response, format!("no longer accepted: {}", ids.join(", ")))
}

//! `roo connection ls`, `roo upstream ls`.

use clap::Subcommand;

use crate::cli::client::ClientArgs;
use crate::cli::response::cells;
use crate::error::Failure;
use crate::features::monitor::model::diagnostics::{Connection, Upstream};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the current ones on this node
    Ls {
        /// The maximum number of rows
        #[arg(long, value_name = "N", default_value_t = 1000)]
        limit: usize,
    },
}

pub(crate) async fn connections(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    let Command::Ls { limit } = command;
    let header = ["PEER", "LISTENER", "PROTOCOL", "TLS", "STATE", "AGE", "REQUESTS", "IN", "OUT", "ROUTE"];
    let row = |it: &Connection| {
        let Connection { peer, listener, protocol, tls, state, requests, route, .. } = it;
        cells![peer, listener, protocol, tls, state, it.age_seconds, requests, it.received_bytes, it.sent_bytes, route]
    };
    client.table(&format!("/roo/v1/connections?limit={limit}"), &header, row).await
}

pub(crate) async fn upstreams(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    let Command::Ls { limit } = command;
    let header =
        ["ROUTE", "UPSTREAM", "ADDRESS", "STATE", "ACTIVE", "IDLE", "CAUSE", "EJECTED FOR", "RETRIED", "WAITING"];
    let row =
        |Upstream { route, upstream, address, state, active, idle, cause, out_seconds, retried, waiting, .. }: &_| {
            let ejected_for = out_seconds.map(|seconds| format!("{seconds}s"));
            cells![route, upstream, address, state, active, idle, cause, ejected_for, retried, waiting]
        };
    client.table(&format!("/roo/v1/upstreams?limit={limit}"), &header, row).await
}

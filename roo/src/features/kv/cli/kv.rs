//! `roo kv get|put|del|ls|watch`.

use std::io::{self, IsTerminal};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::Subcommand;
use http::Method;
use serde_json::json;

use crate::cli::client::ClientArgs;
use crate::cli::prompt::{Confirmation, Consent};
use crate::cli::response::cells;
use crate::cli::{output, stdio};
use crate::error::Failure;
use crate::features::routes::cli::entry::{self, Previous, WriteOptions};
use crate::features::routes::cli::route;
use crate::store::keys;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Print the value of a key
    Get {
        /// The key
        key: String,
        /// Also print its revisions, version and lease
        #[arg(long)]
        meta: bool,
    },
    /// Set the value of a key
    Put {
        /// The key
        key: String,
        /// The value, at most 1 MiB; `-` reads it from standard input
        value: String,
        /// Write only if the key was last modified at this revision
        #[arg(long, value_name = "REVISION")]
        if_revision: Option<u64>,
        /// Write only if the key does not exist
        #[arg(long, conflicts_with = "if_revision")]
        create: bool,
        /// Attach the key to a lease; the key is deleted when the lease expires
        #[arg(long, value_name = "ID")]
        lease: Option<String>,
        #[command(flatten)]
        consent: Consent,
    },
    /// Delete a key
    Del {
        /// The key
        key: String,
        /// Delete only if the key was last modified at this revision
        #[arg(long, value_name = "REVISION")]
        if_revision: Option<u64>,
        #[command(flatten)]
        consent: Consent,
    },
    /// List keys and their values
    Ls {
        /// List only the keys with this prefix
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Print a line for each change, until interrupted
    Watch {
        /// Watch only the keys with this prefix
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Start at this revision, or `now`, without listing the current keys first
        #[arg(long, value_name = "REVISION")]
        from: Option<String>,
        /// Also print the previous value
        #[arg(long)]
        prev: bool,
    },
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Get { key, meta } => get(client, key, *meta).await,
        Command::Put { key, value, if_revision, create, lease, consent } => {
            let options = WriteOptions { if_revision: create.then_some(0).or(*if_revision), lease: lease.as_deref() };
            let bytes = match value.as_str() {
                "-" => stdio::read_limited(io::stdin().lock(), "a value", roo_kv::VALUE_BYTES_MAX)?,
                text => text.into(),
            };
            write(client, key, Some(bytes.into()), options, consent.confirmation(value == "-")).await
        }
        Command::Del { key, if_revision, consent } => {
            let options = WriteOptions { if_revision: *if_revision, lease: None };
            write(client, key, None, options, consent.confirmation(false)).await
        }
        Command::Ls { prefix } => ls(client, prefix).await,
        Command::Watch { prefix, from, prev } => super::watch::run(client, prefix, from.as_deref(), *prev).await,
    }
}

async fn get(client: &ClientArgs, key: &str, meta: bool) -> Result<(), Failure> {
    let (head, value) = client.exchange(Method::GET, &entry::path(key), Bytes::new()).await?;
    if !meta && !client.json {
        stdio::write(&value)?;
        let needs_newline = io::stdout().is_terminal() && !value.ends_with(b"\n");
        return if needs_newline { stdio::write(b"\n") } else { Ok(()) };
    }
    let value = STANDARD.encode(&value);
    let [created, written, version] =
        ["create-revision", "mod-revision", "version"].map(|name| entry::number(&head, name));
    let lease = head.headers.get("x-roo-lease").and_then(|value| value.to_str().ok());
    if client.json {
        output::json(&json!({
            "key": key, "value": value, "create_revision": created, "mod_revision": written, "version": version, "lease": lease,
        }));
        return Ok(());
    }
    let row = cells![key, created, written, version, lease, shown(&value)];
    output::table(&["KEY", "CREATED AT", "WRITTEN AT", "VERSION", "LEASE", "VALUE"], &[row]);
    Ok(())
}

/// Puts `value`, or deletes the key if there is none, and reports what happened.
async fn write(
    client: &ClientArgs,
    key: &str,
    value: Option<Bytes>,
    options: WriteOptions<'_>,
    confirmation: Confirmation,
) -> Result<(), Failure> {
    if let Some(rule) = keys::rule_of(key) {
        return route::write(client, &rule, value, options, confirmation).await;
    }
    let report = match &value {
        _ if client.json => String::new(),
        None => format!("deleted key {key}"),
        Some(value) => {
            let action = match entry::previous(client, key).await? {
                Previous::Absent => "added",
                Previous::Present { .. } => "replaced",
                Previous::Unknown => "wrote",
            };
            format!("{action} key {key} ({})", output::counted(value.len(), "byte"))
        }
    };
    client.done(&entry::write(client, key, value, options, confirmation).await?, report)
}

async fn ls(client: &ClientArgs, prefix: &str) -> Result<(), Failure> {
    let entries = entry::scan(client, prefix, "linearizable").await?;
    if client.json {
        output::json(&json!(entries));
        return Ok(());
    }
    let rows: Vec<Vec<String>> = entries.into_iter().map(|(key, value)| vec![key, shown(&value)]).collect();
    output::table(&["KEY", "VALUE"], &rows);
    Ok(())
}

/// A base64 value as escaped text, or its size if it is binary.
pub(crate) fn shown(value: &str) -> String {
    match String::from_utf8(entry::decoded(value)) {
        Ok(text) => output::printable(&text),
        Err(error) => format!("({} bytes)", error.as_bytes().len()),
    }
}

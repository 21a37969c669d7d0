//! `roo txn`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use http::Method;
use roo_route::RuleKey;
use serde::Deserialize;

use super::kv;
use crate::cli::client::{self, ClientArgs};
use crate::cli::prompt::Consent;
use crate::cli::{cause, output, stdio};
use crate::error::Failure;
use crate::features::routes::cli::entry::{self, Previous};
use crate::features::routes::cli::route::{self, Change};
use crate::input;
use crate::model::store::{OperationResult, TransactionResult};
use crate::store::keys;

/// The API's limit: base64 makes values a third larger than they are in the store.
const DOCUMENT_BYTES_MAX: usize = 2 * roo_kv::TXN_BYTES_MAX;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    client: ClientArgs,
    /// A JSON file with the lists `compare`, `success` and `failure`; `-` is standard input
    file: PathBuf,
    #[command(flatten)]
    consent: Consent,
}

/// The parts of a transaction that can change routes. The node validates the whole.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Branches {
    success: Vec<Operation>,
    failure: Vec<Operation>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Operation {
    op: String,
    key: String,
    prefix: String,
    value: Option<String>,
    text: Option<String>,
}

pub(crate) async fn run(args: &Args) -> Result<(), Failure> {
    let client = &args.client;
    let from_stdin = args.file == Path::new("-");
    let document = read(&args.file, from_stdin)?;
    let branches: Branches = input::json::parse(&document).unwrap_or_default();
    let on_success = route_changes(client, &branches.success).await?;
    let on_failure = route_changes(client, &branches.failure).await?;
    let mut confirmation = args.consent.confirmation(from_stdin);
    let body = confirmation.send(client, Method::POST, "/roo/v1/txn", Bytes::from(document)).await?;
    let TransactionResult { succeeded, revision, results, .. } = client::parse(&body)?;
    if client.json {
        client.done(&body, "")?;
    } else {
        println!("{}", if succeeded { "succeeded" } else { "failed" });
        results.iter().for_each(print);
    }
    let writes = results.iter().filter(|result| is_write(result)).count();
    if writes > 0 {
        client.report(format_args!("committed {} at revision {}", output::counted(writes, "write"), revision));
    }
    for change in if succeeded { on_success } else { on_failure } {
        change.report(client);
    }
    route::print_warnings(&body);
    Ok(())
}

fn read(path: &Path, from_stdin: bool) -> Result<Vec<u8>, Failure> {
    let what = "a transaction as JSON";
    if !from_stdin {
        let unreadable = |error| Failure::Failed(format!("cannot read {}: {}", path.display(), cause::of_io(&error)));
        return stdio::read_limited(File::open(path).map_err(unreadable)?, what, DOCUMENT_BYTES_MAX);
    }
    let document = stdio::read_limited(io::stdin().lock(), what, DOCUMENT_BYTES_MAX)?;
    if document.is_empty() {
        return Err(Failure::Usage(format!("standard input is empty; {}", stdio::EMPTY_STDIN_FIX)));
    }
    Ok(document)
}

/// The net effect of a branch on each route that it writes.
async fn route_changes(client: &ClientArgs, operations: &[Operation]) -> Result<Vec<Change>, Failure> {
    let mut values: BTreeMap<RuleKey, Option<Vec<u8>>> = BTreeMap::new();
    let mut known: BTreeMap<RuleKey, Previous> = BTreeMap::new();
    for operation in operations {
        match (operation.op.as_str(), keys::rule_of(&operation.key)) {
            ("put", Some(rule)) => {
                let text = operation.text.clone().map(String::into_bytes);
                let value = text.or_else(|| operation.value.as_deref().map(entry::decoded)).unwrap_or_default();
                route::refuse_private_key(&value)?;
                values.insert(rule, Some(value));
            }
            ("delete", Some(rule)) => drop(values.insert(rule, None)),
            ("delete-prefix", _) if operation.prefix.starts_with(keys::ROUTE_PREFIX) => {
                values.retain(|rule, _| !keys::rule(rule).as_str().starts_with(&operation.prefix));
                for (key, value) in entry::scan(client, &operation.prefix, "linearizable").await.unwrap_or_default() {
                    let Some(rule) = keys::rule_of(&key) else { continue };
                    let value = entry::decoded(&value).into();
                    known.insert(rule.clone(), Previous::Present { value, revision: None });
                    values.insert(rule, None);
                }
            }
            _ => {}
        }
    }

    let mut changes = Vec::new();
    for (rule, value) in values {
        let previous = match known.remove(&rule) {
            Some(previous) => previous,
            None => entry::previous(client, keys::rule(&rule).as_str()).await?,
        };
        changes.push(Change::new(&rule, &previous, value.as_deref()));
    }
    Ok(changes)
}

fn is_write(result: &OperationResult) -> bool {
    use OperationResult::{Delete, DeletePrefix, Put};
    matches!(result, Put { .. } | Delete { deleted: 1.., .. } | DeletePrefix { deleted: 1.., .. })
}

/// Prints a line for an operation, and one for each entry that it read.
fn print(result: &OperationResult) {
    let (line, entries) = match result {
        OperationResult::Get { key, entry: None } => (format!("get {key} (absent)"), &[][..]),
        OperationResult::Get { key, entry } => (format!("get {key}"), entry.as_slice()),
        OperationResult::GetPrefix { prefix, entries, .. } => (format!("get-prefix {prefix}"), &entries[..]),
        OperationResult::Put { key } => (format!("put {key}"), &[][..]),
        OperationResult::Delete { key, deleted } => (format!("delete {key} {deleted}"), &[][..]),
        OperationResult::DeletePrefix { prefix, deleted } => (format!("delete-prefix {prefix} {deleted}"), &[][..]),
        OperationResult::Unknown => ("(use --json to see this result)".to_owned(), &[][..]),
    };
    println!("{}", output::printable(&line));
    for entry in entries {
        println!("  {} {}", output::printable(&entry.key), kv::shown(&entry.value));
    }
}

//! `roo route rm`.

use std::collections::BTreeMap;

use http::Method;
use roo_kv::TXN_OPS_MAX;
use roo_route::{RuleKey, ShellWord};
use serde_json::{Value, json};

use super::{Change, RULE_HELP, invalid_rule, parse_rule, print_warnings, without_key_prefix, write};
use crate::cli::client::{self, ClientArgs};
use crate::cli::prompt::Consent;
use crate::cli::{output, response};
use crate::error::Failure;
use crate::features::routes::cli::entry::{self, Previous, WriteOptions};
use crate::features::routes::pause::Target;
use crate::model::store::{Entry, TransactionResult};
use crate::store::keys::{self, ROUTE_PREFIX};

/// The most remaining rules that are named.
const NAMED_MAX: usize = 20;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[arg(help = RULE_HELP)]
    rule: String,
    /// Remove all routes of the host in one write; for an origin or a path, all routes at and below it
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    consent: Consent,
}

pub(super) async fn run(client: &ClientArgs, args: &Args) -> Result<(), Failure> {
    if args.all {
        let target: Target =
            without_key_prefix(&args.rule).parse().map_err(|error| invalid_rule(&args.rule, &error))?;
        return remove_all(client, &target, args.consent).await;
    }

    let rule = parse_rule(&args.rule)?;
    let removed = write(client, &rule, None, WriteOptions::default(), args.consent.confirmation(false)).await;
    // An imported host may have only named rules, so the others are named also if the root rule does not exist.
    if rule.is_root() && rule.transport.is_none() && matches!(removed, Ok(()) | Err(Failure::Failed(_))) {
        report_others(client, &rule, removed.is_ok()).await;
    }
    removed
}

/// Names the other rules of the host of `rule`. A token that may not read them gets no report.
async fn report_others(client: &ClientArgs, rule: &RuleKey, is_removed: bool) {
    let host = &rule.origin.host;
    let mut others = routes_of(client, &Target::Host(host.clone()), "stale").await.unwrap_or_default();
    let was_refused = others.remove(rule).is_some() && !is_removed;
    if was_refused || others.is_empty() {
        return;
    }

    if is_removed {
        client.report(format_args!("{host} still has {}:", output::counted(others.len(), "other route")));
    } else {
        client.report(format_args!("{host} has {}:", output::counted(others.len(), "route")));
    }
    others.keys().take(NAMED_MAX).for_each(|other| client.report(format_args!("  {other}")));
    if others.len() > NAMED_MAX {
        client.report(format_args!("  and {} more", others.len() - NAMED_MAX));
    }
    client.report(format_args!("`roo route rm {} --all` removes them", ShellWord(host)));
}

async fn remove_all(client: &ClientArgs, target: &Target, consent: Consent) -> Result<(), Failure> {
    let routes = routes_of(client, target, "linearizable").await?;
    if routes.is_empty() {
        return Err(Failure::Failed(format!(
            "there is no route for {target} that this token may read; `roo route ls` lists them"
        )));
    }
    let transaction = transaction(target, &routes)?;

    let changes: Vec<Change> = routes.iter().map(|(rule, entry)| removal(rule, entry)).collect();
    let mut confirmation = consent.confirmation(false);
    let response = confirmation.send(client, Method::POST, "/roo/v1/txn", response::body(&transaction)).await?;
    if !client::parse::<TransactionResult>(&response)?.succeeded {
        return Err(Failure::Failed(format!("a route of {target} has changed meanwhile; nothing was removed")));
    }

    client.done(&response, "")?;
    changes.iter().for_each(|change| change.report(client));
    print_warnings(&response);
    Ok(())
}

/// The stored routes that `target` covers and the token may read. `level` is the read consistency level.
async fn routes_of(client: &ClientArgs, target: &Target, level: &str) -> Result<BTreeMap<RuleKey, Entry>, Failure> {
    let entries = entry::scan_entries(client, &format!("{ROUTE_PREFIX}{}", target.prefix()), level).await?;
    let routes = entries.into_iter().filter_map(|entry| Some((keys::rule_of(&entry.key)?, entry)));
    Ok(routes.filter(|(rule, _)| target.covers(rule)).collect())
}

fn removal(rule: &RuleKey, stored: &Entry) -> Change {
    let value = entry::decoded(&stored.value).into();
    Change::new(rule, &Previous::Present { value, revision: Some(stored.mod_revision) }, None)
}

/// Deletes `routes`, unless one was written since it was read.
fn transaction(target: &Target, routes: &BTreeMap<RuleKey, Entry>) -> Result<Value, Failure> {
    let unchanged = |entry: &Entry| json!({ "key": entry.key, "mod_revision": entry.mod_revision });
    let compare: Vec<Value> = routes.values().take(TXN_OPS_MAX).map(unchanged).collect();

    // The node adds one operation, which names the author in the history.
    let success: Vec<Value> = match target {
        _ if routes.len() < TXN_OPS_MAX => {
            routes.values().map(|entry| json!({ "op": "delete", "key": entry.key })).collect()
        }
        // The prefix of `*` also has the TCP and UDP routes without a host.
        Target::Host(host) if !host.is_any() => {
            vec![json!({ "op": "delete-prefix", "prefix": format!("{ROUTE_PREFIX}{}", target.prefix()) })]
        }
        _ => {
            let count = routes.len();
            return Err(Failure::Failed(format!(
                "{target} has {count} routes, which are too many for one write; remove some of its paths first"
            )));
        }
    };
    Ok(json!({ "compare": compare, "success": success }))
}

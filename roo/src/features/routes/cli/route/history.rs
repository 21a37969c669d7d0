//! `roo route history` and `roo route rollback`.

use bytes::Bytes;
use http::Method;
use roo_route::RuleKey;
use serde_json::Value;

use super::{Change, Document, RULE_HELP, parse_rule, print_warnings};
use crate::cli::client::{self, ClientArgs, escape};
use crate::cli::output;
use crate::cli::prompt::Consent;
use crate::cli::response::{Response, cells};
use crate::error::Failure;
use crate::features::routes::cli::entry;
use crate::features::routes::model::{RolledBack, Version};
use crate::store::keys;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The route; without it, the latest changes of all routes
    rule: Option<String>,
    /// The most changes to show
    #[arg(long, value_name = "NUMBER", default_value_t = 50)]
    limit: usize,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RollbackArgs {
    #[arg(help = RULE_HELP)]
    rule: String,
    /// The version, as `roo route history` shows it [default: the one before the current one]
    #[arg(value_name = "VERSION")]
    number: Option<u64>,
    #[command(flatten)]
    consent: Consent,
}

pub(super) async fn list(client: &ClientArgs, args: &Args) -> Result<(), Failure> {
    let mut changes = match &args.rule {
        Some(rule) => versions(client, &parse_rule(rule)?).await?,
        None => client.get(&format!("/roo/v1/history?limit={}", args.limit)).await?,
    };
    changes.body.truncate(args.limit);
    changes.json.as_array_mut().into_iter().for_each(|changes| changes.truncate(args.limit));
    client.print(&changes, |changes| {
        let first = usize::from(args.rule.is_some());
        let row = |it: &Version| {
            cells![it.rule, it.version, it.time, it.by, it.address, it.via, summary(it)].split_off(first)
        };
        let header = ["ROUTE", "VERSION", "TIME", "BY", "FROM", "VIA", "CHANGE"];
        output::table(&header[first..], &changes.iter().map(row).collect::<Vec<_>>());
    });
    Ok(())
}

fn summary(Version { action, fields, route, .. }: &Version) -> String {
    let Some(route) = route else { return action.clone() };
    let fields = if fields.is_empty() { String::new() } else { format!(" `{}`", fields.join("`, `")) };
    format!("{action}{fields} -> {}", Document::new(route.clone()).target())
}

pub(super) async fn rollback(client: &ClientArgs, args: &RollbackArgs) -> Result<(), Failure> {
    let rule = parse_rule(&args.rule)?;
    let current = entry::previous(client, keys::rule(&rule).as_str()).await?;
    let change = |version: &Version| {
        let route = version.route.as_ref().map(Value::to_string);
        Change::new(&rule, &current, route.as_deref().map(str::as_bytes))
    };

    let query = args.number.map(|number| format!("version={number}")).unwrap_or_default();
    let path = format!("/roo/v1/rollback/{}?{query}", escape(&rule.to_string()));
    let mut confirmation = args.consent.confirmation(false).for_revision(current.revision());
    let response = confirmation.send(client, Method::POST, &path, Bytes::new()).await?;

    let RolledBack { restored, .. } = client::parse(&response)?;
    client.done(&response, format_args!("rolled route {rule} back to version {}", restored.version))?;
    change(&restored).report(client);
    print_warnings(&response);
    Ok(())
}

async fn versions(client: &ClientArgs, rule: &RuleKey) -> Result<Response<Vec<Version>>, Failure> {
    client.get(&format!("/roo/v1/history/{}", escape(&rule.to_string()))).await
}

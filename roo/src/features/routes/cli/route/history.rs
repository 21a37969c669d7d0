//! `roo route history` and `roo route rollback`.

use bytes::Bytes;
use http::{Method, StatusCode};
use roo_route::RuleKey;
use serde_json::Value;

use super::{Change, Document, RULE_HELP, parse_rule, print_warnings};
use crate::cli::client::{self, ClientArgs, escape};
use crate::cli::prompt::Consent;
use crate::cli::response::{Response, cells};
use crate::cli::{cause, output};
use crate::error::Failure;
use crate::features::routes::cli::entry;
use crate::features::routes::model::{ChangeKind, RecordedChange, RolledBack, Version};
use crate::store::keys;

/// The API's limit.
const CHANGES_MAX: usize = 1000;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The route, with the pauses and policies that affect it; without it, all routes, pauses, policies and manual bans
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

/// A line of the table.
struct Line {
    /// Of the change, for sorting. A route that is older than its history has no time.
    order: (Option<String>, u64),
    cells: Vec<String>,
}

pub(super) async fn list(client: &ClientArgs, args: &Args) -> Result<(), Failure> {
    let rule = args.rule.as_deref().map(parse_rule).transpose()?;
    let mut versions: Response<Vec<Version>> = match &rule {
        Some(rule) => client.get(&format!("/roo/v1/history/{}", escape(&rule.to_string()))).await?,
        None => client.get(&format!("/roo/v1/history?limit={}", args.limit)).await?,
    };

    // Scripts take a version for a rollback from this list, so it has no pauses, policies or bans.
    if client.json {
        if let Some(versions) = versions.json.as_array_mut() {
            versions.truncate(args.limit);
        }
        output::json(&versions.json);
        return Ok(());
    }

    let mut lines: Vec<Line> = versions.iter().map(Line::of_version).collect();
    // The versions keep their order, because they need not have a time.
    for change in other_changes(client, rule.as_ref(), args.limit).await?.iter().rev() {
        let line = Line::of_change(change, rule.is_some());
        let place = lines.iter().position(|other| other.order <= line.order).unwrap_or(lines.len());
        lines.insert(place, line);
    }
    lines.truncate(args.limit);

    let first = usize::from(rule.is_some());
    let header = ["ROUTE", "VERSION", "TIME", "BY", "FROM", "VIA", "CHANGE"];
    output::table(&header[first..], &Vec::from_iter(lines.into_iter().map(|mut line| line.cells.split_off(first))));
    Ok(())
}

/// The changes of pauses, policies and bans.
async fn other_changes(
    client: &ClientArgs,
    rule: Option<&RuleKey>,
    limit: usize,
) -> Result<Vec<RecordedChange>, Failure> {
    let rule = rule.map(|rule| format!("&rule={}", escape(&rule.to_string()))).unwrap_or_default();
    let path = format!("/roo/v1/changes?limit={}{rule}", limit.clamp(1, CHANGES_MAX));
    let (head, body) = client.request(Method::GET, &path, Bytes::new()).await?;
    match head.status {
        StatusCode::OK => client::parse(&body),
        // During an upgrade, the node may run 0.13.0.
        StatusCode::NOT_FOUND => Ok(Vec::new()),
        status => Err(cause::refusal(status, &body)),
    }
}

impl Line {
    fn of_version(it: &Version) -> Self {
        let cells = cells![it.rule, it.version, it.time, it.by, it.address, it.via, summary(it)];
        Self { order: (it.time.clone().map(|time| time.0), it.revision), cells }
    }

    fn of_change(it: &RecordedChange, is_of_one_route: bool) -> Self {
        let RecordedChange { kind, subject, action, fields, .. } = it;
        let (route, summary) = match kind {
            ChangeKind::Pause if is_of_one_route => ("", format!("{action} {subject}")),
            ChangeKind::Pause => (subject.as_str(), action.clone()),
            ChangeKind::Policy => ("", format!("{action} policy {subject}{}", quoted(fields))),
            ChangeKind::Ban => ("", format!("{action} ban of {subject}")),
        };

        let cells = cells![route.to_owned(), String::new(), it.time, it.by, it.address, it.via, summary];
        Self { order: (Some(it.time.0.clone()), it.revision), cells }
    }
}

/// Such as `` `hsts`, `to` `` after a space; empty without fields.
fn quoted(fields: &[String]) -> String {
    if fields.is_empty() { String::new() } else { format!(" `{}`", fields.join("`, `")) }
}

fn summary(Version { action, fields, route, .. }: &Version) -> String {
    let Some(route) = route else { return action.clone() };
    format!("{action}{} -> {}", quoted(fields), Document::new(route.clone()).target())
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

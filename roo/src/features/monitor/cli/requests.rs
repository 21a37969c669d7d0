//! `roo tail` and `roo top`.

use std::fmt::Write;
use std::io;
use std::time::Duration;

use clap::builder::styling::{AnsiColor, Style};

use crate::cli::client::{ClientArgs, FAILOVER_DELAY, escape};
use crate::cli::output::{self, printable};
use crate::cli::response::{Response, cells};
use crate::cli::stdio;
use crate::error::Failure;
use crate::features::monitor::model::requests::{LiveRequest, LiveRequests, RequestCounts, Top, TopPath};
use crate::features::monitor::requests::filter;
use crate::input;
use crate::model::traffic::{AnsweringNodes, MissingNode};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
pub(super) const NO_ROUTE: &str = "(no route)";

#[derive(Debug, clap::Args)]
struct Selection {
    /// Only this host, such as shop.example; or an origin, a path with the routes below it, or a named rule
    rule: Option<String>,
    /// Only these statuses, such as 502, 5xx or 400-403 (comma-separated)
    #[arg(long, value_name = "LIST")]
    status: Vec<String>,
    /// Only these client addresses or networks (comma-separated)
    #[arg(long = "client", value_name = "CIDRS")]
    clients: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct TailArgs {
    #[command(flatten)]
    selection: Selection,
    /// Only requests that took at least this long, such as 1s
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    slower_than: Option<Duration>,
    /// Also print query strings, with secret parameters masked; needs an admin token
    #[arg(long)]
    query: bool,
    /// Print the recent failures and exit
    #[arg(long)]
    no_follow: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    selection: Selection,
    /// Sort the paths by their count or their mean duration
    #[arg(long, value_name = "ORDER", value_parser = ["requests", "time"])]
    sort: Option<String>,
    /// The rows of each table, up to 100
    #[arg(long, value_name = "N", default_value_t = 10)]
    limit: usize,
    #[command(flatten)]
    client: ClientArgs,
}

impl Selection {
    fn query(&self) -> Result<String, Failure> {
        let (status, clients) = (self.status.join(","), self.clients.join(","));
        filter::statuses(&status).map_err(|error| Failure::Usage(format!("--status: {error}")))?;
        filter::clients(&clients).map_err(|error| Failure::Usage(format!("--client: {error}")))?;
        let rule = self.rule.as_deref().unwrap_or_default();
        Ok(format!("rule={}&status={}&client={}", escape(rule), escape(&status), escape(&clients)))
    }
}

pub(crate) async fn tail(args: &TailArgs) -> Result<(), Failure> {
    let mut path = format!("/roo/v1/requests?{}&query={}", args.selection.query()?, args.query);
    if let Some(duration) = args.slower_than {
        let _ = write!(path, "&slower_than={}ms", duration.as_millis());
    }
    if args.no_follow {
        let recent = args.client.get::<LiveRequests>(&path).await?;
        warn_of_missing(&recent.nodes, &[]);
        return print(&args.client, &recent);
    }
    let _ = write!(path, "&tail={:016x}", fastrand::u64(..));
    let client = args.client.with_failover(FAILOVER_DELAY);
    let mut response = client.get::<LiveRequests>(&path).await?;
    warn_of_missing(&response.nodes, &[]);
    print(&args.client, &response)?;
    output::report(format_args!(
        "{}; following new requests",
        output::counted(response.requests.len(), "recent failure")
    ));
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let next = client.get::<LiveRequests>(&path).await?;
        warn_of_missing(&next.nodes, &response.nodes.missing);
        if next.started {
            output::warn("the tail started again on a node: requests may be missing, and its recent failures follow");
        }
        print(&args.client, &next)?;
        response = next;
    }
}

fn print(client: &ClientArgs, response: &Response<LiveRequests>) -> Result<(), Failure> {
    let lines: Vec<String> = match client.json {
        true => response.json["requests"].as_array().into_iter().flatten().map(|it| format!("{it}\n")).collect(),
        false => response.requests.iter().map(line).collect(),
    };
    stdio::write(lines.concat().as_bytes())?;
    if response.dropped > 0 {
        let dropped = output::counted(response.dropped as usize, "request");
        output::warn(format_args!("dropped {dropped}; select fewer with a rule, --status or --client"));
    }
    Ok(())
}

fn line(request: &LiveRequest) -> String {
    let LiveRequest { time, client, method, host, path, status, duration_ms, .. } = request;
    let style = match (status, &request.cause) {
        (400..500, _) => AnsiColor::Yellow.on_default(),
        (500.., _) | (..300, Some(_)) => AnsiColor::Red.on_default(),
        _ => Style::new(),
    };
    let style = output::styled(&io::stdout(), style);
    let method = if method.is_empty() { "-" } else { method };
    let mut rest = format!("{duration_ms:>7.1}ms {client:<15} {method} {host}{path}");
    for (mark, text) in [
        ("?", &request.query),
        (" cause=", &request.cause),
        (" root_cause=", &request.root_cause),
        (" upstream=", &request.upstream),
    ] {
        rest.extend(text.iter().flat_map(|text| [mark, text]));
    }
    for (mark, text) in [(" cache=", &request.cache), (":", &request.cache_reason)] {
        rest.extend(text.iter().flat_map(|text| [mark, text]));
    }
    rest.extend((request.retries > 0).then(|| format!(" retries={}", request.retries)));
    rest.extend(
        request.waited_for.as_ref().zip(request.wait_ms).map(|(reason, ms)| format!(" waited={reason}:{ms:.0}ms")),
    );
    let time = printable(time.get(..19).unwrap_or(time));
    format!("{time}Z {style}{status}{style:#} {}\n", printable(&rest))
}

pub(super) fn warn_of_missing(nodes: &AnsweringNodes, reported: &[MissingNode]) {
    for MissingNode { id, address } in nodes.missing.iter().filter(|node| reported.iter().all(|it| it.id != node.id)) {
        output::warn(format_args!("node {id} ({address}) does not answer, so its requests are missing"));
    }
}

pub(crate) async fn top(args: &TopArgs) -> Result<(), Failure> {
    let mut path = format!("/roo/v1/top?{}&limit={}", args.selection.query()?, args.limit);
    if let Some(order) = &args.sort {
        let _ = write!(path, "&sort={order}");
    }

    let response = args.client.get::<Top>(&path).await?;
    warn_of_missing(&response.nodes, &[]);
    args.client.print(&response, |top| {
        let (requests, seconds) = (output::counted(top.requests as usize, "request"), top.seconds);
        let method = if top.estimated { ", estimated from a sample" } else { "" };
        output::report(format_args!("{requests} in the last {seconds} s{method}"));
        let rule = |rule: &Option<String>| rule.as_deref().unwrap_or(NO_ROUTE).to_owned();
        table(&["CLIENT"], top.clients.iter().map(|row| (vec![row.client.clone()], &row.counts)));
        println!();
        table(&["ROUTE"], top.routes.iter().map(|row| (vec![rule(&row.rule)], &row.counts)));
        println!();
        let paths: Vec<_> = top.paths.iter().map(path_row).collect();
        output::table(&["ROUTE", "PATH", "REQUESTS", "4XX", "5XX", "MEAN", "MAX"], &paths);
    });
    Ok(())
}

fn path_row(TopPath { rule, path, counts, mean_ms, max_ms }: &TopPath) -> Vec<String> {
    let mut row =
        cells![rule.as_deref().unwrap_or(NO_ROUTE), path, counts.requests, counts.client_errors, counts.errors];
    row.extend([*mean_ms, *max_ms].map(milliseconds));
    row
}

pub(super) fn milliseconds(value: Option<f64>) -> String {
    value.map_or("-".to_owned(), |value| format!("{value:.1}ms"))
}

fn table<'a>(header: &[&str], rows: impl Iterator<Item = (Vec<String>, &'a RequestCounts)>) {
    let rows = rows.map(|(names, it)| [names, cells![it.requests, it.client_errors, it.errors]].concat());
    output::table(&[header, &["REQUESTS", "4XX", "5XX"]].concat(), &rows.collect::<Vec<_>>());
}

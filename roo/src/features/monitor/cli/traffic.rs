//! `roo traffic`.

use indicatif::HumanBytes;
use jiff::Timestamp;

use super::requests::{NO_ROUTE, milliseconds, warn_of_missing};
use crate::cli::client::{ClientArgs, escape};
use crate::cli::output;
use crate::error::Failure;
use crate::features::monitor::finding::Findings;
use crate::features::monitor::model::history::{PastProblem, TrafficHistory};
use crate::features::monitor::traffic::archive;
use crate::model::deployment::Deployment;
use crate::model::traffic::Totals;

const COLUMNS: [&str; 7] = ["REQUESTS", "4XX", "5XX", "RECEIVED", "SENT", "P50", "P99"];
const ROUTES_SHOWN: usize = 20;

#[derive(Debug, clap::Args)]
pub(crate) struct TrafficArgs {
    /// Only this host, such as shop.example; or an origin, a path with the routes below it, or a named rule
    rule: Option<String>,
    /// The period, up to 30d
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = archive::period)]
    since: u64,
    #[command(flatten)]
    client: ClientArgs,
}

pub(crate) async fn run(TrafficArgs { rule, since, client }: &TrafficArgs) -> Result<(), Failure> {
    let rule = escape(rule.as_deref().unwrap_or_default());
    let path = format!("/roo/v1/traffic-history?since={since}s&rule={rule}");
    // This comes first, because it also records the current problems in the history.
    let current = client.get::<Findings>("/roo/v1/attention").await?;
    let response = client.get::<TrafficHistory>(&path).await?;
    warn_of_missing(&response.nodes, &[]);
    if !response.complete {
        output::warn("a node kept only its busiest routes, so these figures may be too low");
    }

    // A node of an earlier release does not know deployments.
    let deployments = client.get::<Vec<Deployment>>(&format!("/roo/v1/deployments?rule={rule}")).await;
    let deployments = deployments.map(|response| response.body).unwrap_or_default();
    client.print(&response, |history| {
        print(history, &current);
        print_deployments(&deployments, history.start);
    });
    Ok(())
}

fn print(history: &TrafficHistory, current: &Findings) {
    let recorded = history.series.seconds.iter().enumerate().skip_while(|(_, seconds)| **seconds == 0);
    let points: Vec<_> = recorded.filter_map(|(index, _)| point(history, index)).collect();
    output::table(&[&["TIME"], &COLUMNS[..], &["MISSING"]].concat(), &points);
    println!();
    let routes = history.routes.iter().take(ROUTES_SHOWN);
    let routes = routes.map(|route| row(if route.rule == "-" { NO_ROUTE } else { &route.rule }, &route.totals));
    let routes: Vec<_> = routes.chain([row("total", &history.total)]).collect();
    output::table(&[&["ROUTE"], &COLUMNS[..]].concat(), &routes);
    if !history.problems.is_empty() {
        println!();
        let until = |problem: &PastProblem| {
            if archive::is_ongoing(problem, current, history.now) { "ongoing".to_owned() } else { time(problem.end) }
        };
        let problems = history.problems.iter().map(|it| vec![time(it.start), until(it), it.message.clone()]);
        output::table(&["FROM", "UNTIL", "PROBLEM"], &problems.collect::<Vec<_>>());
    }
}

fn print_deployments(deployments: &[Deployment], since: u64) {
    let row = |it: &Deployment| {
        let kind = if it.rollback { "rollback" } else { "deployment" };
        vec![time(it.time), kind.to_owned(), it.service.clone(), it.from.clone(), it.to.clone()]
    };
    let rows: Vec<_> = deployments.iter().rev().filter(|it| it.time >= since).map(row).collect();
    if !rows.is_empty() {
        println!();
        output::table(&["TIME", "CHANGE", "SERVICE", "FROM", "TO"], &rows);
    }
}

fn point(TrafficHistory { start, step, series, .. }: &TrafficHistory, index: usize) -> Option<Vec<String>> {
    let mut cells = row(&time(start + index as u64 * step), &series.get(index)?);
    let missing = match (series.seconds.get(index)?, series.missing_nodes.get(index)?) {
        // The current interval has only just begun.
        (0, _) if index + 1 == series.seconds.len() => return None,
        (0, _) => {
            cells[1..].fill("-".to_owned());
            "all nodes".to_owned()
        }
        (_, 0) => String::new(),
        (_, nodes) => output::counted(*nodes as usize, "node"),
    };
    cells.push(missing);
    Some(cells)
}

fn row(name: &str, totals: &Totals) -> Vec<String> {
    let counts = [totals.requests, totals.client_errors, totals.errors].map(|count| count.to_string());
    let bytes = [totals.received_bytes, totals.sent_bytes].map(|bytes| HumanBytes(bytes).to_string());
    let latencies = [totals.p50_ms, totals.p99_ms].map(milliseconds);
    [&[name.to_owned()][..], &counts, &bytes, &latencies].concat()
}

fn time(seconds: u64) -> String {
    Timestamp::from_second(seconds.cast_signed()).unwrap_or_default().strftime("%Y-%m-%dT%H:%MZ").to_string()
}

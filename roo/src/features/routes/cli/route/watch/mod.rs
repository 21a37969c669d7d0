//! `roo route wait --watch`: compares the errors of the new version with those of the former one.
//!
//! The new version's requests are those since the watch began, so the errors of the rollout itself do not count.

mod restored;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roo_route::ShellWord;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use self::verdict::{Counts, REQUESTS_MIN, Verdict, judge};
use crate::cli::client::{ClientArgs, escape};
use crate::error::Failure;
use crate::model::deployment::RouteDeployments;
use crate::model::readiness::Readiness;
use crate::model::traffic::{AnsweringNodes, MissingNode, Series};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A deployment that began more seconds ago is not the one that is awaited.
const DEPLOYMENT_AGE_MAX: u64 = 3600;

/// The needed part of `GET /roo/v1/traffic/{rule}`.
#[derive(Deserialize)]
struct Traffic {
    start: u64,
    step: u64,
    now: u64,
    series: Series,
    nodes: AnsweringNodes,
}

struct WatchedRoute {
    rule: String,
    former: Counts,
    /// The counts when the watch began, and the latest ones, by the start of their minute.
    first: BTreeMap<u64, Counts>,
    latest: BTreeMap<u64, Counts>,
    /// A warning for each node that has missed a poll. If it has crashed, its latest requests stay missing after its return.
    warnings: BTreeSet<String>,
}

/// Watches the routes of targets that are ready. A target whose route has become worse gets the state `failed`. Returns the
/// warnings for each target.
pub(super) async fn run(
    client: &ClientArgs,
    states: &mut [Readiness],
    duration: Duration,
) -> Result<Vec<Vec<String>>, Failure> {
    let mut targets = Vec::new();
    for state in states.iter() {
        targets.push(begin(client, &state.serving).await?);
        client.report(format_args!("watching the traffic of {} for {} s", state.target, duration.as_secs()));
    }

    let began = Instant::now();
    let mut is_last = false;
    while !is_last {
        sleep(POLL_INTERVAL.min(duration.saturating_sub(began.elapsed()))).await;
        is_last = began.elapsed() >= duration;

        for (state, routes) in states.iter_mut().zip(&mut targets) {
            for route in routes.iter_mut() {
                match Traffic::get(client, &route.rule).await {
                    Ok(traffic) => route.update(&traffic),
                    Err(failure) if is_last => return Err(failure),
                    // The node that is asked may restart meanwhile, so only the last poll must succeed.
                    Err(_) => route.warnings.extend([missed_poll("the API")]),
                }
            }

            if let Some(reason) = worse_route(routes) {
                Readiness::FAILED.clone_into(&mut state.state);
                state.reason = Some(reason);
                return Ok(Vec::new());
            }
        }
    }
    Ok(states.iter().zip(&targets).map(|(state, routes)| conclude(client, &state.target, routes)).collect())
}

async fn begin(client: &ClientArgs, rules: &[String]) -> Result<Vec<WatchedRoute>, Failure> {
    let mut routes = Vec::new();
    for rule in rules {
        let deployed = client.get::<RouteDeployments>(&format!("/roo/v1/deployments/{}", escape(rule))).await?.body;
        let traffic = Traffic::get(client, rule).await?;
        let first = traffic.minutes();

        // Roo knows no deployment of a manual route, for example. The former version is then that of the last hour.
        let is_recent = deployed.deployments.first().is_some_and(|it| it.time + DEPLOYMENT_AGE_MAX >= traffic.now);
        let former = match deployed.comparison.filter(|_| is_recent) {
            Some(comparison) => restored::counts(&deployed.deployments, &first)
                .filter(|counts| counts.requests >= REQUESTS_MIN)
                .unwrap_or(Counts { requests: comparison.before.requests, errors: comparison.before.errors }),
            None => first.values().copied().sum(),
        };
        let warnings = traffic.warnings().collect();
        routes.push(WatchedRoute { rule: rule.clone(), former, latest: first.clone(), first, warnings });
    }

    // A new route of a host, such as a canary, is compared with the host's other routes.
    let of_all: Counts = routes.iter().map(|route| route.former).sum();
    routes.iter_mut().filter(|route| route.former.requests < REQUESTS_MIN).for_each(|route| route.former = of_all);
    Ok(routes)
}

fn missed_poll(who: &str) -> String {
    format!("{who} did not answer during the watch, so requests may be missing")
}

fn worse_route(routes: &[WatchedRoute]) -> Option<String> {
    let route = routes.iter().find(|route| route.verdict() == Verdict::Worse)?;
    let mut parts = vec![route.describe()];
    parts.extend(route.warnings.iter().cloned());
    parts.push(format!("`roo tail {}` shows the failed requests", ShellWord(&route.rule)));
    Some(parts.join("; "))
}

/// Reports the routes that have passed. Returns warnings if no route had enough requests, and for nodes that did not answer.
fn conclude(client: &ClientArgs, target: &str, routes: &[WatchedRoute]) -> Vec<String> {
    let judged: Vec<_> = routes.iter().filter(|route| route.verdict() != Verdict::TooFew).collect();
    judged.iter().for_each(|route| client.report(route.describe()));

    let mut warnings = match routes.iter().max_by_key(|route| route.new_counts().requests) {
        None => vec![format!("{target} was not watched: it has no HTTP route, or is in maintenance")],
        Some(busiest) if judged.is_empty() => vec![format!(
            "{target} had too few requests for a comparison: {} with the new version and {} before; each needs {REQUESTS_MIN}",
            busiest.new_counts().requests,
            busiest.former.requests,
        )],
        Some(_) => Vec::new(),
    };

    let of_routes: BTreeSet<String> = routes.iter().flat_map(|route| route.warnings.clone()).collect();
    warnings.extend(of_routes);
    warnings
}

impl WatchedRoute {
    fn update(&mut self, traffic: &Traffic) {
        for (minute, counts) in traffic.minutes() {
            // The counts fall when a node restarts or does not answer.
            let known = self.latest.entry(minute).or_default();
            if counts.requests >= known.requests {
                *known = counts;
            }
        }
        self.warnings.extend(traffic.warnings());
    }

    fn new_counts(&self) -> Counts {
        let began = self.first.keys().next_back().copied().unwrap_or_default();
        let earlier = self.first.get(&began).copied().unwrap_or_default();
        let all: Counts = self.latest.range(began..).map(|(_, counts)| *counts).sum();
        Counts { requests: all.requests - earlier.requests, errors: all.errors.saturating_sub(earlier.errors) }
    }

    fn verdict(&self) -> Verdict {
        judge(self.former, self.new_counts())
    }

    fn describe(&self) -> String {
        format!("route {} answered {} requests with 5xx, and {} before", self.rule, self.new_counts(), self.former)
    }
}

impl Traffic {
    async fn get(client: &ClientArgs, rule: &str) -> Result<Self, Failure> {
        Ok(client.get(&format!("/roo/v1/traffic/{}", escape(rule))).await?.body)
    }

    fn warnings(&self) -> impl Iterator<Item = String> {
        self.nodes.missing.iter().map(|MissingNode { id, address }| missed_poll(&format!("node {id} ({address})")))
    }

    fn minutes(&self) -> BTreeMap<u64, Counts> {
        let counts = self.series.requests.iter().zip(&self.series.errors);
        let counts = counts.map(|(&requests, &errors)| Counts { requests, errors });
        (0..).map(|index| self.start + index * self.step).zip(counts).collect()
    }
}

//! The busiest clients and routes, and the busiest, slowest or most failing endpoints, counted from the workers' samples when somebody asks.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use roo_proxy::{RequestFilter, RequestSample};
use serde::{Deserialize, Serialize};

use super::endpoint;
use super::filter::Filter;
use crate::features::monitor::model::requests::{PathOrder, RequestCounts, Top, TopClient, TopPath, TopRoute};
use crate::features::monitor::{Monitor, calls};
use crate::task::spawn_blocking;

/// The question is a [`Filter`] and a [`PathOrder`], and the answer a [`TimedTally`].
const TOPIC: &str = "top/3";
/// The topic of 0.12.0. It has the same messages, but no [`PathOrder::Errors`], and that release folds no paths.
const PREVIOUS_TOPIC: &str = "top/2";

/// The rows of each list that a node sends. More than are shown, since a row may rank differently on each node.
const NODE_ROWS_MAX: usize = 250;

type Rule = Option<Arc<str>>;
type Path = (Rule, String);

#[derive(Default, Serialize, Deserialize)]
struct TimedTally {
    tally: Tally,
    times: HashMap<Path, Times>,
}

/// The durations of a path's requests.
#[derive(Default, Clone, Copy, Serialize, Deserialize)]
struct Times {
    /// Without WebSockets.
    requests: f64,
    total_ms: f64,
    max_ms: f64,
}

#[derive(Default, Serialize, Deserialize)]
struct Tally {
    seconds: u64,
    requests: f64,
    is_estimated: bool,
    clients: HashMap<IpAddr, Counts>,
    routes: HashMap<Rule, Counts>,
    paths: HashMap<Path, Counts>,
}

/// A sampled request may stand for a fractional number of requests.
#[derive(Default, Clone, Copy, Serialize, Deserialize)]
struct Counts {
    requests: f64,
    client_errors: f64,
    errors: f64,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, (filter, order): (Filter, PathOrder)| async move {
        monitor.own_tally(filter, order).await
    });
    calls::serve(monitor, PREVIOUS_TOPIC, |monitor, (filter, order): (Filter, PathOrder)| async move {
        monitor.own_tally(filter, order).await
    });
}

impl Monitor {
    /// The first `limit` of each kind, over all nodes.
    pub(crate) async fn top(&self, filter: &Filter, order: PathOrder, limit: usize) -> Top {
        let question = (filter, order);
        let previous_question = (filter, if order == PathOrder::Errors { PathOrder::Requests } else { order });
        let answers = calls::ask_each(&self.store, calls::TIMEOUT, |node, timeout| {
            let previous = (PREVIOUS_TOPIC, &previous_question);
            calls::ask_or_previous::<TimedTally, TimedTally>(&self.store, node, (TOPIC, &question), previous, timeout)
        })
        .await;

        let nodes = answers.coverage();
        let mut sum = TimedTally::default();
        for (_, of_node) in answers.answered {
            sum.add(of_node);
        }

        let TimedTally { tally, times } = sum;
        let text = |rule: Rule| rule.as_deref().map(str::to_owned);
        let client = |ip: IpAddr| if ip.is_ipv6() { format!("{ip}/64") } else { ip.to_string() };
        Top {
            seconds: tally.seconds,
            requests: tally.requests.round() as u64,
            estimated: tally.is_estimated,
            clients: busiest(tally.clients, limit)
                .map(|(ip, counts)| TopClient { client: client(ip), counts: counts.into() })
                .collect(),
            routes: busiest(tally.routes, limit)
                .map(|(rule, counts)| TopRoute { rule: text(rule), counts: counts.into() })
                .collect(),
            paths: first_paths(tally.paths, &times, order, limit)
                .into_iter()
                .map(|(path, counts)| path_row(path, counts, &times))
                .collect(),
            nodes,
        }
    }

    async fn own_tally(&self, filter: Filter, order: PathOrder) -> TimedTally {
        let samples = self.control.request_samples().await;
        let filter = filter.matcher(self.dashboard_rule.clone()).into_request_filter();
        spawn_blocking(move || TimedTally::of(&samples, &filter).shortened(order)).await.unwrap_or_default()
    }
}

impl TimedTally {
    fn of(samples: &[Arc<RequestSample>], filter: &RequestFilter) -> Self {
        let mut tally = Tally::default();
        let mut times = HashMap::<Path, Times>::new();
        for sample in samples {
            tally.seconds = tally.seconds.max(sample.start.elapsed().as_secs() + 1);
            tally.is_estimated |= sample.total > sample.requests.len() as u64;
            let weight = sample.total as f64 / sample.requests.len().max(1) as f64;

            for request in &sample.requests {
                let duration_ms = f64::from(request.duration_ms);
                let duration = Duration::from_secs_f64(duration_ms / 1000.0);
                if !filter(request.rule.as_deref(), request.client, request.status, duration) {
                    continue;
                }

                let of_class = |class| if request.status / 100 == class { weight } else { 0.0 };
                let counts = Counts { requests: weight, client_errors: of_class(4), errors: of_class(5) };
                let path = (request.rule.clone(), endpoint::of_path(&request.path()));
                tally.requests += weight;
                add(&mut tally.clients, [(subscriber(request.client), counts)]);
                add(&mut tally.routes, [(request.rule.clone(), counts)]);
                add(&mut tally.paths, [(path.clone(), counts)]);

                // The duration of a WebSocket is how long its visitor stayed.
                if request.status != 101 {
                    let own = Times { requests: weight, total_ms: weight * duration_ms, max_ms: duration_ms };
                    times.entry(path).or_default().add(own);
                }
            }
        }
        Self { tally, times }
    }

    /// Keeps the rows that a node sends.
    fn shortened(self, order: PathOrder) -> Self {
        let Self { mut tally, mut times } = self;
        tally.clients = busiest(tally.clients, NODE_ROWS_MAX).collect();
        tally.routes = busiest(tally.routes, NODE_ROWS_MAX).collect();
        tally.paths = first_paths(tally.paths, &times, order, NODE_ROWS_MAX).into_iter().collect();
        times.retain(|path, _| tally.paths.contains_key(path));
        Self { tally, times }
    }

    fn add(&mut self, Self { tally, times }: Self) {
        let sum = &mut self.tally;
        sum.seconds = sum.seconds.max(tally.seconds);
        sum.requests += tally.requests;
        sum.is_estimated |= tally.is_estimated;
        add(&mut sum.clients, tally.clients);
        add(&mut sum.routes, tally.routes);

        // A node of 0.12.0 sends paths with their IDs.
        let folded = |(rule, path): Path| (rule, endpoint::of_path(&path));
        add(&mut sum.paths, tally.paths.into_iter().map(|(path, counts)| (folded(path), counts)));
        for (path, own) in times {
            self.times.entry(folded(path)).or_default().add(own);
        }
    }
}

impl Times {
    fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.total_ms += other.total_ms;
        self.max_ms = self.max_ms.max(other.max_ms);
    }

    fn mean_ms(&self) -> f64 {
        self.total_ms / self.requests
    }
}

fn first_paths(
    paths: HashMap<Path, Counts>,
    times: &HashMap<Path, Times>,
    order: PathOrder,
    limit: usize,
) -> Vec<(Path, Counts)> {
    let mut rows: Vec<_> = busiest(paths, usize::MAX).collect();
    match order {
        PathOrder::Requests => {}
        PathOrder::Time => {
            let mean_us = |path: &Path| times.get(path).map(|times| (times.mean_ms() * 1000.0) as u64);
            rows.sort_by_cached_key(|(path, _)| Reverse(mean_us(path)));
        }
        PathOrder::Errors => {
            rows.sort_by(|(_, a), (_, b)| {
                b.errors.total_cmp(&a.errors).then(b.client_errors.total_cmp(&a.client_errors))
            });
        }
    }
    rows.truncate(limit);
    rows
}

fn path_row(path: Path, counts: Counts, times: &HashMap<Path, Times>) -> TopPath {
    let times = times.get(&path);
    let rounded = |milliseconds: f64| (milliseconds * 1000.0).round() / 1000.0;
    let (rule, path) = path;
    TopPath {
        rule: rule.as_deref().map(str::to_owned),
        path,
        counts: counts.into(),
        mean_ms: times.map(|times| rounded(times.mean_ms())),
        max_ms: times.map(|times| rounded(times.max_ms)),
    }
}

impl From<Counts> for RequestCounts {
    fn from(Counts { requests, client_errors, errors }: Counts) -> Self {
        let [requests, client_errors, errors] = [requests, client_errors, errors].map(|count| count.round() as u64);
        Self { requests, client_errors, errors }
    }
}

/// An IPv6 client can use any address of its /64 network.
fn subscriber(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(_) => ip,
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & (u128::MAX << 64)).into(),
    }
}

fn add<K: Eq + Hash>(totals: &mut HashMap<K, Counts>, rows: impl IntoIterator<Item = (K, Counts)>) {
    for (key, counts) in rows {
        let total = totals.entry(key).or_default();
        total.requests += counts.requests;
        total.client_errors += counts.client_errors;
        total.errors += counts.errors;
    }
}

fn busiest<K: Ord>(rows: HashMap<K, Counts>, limit: usize) -> impl Iterator<Item = (K, Counts)> {
    let mut rows: Vec<_> = rows.into_iter().collect();
    rows.sort_by(|(a, of_a), (b, of_b)| of_b.requests.total_cmp(&of_a.requests).then_with(|| a.cmp(b)));
    rows.into_iter().take(limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<(Filter, PathOrder), TimedTally>(TOPIC);
        crate::store::topic_samples::check::<(Filter, PathOrder), TimedTally>(PREVIOUS_TOPIC);
    }
}

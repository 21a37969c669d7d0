//! The busiest clients, routes and paths, counted from the workers' samples when somebody asks.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use roo_proxy::{RequestFilter, RequestSample};
use serde::{Deserialize, Serialize};

use super::filter::Filter;
use crate::features::monitor::model::requests::{RequestCounts, Top, TopClient, TopPath, TopRoute};
use crate::features::monitor::{Monitor, calls};
use crate::task::spawn_blocking;

/// The question is a [`Filter`] and the answer a [`Tally`].
const TOPIC: &str = "top/1";

/// The rows of each list that a node sends. More than are shown, since a row may rank differently on each node.
const NODE_ROWS_MAX: usize = 250;

type Rule = Option<Arc<str>>;

#[derive(Default, Serialize, Deserialize)]
struct Tally {
    seconds: u64,
    requests: f64,
    is_estimated: bool,
    clients: HashMap<IpAddr, Counts>,
    routes: HashMap<Rule, Counts>,
    paths: HashMap<(Rule, String), Counts>,
}

/// A sampled request may stand for a fractional number of requests.
#[derive(Default, Clone, Copy, Serialize, Deserialize)]
struct Counts {
    requests: f64,
    client_errors: f64,
    errors: f64,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, filter: Filter| async move {
        let (samples, filter) =
            (monitor.control.request_samples().await, filter.compile(monitor.dashboard_rule.clone()));
        spawn_blocking(move || Tally::of(&samples, &filter)).await.unwrap_or_default()
    });
}

impl Monitor {
    /// The `limit` busiest of each kind, over all nodes.
    pub(crate) async fn top(&self, filter: &Filter, limit: usize) -> Top {
        let answers = calls::ask_all::<Tally>(&self.store, TOPIC, filter, calls::TIMEOUT).await;
        let (nodes, mut all) = (answers.coverage(), Tally::default());
        for (_, tally) in answers.answered {
            all.seconds = all.seconds.max(tally.seconds);
            all.requests += tally.requests;
            all.is_estimated |= tally.is_estimated;
            add(&mut all.clients, tally.clients);
            add(&mut all.routes, tally.routes);
            add(&mut all.paths, tally.paths);
        }
        let text = |rule: Rule| rule.as_deref().map(str::to_owned);
        let client = |ip: IpAddr| if ip.is_ipv6() { format!("{ip}/64") } else { ip.to_string() };
        Top {
            seconds: all.seconds,
            requests: all.requests.round() as u64,
            estimated: all.is_estimated,
            clients: busiest(all.clients, limit)
                .map(|(ip, counts)| TopClient { client: client(ip), counts: counts.into() })
                .collect(),
            routes: busiest(all.routes, limit)
                .map(|(rule, counts)| TopRoute { rule: text(rule), counts: counts.into() })
                .collect(),
            paths: busiest(all.paths, limit)
                .map(|((rule, path), counts)| TopPath { rule: text(rule), path, counts: counts.into() })
                .collect(),
            nodes,
        }
    }
}

impl Tally {
    fn of(samples: &[Arc<RequestSample>], filter: &RequestFilter) -> Self {
        let mut tally = Self::default();
        for sample in samples {
            tally.seconds = tally.seconds.max(sample.start.elapsed().as_secs() + 1);
            tally.is_estimated |= sample.total > sample.requests.len() as u64;
            let weight = sample.total as f64 / sample.requests.len().max(1) as f64;
            for request in sample.requests.iter().filter(|it| filter(it.rule.as_deref(), it.client, it.status)) {
                let of_class = |class| if request.status / 100 == class { weight } else { 0.0 };
                let counts = Counts { requests: weight, client_errors: of_class(4), errors: of_class(5) };
                tally.requests += weight;
                add(&mut tally.clients, [(subscriber(request.client), counts)]);
                add(&mut tally.routes, [(request.rule.clone(), counts)]);
                add(&mut tally.paths, [((request.rule.clone(), request.path()), counts)]);
            }
        }
        Self {
            clients: busiest(tally.clients, NODE_ROWS_MAX).collect(),
            routes: busiest(tally.routes, NODE_ROWS_MAX).collect(),
            paths: busiest(tally.paths, NODE_ROWS_MAX).collect(),
            ..tally
        }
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
        crate::store::topic_samples::check::<Filter, Tally>(TOPIC);
    }
}

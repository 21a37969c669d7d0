//! Live requests. The reader polls, so a slow one only overflows its own queues in the workers.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use roo_proxy::RequestView;
use serde::{Deserialize, Serialize};

use super::filter::Filter;
use crate::features::monitor::model::requests::{LiveRequest, LiveRequests};
use crate::features::monitor::{Monitor, calls};
use crate::model::Id;

/// The question is a [`TailRequest`] and its [`Filter::slower_than`].
const TOPIC: &str = "tail/2";
/// The topic of 0.11.0. The question is a [`TailRequest`].
const PREVIOUS_TOPIC: &str = "tail/1";

/// Keeps an answer below the size limit of calls.
const ANSWER_BYTES_MAX: usize = 768 << 10;
const RESPONSE_REQUESTS_MAX: usize = 5000;
/// How many of the recent failures a reader gets from each node, for client errors and again for others.
const RECENT_MAX: usize = 200;

#[derive(Hash, Serialize, Deserialize)]
struct TailRequest {
    tail: Option<String>,
    filter: Filter,
    has_query: bool,
}

#[derive(Serialize, Deserialize)]
struct TailResponse {
    requests: Vec<LiveRequest>,
    dropped: u64,
    is_start: bool,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, (mut request, slower_than): (TailRequest, Duration)| async move {
        request.filter.slower_than = slower_than;
        monitor.own_tail(request).await
    });
    calls::serve(
        monitor,
        PREVIOUS_TOPIC,
        |monitor, request: TailRequest| async move { monitor.own_tail(request).await },
    );
}

impl Monitor {
    /// Polls the tail with this name on all nodes. Without a name, returns the recent failures.
    pub(crate) async fn tail(&self, tail: Option<String>, filter: Filter, has_query: bool) -> LiveRequests {
        let slower_than = filter.slower_than;
        let question = (TailRequest { tail, filter, has_query }, slower_than);
        let answers = calls::ask_each(&self.store, calls::TIMEOUT, |node, timeout| {
            let previous = (PREVIOUS_TOPIC, &question.0);
            calls::ask_or_previous::<TailResponse, TailResponse>(
                &self.store,
                node,
                (TOPIC, &question),
                previous,
                timeout,
            )
        })
        .await;

        let mut all = LiveRequests { requests: Vec::new(), dropped: 0, started: false, nodes: answers.coverage() };
        for (_, answer) in answers.answered {
            all.requests.extend(answer.requests);
            all.dropped = all.dropped.saturating_add(answer.dropped);
            all.started |= answer.is_start;
        }
        // A node of 0.11.0 sends fast requests too.
        all.requests.retain(|request| request.duration_ms >= slower_than.as_micros() as f64 / 1000.0);

        all.requests.sort_by(|a, b| a.time.cmp(&b.time));
        let excess = all.requests.len().saturating_sub(RESPONSE_REQUESTS_MAX);
        all.requests.drain(..excess);
        all.dropped = all.dropped.saturating_add(excess as u64);
        all
    }

    async fn own_tail(&self, request: TailRequest) -> TailResponse {
        // The ID depends on the caller's scope, so that the name of somebody else's tail is of no use.
        let mut hasher = DefaultHasher::new();
        request.hash(&mut hasher);
        let id = request.tail.is_some().then(|| hasher.finish());
        let mut batch = self.control.tail(id, &request.filter.compile(self.dashboard_rule.clone())).await;
        batch.requests.sort_by_key(|view| std::cmp::Reverse(view.time));
        if batch.is_start {
            let mut counts = [0; 2];
            batch.requests.retain(|view| {
                let count = &mut counts[usize::from((400..500).contains(&view.status))];
                *count += 1;
                *count <= RECENT_MAX
            });
        }
        let (node, total, mut bytes) = (Id::of(self.store.status().node_id), batch.requests.len(), 0);
        let rows = batch.requests.into_iter().map(|view| row(view, &node, request.has_query));
        let requests: Vec<LiveRequest> = rows
            .take_while(|row| {
                bytes += postcard::to_vec(row).map_or(0, |encoded| encoded.len());
                bytes <= ANSWER_BYTES_MAX
            })
            .collect();
        TailResponse { dropped: batch.dropped + (total - requests.len()) as u64, requests, is_start: batch.is_start }
    }
}

fn row(view: RequestView, node: &Id, has_query: bool) -> LiveRequest {
    LiveRequest {
        // With a fixed number of digits, the text sorts by time.
        time: format!("{:.6}", Timestamp::try_from(view.time).unwrap_or_default()),
        node: node.clone(),
        client: view.client.to_string(),
        method: view.method,
        host: view.host,
        path: view.path,
        query: view.query.filter(|_| has_query),
        status: view.status,
        cause: view.cause.map(str::to_owned),
        root_cause: view.root_cause.map(str::to_owned),
        duration_ms: view.duration.as_micros() as f64 / 1000.0,
        sent_bytes: view.sent_bytes,
        retries: view.retries,
        cache: view.cache.map(|(result, _)| result.to_owned()),
        cache_reason: view.cache.and_then(|(_, reason)| reason).map(str::to_owned),
        waited_for: view.wait.map(|(reason, _)| reason.to_owned()),
        wait_ms: view.wait.map(|(_, time)| time.as_micros() as f64 / 1000.0),
        rule: view.rule.as_deref().map(str::to_owned),
        upstream: view.upstream.as_deref().map(str::to_owned),
        request_id: view.request_id,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<(TailRequest, Duration), TailResponse>(TOPIC);
        crate::store::topic_samples::check::<TailRequest, TailResponse>(PREVIOUS_TOPIC);
    }
}

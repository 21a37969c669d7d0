//! Live and recorded requests. The reader polls, so a slow one only overflows its own queues in the workers.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use roo_proxy::RequestView;
use serde::{Deserialize, Serialize};

use super::filter::Filter;
use super::record::{self, Choice, Count, Found, Lookup, Search};
use super::time;
use crate::features::monitor::model::requests::{LeftOutRequests, LiveRequest, LiveRequests, RequestSummary};
use crate::features::monitor::{Monitor, calls};
use crate::model::{Id, Time};

/// The messages are a [`TailRequest`] and a [`TailResponse`].
const TOPIC: &str = "tail/3";
/// Leaves a node whose disk hangs the time to say so.
const TIMEOUT: Duration = record::SEARCH_TIMEOUT.saturating_add(calls::TIMEOUT);

/// Keeps an answer below the size limit of calls.
const ANSWER_BYTES_MAX: usize = 768 << 10;
const RESPONSE_REQUESTS_MAX: usize = 5000;
/// How far back the recent requests reach.
const RECENT: Duration = Duration::from_hours(1);

/// The requests that a caller asks for.
#[derive(Debug, Clone, Hash, Serialize, Deserialize)]
pub(crate) enum Source {
    /// An overview of the record's last hour.
    Recent,
    /// The requests since the last call with this name. The first call returns the recent requests.
    Tail(String),
    Record(Lookup),
}

#[derive(Hash, Serialize, Deserialize)]
struct TailRequest {
    source: Source,
    filter: Filter,
    slower_than: Duration,
    has_query: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct TailResponse {
    found: Found,
    dropped: u64,
    is_start: bool,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve_json(monitor, TOPIC, |monitor, request: TailRequest| async move { monitor.own_tail(request).await });
}

impl Monitor {
    /// The requests of all nodes.
    pub(crate) async fn tail(&self, source: Source, filter: Filter, has_query: bool) -> LiveRequests {
        let question = TailRequest { source, slower_than: filter.slower_than, filter, has_query };
        let answers = calls::ask_each(&self.store, TIMEOUT, |node, timeout| {
            calls::ask_json(&self.store, node, TOPIC, &question, timeout)
        })
        .await;
        let nodes = answers.coverage();

        let mut all = TailResponse::default();
        for (node, TailResponse { found, dropped, is_start }) in answers.answered {
            all.found.requests.extend(found.requests);
            all.found.omitted = all.found.omitted.saturating_add(found.omitted);
            all.found.next = all.found.next.into_iter().chain(found.next).min();
            all.found.left_out.merge(&found.left_out);
            all.found.warnings.extend(found.warnings.iter().map(|warning| format!("{node} {warning}")));
            all.dropped = all.dropped.saturating_add(dropped);
            all.is_start |= is_start;
        }

        if let Source::Record(_) = question.source {
            all.found.shorten(Choice::Page);
        } else {
            all.found.requests.sort_by(|a, b| a.key().cmp(&b.key()));
            all.keep_newest(RESPONSE_REQUESTS_MAX);
        }

        let Found { requests, omitted, next, mut left_out, warnings } = all.found;
        left_out.0.sort_by_key(|count| std::cmp::Reverse(count.count));
        let left_out = left_out.0.into_iter().map(left_out_row).collect();
        LiveRequests { requests, dropped: all.dropped, started: all.is_start, omitted, next, left_out, warnings, nodes }
    }

    async fn own_tail(&self, mut request: TailRequest) -> TailResponse {
        request.filter.slower_than = request.slower_than;
        let mut response = match &request.source {
            Source::Recent => self.recent(&request.filter).await,
            Source::Tail(_) => self.follow(&request).await,
            Source::Record(lookup) => {
                let mut found = self.search(lookup, &request.filter, Choice::Page).await;
                found.requests.iter_mut().for_each(|request| request.machine = Some(self.name.clone()));
                found.end_page_after(fitting(found.requests.iter()));
                return TailResponse { found, ..TailResponse::default() };
            }
        };
        response.keep_newest(fitting(response.found.requests.iter().rev()));
        response
    }

    async fn recent(&self, filter: &Filter) -> TailResponse {
        let lookup = Lookup { since: time::ago(RECENT), until: time::now(), id: None };
        let found = self.search(&lookup, filter, Choice::Overview).await;
        TailResponse { found, dropped: 0, is_start: true }
    }

    async fn follow(&self, request: &TailRequest) -> TailResponse {
        // The ID depends on the caller's scope, so that the name of somebody else's tail is of no use.
        let mut hasher = DefaultHasher::new();
        request.hash(&mut hasher);
        let id = hasher.finish();
        let filter = request.filter.matcher(self.dashboard_rule()).into_request_filter();

        let mut response = TailResponse::default();
        let mut batch = self.control.tail(id, &filter).await;
        if batch.is_start {
            response = self.recent(&request.filter).await;
            // A failure just after the start is both in the record and in the tail. Taking it now lists it once.
            let meanwhile = self.control.tail(id, &filter).await;
            batch.requests.extend(meanwhile.requests);
            batch.dropped += meanwhile.dropped;
        }

        let node = Id::of(self.store.status().node_id);
        let requests = &mut response.found.requests;
        requests.splice(..0, batch.requests.into_iter().map(|view| row(view, &node, request.has_query)));
        requests.sort_by(|a, b| a.key().cmp(&b.key()));
        requests.dedup_by(|a, b| a.key() == b.key());
        response.dropped = batch.dropped;
        response
    }

    async fn search(&self, lookup: &Lookup, filter: &Filter, choice: Choice) -> Found {
        let node = Id::of(self.store.status().node_id);
        // An expired file may not have been deleted yet.
        let lookup = Lookup { since: lookup.since.max(time::ago(record::RETENTION)), ..lookup.clone() };
        let hidden = self.dashboard_rule().filter(|_| lookup.id.is_none());
        self.record.search(|| Search::new(lookup.clone(), filter.matcher(hidden.clone()), choice, node.clone())).await
    }
}

impl TailResponse {
    fn keep_newest(&mut self, count: usize) {
        let excess = self.found.requests.len().saturating_sub(count);
        self.found.requests.drain(..excess);
        self.dropped = self.dropped.saturating_add(excess as u64);
    }
}

/// How many of these requests fit into an answer.
fn fitting<'a>(requests: impl Iterator<Item = &'a LiveRequest>) -> usize {
    let mut bytes = 0;
    let fitting = requests.take_while(|request| {
        bytes += serde_json::to_vec(request).map_or(0, |encoded| encoded.len());
        bytes <= ANSWER_BYTES_MAX
    });
    fitting.count()
}

fn left_out_row(Count { rule, status, cause, first, last, count }: Count) -> LeftOutRequests {
    let status = Some(status).filter(|status| *status != 0);
    LeftOutRequests { rule, status, cause, first: Time(time::text(first)), last: Time(time::text(last)), count }
}

fn row(view: RequestView, node: &Id, has_query: bool) -> LiveRequest {
    let milliseconds = |time: Duration| time.as_micros() as f64 / 1000.0;
    let summary = RequestSummary {
        time: time::text(time::of_system(view.time)),
        node: node.clone(),
        client: view.client.to_string(),
        method: view.method,
        host: view.host,
        path: view.path,
        query: view.query.filter(|_| has_query),
        status: view.status,
        cause: view.cause.map(str::to_owned),
        root_cause: view.root_cause.map(str::to_owned),
        duration_ms: milliseconds(view.duration),
        sent_bytes: view.sent_bytes,
        retries: view.retries,
        cache: view.cache.map(|(result, _)| result.to_owned()),
        cache_reason: view.cache.and_then(|(_, reason)| reason).map(str::to_owned),
        waited_for: view.wait.map(|(reason, _)| reason.to_owned()),
        wait_ms: view.wait.map(|(_, time)| milliseconds(time)),
        rule: view.rule.as_deref().map(str::to_owned),
        upstream: view.upstream.as_deref().map(str::to_owned),
        request_id: view.request_id,
    };
    LiveRequest { instance: view.instance, first_byte_ms: view.first_byte.map(milliseconds), ..summary.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<TailRequest, TailResponse>(TOPIC);
    }
}

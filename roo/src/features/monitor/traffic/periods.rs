//! A route's traffic before and after a deployment, summed over all nodes. Times are Unix seconds.
//!
//! A node takes the last hour from its memory, where it has split the minute of the deployment. The rest comes from its archive,
//! without the interval of the deployment.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::archive;
use super::totals::Totals;
use crate::features::monitor::{Monitor, calls};
use crate::model::deployment::Comparison;
use crate::store::clock::since_epoch;

const TOPIC: &str = "traffic-periods/1";

#[derive(Serialize, Deserialize)]
struct Request {
    rule: String,
    before: Range<u64>,
    after: Range<u64>,
}

#[derive(Default, Serialize, Deserialize)]
struct Response {
    before: Totals,
    after: Totals,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve_json(monitor, TOPIC, |monitor, Request { rule, before, after }| async move {
        Response { before: own_totals(&monitor, &rule, before).await, after: own_totals(&monitor, &rule, after).await }
    });
}

/// Compares the traffic around the deployment at `time`, which followed one at `previous`.
pub(crate) async fn compare(monitor: &Monitor, rule: &str, previous: u64, time: u64) -> Comparison {
    let seconds = archive::readable_seconds(since_epoch().as_secs().saturating_sub(time));
    let before = previous.max(time.saturating_sub(seconds))..time;
    let request = Request { rule: rule.to_owned(), before, after: time..time + seconds };

    let store = &monitor.store;
    let ask = |node, timeout| calls::ask_json::<Response>(store, node, TOPIC, &request, timeout);
    let responses = calls::ask_each(store, archive::TIMEOUT, ask).await;

    let mut sum = Response::default();
    for (_, response) in &responses.answered {
        sum.before.add(&response.before.0);
        sum.after.add(&response.after.0);
    }
    Comparison { before: sum.before.summary(), after: sum.after.summary(), seconds, nodes: responses.coverage() }
}

async fn own_totals(monitor: &Monitor, rule: &str, period: Range<u64>) -> Totals {
    let (mut totals, in_memory_from) = {
        let mut recorder = monitor.traffic.lock();
        let history = recorder.current();
        let first = history.first_minute(since_epoch().as_secs());
        (history.period(rule, &(period.start.max(first)..period.end)), first)
    };

    let archived = period.start..period.end.min(in_memory_from);
    if !archived.is_empty() {
        totals.add(&monitor.archive.totals(rule, archived).await.0);
    }
    totals
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<Request, Response>(TOPIC);
    }
}

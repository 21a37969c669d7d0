//! Requests, errors and latency of the last hour, summed over all nodes.

mod history;
mod totals;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use roo_proxy::HostName;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use self::history::{Batch, HOUR, History, ROUTE_STEP, TOTAL_STEP};
use self::totals::Totals;
use super::calls::{self, Answers, Node};
use super::{Monitor, Selection};
use crate::metrics::Metrics;
use crate::metrics::sampler::Sampler;
use crate::model::Id;
use crate::model::traffic::{NodeTraffic, RecentTraffic, Series, Traffic};

const TOPIC: &str = "traffic/1";
/// The question is a [`Ranking`], and the answer a count by route.
const SCORES_TOPIC: &str = "traffic-scores/1";

/// The seconds that `recent` totals cover at most.
const RECENT: u64 = 300;
/// The seconds that the sparkline of a route covers.
const SPARK: u64 = 900;
/// A query samples the counters unless the last sample is younger than this.
const MAX_AGE: Duration = Duration::from_secs(1);

/// Samples this node's counters into its history.
pub(super) struct Recorder {
    sampler: Sampler,
    history: History,
    /// The rule of `--dashboard-host`. Its polling would dominate the charts of a small site.
    ignored: Option<String>,
    /// When the last sample was taken, and the same in seconds since 1970.
    sampled: (Instant, u64),
}

/// What routes are sorted by.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Ranking {
    Requests,
    Errors,
}

#[derive(Serialize, Deserialize)]
struct Question {
    selections: Vec<Selection>,
    /// [`TOTAL_STEP`] for [`Selection::All`], or [`ROUTE_STEP`].
    step: u64,
    seconds: u64,
}

#[derive(Serialize, Deserialize)]
struct Answer {
    /// The node's clock.
    now: u64,
    is_complete: bool,
    /// For each selection: the intervals with requests, by their start.
    points: Vec<Vec<(u64, Totals)>>,
}

impl Recorder {
    pub(super) fn new(metrics: Metrics, dashboard_host: Option<&HostName>) -> Self {
        let sampled = (Instant::now(), now().as_secs());
        let ignored = dashboard_host.map(|host| format!("{host}:https"));
        Self { sampler: Sampler::new(metrics), history: History::default(), ignored, sampled }
    }

    /// Not inlined, so that profiles show the whole cost of collection under this name.
    #[inline(never)]
    fn sample(&mut self) {
        let mut batch = Batch::default();
        self.sampler.sample(|route, sample| {
            if self.ignored.as_deref() != Some(route) {
                batch.add(route, sample);
            }
        });
        // Every interval starts with a sample, so these requests belong to the interval of the previous one.
        let (_, previous) = std::mem::replace(&mut self.sampled, (Instant::now(), now().as_secs()));
        self.history.record(previous, batch);
    }

    fn current(&mut self) -> &History {
        if self.sampled.0.elapsed() >= MAX_AGE {
            self.sample();
        }
        &self.history
    }

    fn answer(&mut self, Question { selections, step, seconds }: &Question) -> Answer {
        let (history, now) = (self.current(), now().as_secs());
        let points = |selection| history.points(selection, *step, now.saturating_sub(*seconds));
        let is_complete = *step == TOTAL_STEP || history.is_complete();
        Answer { now, is_complete, points: selections.iter().map(points).collect() }
    }
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, question: Question| async move { monitor.traffic.lock().answer(&question) });
    calls::serve(monitor, SCORES_TOPIC, |monitor, ranking: Ranking| async move {
        monitor.traffic.lock().current().scores(ranking, now().as_secs().saturating_sub(RECENT - 1))
    });
}

/// Samples at the start of every interval. Never returns.
pub(super) async fn record(monitor: Arc<Monitor>) {
    loop {
        let now = now();
        let next = Duration::from_secs((now.as_secs() / TOTAL_STEP + 1) * TOTAL_STEP);
        tokio::time::sleep(next - now).await;
        monitor.traffic.lock().sample();
    }
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The intervals of a response. The last one contains `now`.
struct Window {
    now: u64,
    step: u64,
    len: usize,
}

impl Window {
    fn start(&self) -> u64 {
        (self.now / self.step + 1).saturating_sub(self.len as u64) * self.step
    }

    /// The sum of all nodes for the selection at `index`, for every interval.
    fn merge(&self, answers: &[(Node, Answer)], index: usize) -> Vec<Totals> {
        let mut merged = vec![Totals::default(); self.len];
        for (_, answer) in answers {
            // Corrects the node's clock skew, in whole steps.
            let shift = ((self.now as f64 - answer.now as f64) / self.step as f64).round() as i64;
            for (start, totals) in answer.points.get(index).into_iter().flatten() {
                let slot = (start / self.step).saturating_add_signed(shift).checked_sub(self.start() / self.step);
                if let Some(slot) = slot.and_then(|slot| usize::try_from(slot).ok()) {
                    merged[slot.min(self.len - 1)].add(&totals.0);
                }
            }
        }
        merged
    }

    /// The totals of the last [`RECENT`] seconds, and how many seconds they cover exactly.
    fn recent(&self, merged: &[Totals]) -> (Totals, u64) {
        let totals = Totals::sum(&merged[self.len - (RECENT / self.step) as usize..]);
        (totals, RECENT - self.step + self.now % self.step + 1)
    }
}

impl Monitor {
    /// The response of `/roo/v1/traffic`.
    pub(crate) async fn traffic(&self, selection: Selection) -> Traffic {
        let step = if selection == Selection::All { TOTAL_STEP } else { ROUTE_STEP };
        let (window, answers) = self.ask_traffic(Question { selections: vec![selection], step, seconds: HOUR }).await;
        let merged = window.merge(&answers.answered, 0);
        let mut series = Series::default();
        merged.iter().for_each(|totals| series.push(&totals.summary()));
        let (recent, recent_seconds) = window.recent(&merged);
        let of_node = |answer: &(Node, Answer)| {
            let (recent, _) = window.recent(&window.merge(std::slice::from_ref(answer), 0));
            NodeTraffic { id: Id::of(answer.0.id), recent: recent.summary() }
        };
        Traffic {
            by_node: answers.answered.iter().map(of_node).collect(),
            start: window.start(),
            step,
            now: window.now,
            series,
            hour: Totals::sum(&merged).summary(),
            recent: recent.summary(),
            recent_seconds,
            complete: answers.answered.iter().all(|(_, answer)| answer.is_complete),
            nodes: answers.coverage(),
        }
    }

    /// The recent totals and a sparkline for each rule, and the number of nodes that did not answer.
    pub(crate) async fn recent_traffic(&self, rules: &[String]) -> (Vec<RecentTraffic>, usize) {
        let selections = rules.iter().cloned().map(Selection::Rule).collect();
        let (window, answers) = self.ask_traffic(Question { selections, step: ROUTE_STEP, seconds: SPARK }).await;
        let row = |index| {
            let merged = window.merge(&answers.answered, index);
            let (recent, seconds) = window.recent(&merged);
            RecentTraffic { totals: recent.summary(), seconds, spark: merged.iter().map(Totals::requests).collect() }
        };
        ((0..rules.len()).map(row).collect(), answers.missing.len())
    }

    /// The recent requests or errors of the routes that have any, summed over all nodes.
    pub(crate) async fn scores(&self, ranking: Ranking) -> HashMap<String, u64> {
        let answers = calls::ask_all::<HashMap<String, u64>>(&self.store, SCORES_TOPIC, &ranking, calls::TIMEOUT).await;
        let mut scores = HashMap::<String, u64>::new();
        for (route, score) in answers.answered.into_iter().flat_map(|(_, scores)| scores) {
            let sum = scores.entry(route).or_default();
            *sum = sum.saturating_add(score);
        }
        scores
    }

    async fn ask_traffic(&self, question: Question) -> (Window, Answers<Answer>) {
        let answers = calls::ask_all(&self.store, TOPIC, &question, calls::TIMEOUT).await;
        let Question { step, seconds, .. } = question;
        (Window { now: now().as_secs(), step, len: (seconds / step) as usize }, answers)
    }
}

#[cfg(test)]
mod tests {
    use roo_kv::NodeId;

    use super::*;

    #[test]
    fn requests_of_the_same_moment_share_an_interval_whatever_the_clocks_say() {
        let answer = |now: u64| {
            let mut totals = Totals::default();
            totals.0[0] = 1;
            let points = vec![vec![(now - 125, totals), (now - 5 - HOUR, totals)]];
            (
                Node { id: NodeId(now), address: String::new(), is_reachable: true },
                Answer { now, is_complete: true, points },
            )
        };
        let answers = Answers { answered: [99_405, 100_005, 107_205].map(answer).into(), missing: Vec::new() };
        let window = Window { now: 100_006, step: TOTAL_STEP, len: 360 };
        let merged = window.merge(&answers.answered, 0);
        assert_eq!((window.start(), merged[347].requests(), Totals::sum(&merged).requests()), (96_410, 3, 3));
        assert_eq!(window.recent(&merged).1, 297);
    }
}

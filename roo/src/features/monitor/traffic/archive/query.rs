//! Reads one node's share of a period.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::files::{Files, Resolution};
use super::interval::{Interval, Row, keep_busiest};
use super::{PROBLEMS_MAX, Unsaved, problems};
use crate::features::monitor::Selection;
use crate::features::monitor::finding::Severity;
use crate::features::monitor::model::history::PastProblem;
use crate::features::monitor::requests::filter::covers;
use crate::features::monitor::traffic::totals::Totals;
use crate::features::monitor::traffic::window::Intervals;
use crate::model::check::{self, About};

#[derive(Serialize, Deserialize)]
pub(crate) struct Query {
    pub(crate) scope: Selection,
    /// A [`Target::prefix`](crate::features::routes::pause::Target::prefix). A [`Selection::Rule`] needs none, and has one
    /// only if the caller may not read all routes.
    pub(crate) target: Option<String>,
    pub(crate) seconds: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct QueryResult {
    pub(super) intervals: Intervals,
    pub(super) routes: Vec<(String, Totals)>,
    pub(super) problems: Vec<PastProblem>,
}

impl Query {
    /// Blocks. A file that cannot be read is a gap.
    pub(super) fn run(&self, files: &Files, unsaved: Unsaved, now: u64) -> QueryResult {
        let resolution = Resolution::covering(self.seconds);
        let first = resolution.start_of(now.saturating_sub(self.seconds.min(resolution.span)));

        let mut intervals = Intervals { now, is_complete: true, points: vec![Vec::new()], ..Intervals::default() };
        let mut routes = HashMap::<String, Totals>::new();
        let mut problems = Vec::new();
        let mut add = |start: u64, interval: Interval<'_>| {
            let mut selected = Totals::default();
            for Row { rule, totals } in interval.routes.iter().filter(|row| self.includes(&row.rule)) {
                selected.add(&totals.0);
                if let Some(sum) = routes.get_mut(&**rule) {
                    sum.add(&totals.0);
                } else {
                    routes.insert(rule.to_string(), *totals);
                }
            }

            intervals.points[0].push((start, if self.is_of_all() { interval.total } else { selected }));
            intervals.coverage.push((start, interval.coverage));
            intervals.is_complete &= self.is_of_all() || !interval.is_truncated;
            problems.extend(interval.problems.into_iter().filter_map(|problem| self.select(problem)));
        };

        for start in (first..=now).step_by(resolution.step as usize) {
            if let Some(interval) = Interval::decode(&files.read(resolution, start).unwrap_or_default()) {
                add(start, interval);
            }
        }
        for (start, interval) in unsaved.0.into_iter().filter(|(start, _)| (first..=now).contains(start)) {
            add(start, interval);
        }

        problems::join(&mut problems, PROBLEMS_MAX);
        QueryResult { intervals, routes: busiest(routes), problems }
    }

    fn is_of_all(&self) -> bool {
        self.scope == Selection::All && self.target.is_none()
    }

    fn reads_all_routes(&self) -> bool {
        match self.scope {
            Selection::All => true,
            Selection::Rule(_) => self.target.is_none(),
            Selection::Prefixes(_) | Selection::PrefixesAndHosts(..) => false,
        }
    }

    fn includes(&self, rule: &str) -> bool {
        self.scope.includes(rule) && self.target.as_ref().is_none_or(|target| covers(target, rule))
    }

    /// The problem, if it affects the selected routes.
    fn select(&self, mut problem: PastProblem) -> Option<PastProblem> {
        let subject = problem.subject.as_deref().unwrap_or_default();
        let about = check::Row::named(&problem.check).about;
        let is_selected = match about {
            About::Cluster => true,
            About::Route => self.includes(subject),
            About::Certificate => self.includes(&format!("{subject}:https")),
            About::Pause => ["", ":https", ":http"].iter().any(|scheme| self.includes(&format!("{subject}{scheme}"))),
            _ => self.is_of_all(),
        };
        // The cause may describe a Docker service or its labels, which are outside a scope of routes.
        let is_outage = about == About::Route && problem.severity == Severity::Error;
        if is_outage && !self.reads_all_routes() {
            problem.message = format!("route {subject} is down");
        }
        is_selected.then_some(problem)
    }
}

/// The sums by rule, the busiest first, within the size limit of a call.
pub(super) fn busiest(routes: impl IntoIterator<Item = (String, Totals)>) -> Vec<(String, Totals)> {
    let mut rows = routes.into_iter().map(|(rule, totals)| Row { rule: rule.into(), totals }).collect();
    keep_busiest(&mut rows);
    rows.into_iter().map(|row| (row.rule.into_owned(), row.totals)).collect()
}

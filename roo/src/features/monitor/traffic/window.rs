//! Merges the intervals of all nodes into the points of a response.

use serde::{Deserialize, Serialize};

use super::coverage::Coverage;
use super::totals::Totals;
use crate::model::traffic::Series;

/// One node's intervals, by their start.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Intervals {
    /// The node's clock.
    pub(super) now: u64,
    pub(super) is_complete: bool,
    pub(super) coverage: Vec<(u64, Coverage)>,
    /// For each selection.
    pub(super) points: Vec<Vec<(u64, Totals)>>,
}

/// The intervals of a response. The last one contains `now`.
pub(super) struct Window {
    pub(super) now: u64,
    pub(super) step: u64,
    pub(super) len: usize,
}

impl Window {
    pub(super) fn start(&self) -> u64 {
        (self.now / self.step + 1).saturating_sub(self.len as u64) * self.step
    }

    /// The sum of all nodes for the selection at `index`, for every interval.
    pub(super) fn merge(&self, nodes: &[&Intervals], index: usize) -> Vec<Totals> {
        let mut merged = vec![Totals::default(); self.len];
        for node in nodes {
            for (start, totals) in node.points.get(index).into_iter().flatten() {
                if let Some(slot) = self.slot(node, *start) {
                    merged[slot].add(&totals.0);
                }
            }
        }
        merged
    }

    /// The recorded seconds and the missing nodes, for every interval.
    pub(super) fn coverage(&self, nodes: &[&Intervals]) -> (Vec<u64>, Vec<u64>) {
        let mut slots = vec![vec![Coverage::default(); nodes.len()]; self.len];
        for (index, node) in nodes.iter().enumerate() {
            for (start, coverage) in &node.coverage {
                if let Some(slot) = self.slot(node, *start) {
                    slots[slot][index].add(*coverage);
                }
            }
        }
        // No figures are expected before the first ones, or from the future.
        let offset = |(nodes, start): (&Vec<Coverage>, u64)| Some(start + Coverage::offset(nodes, self.step)?);
        let starts = || (0..self.len as u64).map(|slot| self.start() + slot * self.step);
        let first = slots.iter().zip(starts()).find_map(offset).unwrap_or_default();
        let of_slot = |(nodes, start): (&Vec<Coverage>, u64)| {
            Coverage::of_cluster(nodes, self.step, (start + self.step).min(self.now).saturating_sub(start.max(first)))
        };
        slots.iter().zip(starts()).map(of_slot).unzip()
    }

    pub(super) fn series(&self, nodes: &[&Intervals], merged: &[Totals]) -> Series {
        let (seconds, missing_nodes) = self.coverage(nodes);
        let mut series = Series { seconds, missing_nodes, ..Series::default() };
        merged.iter().for_each(|totals| series.push(&totals.summary()));
        series
    }

    /// The totals of the last [`RECENT`](super::RECENT) seconds, and how many of them were recorded; at least 1.
    pub(super) fn recent(&self, merged: &[Totals], seconds: &[u64]) -> (Totals, u64) {
        let first = self.len - (super::RECENT / self.step) as usize;
        (Totals::sum(&merged[first..]), seconds[first..].iter().copied().fold(0, u64::saturating_add).max(1))
    }

    fn slot(&self, node: &Intervals, start: u64) -> Option<usize> {
        // Corrects the node's clock skew, in whole steps.
        let shift = ((self.now as f64 - node.now as f64) / self.step as f64).round() as i64;
        let slot = (start / self.step).saturating_add_signed(shift).checked_sub(self.start() / self.step)?;
        Some(usize::try_from(slot).ok()?.min(self.len - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Window = Window { now: 100_006, step: 10, len: 360 };

    fn node(now: u64, ages: &[u64], requests: u64) -> Intervals {
        let mut totals = Totals::default();
        totals.0[0] = requests;
        let coverage = ages.iter().map(|age| (now - age, Coverage::new(now - age, 10, 1))).collect();
        let points = vec![ages.iter().map(|age| (now - age, totals)).collect()];
        Intervals { now, is_complete: true, coverage, points }
    }

    #[test]
    fn requests_of_the_same_moment_share_an_interval_whatever_the_clocks_say() {
        let nodes = [99_405, 100_005, 107_205].map(|now| node(now, &[125, 3605], 1));
        let merged = WINDOW.merge(&nodes.each_ref(), 0);
        assert_eq!((WINDOW.start(), merged[347].requests(), Totals::sum(&merged).requests()), (96_410, 3, 3));
    }

    #[test]
    fn an_outage_of_the_only_node_is_a_gap_but_the_time_before_its_first_start_is_not() {
        const STEP: u64 = 4 * 3600;
        let window = Window { now: 13 * STEP + 1000, step: STEP, len: 4 };
        for (case, runs, expected) in [
            ("no outage", &[(11 * STEP + 5000, window.now)][..], [0, 0, 0, 0]),
            (
                "in the first point",
                &[(11 * STEP + 5000, 11 * STEP + 6000), (11 * STEP + 6300, window.now)],
                [0, 1, 0, 0],
            ),
            ("across two points", &[(10 * STEP, 12 * STEP - 300), (12 * STEP + 300, window.now)], [0, 1, 1, 0]),
            ("in the current point", &[(10 * STEP, 13 * STEP + 100), (13 * STEP + 400, window.now)], [0, 0, 0, 1]),
        ] {
            let samples = runs.iter().flat_map(|(start, end)| (*start..*end).step_by(10));
            let coverage = samples.map(|time| (time, Coverage::new(time, 10, 1))).collect();
            let node = Intervals { now: window.now, coverage, ..Intervals::default() };
            assert_eq!(window.coverage(&[&node]).1, expected, "{case}");
        }
    }

    #[test]
    fn the_rate_of_a_new_node_is_over_the_time_that_it_has_run() {
        let nodes = [&node(WINDOW.now, &[46, 36, 26, 16], 120)];
        let (recent, seconds) = WINDOW.recent(&WINDOW.merge(&nodes, 0), &WINDOW.coverage(&nodes).0);
        assert_eq!((recent.requests(), seconds), (12 * 40, 40));
    }
}

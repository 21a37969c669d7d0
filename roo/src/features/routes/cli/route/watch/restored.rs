//! The traffic of a version that a rollback has restored. Pure; times are Unix seconds.
//!
//! The rejected version serves until the rollback has replaced its last task. If its errors counted for the restored version,
//! the next attempt could fail as often and still pass.

use std::collections::BTreeMap;

use super::verdict::Counts;
use crate::model::deployment::Deployment;

/// Roo does not store when a rollback has ended, so it assumes this duration.
const ROLLBACK_SECONDS: u64 = 300;
const MINUTE: u64 = 60;

/// The requests of the version that the first of `deployments` has replaced, without those of rejected versions in between.
/// `None` unless a rollback had restored that version. `minutes` has the counts by the start of their minute.
pub(super) fn counts(deployments: &[Deployment], minutes: &BTreeMap<u64, Counts>) -> Option<Counts> {
    let (last, earlier) = deployments.split_first()?;
    let mut earlier = earlier.iter().filter(|it| it.service == last.service).peekable();

    let mut periods = Vec::new();
    let mut end = last.time;
    while let Some(rollback) = earlier.next_if(|it| it.rollback) {
        periods.push((rollback.time + ROLLBACK_SECONDS, end));
        end = earlier.next().map_or(0, |rejected| rejected.time);
    }
    if periods.is_empty() {
        return None;
    }
    periods.push((earlier.next().map_or(0, |it| it.time), end));

    let is_covered = |minute: u64| periods.iter().any(|&(from, until)| from <= minute && minute + MINUTE <= until);
    Some(minutes.iter().filter(|(minute, _)| is_covered(**minute)).map(|(_, counts)| *counts).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `changes` has the time of each deployment, newest first, and whether it is a rollback. Each minute has one request.
    fn requests(changes: &[(u64, bool)]) -> Option<u64> {
        let deployment = |&(time, rollback): &(u64, bool)| Deployment {
            service: "web".to_owned(),
            time,
            rollback,
            from: String::new(),
            to: String::new(),
            rules: Vec::new(),
        };
        let deployments: Vec<Deployment> = changes.iter().map(deployment).collect();
        let minutes = (0..60).map(|index| (index * MINUTE, Counts { requests: 1, errors: 0 })).collect();
        counts(&deployments, &minutes).map(|it| it.requests)
    }

    #[test]
    fn the_minutes_of_rejected_versions_and_their_rollbacks_are_left_out() {
        assert_eq!(requests(&[(1800, false), (600, false)]), None);
        assert_eq!(requests(&[(700, true), (630, false)]), None);

        // Minutes 0 to 9 came before the rejected version, and minutes 17 to 29 after its rollback.
        assert_eq!(requests(&[(1800, false), (700, true), (630, false)]), Some(10 + 13));

        // The restored version was deployed in minute 1, and two quick attempts have failed since minute 10.
        let attempts = [(900, false), (800, true), (750, false), (700, true), (630, false), (100, false)];
        assert_eq!(requests(&attempts), Some(8));
    }
}

//! What a node tells other clusters about its own, so that both sides and their operators can compare them.

use std::fmt;

use super::Node;
use crate::peer::identity::{RescueRecord, RescuesForm};
use crate::peer::{Summary, Timeline};
use crate::raft::ActivityTimes;
use crate::runtime::wall_clock_ms;
use crate::state::{entry_prefix, has_key};

/// The most addresses in a summary.
const ADDRESSES_MAX: usize = 7;

impl Node {
    pub(crate) fn timeline(&self) -> Timeline {
        let activity = self.activity.times();
        let rescues = RescuesForm::new(&self.identity.rescues());
        Timeline { now: wall_clock_ms(), activity, rescues, position: activity.position }
    }

    pub(crate) fn summary(&self) -> Summary {
        let state = self.view.state();
        let members = self.raft.members();
        let count_routes = |prefix: &&str| state.records.prefix(&entry_prefix(prefix)).count() as u64;
        Summary {
            cluster: self.identity.cluster(),
            nodes: members.len() as u64,
            addresses: members.into_values().map(|peer| peer.address).take(ADDRESSES_MAX).collect(),
            routes: self.route_prefix.get().map(count_routes),
            has_user_data: has_key(&state.records, |key| self.activity.is_user_key(key)),
            is_current: self.freshness.is_current(),
            refused_rescues: self.handshake.foreign.refused_rescues(),
            timeline: self.timeline(),
            voters: Some(self.raft.voter_count() as u64),
        }
    }
}

impl Summary {
    pub(crate) fn has_single_voter(&self) -> bool {
        self.voters.unwrap_or(self.nodes) == 1
    }

    /// Whether the whole cluster is known to hold no user data. A node that is not current speaks only for itself.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_current && !self.has_user_data
    }
}

/// For example: `2 nodes (10.0.0.1:6300, 10.0.0.2:6300), 12 routes, last write 2027-01-02 09:30 UTC`.
impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = |count: u64| if count == 1 { "" } else { "s" };
        let more = if self.nodes > self.addresses.len() as u64 { ", ..." } else { "" };
        write!(f, "{} node{} ({}{more})", self.nodes, plural(self.nodes), self.addresses.join(", "))?;
        if let Some(routes) = self.routes {
            write!(f, ", {routes} route{}", plural(routes))?;
        }

        let written = self.timeline.activity.written.and_then(|ms| i64::try_from(ms).ok());
        match written.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()) {
            _ if !self.has_user_data => write!(f, ", no user data"),
            Some(time) => write!(f, ", last write {}", time.strftime("%Y-%m-%d %H:%M UTC")),
            None => write!(f, ", last write unknown"),
        }
    }
}

impl Timeline {
    /// The activity by this machine's clock, for a timeline that was requested at `asked`.
    ///
    /// Only the age of a time is used, so the clocks of the two machines need not agree. Counted from the request, a time
    /// does not become later as the members pass it on.
    pub(crate) fn own_activity(&self, asked: u64) -> ActivityTimes {
        ActivityTimes {
            written: self.activity.written.map(|time| self.convert(time, asked)),
            worked: self.activity.worked.map(|time| self.convert(time, asked)),
            position: self.position,
        }
    }

    /// The rescues by this machine's clock, for a timeline that has just arrived.
    pub(crate) fn own_rescues(&self) -> Vec<RescueRecord> {
        let now = wall_clock_ms();
        self.rescues.records().map(|rescue| RescueRecord { at: self.convert(rescue.at, now), ..rescue }).collect()
    }

    fn convert(&self, time: u64, own_now: u64) -> u64 {
        own_now.saturating_sub(self.now.saturating_sub(time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clocks_of_two_machines_need_not_agree() {
        let activity = ActivityTimes { written: Some(1000), worked: None, position: None };
        let timeline = Timeline { now: 1300, activity, rescues: RescuesForm::default(), position: None };
        assert_eq!(timeline.own_activity(90_300), ActivityTimes { written: Some(90_000), ..activity });
    }
}

//! Decides what a node writes into the record about the change in progress. No I/O and no clock.

use std::time::Duration;

use super::model::{ChangeState, NodeProgress, NodeState};
use super::record::SettingsRecord;
use crate::model::Id;

/// How long the leader waits for unreachable nodes. A new leader has not heard from all nodes at once.
const UNREACHABLE_WAIT: Duration = Duration::from_secs(3);
/// How long it waits for reachable nodes that report nothing, for example because their disk is full.
const REACHABLE_WAIT: Duration = Duration::from_secs(30);
/// A node of 0.13.0 hands over to a new process. It is unreachable until that process has opened the store.
const HANDOVER_UNREACHABLE_WAIT: Duration = Duration::from_secs(20);
/// Such a node may also wait for its older processes, and start the former settings again after a failure.
const HANDOVER_WAIT: Duration = Duration::from_secs(180);

pub(super) struct Member {
    pub(super) id: Id,
    pub(super) is_reachable: bool,
}

/// The node that decides.
pub(super) struct OwnState<'a> {
    pub(super) id: Id,
    pub(super) name: &'a str,
    /// Why it cannot switch to the record's target. `None` if it runs with that.
    pub(super) failure: Option<&'a str>,
    /// For how long it has been the leader, and has seen no write of the record.
    pub(super) idle: Duration,
}

/// The error of a change that a node cannot use.
pub(super) fn refusal(node: &str, reason: &str) -> String {
    format!("node {node} cannot start with it: {reason}")
}

/// The record after the node's next write. `None` if the node has nothing to write now.
pub(super) fn next_record(record: &SettingsRecord, members: &[Member], own: &OwnState<'_>) -> Option<SettingsRecord> {
    let is_applying = record.in_progress()?.state == ChangeState::Applying;
    let has_reported = record.state_of(&own.id) == Some(NodeState::Done);
    let mut next = record.clone();

    if let Some(reason) = own.failure.filter(|_| is_applying) {
        next.roll_back(refusal(&listed_name(record, own), reason));
        return Some(next);
    }
    next.set_progress(NodeProgress { id: own.id.clone(), name: listed_name(record, own), state: NodeState::Done });

    // This node's own report is progress, so the wait for the others starts again.
    let idle = if has_reported { own.idle } else { Duration::ZERO };
    if members.iter().all(|member| idle >= wait_for(member, next.state_of(&member.id))) {
        next.finish();
        return Some(next);
    }
    (!has_reported).then_some(next)
}

fn wait_for(member: &Member, state: Option<NodeState>) -> Duration {
    match (state, member.is_reachable) {
        (Some(NodeState::Done), _) => Duration::ZERO,
        (Some(NodeState::HandingOver), true) => HANDOVER_WAIT,
        (Some(NodeState::HandingOver), false) => HANDOVER_UNREACHABLE_WAIT,
        (_, true) => REACHABLE_WAIT,
        (_, false) => UNREACHABLE_WAIT,
    }
}

/// The listed name is kept if it tells this node from others on the same machine.
fn listed_name(record: &SettingsRecord, own: &OwnState<'_>) -> String {
    let listed = record.in_progress().and_then(|change| change.nodes.iter().find(|node| node.id == own.id));
    listed.map(|node| node.name.as_str()).filter(|name| name.starts_with(own.name)).unwrap_or(own.name).to_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    /// A change from `idle-timeout=1m` to `2m` on the nodes a, b and c.
    fn record(states: [&str; 3]) -> SettingsRecord {
        let nodes: Vec<_> = ["a", "b", "c"]
            .iter()
            .zip(states)
            .map(|(id, state)| json!({ "id": id, "name": id, "state": state }))
            .collect();
        let change = json!({
            "id": 1, "time": "2026-01-01T00:00:00Z", "by": "ann", "set": {}, "unset": [], "state": "applying", "nodes": nodes,
        });
        let record =
            json!({ "values": { "idle-timeout": "1m" }, "edits": { "idle-timeout": "2m" }, "changes": [change] });
        serde_json::from_value(record).unwrap()
    }

    fn decide(
        record: &SettingsRecord,
        is_c_reachable: bool,
        failure: Option<&str>,
        idle_seconds: u64,
    ) -> Option<SettingsRecord> {
        let members =
            ["a", "b", "c"].map(|id| Member { id: Id(id.to_owned()), is_reachable: id != "c" || is_c_reachable });
        let own = OwnState { id: Id("a".to_owned()), name: "a", failure, idle: Duration::from_secs(idle_seconds) };
        next_record(record, &members, &own)
    }

    fn summary(record: &SettingsRecord) -> String {
        let change = &record.changes[0];
        let nodes: Vec<_> = change.nodes.iter().map(|node| node.state).collect();
        format!("{:?} {nodes:?} {}", change.state, record.values["idle-timeout"])
    }

    #[test]
    fn a_node_reports_once_and_the_last_one_ends_the_change() {
        let reported = decide(&record(["waiting", "waiting", "done"]), true, None, 999).unwrap();
        assert_eq!(summary(&reported), "Applying [Done, Waiting, Done] 1m");
        assert!(decide(&reported, true, None, 0).is_none());

        let ended = decide(&record(["waiting", "done", "done"]), true, None, 0).unwrap();
        assert_eq!(summary(&ended), "Applied [Done, Done, Done] 2m");
        assert!(decide(&ended, true, None, 999).is_none());
    }

    #[test]
    fn the_leader_waits_for_a_silent_node_according_to_its_state() {
        for (state, is_reachable, seconds) in
            [("waiting", false, 3), ("waiting", true, 30), ("handing-over", false, 20), ("handing-over", true, 180)]
        {
            let record = record(["done", "done", state]);
            assert!(decide(&record, is_reachable, None, seconds - 1).is_none(), "{state}");
            let ended = decide(&record, is_reachable, None, seconds).unwrap();
            assert_eq!(summary(&ended), "Applied [Done, Done, Away] 2m");
        }
    }

    #[test]
    fn a_node_that_cannot_switch_rolls_the_change_back() {
        let rolling_back = decide(&record(["waiting", "done", "done"]), true, Some("no thread"), 0).unwrap();
        assert_eq!(summary(&rolling_back), "RollingBack [Waiting, Waiting, Waiting] 1m");
        assert_eq!(rolling_back.target()["idle-timeout"], "1m");
        assert_eq!(rolling_back.changes[0].error.as_deref(), Some("node a cannot start with it: no thread"));

        let reported = decide(&rolling_back, true, Some("no thread"), 0).unwrap();
        assert_eq!(summary(&decide(&reported, true, None, 30).unwrap()), "Failed [Done, Away, Away] 1m");
    }
}

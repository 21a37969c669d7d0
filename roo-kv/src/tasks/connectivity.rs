//! Moves the leadership to the voter with the most working links.
//!
//! Raft keeps a leader for as long as its heartbeats arrive, even if it receives the responses late or followers cannot
//! forward writes to it. So all voters probe each other. A link works if probes return quickly in both directions,
//! compared with the node's other links: if all links are slow, no voter would lead better.
//!
//! A link works if probes return quickly in both directions. If all links are equally slow, the leader stays. After a
//! handover, the two nodes take part in no further handover for 10 minutes, unless the leader lacks working links to a
//! quorum. While a large message is being transferred, slow probes cause no handover.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::node::Node;
use crate::peer::{Answer, Ask};
use crate::raft::Room;
use crate::types::id::NodeId;
use crate::types::status::Member;

/// The request is empty, and the response is a [`Report`].
const TOPIC: &str = "store-connectivity/1";

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Long, so that a leader behind a slow link still gets reports.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the result of a probe counts.
const RESULT_TTL: Duration = Duration::from_millis(1500);

/// A round trip is slow if it takes longer than this, and longer than [`SLOW_FACTOR`] times the node's fastest one.
const SLOW_MIN: Duration = Duration::from_millis(300);
const SLOW_FACTOR: u32 = 3;

/// How long another voter must have more links than a leader that has working links to a quorum, and one that has not.
const TRANSFER_AFTER: Duration = Duration::from_secs(4);
const URGENT_TRANSFER_AFTER: Duration = Duration::from_secs(2);

/// After a transfer, a node takes part only in urgent ones for this time. A snapshot that saturates a link would otherwise
/// move the leadership back and forth, and never finish.
const HOLD_DOWN: Duration = Duration::from_mins(10);

/// What a voter reports about itself.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Report {
    /// The voters that answer its probes quickly.
    reaches: BTreeSet<NodeId>,
    /// How many of those also reach it.
    links: usize,
    can_lead: bool,
    is_held_down: bool,
}

#[derive(Default)]
struct State {
    own: Report,
    /// The recent responses to probes: the voter, when it responded, and the round-trip time.
    responses: Vec<(NodeId, Instant, Duration)>,
    /// The last report of each voter, and when it arrived.
    reports: BTreeMap<NodeId, (Instant, Report)>,
    /// When each voter last probed this node.
    probed_by: BTreeMap<NodeId, Instant>,
    transferred: Option<Instant>,
    /// Since when this node leads although another voter has more links.
    outranked: Option<Instant>,
}

impl State {
    /// Drops old results, and updates this node's report.
    fn refresh(&mut self, id: NodeId, can_lead: bool) {
        self.responses.retain(|(_, at, _)| at.elapsed() < RESULT_TTL);
        self.reports.retain(|_, (at, _)| at.elapsed() < RESULT_TTL);
        self.probed_by.retain(|_, at| at.elapsed() < RESULT_TTL);
        let fastest = self.responses.iter().map(|(.., round_trip)| *round_trip).min().unwrap_or_default();
        let quick = self.responses.iter().filter(|(.., round_trip)| *round_trip <= SLOW_MIN.max(fastest * SLOW_FACTOR));
        let reaches: BTreeSet<NodeId> = quick.map(|(voter, ..)| *voter).collect();
        let is_mutual = |peer: &&NodeId| self.reports.get(peer).is_none_or(|(_, report)| report.reaches.contains(&id));
        let is_held_down = self.transferred.is_some_and(|at| at.elapsed() < HOLD_DOWN);
        self.own = Report { links: reaches.iter().filter(is_mutual).count(), reaches, can_lead, is_held_down };
    }

    /// The voter that this node must transfer its leadership to now.
    fn successor(&mut self, may_transfer: bool, voters: usize) -> Option<NodeId> {
        let has_quorum = |report: &Report| report.links >= voters / 2;
        let is_urgent = !has_quorum(&self.own);
        let is_better = |other: &Report| {
            let is_allowed = is_urgent || !(self.own.is_held_down || other.is_held_down);
            is_allowed && other.can_lead && has_quorum(other) && other.links > self.own.links
        };
        let better = self.reports.iter().filter(|(_, (_, report))| may_transfer && is_better(report));
        let best =
            better.max_by_key(|(id, (_, report))| (report.links, self.own.reaches.contains(id))).map(|(id, _)| *id);
        self.outranked = best.map(|_| self.outranked.unwrap_or_else(Instant::now));
        self.outranked
            .take_if(|since| since.elapsed() >= if is_urgent { URGENT_TRANSFER_AFTER } else { TRANSFER_AFTER })?;
        self.transferred = Some(Instant::now());
        best
    }
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let state = Arc::<Mutex<State>>::default();
    serve_reports(&node, Arc::clone(&state));
    while node.lifecycle.stop.run_until_cancelled(node.lifecycle.pause(PROBE_INTERVAL)).await.is_some() {
        let mut voters = node.lifecycle.status.borrow().members.clone();
        voters.retain(|member| member.voter);
        let is_voter = voters.iter().any(|voter| voter.id == node.id());
        state.lock().refresh(node.id(), is_voter && node.log.room() == Room::Enough && !node.log.is_damaged());

        // A large message delays the probes on a narrow link. Another leader would have to send it again.
        let is_reachable = state.lock().probed_by.len() >= voters.len() / 2;
        let is_congested = is_reachable && node.links.transfers.has_advanced_within(TRANSFER_AFTER);
        let successor = state.lock().successor(node.raft.leading().is_some() && !is_congested, voters.len());
        if let Some(successor) = successor {
            tracing::warn!(%successor, "links to other voters are slow or blocked; transferring leadership");
            // It fails only if Raft has stopped.
            drop(node.raft.trigger().transfer_leader(successor.0).await);
        }
        voters.retain(|voter| is_voter && voter.id != node.id());
        for voter in voters {
            let probing = probe(Arc::clone(&node), Arc::clone(&state), voter);
            node.lifecycle.tracker.spawn(node.lifecycle.stop.clone().run_until_cancelled_owned(probing));
        }
    }
}

fn serve_reports(node: &Node, state: Arc<Mutex<State>>) {
    let handler = move |voter, _| {
        let mut state = state.lock();
        state.probed_by.insert(voter, Instant::now());
        let report = postcard::to_vec(&state.own);
        std::future::ready(report.map(Bytes::from).map_err(|error| error.to_string())).boxed()
    };
    node.topics.insert(TOPIC, Box::new(handler), Handle::current());
}

async fn probe(node: Arc<Node>, state: Arc<Mutex<State>>, voter: Member) {
    let (sent, ask) = (Instant::now(), Ask::Call { topic: TOPIC.to_owned(), request: Bytes::new() });
    let Ok(answer) = node.links.ask(voter.id, Some(&voter.address), ask, PROBE_TIMEOUT).await else { return };
    let mut state = state.lock();
    state.responses.push((voter.id, Instant::now(), sent.elapsed()));
    if let Answer::Called { response } = answer
        && let Ok(report) = postcard::from_bytes(&response)
    {
        state.reports.insert(voter.id, (Instant::now(), report));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_urgent_transfer_ignores_the_hold_down() {
        for (own_links, is_held_down, can_lead, expected) in [
            (1, false, true, true),
            (1, true, true, false),
            (0, true, true, true),
            (0, false, false, false),
            (2, false, true, false),
        ] {
            let other = Report { links: 2, can_lead, is_held_down, ..Report::default() };
            let own = Report { links: own_links, ..Report::default() };
            let mut state = State { own, reports: [(NodeId(2), (Instant::now(), other))].into(), ..State::default() };
            assert_eq!(state.successor(true, 3), None);
            tokio::time::sleep(TRANSFER_AFTER).await;
            assert_eq!(state.successor(true, 3).is_some(), expected, "{own_links} {is_held_down} {can_lead}");
        }
    }

    #[test]
    fn a_report_has_its_released_bytes() {
        let released = [2, 1, 172, 2, 3, 1, 0];
        let reaches = BTreeSet::from([NodeId(1), NodeId(300)]);
        let report = Report { reaches, links: 3, can_lead: true, is_held_down: false };

        assert_eq!(postcard::to_vec(&report).expect("plain data"), released);
    }
}

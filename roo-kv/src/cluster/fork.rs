//! Detects that this node's history differs from the leader's, as after disks returned from snapshots of different moments.
//!
//! Raft assumes that no node forgets what it has stored, so it never compares committed entries. Two checks do:
//!
//! - The log IDs in each message of a leader must agree with the entries that this node has committed.
//! - The leader's state and its snapshots must have the [`Lineage`] of this node's state. That also finds a fork in which
//!   terms and indexes are equal, or whose entries are purged.
//!
//! A node that has forked restarts, sets its data aside, and is refilled like a node with a damaged log. A node whose
//! history is only shorter has not forked.
//!
//! A follower compares the log IDs in each message of the leader with its own committed entries. Each run of a node
//! also writes under a random ID, and the state records the last log index of each run. A follower compares these
//! records with the leader's before it follows a new leader, becomes ready or installs a snapshot, and every 5 s, which
//! finds a fork with equal terms and indexes too. A follower with a working leader or a higher term yields only to a
//! leader that a quorum confirms. No node yields to a [`lone_leader`].

use std::cmp::Ordering as Position;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{lone_leader, superseded};
use crate::node::{ATTEMPT_PATIENCE, Ending, Node};
use crate::peer::{Answer, AppendForm, Ask, History, ReadAnswer};
use crate::runtime::{blocking, wall_clock_ms};
use crate::snapshot::SnapshotFile;
use crate::state::Lineage;
use crate::types::id::NodeId;
use crate::types::log::{LogIdForm, VoteForm};

/// How long the first message of a new leader waits for that leader's history. Well below the timeout of a heartbeat.
const NEW_LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// Fails if a leader for which this node has not voted has another history.
///
/// Raft goes by terms alone. A leader of another history with a higher term would replace a working leader, and so would
/// this node's answer to a leader with a lower term. If the sender does not answer, the other checks find the fork later.
pub(crate) async fn check_new_leader(node: &Arc<Node>, sender: NodeId) -> io::Result<()> {
    if node.log.vote().is_some_and(|vote| vote.node == sender.0) || last_committed(node).is_none() {
        return Ok(());
    }
    match node.links.ask(sender, None, Ask::History, NEW_LEADER_TIMEOUT).await {
        Ok(Answer::History(Some(history))) if has_forked_from(node, &history.lineage)? => {
            Err(refuse(node, sender, history.vote))
        }
        _ => Ok(()),
    }
}

/// Fails if an append contradicts this node's history. Raft must not see such an append.
pub(crate) fn check_append(node: &Arc<Node>, sender: NodeId, form: &AppendForm) -> io::Result<()> {
    let Some(own) = last_committed(node) else { return Ok(()) };
    let contradicts = |id: LogIdForm| contradicts(id, own, |index| node.log.id_at(index));

    // The log of a deposed leader may end in entries that were never committed.
    let is_deposed = Some(form.vote) < node.log.vote();
    let mut sent = form.previous.into_iter().chain(form.entries.iter().map(|entry| entry.log_id));
    if form.committed.is_some_and(contradicts) || (!is_deposed && sent.any(contradicts)) {
        return Err(refuse(node, sender, form.vote));
    }
    Ok(())
}

/// Fails if a snapshot does not continue this node's history. Installing it would discard that history.
pub(crate) async fn check_snapshot(
    node: &Arc<Node>,
    sender: NodeId,
    vote: VoteForm,
    file: SnapshotFile,
) -> io::Result<()> {
    if last_committed(node).is_none() {
        return Ok(());
    }
    let lineage = blocking(move || lineage_of_snapshot(&file)).await?;
    if has_forked_from(node, &lineage)? { Err(refuse(node, sender, vote)) } else { Ok(()) }
}

fn lineage_of_snapshot(file: &SnapshotFile) -> io::Result<Lineage> {
    let mut lineage = Lineage::default();
    let mut outcome = Ok(());
    let header = file.read(&mut |key, record| {
        if let Err(error) = lineage.add_record(key, record) {
            outcome = Err(error);
        }
    })?;
    lineage.applied = header.meta.applied;
    outcome.map(|()| lineage)
}

/// This node's answer to [`Ask::History`]; `None` unless it leads.
pub(crate) fn history(node: &Node) -> Option<History> {
    node.raft.leading()?;
    let lineage = own_lineage(node).ok()?;
    // The vote last: if it is still the one that the follower knows, this node was leading while it read the rest.
    let last = node.log.bounds().1;
    let vote = node.log.vote()?;
    Some(History { vote, last, lineage, timeline: node.timeline() })
}

/// Compares this node's history with its leader's. Returns whether this node may serve its state.
pub(crate) async fn agrees_with_leader(node: &Node) -> bool {
    let Some((leader, address)) = node.raft.leader() else { return false };
    if leader == node.id() {
        return true;
    }

    let committed = last_committed(node);
    let vote = node.log.vote();
    let asked = wall_clock_ms();
    let history = match node.links.ask(leader, address.as_deref(), Ask::History, ATTEMPT_PATIENCE).await {
        Ok(Answer::History(Some(history))) if Some(history.vote) == vote => history,
        _ => return false,
    };

    if differs_from(node, committed, &history) {
        set_aside(node, leader).await;
        return false;
    }

    node.activity.learn(history.timeline.own_activity(asked));
    let rescues = history.timeline.own_rescues();
    if node.identity.lacks_rescues(&rescues) {
        let identity = Arc::clone(&node.identity);
        if let Err(error) = blocking(move || identity.learn_rescues(&rescues)).await {
            tracing::debug!(%error, "cannot save the rescues of this cluster");
        }
    }
    true
}

/// Whether a leader's history does not continue this node's. `committed` must be read before the history is requested.
pub(super) fn differs_from(node: &Node, committed: Option<LogIdForm>, history: &History) -> bool {
    let is_ahead = committed.map(|id| id.index) > history.last.map(|id| id.index);
    is_ahead || has_forked_from(node, &history.lineage).unwrap_or(false)
}

fn own_lineage(node: &Node) -> io::Result<Lineage> {
    let state = node.view.state();
    Lineage::of(&state.records, &state.meta)
}

fn has_forked_from(node: &Node, other: &Lineage) -> io::Result<bool> {
    let ids = other.applied.zip(last_committed(node));
    let ids_differ = ids.is_some_and(|(id, own)| contradicts(id, own, |index| node.log.id_at(index)));
    Ok(ids_differ || own_lineage(node)?.has_forked_from(other))
}

pub(super) fn last_committed(node: &Node) -> Option<LogIdForm> {
    node.view.state().meta.applied.max(node.log.committed())
}

/// Whether no log can hold both the entry `id` and this node's committed entry `own`. `stored` reads this node's log.
fn contradicts(id: LogIdForm, own: LogIdForm, stored: impl Fn(u64) -> Option<LogIdForm>) -> bool {
    // Along a log, the leaders only rise.
    let leader = |id: LogIdForm| (id.term, id.node);
    match id.index.cmp(&own.index) {
        Position::Equal => id != own,
        Position::Greater => leader(id) < leader(own),
        Position::Less => {
            // While a snapshot is installed, the log may still hold entries that were never committed.
            let is_log_committed = stored(own.index) == Some(own);
            leader(id) > leader(own) || (is_log_committed && stored(id.index).is_some_and(|stored| stored != id))
        }
    }
}

/// Returns the error for a message from another history, and decides in the background which history stays.
fn refuse(node: &Arc<Node>, sender: NodeId, vote: VoteForm) -> io::Error {
    if !node.member_state.is_resolving_fork.swap(true, Ordering::Relaxed) {
        let resolving = resolve(Arc::clone(node), sender, vote);
        node.lifecycle.tracker.spawn(node.lifecycle.stop.clone().run_until_cancelled_owned(resolving));
    }
    io::Error::other("the leader's history differs from this node's")
}

/// The terms of two histories say nothing about which one is in use. So a node that has a working leader, or a higher term,
/// yields only to a sender that a quorum confirms.
async fn resolve(node: Arc<Node>, sender: NodeId, vote: VoteForm) {
    let follows_sender = node.raft.leader().is_some_and(|(leader, _)| leader == sender);
    let has_other_leader = node.freshness.reaches_leader() && !follows_sender;
    let is_undisputed = Some(vote) >= node.log.vote() && !has_other_leader;
    if is_undisputed || has_quorum(&node, sender).await {
        set_aside(&node, sender).await;
    }
    node.member_state.is_resolving_fork.store(false, Ordering::Relaxed);
}

async fn has_quorum(node: &Node, leader: NodeId) -> bool {
    let answer = node.links.ask(leader, None, Ask::ReadIndex { confirm: true }, ATTEMPT_PATIENCE).await;
    matches!(answer, Ok(Answer::Read(ReadAnswer::At(_))))
}

async fn set_aside(node: &Node, leader: NodeId) {
    if !lone_leader::may_follow(node, leader, None).await || node.lifecycle.ending.get().is_some() {
        return;
    }
    let identity = Arc::clone(&node.identity);
    let dir = node.data_dir.clone();
    if let Err(error) = blocking(move || superseded::mark_forked(&dir, &identity)).await {
        return tracing::error!(%error, "cannot record that this node's history differs from the leader's");
    }
    let reason = format!(
        "this node's history differs from that of its leader {leader}, as after disks were restored from snapshots; the \
         node restarts, sets its data aside and joins again"
    );
    node.lifecycle.end(Ending { reason, restart: true });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_contradicts_a_log_that_cannot_hold_it() {
        let id = |term, index| LogIdForm { term, node: 1, index };
        // The entries before 5 are purged, and the entry 8 is committed.
        let stored = |index| (5..=9).contains(&index).then(|| id(if index < 7 { 2 } else { 4 }, index));
        for (term, index, expected) in [
            (4, 8, false),
            (5, 8, true),
            (5, 9, false),
            (3, 20, true),
            (2, 6, false),
            (3, 6, true),
            (1, 2, false),
            (5, 2, true),
        ] {
            assert_eq!(contradicts(id(term, index), id(4, 8), stored), expected, "term {term}, index {index}");
        }
    }
}

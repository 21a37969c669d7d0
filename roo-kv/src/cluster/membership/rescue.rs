//! The way out when the majority of the voters is lost for good: one survivor goes on alone, as another cluster.
//!
//! Raft has no safe way to do this: what only the lost nodes had stored is gone, and should they come back, they still
//! are a majority. So it happens only on demand, and the cluster gets a new identity: whoever still has the old one is
//! refused. When it meets a node that knows of the rescue, [`crate::cluster::foreign`] decides whether it sets its data aside.
//!
//! 1. The identity file is replaced, in one piece: the new cluster, the old one as a former one, and an [`Errand`].
//! 2. The process ends, and starts again.
//! 3. Before the consensus engine starts, an entry is put behind the end of the log that makes this node the only voter, and
//!    one that numbers what follows above all that anybody may have seen of what is lost.
//! 4. The errand is struck off.
//!
//! A power cut before 1 leaves the node as it was. After 1, the next start goes on with 3, which may be done twice. All
//! entries that the survivor has are kept, also those of which it does not know whether they were acknowledged: they may
//! have been.
//!
//! A rescue or a reset must survive a crash. So the node first records the request atomically in its identity file. The
//! process then restarts, and carries out the request before Raft starts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use openraft::EntryPayload;
use openraft::async_runtime::WatchReceiver;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};

use crate::node::{Ending, Lifecycle, Node, RaftHandle};
use crate::peer::address_book::AddressBook;
use crate::peer::identity::{Errand, Identity};
use crate::peer::{Answer, Ask, Links};
use crate::raft::{Activity, LogEntry, LogId, LogStore, Membership, Types, Vote};
use crate::runtime::{blocking, random};
use crate::types::command::{Command, Request, Requests};
use crate::types::error::{Error, RescueError};
use crate::types::id::{ClusterId, NodeId};
use crate::types::log::{LogIdForm, Peer, VoteForm};

const ASK_TIMEOUT: Duration = Duration::from_secs(2);
const ASKS_AT_ONCE: usize = 32;

/// What a survivor knows of the others.
#[derive(Debug, Default)]
struct Wreck {
    /// The sets of voters, two while they change.
    voters: Vec<BTreeSet<NodeId>>,
    /// Who answers, this node included, and where its log ends.
    answering: BTreeMap<NodeId, Option<LogIdForm>>,
    /// The members at whose address a node with another secret is up.
    other_secret: BTreeMap<NodeId, String>,
}

impl Wreck {
    /// Whether a rescue is justified, and this is the node to do it on.
    fn check(&self, own: NodeId) -> Result<(), RescueError> {
        let quorate = |voters: &BTreeSet<NodeId>| {
            let answering = voters.iter().filter(|id| self.answering.contains_key(id)).count();
            answering > voters.len() / 2
        };
        if self.voters.iter().all(quorate) {
            let voters: BTreeSet<&NodeId> = self.voters.iter().flatten().collect();
            let answering = voters.iter().filter(|id| self.answering.contains_key(id)).count();
            return Err(RescueError::QuorumThere { voters: voters.len(), answering });
        }
        self.check_newest(own)
    }

    /// Refuses a rescue if the voters would be a quorum but for their secrets.
    fn check_secrets(&self) -> Result<(), RescueError> {
        let is_up = |id: &&NodeId| self.answering.contains_key(id) || self.other_secret.contains_key(id);
        let is_quorum_up = self.voters.iter().all(|voters| voters.iter().filter(is_up).count() > voters.len() / 2);
        if is_quorum_up && !self.other_secret.is_empty() {
            return Err(RescueError::OtherSecret { addresses: self.other_secret.values().cloned().collect() });
        }
        Ok(())
    }

    fn check_newest(&self, own: NodeId) -> Result<(), RescueError> {
        let newest = self.answering.iter().max_by_key(|(id, last)| (**last, **id == own));
        match newest {
            Some((id, last)) if *id != own => Err(RescueError::Newer {
                node: *id,
                index: last.map_or(0, |last| last.index),
                own: self.answering.get(&own).copied().flatten().map_or(0, |last| last.index),
            }),
            _ => Ok(()),
        }
    }
}

/// Recovers from the permanent loss of the quorum.
pub(crate) struct Rescuer {
    raft: RaftHandle,
    lifecycle: Arc<Lifecycle>,
    identity: Arc<Identity>,
    links: Arc<Links>,
    book: Arc<AddressBook>,
    log: LogStore,
    activity: Arc<Activity>,
}

impl Rescuer {
    pub(crate) fn new(node: &Node) -> Self {
        Self {
            raft: node.raft.clone(),
            lifecycle: Arc::clone(&node.lifecycle),
            identity: Arc::clone(&node.identity),
            links: Arc::clone(&node.links),
            book: Arc::clone(&node.book),
            log: node.log.clone(),
            activity: Arc::clone(&node.activity),
        }
    }

    /// Makes this node the only member of a new cluster with the data of the old one. It ends, and is to be started
    /// again. If the future is dropped it may or may not happen. With `force`, nodes with another secret count as absent.
    pub(crate) async fn rescue(&self, force: bool) -> Result<ClusterId, Error> {
        self.lifecycle.check_running()?;
        let wreck = self.wreck().await;
        // A damaged log may have lost the membership, and its node is no part of a quorum.
        if self.log.is_damaged() && self.lifecycle.status.borrow().leader.is_none() {
            wreck.check_newest(self.raft.id())?;
        } else {
            wreck.check(self.raft.id())?;
        }
        if !force {
            wreck.check_secrets()?;
        }

        let identity = Arc::clone(&self.identity);
        let last = self.log.bounds().1.filter(|_| !self.log.is_damaged());
        let position = last.map(|last| self.activity.position_at(last));
        let begun = blocking(move || identity.begin_rescue(position)).await;
        let cluster = begun
            .map_err(|error| Error::Failed { reason: format!("cannot write to the data directory: {error}") })?
            .ok_or(RescueError::NoMember)?;
        tracing::warn!(
            %cluster, former = ?self.identity.former().last(),
            "RESCUE: this node continues alone as a new cluster; writes that only the lost nodes had stored are lost. \
             Nodes that come back from the former cluster set their old data aside and join, unless that cluster has \
             worked on"
        );
        self.lifecycle
            .end(Ending { reason: format!("restarting as the only node of the cluster {cluster}"), restart: true });
        Ok(cluster)
    }

    async fn wreck(&self) -> Wreck {
        let membership = self.raft.metrics().borrow_watched().membership_config.clone();
        let sets = membership.get_joint_config().iter();
        let voters = sets.map(|set| set.iter().map(|id| NodeId(*id)).collect()).collect();
        let mut members = self.raft.members();
        if self.log.is_damaged() {
            let known = self.book.reachable().into_iter();
            members.extend(known.filter_map(|address| Some((self.book.node_at(&address)?, Peer::at(address)))));
        }
        members.remove(&self.raft.id());
        let asked = stream::iter(members.clone()).map(|(id, peer)| async move {
            match self.links.ask(id, Some(&peer.address), Ask::LastLog, ASK_TIMEOUT).await {
                Ok(Answer::LastLog(last)) => Some((id, last)),
                _ => None,
            }
        });
        let mut answering: BTreeMap<_, _> =
            asked.buffer_unordered(ASKS_AT_ONCE).filter_map(std::future::ready).collect().await;
        answering.insert(self.raft.id(), self.raft.last_log().await);

        let silent = members.into_iter().filter(|(id, _)| !answering.contains_key(id));
        let addresses = silent.map(|(id, peer)| (id, self.book.address(id).unwrap_or(peer.address)));
        let other_secret = addresses.filter(|(_, address)| self.links.has_other_secret(address)).collect();
        Wreck { voters, answering, other_secret }
    }
}

/// Puts the entries behind the end of the log that make `node` the only voter. Durable when it returns; may be repeated.
pub(crate) async fn take_over_alone<L: RaftLogStorage<Types>>(
    log: &mut L,
    node: NodeId,
    address: String,
) -> io::Result<()> {
    let last = log.get_log_state().await?.last_log_id;
    let vote = log.get_log_reader().await.read_vote().await?.map(|vote| VoteForm::from(&vote).term);
    // Above all that there was, so that nothing of the past outranks it.
    let term = vote.unwrap_or(0).max(last.as_ref().map_or(0, |id| LogIdForm::from(id).term)) + 1;
    let index = last.map_or(0, |id| id.index + 1);
    let alone = Membership::new(vec![BTreeSet::from([node.0])], BTreeMap::from([(node.0, Peer::at(address))]));
    let membership = alone.map_err(io::Error::other)?;
    // The vote first: no entry may be of a later term than the vote.
    log.save_vote(&Vote::from(VoteForm { term, node: node.0, committed: false })).await?;
    let log_id = LogId::from(LogIdForm { term, node: node.0, index });
    let gap = Request { origin: random()?, sequence: 0, settled_below: 0, command: Command::LeaveGap };
    let after = LogId::from(LogIdForm { term, node: node.0, index: index + 1 });
    let entries = [
        LogEntry { log_id, payload: EntryPayload::Membership(membership) },
        LogEntry { log_id: after, payload: EntryPayload::Normal(Requests([gap].into())) },
    ];
    log.blocking_append(entries).await.map_err(io::Error::other)
}

/// Does what an earlier run left to be done, once the log is open.
pub(crate) async fn finish<L: RaftLogStorage<Types>>(
    identity: &Arc<Identity>,
    log: &mut L,
    address: String,
) -> io::Result<()> {
    if identity.errand() != Some(Errand::Rescue) {
        return Ok(());
    }
    take_over_alone(log, identity.node, address).await?;
    let identity = Arc::clone(identity);
    blocking(move || identity.finish_errand()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wreck(voters: &[u64], answering: &[(u64, u64)]) -> Result<(), RescueError> {
        let last = |index| Some(LogIdForm { term: 1, node: 1, index });
        let answering = answering.iter().map(|(id, index)| (NodeId(*id), last(*index))).collect();
        Wreck { voters: vec![voters.iter().map(|id| NodeId(*id)).collect()], answering, ..Wreck::default() }
            .check(NodeId(1))
    }

    #[test]
    fn only_without_a_majority_and_only_where_the_log_is_longest() {
        assert_eq!(wreck(&[1, 2, 3], &[(1, 7)]), Ok(()));
        assert_eq!(wreck(&[1, 2, 3], &[(1, 7), (4, 7)]), Ok(()));
        assert_eq!(wreck(&[1, 2], &[(1, 7)]), Ok(()));
        assert_eq!(wreck(&[2, 3, 4], &[(1, 7)]), Ok(()), "a learner may be all that is left");
        let there = RescueError::QuorumThere { voters: 3, answering: 2 };
        assert_eq!(wreck(&[1, 2, 3], &[(1, 7), (2, 7)]), Err(there));
        assert_eq!(wreck(&[1], &[(1, 7)]), Err(RescueError::QuorumThere { voters: 1, answering: 1 }));
        let newer = RescueError::Newer { node: NodeId(2), index: 8, own: 7 };
        assert_eq!(wreck(&[1, 2, 3, 4, 5], &[(1, 7), (2, 8)]), Err(newer));
    }
}

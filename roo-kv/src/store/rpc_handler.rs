//! What a node answers to its peers.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest, VoteRequest,
};

use crate::cluster::membership::handover;
use crate::cluster::{Cluster, fork, lone_leader};
use crate::node::Node;
use crate::node::diverged::Side;
use crate::peer::{
    Answer, AppendAnswer, AppendForm, Ask, Envelope, GrantAnswer, Handler, Hello, HelloAnswer, Levels, Messages,
    ReadAnswer, Refusal, SnapshotHead, StreamAnswer, TransferAnswer, Transfers, VoteAsk, decode,
};
use crate::raft::{LogId, LogStore, Raft, Room, Types, Vote, announced};
use crate::runtime::blocking;
use crate::snapshot::Arrival;
use crate::types::id::{ClusterId, NodeId, Revision};
use crate::types::level::{FEATURE_LEVEL, OLDEST_LEVEL};
use crate::types::log::{LogIdForm, Peer, VoteForm};
use crate::types::status::Phase;

const FORWARD_PATIENCE: Duration = Duration::from_secs(2);

/// A leader waits for a slow node no longer than this before it answers the question whether something is applied.
const APPLIED_PATIENCE_MAX: Duration = Duration::from_secs(60);

/// Handles the requests that peers send to this node.
pub(crate) struct RpcHandler {
    node: Arc<Node>,
    cluster: Arc<Cluster>,
    arrival: Arrival,
}

impl RpcHandler {
    pub(crate) fn new(node: Arc<Node>, cluster: Arc<Cluster>) -> Arc<Self> {
        let arrival = Arrival::new(Arc::clone(&node.shelf));
        Arc::new(Self { node, cluster, arrival })
    }

    async fn answer(&self, peer: NodeId, remote: IpAddr, envelope: Envelope) -> Result<Answer, Refusal> {
        match envelope.ask {
            Ask::Hello(hello) => return Ok(self.hello(peer, remote, &hello)),
            Ask::Summary => return Ok(Answer::Summary(self.node.summary())),
            Ask::Grant { cluster, attempt, address } => return self.grant(peer, cluster, attempt, address).await,
            Ask::Join { node, address } => return self.join(peer, envelope.cluster, node, address).await,
            // Whoever may know is asked. It makes no member of one that waits to be taken in.
            Ask::IsMember { .. } if self.node.identity.cluster().is_none() => return Err(in_no_cluster()),
            Ask::Append(_) => self.admit_leader(peer, envelope.cluster).await?,
            _ => self.admit(peer, envelope.cluster).await?,
        }

        if lone_leader::refuses(&self.node, peer, &envelope.ask) {
            return Err(unable("it is the only voter in its own history of the cluster"));
        }
        self.answer_admitted(peer, envelope.ask).await
    }

    /// Handles a request of a peer whose cluster and feature level have been checked.
    async fn answer_admitted(&self, peer: NodeId, ask: Ask) -> Result<Answer, Refusal> {
        let raft = &self.node.raft;
        match ask {
            // Rescues and membership changes count the nodes that answer `LastLog` as able to vote.
            Ask::Vote(_) | Ask::PreVote(_) | Ask::Transfer { .. } | Ask::LastLog if self.node.log.is_damaged() => {
                Err(unable("its log is damaged, and no leader has refilled it yet"))
            }
            Ask::Vote(mut ask) => {
                ask.transfer |= self.node.failover.is_leader_gone();
                vote_answer(raft.vote(vote_request(ask, raft)).await.map_err(unable)?)
            }
            Ask::PreVote(ask) => self.pre_vote(ask).await,
            Ask::Append(form) => {
                fork::check_append(&self.node, peer, &form).map_err(unable)?;
                let response = raft.append_entries(append_request(form).map_err(unable)?).await.map_err(unable)?;
                Ok(Answer::Append(append_answer(response)))
            }
            Ask::Transfer { from, to, last } => {
                let request = TransferLeaderRequest::new(Vote::from(from), to, last.map(LogId::from));
                let response = raft.handle_transfer_leader(request).await.map_err(unable)?;
                Ok(Answer::Transfer(transfer_answer(response)))
            }
            Ask::Propose(requests) => Ok(Answer::Propose(self.node.proposer.propose_all_here(requests).await)),
            Ask::ReadIndex { confirm } => {
                let answer = self.node.reader.read_index_here(confirm).await;
                // The reader waits until its node has applied so much.
                self.node.links.hurry();
                Ok(Answer::Read(answer))
            }
            Ask::SnapshotOffset { id } => {
                Ok(Answer::SnapshotOffset { offset: self.arrival.offset(&id).await.map_err(unable)? })
            }
            Ask::KeepAlive { lease } => Ok(Answer::Lease(self.node.lessor.lease_here(lease, true).await)),
            Ask::LeaseLeft { lease } => Ok(Answer::Lease(self.node.lessor.lease_here(lease, false).await)),
            Ask::Applied { revision, timeout_ms } => {
                Ok(Answer::Applied(self.await_applied(revision, timeout_ms).await))
            }
            Ask::Room => Ok(Answer::Room(self.node.log.room() == Room::Enough)),
            Ask::Change(change) => Ok(Answer::Changed(self.cluster.membership.change_as_leader(change).await)),
            Ask::IsMember { node, passed_on } => self.is_member(node, passed_on).await,
            Ask::WasRemoved => self.was_removed(peer).await,
            Ask::LastLog => Ok(Answer::LastLog(self.node.raft.last_log().await)),
            Ask::Placement => Ok(Answer::Placement(self.cluster.departure.placement().await)),
            Ask::MarkLevel { level } if level > self.node.levels.own().announced => {
                Err(unable(format!("it does not announce feature level {level}")))
            }
            Ask::MarkLevel { level } => self.node.levels.mark(level).await.map(|()| Answer::Marked).map_err(unable),
            Ask::Call { topic, request } => {
                let answer = self.node.topics.answer(peer, &topic, request).await;
                Ok(answer.map_or_else(Answer::CallFailed, |response| Answer::Called { response }))
            }
            Ask::Progress { is_advancing } => {
                if is_advancing {
                    self.transfers().record_advance();
                }
                Ok(Answer::Progress(self.transfers().progress(peer)))
            }
            Ask::History => Ok(Answer::History(fork::history(&self.node))),
            Ask::HandOverVote => Ok(Answer::Changed(self.cluster.membership.move_vote_of(peer).await)),
            Ask::Availability => Ok(Answer::Availability(handover::availability(&self.node))),
            Ask::Diverged(summary) => {
                lone_leader::record(&self.node, peer, Side::LaterMember, *summary);
                Ok(Answer::Summary(self.node.summary()))
            }
            Ask::Hello(_) | Ask::Summary | Ask::Grant { .. } | Ask::Join { .. } => {
                Err(unable("the request was already handled"))
            }
        }
    }

    async fn pre_vote(&self, ask: VoteAsk) -> Result<Answer, Refusal> {
        let raft = &self.node.raft;
        let request = vote_request(ask, raft);
        let vote = request.vote;
        let last = request.last_log_id;

        let mut response = raft.pre_vote(request).await.map_err(unable)?;
        response.vote_granted |=
            self.node.failover.is_leader_gone() && vote > response.vote && last >= response.last_log_id;
        vote_answer(response)
    }

    /// Whether this node applies `revision` within the timeout.
    async fn await_applied(&self, revision: Revision, timeout_ms: u64) -> bool {
        let timeout = Duration::from_millis(timeout_ms).min(APPLIED_PATIENCE_MAX);
        let mut progress = self.node.view.progress();
        let waiting = progress.wait_for(|progress| progress.revision >= revision);
        tokio::time::timeout(timeout, waiting).await.is_ok_and(|applied| applied.is_ok())
    }

    fn hello(&self, peer: NodeId, remote: IpAddr, hello: &Hello) -> Answer {
        let address = address_of(hello, remote);
        // Who it is was proved; what it says of itself need not be so.
        if hello.node == peer && !self.node.levels.lacks(peer, OLDEST_LEVEL) {
            self.node.handshake.meet(hello, &address);
        }

        let levels = &self.node.levels;
        let is_refused = levels.require_and_log(peer, &address, levels.cluster()).is_err();
        // Only the stored level proves that the cluster has gone on without the peer. If one node of a 0.12.0 cluster is
        // upgraded too far, the other nodes must keep serving.
        let stored = levels.stored();
        let hello = if is_refused && levels.lacks(peer, stored) {
            self.node.handshake.refuse(hello, stored)
        } else {
            self.node.handshake.hello()
        };
        Answer::Hello(HelloAnswer { hello, you_are_at: remote })
    }

    async fn grant(&self, peer: NodeId, cluster: ClusterId, attempt: u64, address: String) -> Result<Answer, Refusal> {
        self.node.levels.require(peer, self.node.levels.cluster())?;
        let identity = Arc::clone(&self.node.identity);
        let granting = blocking(move || identity.grant(peer, cluster, attempt, &address));
        let granted = granting.await.map_err(unable)?;
        Ok(Answer::Grant(GrantAnswer { granted }))
    }

    async fn join(
        &self,
        peer: NodeId,
        from: Option<ClusterId>,
        joiner: NodeId,
        address: String,
    ) -> Result<Answer, Refusal> {
        let Some(own) = self.node.identity.cluster() else {
            return Err(in_no_cluster());
        };
        // One that was removed comes back with what it has; one of another cluster has something else.
        if from.is_some_and(|cluster| cluster != own) {
            return Err(Refusal::OtherCluster { cluster: Some(own) });
        }
        self.check_joiner_level(peer, joiner, &address)?;

        if self.node.raft.leading().is_some() {
            if !self.node.raft.members().contains_key(&joiner) {
                let forgetting = self.cluster.membership.removals.forget(joiner);
                forgetting.await.map_err(|error| self.join_failure(error))?;
                self.cluster.membership.prepare_join().await;
                let adding = self.node.raft.add_learner(joiner.0, Peer::at(address.clone()), false);
                adding.await.map_err(|error| self.join_failure(error))?;
                tracing::info!(node = %joiner, %address, "a node is joining the cluster");
            }
            return Ok(Answer::Joined);
        }

        let Some((leader, hint)) = self.node.raft.leader().filter(|(leader, _)| *leader != self.node.id()) else {
            return Err(Refusal::NoLeader);
        };
        let ask = Ask::Join { node: joiner, address };
        self.node
            .links
            .ask(leader, hint.as_deref(), ask, FORWARD_PATIENCE)
            .await
            .map_err(|error| self.join_failure(error))
    }

    /// Raft remembers its last leader during a quorum loss, so only the status shows that cause.
    fn join_failure(&self, error: impl ToString) -> Refusal {
        if self.node.lifecycle.status.borrow().phase == Phase::NoLeader { Refusal::NoLeader } else { unable(error) }
    }

    /// Refuses an older release from the moment that this node's directory is marked, which is before the level rises.
    fn check_joiner_level(&self, peer: NodeId, joiner: NodeId, address: &str) -> Result<(), Refusal> {
        let levels = &self.node.levels;
        let level = levels.own().marked;
        levels.require_and_log(peer, address, level)?;
        // A member that forwards the request has made this check, but only against its own mark.
        if peer != joiner && levels.of(peer).is_some_and(|forwarder| forwarder.marked < level) {
            return Err(unable("the cluster's feature level is rising; try again"));
        }
        Ok(())
    }

    async fn is_member(&self, node: NodeId, passed_on: bool) -> Result<Answer, Refusal> {
        if self.node.raft.has_recent_quorum() {
            return Ok(Answer::IsMember(self.node.raft.members().contains_key(&node)));
        }
        let Some((leader, hint)) =
            self.node.raft.leader().filter(|(leader, _)| !passed_on && *leader != self.node.id())
        else {
            return Err(unable("it is not the leader"));
        };
        let ask = Ask::IsMember { node, passed_on: true };
        self.node.links.ask(leader, hint.as_deref(), ask, FORWARD_PATIENCE).await.map_err(unable)
    }

    /// Reads the record linearizably: this node may have seen the change of the membership, but not applied the record yet.
    async fn was_removed(&self, peer: NodeId) -> Result<Answer, Refusal> {
        let reader = &self.node.reader;
        let reading = async {
            let ReadAnswer::At(index) = reader.reads.answer().await? else { return None };
            reader.applied(index).await;
            Some(Answer::WasRemoved(self.cluster.membership.removals.contains(peer)))
        };
        tokio::time::timeout(FORWARD_PATIENCE, reading).await.ok().flatten().ok_or(Refusal::NoLeader)
    }

    /// As [`admit`](Self::admit), for entries and snapshots: they are stored only in a directory that is marked like the
    /// leader's.
    async fn admit_leader(&self, leader: NodeId, cluster: Option<ClusterId>) -> Result<(), Refusal> {
        self.admit(leader, cluster).await?;
        fork::check_new_leader(&self.node, leader).await.map_err(unable)?;
        self.node.failover.appended_by(leader);
        match self.node.levels.of(leader).map(|announcement| announcement.marked) {
            Some(level) if level > FEATURE_LEVEL => Err(Refusal::below_level(self.node.id(), level)),
            Some(level) => self.node.levels.mark(level).await.map_err(unable),
            None => Ok(()),
        }
    }

    /// Lets only messages of the own cluster through, from releases that understand its feature level.
    async fn admit(&self, peer: NodeId, cluster: Option<ClusterId>) -> Result<(), Refusal> {
        self.node.levels.require(peer, self.node.levels.cluster())?;
        let own = self.node.identity.cluster();
        let Some(cluster) = cluster else { return Err(Refusal::OtherCluster { cluster: own }) };
        if own == Some(cluster) {
            return Ok(());
        }
        let identity = Arc::clone(&self.node.identity);
        match blocking(move || identity.admit(cluster)).await.map_err(unable)? {
            true => Ok(()),
            false => Err(Refusal::OtherCluster { cluster: own }),
        }
    }

    async fn receive_snapshot(&self, leader: NodeId, mut chunks: Messages<Bytes>) -> io::Result<Answer> {
        let head = chunks.next().await.ok_or(io::ErrorKind::UnexpectedEof)??;
        let SnapshotHead { vote, id, offset } = decode(&head)?;
        // Verified before openraft hears of it: a damaged transfer must not stop the node.
        let file = self.arrival.take(id, offset, chunks).await?;
        fork::check_snapshot(&self.node, leader, vote, file.clone()).await?;
        let opened = blocking(move || announced(&file.header()?, file)).await?;
        let vote = self.node.raft.install_full_snapshot(vote.into(), opened).await.map_err(io::Error::other)?.vote;
        Ok(Answer::Snapshot { vote: VoteForm::from(&vote) })
    }
}

/// Where the sender of a handshake can be reached.
fn address_of(hello: &Hello, remote: IpAddr) -> String {
    hello.advertise.clone().unwrap_or_else(|| SocketAddr::new(remote, hello.port).to_string())
}

impl Handler for RpcHandler {
    fn greeted(&self, peer: NodeId, process: u64, remote: IpAddr, hello: &Hello) {
        self.node.handshake.processes.record(peer, process, address_of(hello, remote), remote);
    }

    fn levels(&self) -> &Levels {
        &self.node.levels
    }

    fn transfers(&self) -> &Transfers {
        &self.node.links.transfers
    }

    async fn call(&self, peer: NodeId, remote: IpAddr, envelope: Envelope) -> Answer {
        // A node whose store has stopped still makes application calls, but takes no part in Raft.
        let is_call = matches!(envelope.ask, Ask::Call { .. });
        let is_refused = self.node.levels.lacks(peer, self.node.levels.cluster());
        if !is_call && !is_refused && !self.node.identity.is_foreign(envelope.cluster) {
            self.node.book.heard(peer);
        }
        self.answer(peer, remote, envelope).await.unwrap_or_else(Answer::Refused)
    }

    async fn append(
        &self,
        peer: NodeId,
        cluster: Option<ClusterId>,
        appends: Messages<AppendForm>,
    ) -> Result<Messages<StreamAnswer>, Refusal> {
        self.admit_leader(peer, cluster).await?;
        let node = Arc::clone(&self.node);
        // A fault ends the stream; what was stored before it stays answered.
        let requests = appends
            .map(move |form| match form? {
                // The leader sends again and again what is not answered, and all of it would wait in memory.
                form if !form.entries.is_empty() && node.log.room() == Room::None => {
                    Err(io::ErrorKind::StorageFull.into())
                }
                form => {
                    fork::check_append(&node, peer, &form)?;
                    append_request(without_early_commit(form, &node.log))
                }
            })
            .take_while(|request| futures_util::future::ready(request.is_ok()))
            .filter_map(|request| futures_util::future::ready(request.ok()));
        let answers = self.node.raft.stream_append(requests).map(|answer| match answer {
            Ok(Ok(last)) => Ok(StreamAnswer::Stored(last.as_ref().map(LogIdForm::from))),
            Ok(Err(AppendError::Conflict { log_id: at, .. })) => Ok(StreamAnswer::Conflict(LogIdForm::from(&at))),
            Ok(Err(AppendError::HigherVote(vote))) => Ok(StreamAnswer::HigherVote(VoteForm::from(&vote))),
            Err(fatal) => Err(io::Error::other(fatal)),
        });
        Ok(answers.boxed())
    }

    async fn snapshot(&self, peer: NodeId, cluster: Option<ClusterId>, chunks: Messages<Bytes>) -> Answer {
        if let Err(refusal) = self.admit_leader(peer, cluster).await {
            return Answer::Refused(refusal);
        }
        self.receive_snapshot(peer, chunks).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot receive a snapshot from the leader");
            Answer::Refused(unable(error))
        })
    }

    fn came(&self, peer: NodeId) {
        self.node.failover.reached_by(peer);
    }

    fn left(&self, peer: NodeId) {
        self.node.failover.left_by(peer);
    }
}

fn vote_request(ask: VoteAsk, raft: &Raft) -> VoteRequest<Types> {
    // The message does not name the leader that hands over, so it counts for the one that this node follows.
    let leadership_transfer_from = ask.transfer.then(|| raft.metrics().borrow_watched().vote);
    VoteRequest { vote: ask.vote.into(), last_log_id: ask.last.map(LogId::from), leadership_transfer_from }
}

fn vote_answer(response: openraft::raft::VoteResponse<Types>) -> Result<Answer, Refusal> {
    Ok(Answer::Vote {
        vote: VoteForm::from(&response.vote),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(LogIdForm::from),
    })
}

/// Raft applies committed entries before this node has written them. On a disk that is filling up they may never be written, and
/// after a restart the node could not return to the state that it has served. A later heartbeat commits what was written.
fn without_early_commit(mut form: AppendForm, log: &LogStore) -> AppendForm {
    // A node that has lost applied entries already needs them applied again before it can serve.
    let is_intact = || log.watermark().get().committed <= log.bounds().1;
    if log.room() != Room::Enough && is_intact() {
        form.committed = form.committed.min(form.previous.filter(|last| log.is_written(last.index)));
    }
    form
}

fn append_request(form: AppendForm) -> io::Result<AppendEntriesRequest<Types>> {
    let entries = form.entries.into_iter().map(|entry| entry.into_entry().map_err(io::Error::other));
    Ok(AppendEntriesRequest {
        vote: form.vote.into(),
        prev_log_id: form.previous.map(LogId::from),
        entries: entries.collect::<io::Result<_>>()?,
        leader_commit: form.committed.map(LogId::from),
    })
}

fn append_answer(response: AppendResult<Types>) -> AppendAnswer {
    match response {
        Ok(_) => AppendAnswer::Success,
        Err(AppendError::Conflict { .. }) => AppendAnswer::Conflict,
        Err(AppendError::HigherVote(vote)) => AppendAnswer::HigherVote(VoteForm::from(&vote)),
    }
}

fn transfer_answer(response: Result<(), TransferLeaderError<Types>>) -> TransferAnswer {
    let log_id = |id: Option<LogId>| id.as_ref().map(LogIdForm::from);
    match response {
        Ok(()) => TransferAnswer::Accepted,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            TransferAnswer::VoteChanged { expected: VoteForm::from(&expected), actual: VoteForm::from(&actual) }
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            TransferAnswer::LogNotFlushed { expected: log_id(expected), actual: log_id(actual) }
        }
    }
}

fn in_no_cluster() -> Refusal {
    unable("it is not a member of any cluster")
}

fn unable(reason: impl ToString) -> Refusal {
    Refusal::Unable { reason: reason.to_string() }
}

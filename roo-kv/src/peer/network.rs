//! openraft's messages over the links.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt};
use http_body_util::BodyExt;
use openraft::OptionalSend;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::dial::Channel;
use super::message::{
    Answer, AppendAnswer, AppendForm, Ask, Refusal, SnapshotHead, StreamAnswer, TransferAnswer, VoteAsk, decode,
};
use super::pool::{LinkError, Links};
use super::server::{framed, framed_message, messages};
use super::silence::{Payload, SILENCE_MAX, Transfer};
use crate::peer::Stalls;
use crate::raft::{ELECTION_MS, LogId, Snapshot, Types, Vote};
use crate::runtime::blocking;
use crate::snapshot::{Chunk, Shelf, SnapshotFile, SnapshotId};
use crate::types::id::NodeId;
use crate::types::log::{EntryForm, LogIdForm, Peer, VoteForm};

/// Attempts in a row in which nothing of a snapshot arrived; then openraft may choose another one.
const SNAPSHOT_FAULTS_MAX: usize = 10;

/// Between two of them.
const SNAPSHOT_PAUSE: Duration = Duration::from_millis(200);

/// The timeout of heartbeats and other small requests. openraft suggests the heartbeat interval, which a slow disk exceeds.
const APPEND_PATIENCE: Duration = Duration::from_millis(1500);

/// A vote takes a round trip and the voter's fsync. openraft suggests 225 ms, but counts later responses too.
const VOTE_TIMEOUT: Duration = Duration::from_millis(ELECTION_MS.end);

/// How long the word that entries are agreed on waits for new ones to travel with. Under load they come before that, which
/// saves half of the messages; and whoever reads at a follower meanwhile has it sent at once.
const COMMIT_PAUSE: Duration = Duration::from_millis(2);

/// Most responses arrive within this time, so a busy stream never has to wake its reader for a request.
const PROMPT_RESPONSE: Duration = Duration::from_millis(20);

/// The requests of an append stream that have no response yet.
#[derive(Default)]
struct InFlight {
    count: AtomicUsize,
    added: Notify,
}

impl InFlight {
    fn add(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.added.notify_one();
    }

    fn remove(&self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }

    fn is_empty(&self) -> bool {
        self.count.load(Ordering::Relaxed) == 0
    }

    /// Returns once a response is outstanding.
    async fn outstanding(&self) {
        tokio::time::sleep(PROMPT_RESPONSE).await;
        while self.is_empty() {
            self.added.notified().await;
        }
    }
}

/// Makes a [`Target`] for each node that openraft talks to.
pub(crate) struct Network {
    pub(crate) links: Arc<Links>,
    pub(crate) shelf: Arc<Shelf>,
    pub(crate) stalls: Arc<Stalls>,
    pub(crate) node: NodeId,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Target;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> Target {
        Target {
            links: Arc::clone(&self.links),
            shelf: Arc::clone(&self.shelf),
            stalls: Arc::clone(&self.stalls),
            own: self.node,
            node: NodeId(target),
            hint: peer.address.clone(),
            append_channel: Channel::Log,
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, peer: &Peer) -> Target {
        Target { append_channel: Channel::Control, ..self.new_client(target, peer).await }
    }
}

/// One node as openraft sees it.
pub(crate) struct Target {
    links: Arc<Links>,
    shelf: Arc<Shelf>,
    stalls: Arc<Stalls>,
    own: NodeId,
    node: NodeId,
    hint: String,
    append_channel: Channel,
}

impl Target {
    fn transfer(&self, payload: Payload, idle_timeout: Duration) -> Transfer<'_> {
        Transfer { links: &self.links, node: self.node, hint: Some(&self.hint), payload, idle_timeout }
    }

    /// Returns when an outstanding response of an append stream has timed out.
    async fn append_timed_out(&self) -> LinkError {
        if self.append_channel == Channel::Log {
            return self.transfer(Payload::Entries, SILENCE_MAX).timed_out().await;
        }
        tokio::time::sleep(APPEND_PATIENCE).await;
        LinkError::Timeout(APPEND_PATIENCE)
    }

    /// The next response of an append stream. An idle stream has no timeout.
    async fn next_answer(
        &self,
        answers: &mut (impl Stream<Item = io::Result<Bytes>> + Unpin),
        in_flight: &InFlight,
    ) -> Result<Option<StreamAnswer>, LinkError> {
        let timed_out = async {
            in_flight.outstanding().await;
            self.append_timed_out().await
        };
        let next = tokio::select! {
            biased;
            next = answers.next() => next,
            error = timed_out => return Err(error),
        };

        match next {
            Some(bytes) => {
                in_flight.remove();
                let answer = bytes.and_then(|bytes| decode(&bytes));
                answer.map(Some).map_err(|error| LinkError::Lost(error.to_string()))
            }
            None if in_flight.is_empty() => Ok(None),
            // Without an error, openraft would consider the entries in flight, and purge no log meanwhile.
            None => Err(Refusal::Unable { reason: "the peer does not accept log entries".to_owned() }.into()),
        }
    }

    async fn ask(&self, ask: Ask, action: RPCTypes, patience: Duration) -> Result<Answer, RPCError<Types>> {
        let asked = self.links.ask(self.node, Some(&self.hint), ask, patience).await;
        asked.map_err(|error| self.fault(error, action))
    }

    fn fault(&self, error: LinkError, action: RPCTypes) -> RPCError<Types> {
        match error {
            // A peer that refuses will do so again: back off as if it were away.
            LinkError::Unreachable { .. } | LinkError::Refused(_) => Unreachable::new(&error).into(),
            LinkError::Lost(_) => NetworkError::new(&error).into(),
            LinkError::Timeout(timeout) => self.timeout(action, timeout),
        }
    }

    fn timeout(&self, action: RPCTypes, timeout: Duration) -> RPCError<Types> {
        Timeout { action, id: self.own.0, target: self.node.0, timeout }.into()
    }

    async fn ask_vote(
        &self,
        rpc: VoteRequest<Types>,
        wrap: fn(VoteAsk) -> Ask,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let ask = VoteAsk {
            vote: VoteForm::from(&rpc.vote),
            last: rpc.last_log_id.as_ref().map(LogIdForm::from),
            transfer: rpc.leadership_transfer_from.is_some(),
        };
        match self.ask(wrap(ask), RPCTypes::Vote, VOTE_TIMEOUT).await? {
            Answer::Vote { vote, granted, last } => {
                Ok(VoteResponse::new(Vote::from(vote), last.map(LogId::from), granted))
            }
            _ => Err(unexpected()),
        }
    }
}

impl RaftNetworkV2<Types> for Target {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let (previous, last) = (rpc.prev_log_id, rpc.entries.last().map(|entry| entry.log_id));
        let form = append_form(rpc);
        match self.ask(Ask::Append(form), RPCTypes::AppendEntries, APPEND_PATIENCE).await? {
            Answer::Append(answer) => Ok(match answer {
                AppendAnswer::Success => Ok(last.or(previous)),
                AppendAnswer::Partial(last) => Ok(last.map(LogId::from)),
                AppendAnswer::Conflict => {
                    Err(AppendError::Conflict { log_id: previous.ok_or_else(unexpected)?, hint: None })
                }
                AppendAnswer::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
            }),
            _ => Err(unexpected()),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            // HTTP/2 keeps the order within a stream, so requests need not wait for answers.
            let waiting = Arc::new(InFlight::default());
            let sent = Arc::clone(&waiting);
            let frames = together(input, Arc::clone(&self.links)).map(move |rpc| {
                sent.add();
                framed_message(&append_form(rpc))
            });

            let opening = self.links.open_stream(self.append_channel, self.node, Some(&self.hint), "/append", frames);
            let body = tokio::select! {
                biased;
                body = opening => body,
                error = self.append_timed_out() => Err(error),
            };
            let body = body.map_err(|error| self.fault(error, RPCTypes::AppendEntries))?;
            let state = Some((Box::pin(messages(body)), waiting));
            let target = &*self;
            let answers = stream::unfold(state, move |state| async move {
                let (mut answers, waiting) = state?;
                match target.next_answer(&mut answers, &waiting).await {
                    Ok(Some(answer)) => {
                        let answer = stream_result(answer);
                        let state = answer.is_ok().then_some((answers, waiting));
                        Some((Ok(answer), state))
                    }
                    Ok(None) => None,
                    Err(error) => Some((Err(target.fault(error, RPCTypes::AppendEntries)), None)),
                }
            });
            let answers: BoxStream<'s, _> = Box::pin(answers);
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_vote(rpc, Ask::Vote).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_vote(rpc, Ask::PreVote).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sending = self.send_snapshot(vote, snapshot.snapshot, option.soft_ttl());
        tokio::select! {
            biased;
            sent = sending => sent,
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let ask = Ask::Transfer {
            from: VoteForm::from(req.from_leader()),
            to: *req.to_node_id(),
            last: req.last_log_id().map(LogIdForm::from),
        };
        match self.ask(ask, RPCTypes::TransferLeader, APPEND_PATIENCE).await? {
            Answer::Transfer(TransferAnswer::Accepted) => Ok(Ok(())),
            Answer::Transfer(TransferAnswer::VoteChanged { expected, actual }) => {
                Ok(Err(TransferLeaderError::VoteChanged { expected: expected.into(), actual: actual.into() }))
            }
            Answer::Transfer(TransferAnswer::LogNotFlushed { expected, actual }) => {
                let (expected, actual) = (expected.map(LogId::from), actual.map(LogId::from));
                Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual }))
            }
            _ => Err(unexpected()),
        }
    }
}

impl Target {
    /// Sends a snapshot; when the link breaks, goes on from where the peer has it.
    async fn send_snapshot(
        &self,
        vote: Vote,
        file: SnapshotFile,
        patience: Duration,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let fault = |error| StreamingError::from(self.fault(error, RPCTypes::InstallSnapshot));
        let known = file.clone();
        let id = blocking(move || known.id()).await.inspect_err(|_| self.shelf.doubt());
        let id = id.map_err(|e| fault(LinkError::Lost(e.to_string())))?;
        let (mut faults, mut arrived) = (0, 0);
        loop {
            let attempt = async {
                let offset = self.snapshot_offset(&id).await?;
                if offset > arrived {
                    (faults, arrived) = (0, offset);
                }
                self.send_rest(&vote, &file, &id, offset, patience).await.inspect_err(|_| self.shelf.doubt())
            };
            match attempt.await {
                Ok(vote) => return Ok(SnapshotResponse::new(vote)),
                // The file may be at fault: openraft tries again with the newest.
                Err(error @ LinkError::Refused(_)) => return Err(fault(error)),
                Err(error) if faults >= SNAPSHOT_FAULTS_MAX => return Err(fault(error)),
                Err(error) => {
                    tracing::debug!(peer = %self.node, %error, arrived, "resuming a snapshot transfer");
                    faults += 1;
                    tokio::time::sleep(SNAPSHOT_PAUSE).await;
                }
            }
        }
    }

    async fn snapshot_offset(&self, id: &SnapshotId) -> Result<u64, LinkError> {
        let ask = Ask::SnapshotOffset { id: id.clone() };
        match self.links.ask(self.node, Some(&self.hint), ask, APPEND_PATIENCE).await? {
            Answer::SnapshotOffset { offset } => Ok(offset),
            _ => Err(LinkError::Lost("unexpected response from the peer".to_owned())),
        }
    }

    async fn send_rest(
        &self,
        vote: &Vote,
        file: &SnapshotFile,
        id: &SnapshotId,
        offset: u64,
        patience: Duration,
    ) -> Result<Vote, LinkError> {
        let lost = |e: io::Error| LinkError::Lost(e.to_string());
        let head = SnapshotHead { vote: VoteForm::from(vote), id: id.clone(), offset };
        let head = framed_message(&head).map_err(lost)?;
        let (stalls, node, snapshot) = (Arc::clone(&self.stalls), self.node, id.applied.map(|id| id.index));
        // The link asks for chunks only as fast as the peer takes them.
        let rest = chunks(file.clone(), offset).map_ok(move |(frame, end)| {
            stalls.sent(node, snapshot, end, Instant::now());
            frame
        });
        let frames = stream::once(async move { Ok(head) }).chain(rest);
        let exchange = async {
            let opened = self.links.open_stream(Channel::Log, self.node, Some(&self.hint), "/snapshot", frames).await?;
            let body = opened.collect().await.map_err(|e| LinkError::Lost(e.to_string()))?;
            decode::<Answer>(&body.to_bytes()).map_err(lost)
        };

        let transfer = self.transfer(Payload::Snapshot, patience);
        let answer = tokio::select! {
            biased;
            answer = exchange => answer,
            error = transfer.timed_out() => Err(error),
        };
        match answer? {
            Answer::Snapshot { vote } => Ok(vote.into()),
            Answer::Refused(refusal) => Err(refusal.into()),
            _ => Err(LinkError::Lost("unexpected response from the peer".to_owned())),
        }
    }
}

/// The frames of a file from `offset` on, each with where in the file it ends.
fn chunks(file: SnapshotFile, offset: u64) -> impl Stream<Item = io::Result<(Bytes, u64)>> + Send {
    stream::unfold(Some((file, offset)), |state| async move {
        let (file, offset) = state?;
        let read = blocking(move || {
            let chunk = Chunk::read(&file, offset)?;
            Ok((file, chunk))
        });
        match read.await {
            Ok((_, None)) => None,
            Ok((file, Some(chunk))) => {
                let end = offset + chunk.len();
                Some((Ok((framed(&chunk.encode()), end)), Some((file, end))))
            }
            Err(error) => Some((Err(error), None)),
        }
    })
}

/// Leaves out what only tells how far entries are agreed on, if a message that tells that as well comes soon.
fn together(
    input: impl Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin,
    links: Arc<Links>,
) -> impl Stream<Item = AppendEntriesRequest<Types>> + Send {
    stream::unfold((input.fuse(), links), |(mut input, links)| async move {
        let mut rpc = input.next().await?;
        while rpc.entries.is_empty() {
            let next = tokio::select! {
                biased;
                next = input.next() => next,
                () = links.hurried() => None,
                () = tokio::time::sleep(COMMIT_PAUSE) => None,
            };
            match next {
                Some(next) => rpc = next,
                None => break,
            }
        }
        Some((rpc, (input, links)))
    })
}

fn stream_result(answer: StreamAnswer) -> AppendResult<Types> {
    match answer {
        StreamAnswer::Stored(last) => Ok(last.map(LogId::from)),
        StreamAnswer::Conflict(at) => Err(AppendError::Conflict { log_id: at.into(), hint: None }),
        StreamAnswer::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
    }
}

fn append_form(rpc: AppendEntriesRequest<Types>) -> AppendForm {
    AppendForm {
        vote: VoteForm::from(&rpc.vote),
        previous: rpc.prev_log_id.as_ref().map(LogIdForm::from),
        entries: rpc.entries.into_iter().map(EntryForm::from).collect(),
        committed: rpc.leader_commit.as_ref().map(LogIdForm::from),
    }
}

fn unexpected() -> RPCError<Types> {
    NetworkError::from_string("unexpected response from the peer").into()
}

//! Writes: numbering them, and gathering those of many callers into few messages to the leader and few log entries.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use openraft::errors::{ClientWriteError, ForwardReason, RaftError};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::node::lease_clock::{self, LeaseClock};
use crate::node::lifecycle::Lifecycle;
use crate::node::{ATTEMPT_PATIENCE, RETRY_PAUSE, RaftHandle};
use crate::peer::{Answer, Ask, LinkError, Links, Payload, Proposed, Transfer};
use crate::types::command::{ENTRY_BYTES_TARGET, ENTRY_REQUESTS_TARGET, Request, Requests};

/// How far a node's newest write may be ahead of its oldest one without a reply: it bounds the replies kept.
const WINDOW: u64 = 8192;

/// Requests that wait to be put into an entry.
const QUEUE: usize = 4096;

/// The extra time that a large write gets for being stored and applied, during which no bytes move.
pub(super) fn storage_time(bytes: usize) -> Duration {
    Duration::from_secs(2 * (bytes >> 20) as u64)
}

/// Numbers the writes of this run of the node.
pub(super) struct Sequencer {
    pub(super) origin: u64,
    numbers: Mutex<Numbers>,
    settled: Notify,
}

#[derive(Default)]
struct Numbers {
    next: u64,
    open: BTreeSet<u64>,
}

impl Numbers {
    fn settled_below(&self) -> u64 {
        self.open.first().copied().unwrap_or(self.next)
    }
}

impl Sequencer {
    /// For a run that is named by a random number.
    pub(super) fn new(origin: u64) -> Self {
        Self { origin, numbers: Mutex::default(), settled: Notify::new() }
    }

    /// The next number; waits while too old ones are open.
    pub(super) async fn open(&self) -> Ticket<'_> {
        loop {
            let settled = self.settled.notified();
            if let Some(ticket) = self.try_open() {
                return ticket;
            }
            settled.await;
        }
    }

    /// The next number, unless too old ones are open.
    pub(super) fn try_open(&self) -> Option<Ticket<'_>> {
        let mut numbers = self.lock();
        let sequence = numbers.next;
        if sequence - numbers.settled_below() >= WINDOW {
            return None;
        }
        numbers.next += 1;
        numbers.open.insert(sequence);
        Some(Ticket { sequencer: self, sequence })
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Numbers> {
        self.numbers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A number in use; dropping it says that the write will not be repeated.
pub(super) struct Ticket<'a> {
    sequencer: &'a Sequencer,
    pub(super) sequence: u64,
}

impl Ticket<'_> {
    /// Below this, everything of this run is settled.
    pub(super) fn settled_below(&self) -> u64 {
        self.sequencer.lock().settled_below()
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.sequencer.lock().open.remove(&self.sequence);
        self.sequencer.settled.notify_waiters();
    }
}

/// Where gathered requests go.
pub(super) trait Sink: Send + Sync + 'static {
    /// How many gatherings may be on their way at once. While all are, more requests gather for the next one, so a
    /// small number makes large gatherings under load, and no request waits when there is none.
    const IN_FLIGHT: usize;

    /// Has the requests written, in order; says of each what became of it.
    fn write(&self, requests: Vec<Request>) -> impl Future<Output = Vec<Proposed>> + Send;
}

/// The log, if this node leads: a gathering becomes one entry.
pub(super) struct LogSink {
    pub(super) raft: RaftHandle,
    /// Hears of every lease that is made or ended, whether or not somebody still waits for the reply.
    pub(super) leases: Arc<LeaseClock>,
}

impl Sink for LogSink {
    const IN_FLIGHT: usize = 2;

    async fn write(&self, requests: Vec<Request>) -> Vec<Proposed> {
        let count = requests.len();
        let ending: Vec<_> = requests.iter().map(|request| lease_clock::ended_by(&request.command)).collect();
        let requests = Requests(requests.into());
        let outcome = loop {
            match self.raft.client_write(requests.clone()).await {
                // On slow links the leader lease can expire just before the next heartbeat response renews it.
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(refusal)))
                    if refusal.reason == ForwardReason::LeaseExpired && self.raft.has_recent_quorum() =>
                {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                outcome => break outcome,
            }
        };
        match outcome {
            Ok(written) => {
                let now = Instant::now();
                let heard = |(ending, reply)| {
                    self.leases.record_reply(ending, &reply, now);
                    Proposed::Done(reply)
                };
                ending.into_iter().zip(written.data).map(heard).collect()
            }
            // Refused before it came into the log.
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => vec![Proposed::NotLeader; count],
            Err(error) => {
                tracing::debug!(%error, "the outcome of a write is unknown");
                vec![Proposed::Unknown; count]
            }
        }
    }
}

/// Another node that leads: a gathering becomes one question.
pub(super) struct LeaderSink {
    pub(super) raft: RaftHandle,
    pub(super) links: Arc<Links>,
}

impl Sink for LeaderSink {
    const IN_FLIGHT: usize = 2;

    async fn write(&self, requests: Vec<Request>) -> Vec<Proposed> {
        let count = requests.len();
        let Some((leader, address)) = self.raft.leader().filter(|(leader, _)| *leader != self.raft.id()) else {
            return vec![Proposed::NotLeader; count];
        };

        let bytes = requests.iter().map(|request| request.command.weight()).sum();
        let transfer = Transfer {
            links: &self.links,
            node: leader,
            hint: address.as_deref(),
            payload: Payload::Proposal,
            idle_timeout: ATTEMPT_PATIENCE + storage_time(bytes),
        };
        let answer = tokio::select! {
            biased;
            answer = transfer.ask(Ask::Propose(requests)) => answer,
            // The former leader may never respond, and a retry is safe.
            () = self.raft.leader_changed(Some(leader)) => return vec![Proposed::Unknown; count],
        };
        match answer {
            Ok(Answer::Propose(proposed)) if proposed.len() == count => proposed,
            Err(LinkError::Unreachable { .. } | LinkError::Refused(_)) => vec![Proposed::NotLeader; count],
            Ok(_) | Err(LinkError::Lost(_) | LinkError::Timeout(_)) => vec![Proposed::Unknown; count],
        }
    }
}

/// Requests to be written, and who is told what became of them.
enum Waiting {
    /// Of a caller on this node.
    One(Request, oneshot::Sender<Proposed>),
    /// What another node has gathered.
    Many(Vec<Request>, oneshot::Sender<Vec<Proposed>>),
}

impl Waiting {
    fn requests(&self) -> &[Request] {
        match self {
            Self::One(request, _) => std::slice::from_ref(request),
            Self::Many(requests, _) => requests,
        }
    }
}

/// Who is told the next outcomes: one, or so many.
enum Asker {
    One(oneshot::Sender<Proposed>),
    Many(usize, oneshot::Sender<Vec<Proposed>>),
}

/// The receiving end, which the tasks of a [`Batcher`] take turns at.
type Queue = tokio::sync::Mutex<mpsc::Receiver<Waiting>>;

/// Gathers the requests of many callers.
#[derive(Clone)]
pub(super) struct Batcher {
    queue: mpsc::Sender<Waiting>,
}

impl Batcher {
    /// Starts its tasks, which end when the last handle is dropped, or with `stop`: whoever waits then is told that the
    /// outcome is not known.
    pub(super) fn start<S: Sink>(sink: S, lifecycle: &Arc<Lifecycle>) -> Self {
        let (queue, requests) = mpsc::channel(QUEUE);
        let (sink, requests) = (Arc::new(sink), Arc::new(Queue::new(requests)));
        for _ in 0..S::IN_FLIGHT {
            let writing = write_gatherings(Arc::clone(&sink), Arc::clone(&requests), lifecycle.stop.clone());
            lifecycle.spawn_essential("write", writing);
        }
        Self { queue }
    }

    /// Has the request written.
    pub(super) async fn propose(&self, request: Request) -> Proposed {
        let (sender, receiver) = oneshot::channel();
        if self.queue.send(Waiting::One(request, sender)).await.is_err() {
            return Proposed::NotLeader;
        }
        receiver.await.unwrap_or(Proposed::Unknown)
    }

    /// Has requests written that came together, in order; says of each what became of it.
    pub(super) async fn propose_all(&self, requests: Vec<Request>) -> Vec<Proposed> {
        let count = requests.len();
        let (sender, receiver) = oneshot::channel();
        if self.queue.send(Waiting::Many(requests, sender)).await.is_err() {
            return vec![Proposed::NotLeader; count];
        }
        receiver.await.unwrap_or_else(|_| vec![Proposed::Unknown; count])
    }
}

/// Writes one gathering after the other. At `stop`, the one on its way is finished.
async fn write_gatherings<S: Sink>(sink: Arc<S>, requests: Arc<Queue>, stop: CancellationToken) {
    let mut stopped = pin!(stop.cancelled());
    loop {
        let gathered = tokio::select! {
            biased;
            () = &mut stopped => None,
            gathered = gather(&requests) => gathered,
        };
        let Some(batch) = gathered else { return };
        batch.write(&*sink).await;
    }
}

/// Waits for a request, and adds those that are queued behind it.
async fn gather(requests: &Queue) -> Option<Gathering> {
    let mut requests = requests.lock().await;
    let mut batch = Gathering::default();
    batch.add(requests.recv().await?);
    while batch.has_room() {
        let Ok(next) = requests.try_recv() else { break };
        batch.add(next);
    }
    Some(batch)
}

/// Requests that are written together.
#[derive(Default)]
struct Gathering {
    requests: Vec<Request>,
    bytes: usize,
    askers: Vec<Asker>,
}

impl Gathering {
    fn add(&mut self, waiting: Waiting) {
        self.bytes += waiting.requests().iter().map(|request| request.command.weight()).sum::<usize>();
        match waiting {
            Waiting::One(request, asker) => {
                self.requests.push(request);
                self.askers.push(Asker::One(asker));
            }
            Waiting::Many(requests, asker) => {
                self.askers.push(Asker::Many(requests.len(), asker));
                self.requests.extend(requests);
            }
        }
    }

    fn has_room(&self) -> bool {
        self.requests.len() < ENTRY_REQUESTS_TARGET && self.bytes < ENTRY_BYTES_TARGET
    }

    async fn write(self, sink: &impl Sink) {
        let count = self.requests.len();
        let outcomes = sink.write(self.requests).await;
        debug_assert_eq!(outcomes.len(), count, "each request has its reply");
        let mut outcomes = outcomes.into_iter();
        for asker in self.askers {
            // Who no longer waits will not ask again.
            match asker {
                Asker::One(asker) => drop(asker.send(outcomes.next().unwrap_or(Proposed::Unknown))),
                Asker::Many(count, asker) => drop(asker.send(outcomes.by_ref().take(count).collect())),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn numbers_settle_in_order_and_the_window_is_bounded() {
        let sequencer = Sequencer::new(1);
        let first = sequencer.open().await;
        let second = sequencer.open().await;
        drop(second);
        assert_eq!(first.settled_below(), 0);
        for _ in 2..WINDOW {
            drop(sequencer.open().await);
        }
        assert!(sequencer.try_open().is_none());
        drop(first);
        assert_eq!(sequencer.open().await.settled_below(), WINDOW);
    }
}

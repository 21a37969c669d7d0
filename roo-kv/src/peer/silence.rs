//! The timeout of messages that may be large: they fail when they stop advancing, however long they take.
//!
//! Only the receiver knows whether bytes arrive, because sockets and relays buffer megabytes. So while a response is late,
//! the sender polls the receiver's byte count over the control connection.
//!
//! If no further bytes arrive for 5 s, the leader sends the log entries again.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::dial::Channel;
use super::message::{Answer, Ask};
use super::pool::{LinkError, Links};
use crate::types::id::NodeId;

/// How long a peer may be silent. It covers several TCP retransmissions, or a slow fsync.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What a message carries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Payload {
    Entries,
    /// Writes for the leader, which responds after it has replicated them.
    Proposal,
    Snapshot,
}

/// A message on [`Channel::Log`] that has no response yet.
pub(crate) struct Transfer<'a> {
    pub(crate) links: &'a Links,
    pub(crate) node: NodeId,
    pub(crate) hint: Option<&'a str>,
    pub(crate) payload: Payload,
    /// How long it may go without progress.
    pub(crate) idle_timeout: Duration,
}

impl Transfer<'_> {
    /// Sends a request and waits for its response.
    pub(crate) async fn ask(&self, ask: Ask) -> Result<Answer, LinkError> {
        tokio::select! {
            biased;
            answer = self.links.ask_on(Channel::Log, self.node, self.hint, ask) => answer,
            error = self.timed_out() => Err(error),
        }
    }

    /// Returns once the transfer has stopped advancing. The next message then gets a new connection.
    pub(super) async fn timed_out(&self) -> LinkError {
        let started = Instant::now();
        sleep(POLL_INTERVAL).await;

        // Boxed, because few messages get this far.
        Box::pin(self.poll_while_advancing(started)).await;
        self.links.disconnect(self.node, Channel::Log);
        LinkError::Timeout(started.elapsed())
    }

    async fn poll_while_advancing(&self, started: Instant) {
        let mut advanced = started;
        let mut responded = started;
        let mut position = None;
        let mut is_advancing = false;

        loop {
            let deadline = (advanced + self.idle_timeout).min(responded + SILENCE_MAX);
            let Some(time_left) = deadline.checked_duration_since(Instant::now()) else { return };

            if let Some(new) = self.poll(is_advancing, time_left).await {
                responded = Instant::now();
                is_advancing = position.replace(new).is_some_and(|old| old != new);
                if is_advancing {
                    advanced = responded;
                    self.record_advance();
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A number that changes when the transfer advances. `None` if the peer does not report it in time.
    async fn poll(&self, is_advancing: bool, timeout: Duration) -> Option<u64> {
        let answer = self.links.ask(self.node, self.hint, Ask::Progress { is_advancing }, timeout).await;
        let Ok(Answer::Progress(remote)) = answer else { return None };

        let mut position = remote.received_bytes;
        if self.payload == Payload::Proposal {
            let response_bytes = self.links.transfers.progress(self.node).received_bytes;
            position = position.wrapping_add(remote.write_steps).wrapping_add(response_bytes);
        }
        Some(position)
    }

    fn record_advance(&self) {
        self.links.transfers.record_advance();
        if self.payload != Payload::Snapshot {
            self.links.transfers.record_write_advance();
        }
    }
}

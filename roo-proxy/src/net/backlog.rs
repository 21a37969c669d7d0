//! The unsent bytes of a client's connection, from its first blocked write on.

use std::os::fd::AsFd;
use std::task::{Context, Poll};

use socket2::SockRef;
use tokio::time::Instant;

use super::budget::{Memory, Stall};
use super::queue_watch::QueueWatch;
use super::send_rate::{self, HTTP1_QUEUE_TIME, HTTP2_QUEUE_TIME, SendRate};
use super::socket_buffers::SEGMENT_BYTES;

const INITIAL_UNSENT_BYTES: u32 = 32 * 1024;

/// The `TCP_NOTSENT_LOWAT` of a client whose rate is not known yet.
pub(crate) fn initial_unsent_bytes() -> u32 {
    Memory::current().unsent_bytes_max().min(INITIAL_UNSENT_BYTES)
}

pub(super) struct Backlog {
    pub(super) stall: Stall,
    /// Zero until the backlog has set `TCP_NOTSENT_LOWAT`.
    unsent_max: u32,
    rate: SendRate,
    /// The bytes that had been written when a write was last blocked.
    blocked_at: Option<u64>,
    /// Set once the queue has grown.
    watch: Option<QueueWatch>,
}

impl Backlog {
    /// `sent` counts all bytes that were written to the connection, here and below.
    pub(super) fn new(sent: u64) -> Backlog {
        Backlog {
            stall: Stall::default(),
            unsent_max: 0,
            rate: SendRate::new(HTTP1_QUEUE_TIME, Instant::now(), sent),
            blocked_at: None,
            watch: None,
        }
    }

    /// What the client has taken from the kernel's queue while writes were blocked.
    pub(super) fn drained_bytes(&self) -> u64 {
        self.watch.as_ref().map_or(0, QueueWatch::drained_bytes)
    }

    /// For an HTTP/2 connection whose queue has drained: adapts the queue, and returns the size of the next write.
    pub(super) fn next_http2_write(&mut self, socket: &impl AsFd, sent: u64) -> usize {
        self.rate.queue_time = HTTP2_QUEUE_TIME;
        send_rate::write_bytes(self.follow_rate(socket, sent))
    }

    /// Charges a blocked write, of which TLS holds `encrypted_bytes`. Ready if the connection is evicted.
    pub(super) fn poll_evicted(
        &mut self,
        context: &Context<'_>,
        socket: &impl AsFd,
        sent: u64,
        encrypted_bytes: usize,
    ) -> Poll<()> {
        let unsent = self.unsent_max.max(initial_unsent_bytes()) as usize;

        // A lower mark in the middle of a wait would free nothing, but would prolong the wait and lower the charge.
        if self.rate.queue_time == HTTP1_QUEUE_TIME && self.blocked_at.replace(sent) != Some(sent) {
            self.follow_rate(socket, sent);
        }
        if self.watch.is_some() || self.unsent_max > INITIAL_UNSENT_BYTES {
            self.watch.get_or_insert_with(|| QueueWatch::new(sent)).poll(context, socket, sent);
        }

        self.stall.poll_evicted(context, sent + self.drained_bytes(), unsent + SEGMENT_BYTES + encrypted_bytes)
    }

    /// Sets `TCP_NOTSENT_LOWAT` by the client's rate and the state of the memory, and returns it.
    fn follow_rate(&mut self, socket: &impl AsFd, sent: u64) -> usize {
        let allowed = Memory::current().unsent_bytes_max() as usize;
        let bytes = self.rate.unsent_bytes(Instant::now(), sent).min(allowed);
        if std::mem::replace(&mut self.unsent_max, bytes as u32) != bytes as u32 {
            // If the option is refused, the socket keeps the kernel's default.
            let _ = SockRef::from(socket).set_tcp_notsent_lowat(bytes as u32);
        }
        bytes
    }
}

//! Notices that a client still reads while its socket accepts no write.
//!
//! A client that starts fast gets a long send queue. If it then slows down, as a video player does, the socket becomes
//! writable only after a long time: 17 s for half of 1 MiB at 30 KB/s. By its writes alone, that transfer would count as stopped.

use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::budget;
use super::send_queue::SendQueue;
use super::send_rate::WRITE_BYTES_MIN;

/// The checks within the time after which a transfer counts as stopped. The second check after a write can show progress.
const CHECKS: u32 = 5;

pub(super) struct QueueWatch {
    timer: Pin<Box<Sleep>>,
    /// The bytes that had been written at the last check.
    sent: u64,
    /// The length of the queue at the last check.
    queued: Option<u32>,
    /// What the client has taken from the queue while nothing was written.
    drained: u64,
}

impl QueueWatch {
    pub(super) fn new(sent: u64) -> QueueWatch {
        QueueWatch { timer: Box::pin(sleep(interval())), sent, queued: None, drained: 0 }
    }

    /// Grows in steps of one write, so that a client cannot escape its timeouts by taking a few bytes at a time.
    pub(super) fn drained_bytes(&self) -> u64 {
        self.drained - self.drained % WRITE_BYTES_MIN as u64
    }

    /// Call it whenever a write is blocked, after `sent` bytes in all. The task is woken for the next check.
    pub(super) fn poll(&mut self, context: &Context<'_>, socket: &impl AsFd, sent: u64) {
        while self.timer.as_mut().poll(&mut Context::from_waker(context.waker())).is_ready() {
            self.timer.as_mut().reset(Instant::now() + interval());

            let queued = SendQueue::of(socket).ok().map(|queue| queue.bytes);
            // A write counts by itself. Counting it here would keep a paused stream open beside a busy stream.
            if sent == self.sent
                && let (Some(before), Some(now)) = (self.queued, queued)
            {
                self.drained += u64::from(before.saturating_sub(now));
            }
            self.sent = sent;
            self.queued = queued;
        }
    }
}

fn interval() -> Duration {
    (budget::stopped_after() / CHECKS).max(Duration::from_millis(10))
}

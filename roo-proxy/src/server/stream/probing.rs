//! Ends a TCP connection whose upstream's machine is gone.
//!
//! The kernel's timeout cannot stay on, because it also ends a connection whose upstream only reads slowly. It is on while
//! the client pauses and all of its bytes have left, or while the instance is down and its machine acknowledges nothing.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use super::record::Record;
use crate::forward::pick::Picked;
use crate::forward::stream::is_in_rotation;
use crate::net::send_queue::SendQueue;
use crate::upstream::keepalive;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A connection cannot be retried as a request can, so it waits for this many connect timeouts.
const CONNECT_TIMEOUTS: u32 = 3;

/// Whether the kernel's timeout is on, and why.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Off,
    /// All bytes have left. Lasts until the next write.
    Quiet,
    /// Lasts until the next check.
    Unresponsive,
}

pub(super) struct Probing<'a> {
    record: &'a Record,
    picked: &'a Picked,
    timeout: Duration,
    /// Does not run in [`State::Quiet`].
    check: Pin<Box<Sleep>>,
    /// Keepalive begins with the first check, so short connections save its four system calls.
    has_keepalive: bool,
    state: State,
    /// Since the last check.
    has_written: bool,
    has_read: bool,
}

impl<'a> Probing<'a> {
    pub(super) fn new(record: &'a Record, picked: &'a Picked, connect_timeout: Duration) -> Probing<'a> {
        Probing {
            record,
            picked,
            timeout: connect_timeout.saturating_mul(CONNECT_TIMEOUTS),
            check: Box::pin(sleep(CHECK_INTERVAL)),
            has_keepalive: false,
            state: State::Off,
            has_written: false,
            has_read: false,
        }
    }

    /// Whether the connection has reached its first check.
    pub(super) fn is_lasting(&self) -> bool {
        self.has_keepalive
    }

    /// Takes note of a turn of copying.
    pub(super) fn poll(&mut self, context: &mut Context<'_>, upstream: &TcpStream, has_written: bool, has_read: bool) {
        self.has_written |= has_written;
        self.has_read |= has_read;
        if self.state == State::Quiet && has_written {
            self.enter(State::Off, upstream);
        }

        while self.state != State::Quiet && self.check.as_mut().poll(context).is_ready() {
            self.has_keepalive = self.has_keepalive || keepalive::enable(upstream).is_ok();
            self.enter(self.next_state(upstream), upstream);
            self.has_written = false;
            self.has_read = false;
        }
    }

    fn next_state(&self, upstream: &TcpStream) -> State {
        if !self.has_written && keepalive::has_sent_all(upstream).unwrap_or(false) {
            State::Quiet
        } else if !self.has_read && self.is_instance_down() && !acknowledges(upstream) {
            State::Unresponsive
        } else {
            State::Off
        }
    }

    /// If a socket option fails, the idle timeout still applies.
    fn enter(&mut self, state: State, upstream: &TcpStream) {
        if std::mem::replace(&mut self.state, state) != state {
            let _ = match state {
                State::Off => keepalive::stop_probing(upstream),
                State::Quiet | State::Unresponsive => keepalive::start_probing(upstream, self.timeout),
            };
        }
        if state != State::Quiet {
            self.check.as_mut().reset(Instant::now() + CHECK_INTERVAL);
        }
    }

    fn is_instance_down(&self) -> bool {
        self.picked.instance().is_out() || !is_in_rotation(&self.record.worker, &self.record.entry, self.picked)
    }
}

/// Whether the upstream's machine is known to respond. One probe may be in flight.
fn acknowledges(upstream: &TcpStream) -> bool {
    SendQueue::of(upstream).is_ok_and(|queue| queue.unanswered <= 1)
}

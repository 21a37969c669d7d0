//! Ends a TCP connection whose upstream's machine is gone.
//!
//! The kernel's timeout cannot stay on, because it also ends a connection whose upstream only reads slowly. It is on while
//! the client pauses and all of its bytes have left, or while the instance is known to be down.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use super::record::Record;
use crate::forward::pick::Picked;
use crate::forward::stream::is_in_rotation;
use crate::upstream::keepalive;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A connection cannot be retried as a request can, so it waits for this many connect timeouts.
const CONNECT_TIMEOUTS: u32 = 3;

pub(super) struct Probing<'a> {
    record: &'a Record,
    picked: &'a Picked,
    timeout: Duration,
    /// Runs only while probing is off.
    check: Pin<Box<Sleep>>,
    /// Keepalive begins with the first check, so short connections save its four system calls.
    has_keepalive: bool,
    is_on: bool,
    /// The instance was down when probing began, so a write does not end it.
    is_down: bool,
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
            is_on: false,
            is_down: false,
            has_written: false,
            has_read: false,
        }
    }

    /// Takes note of a turn of copying. If a socket option fails, the idle timeout still applies.
    pub(super) fn poll(&mut self, context: &mut Context<'_>, upstream: &TcpStream, has_written: bool, has_read: bool) {
        self.has_written |= has_written;
        self.has_read |= has_read;
        if self.is_on && (if self.is_down { has_read } else { has_written }) {
            let _ = keepalive::stop_probing(upstream);
            self.is_on = false;
            self.check.as_mut().reset(Instant::now() + CHECK_INTERVAL);
        }
        while !self.is_on && self.check.as_mut().poll(context).is_ready() {
            self.has_keepalive = self.has_keepalive || keepalive::enable(upstream).is_ok();
            let is_quiet = !std::mem::take(&mut self.has_written) && keepalive::has_sent_all(upstream).unwrap_or(false);
            self.is_down = !std::mem::take(&mut self.has_read) && !is_quiet && self.is_instance_down();
            self.is_on = is_quiet || self.is_down;
            if self.is_on {
                let _ = keepalive::start_probing(upstream, self.timeout);
            } else {
                self.check.as_mut().reset(Instant::now() + CHECK_INTERVAL);
            }
        }
    }

    fn is_instance_down(&self) -> bool {
        self.picked.instance().is_out() || !is_in_rotation(&self.record.worker, &self.record.entry, self.picked)
    }
}

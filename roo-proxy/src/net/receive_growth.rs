//! Lets the receive buffer of a response grow only with what its client takes.
//!
//! Roo reads the start of a response at full speed, and the kernel would grow the buffer for that rate. A phone at 20 KB/s
//! then leaves megabytes in it for minutes. So when a large response first waits for its client, Roo locks the buffer at its
//! size and enlarges it by the client's rate. Once the client has proven fast, the kernel takes over again.
//!
//! The buffer never shrinks here: it would drop packets that are on their way.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::Instant;

use super::autotuning;

/// The client's rate is what it has taken since the start of such an interval.
const INTERVAL: Duration = Duration::from_secs(1);

/// From this size on, the kernel sizes the buffer.
const AUTOMATIC_BYTES: usize = 1 << 20;

/// Who sizes the buffer during one response.
#[derive(Default)]
pub(super) enum Growth {
    /// The kernel, since the response has not waited for its client yet.
    #[default]
    Unchecked,
    Locked(Locked),
    /// The kernel, for the rest of the response.
    Automatic,
}

pub(super) struct Locked {
    buffer_bytes: usize,
    /// The start of the current interval, and the bytes that were read before it.
    since: Instant,
    read_before: u64,
}

/// What the response waits for.
#[derive(Clone, Copy)]
pub(super) enum Wait {
    Client,
    Upstream,
}

impl Growth {
    pub(super) fn is_locked(&self) -> bool {
        matches!(self, Growth::Locked(_))
    }

    /// Locks a buffer of `buffer_bytes`, after `read` bytes in all. Before Linux 5.15 it stays automatic.
    pub(super) fn lock(socket: &TcpStream, buffer_bytes: usize, read: u64) -> Growth {
        match autotuning::lock(socket) {
            Ok(()) => Growth::Locked(Locked { buffer_bytes, since: Instant::now(), read_before: read }),
            Err(_) => Growth::Automatic,
        }
    }

    /// Enlarges a locked buffer if the client's rate asks for it, and returns whether it has.
    pub(super) fn follow(&mut self, socket: &TcpStream, read: u64, wait: Wait) -> bool {
        let Growth::Locked(locked) = self else { return false };
        let wanted = locked.wanted_bytes(read, wait);
        if wanted <= locked.buffer_bytes.min(AUTOMATIC_BYTES) {
            return false;
        }

        // Each step at least doubles the buffer, so a response takes few steps.
        locked.buffer_bytes = wanted.max(2 * locked.buffer_bytes).min(2 * AUTOMATIC_BYTES);
        let is_locked = enlarge(socket, locked.buffer_bytes).unwrap_or(false);
        if !is_locked {
            *self = Growth::Automatic;
        }
        true
    }

    /// Ends the response.
    pub(super) fn end(&mut self, socket: &TcpStream) {
        if std::mem::take(self).is_locked() {
            // It fails only on a socket that is broken anyway.
            let _ = autotuning::unlock(socket);
        }
    }
}

impl Locked {
    fn wanted_bytes(&mut self, read: u64, wait: Wait) -> usize {
        let now = Instant::now();
        let intervals = (now - self.since).div_duration_f64(INTERVAL);
        let taken = (read.saturating_sub(self.read_before) as f64 / intervals.max(1.0)) as usize;
        if intervals >= 1.0 {
            self.since = now;
            self.read_before = read;
        }

        match wait {
            // A larger buffer only saves CPU time.
            Wait::Client => taken / 2,
            // The window may be what limits a distant upstream. In slow start, the next round trip brings as much as all
            // earlier ones, and the window is half of the buffer.
            Wait::Upstream => 3 * taken,
        }
    }
}

/// Returns whether the buffer is locked again.
fn enlarge(socket: &TcpStream, bytes: usize) -> io::Result<bool> {
    autotuning::unlock(socket)?;
    autotuning::enlarge(socket, bytes)?;
    if bytes >= AUTOMATIC_BYTES {
        return Ok(false);
    }
    autotuning::lock(socket)?;
    Ok(true)
}

//! Sizes the kernel's buffers on both sides of a transfer that waits for its receiver.
//!
//! An automatic receive buffer queues megabytes behind a slow receiver. A fixed buffer costs more CPU time to read, and limits a
//! distant sender. So a buffer is fixed only while memory is short, at a size that follows the rate of the transfer. The buffer
//! becomes automatic again when the transfer ends, or when memory is roomy and the transfer waits for its sender.
//!
//! While memory is roomy, only the [growth](super::receive_growth) of a response's buffer is limited.
//!
//! While the budget is full, an upstream's buffer is fixed before its response arrives, and stays fixed in the pool.
//!
//! No buffer is fixed before `connect`: the handshake would then choose a window scale that allows only 64 KiB for good.

use std::time::Duration;

use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::autotuning;
use super::budget::Memory;
use super::receive_growth::{Growth, Wait};
use super::stream::UNSENT_BYTES_MAX;

/// The smallest receive buffer. All sizes here include the kernel's overhead, and are twice the value of `SO_RCVBUF`.
const RECEIVE_BYTES_MIN: usize = 32 * 1024;

/// Holds the window of 64 KiB that the handshake has announced. A smaller buffer would drop packets, and the sender would
/// repeat them only after 200 ms.
const START_BYTES: usize = 80 * 1024;

/// The largest fixed receive buffer while memory is short.
const SHORT_RECEIVE_BYTES_MAX: usize = 256 * 1024;

/// If a fixed buffer has limited its transfer, it becomes automatic with so many times its size. The kernel grows a buffer only
/// when the rate exceeds the socket's best rate so far, which the same size or a smaller one would prevent.
const RESUME_FACTOR: usize = 4;

/// A sender waits for a timer if the window is smaller than a few segments. On loopback, a segment has 64 KiB.
const SEGMENTS_MIN: usize = 4;

const INTERVAL: Duration = Duration::from_secs(1);

/// The kernel grows an automatic buffer only while it is read, so its size is asked for again after this many bytes, or
/// after a quarter of the buffer. To grow the buffer, a transfer must read about that much within a round trip.
const MEASURE_INTERVAL_BYTES: u64 = 16 * 1024;

/// What a blocked socket holds beyond `TCP_NOTSENT_LOWAT`: the rest of its last segment, and what is not acknowledged.
pub(crate) const SEGMENT_BYTES: usize = 16 * 1024;

/// The receive buffer of the socket that a transfer reads from.
#[derive(Default)]
pub(crate) struct ReceiveBuffer {
    /// `None` while the kernel chooses the size.
    fixed_bytes: Option<usize>,
    /// The size with which a fixed buffer becomes automatic again: at least what the kernel had chosen before.
    automatic_bytes: usize,
    /// Whether the kernel has refused to make the buffer automatic again.
    is_locked: bool,
    growth: Growth,
    interval: Option<Interval>,
    held_bytes: usize,
    measure_at: u64,
}

/// The time over which the rate is measured.
#[derive(Clone, Copy)]
struct Interval {
    since: Instant,
    read_before: u64,
    was_blocked: bool,
}

impl ReceiveBuffer {
    #[inline]
    pub(crate) fn is_automatic(&self) -> bool {
        self.fixed_bytes.is_none() && !self.is_locked && matches!(self.growth, Growth::Unchecked)
    }

    fn is_fixed(&self) -> bool {
        self.fixed_bytes.is_some()
    }

    /// A transfer begins to wait for its receiver. What an earlier transfer on this socket has measured no longer counts.
    pub(crate) fn restart(&mut self) {
        self.interval = None;
    }

    /// Makes the buffer small before the first byte of a transfer arrives.
    pub(crate) fn start_small(&mut self, socket: &TcpStream) {
        self.restart();
        self.measure_at = 0;
        if !self.is_fixed() {
            self.automatic_bytes = size_of_buffer(socket);
            self.resize(socket, START_BYTES.max(segments_bytes(socket)).min(self.automatic_bytes));
        }
    }

    /// A large response waits for its client, after `read` bytes in all. From now on, its buffer grows by the client's rate.
    pub(crate) fn limit_growth(&mut self, socket: &TcpStream, read: u64) {
        if self.is_automatic() && Memory::current() == Memory::Roomy {
            self.held_bytes = size_of_buffer(socket);
            self.growth = Growth::lock(socket, self.held_bytes, read);
            self.measure_at = read + self.measure_interval_bytes();
        }
    }

    /// The transfer waits for its receiver, after `read` bytes in all. Returns what the buffer holds once it is full.
    pub(crate) fn blocked(&mut self, socket: &TcpStream, read: u64) -> usize {
        if Memory::current() == Memory::Short {
            match self.end_interval(read, true) {
                _ if !self.is_fixed() => self.fix(socket),
                Some((rate, _)) => self.shrink(socket, (rate / 4).min(SHORT_RECEIVE_BYTES_MAX)),
                None => {}
            }
        } else {
            self.follow_client(socket, read, Wait::Client);
        }

        if read >= self.measure_at {
            // A buffer that has shrunk keeps what it held.
            let queued = if self.is_fixed() { rustix::io::ioctl_fionread(socket).unwrap_or_default() } else { 0 };
            self.held_bytes = size_of_buffer(socket).max(queued as usize);
            self.measure_at = read + self.measure_interval_bytes();
        }
        self.held_bytes
    }

    /// The transfer waits for its sender, after `read` bytes in all. A fixed buffer may be the cause.
    #[inline]
    pub(crate) fn drained(&mut self, socket: &TcpStream, read: u64) {
        let Some(fixed_bytes) = self.fixed_bytes else {
            self.interval = None;
            if self.growth.is_locked() && Memory::current() == Memory::Roomy {
                self.follow_client(socket, read, Wait::Upstream);
            }
            return;
        };

        if Memory::current() == Memory::Roomy {
            self.release(socket);
        } else if let Some((rate, false)) = self.end_interval(read, false) {
            // The window is half of the buffer, so this lets the rate grow for round trips of up to half a second.
            let bytes = rate.next_power_of_two().min(SHORT_RECEIVE_BYTES_MAX);
            if bytes > fixed_bytes {
                self.automatic_bytes = self.automatic_bytes.max(RESUME_FACTOR * bytes);
                self.resize(socket, bytes);
            }
        }
    }

    /// Makes the buffer automatic again. Call it at the end of a transfer whose socket may carry another transfer.
    #[cold]
    pub(crate) fn release(&mut self, socket: &TcpStream) {
        self.growth.end(socket);
        self.measure_at = 0;
        if self.is_fixed() {
            let is_locked = autotuning::resume(socket, self.automatic_bytes).is_err();
            *self = ReceiveBuffer { is_locked, ..ReceiveBuffer::default() };
        }
    }

    fn follow_client(&mut self, socket: &TcpStream, read: u64, wait: Wait) {
        if self.growth.follow(socket, read, wait) {
            self.measure_at = 0;
        }
    }

    fn measure_interval_bytes(&self) -> u64 {
        match self.growth {
            // Only `follow_client` and `resize` change a locked buffer.
            Growth::Locked(_) => u64::from(u32::MAX),
            _ if self.is_fixed() => MEASURE_INTERVAL_BYTES,
            _ => MEASURE_INTERVAL_BYTES.max(self.held_bytes as u64 / 4),
        }
    }

    /// If an interval is over: its rate in bytes per second, and whether the receiver blocked in it.
    fn end_interval(&mut self, read: u64, is_blocked: bool) -> Option<(usize, bool)> {
        let next = Interval { since: Instant::now(), read_before: read, was_blocked: is_blocked };
        let interval = self.interval.get_or_insert(next);
        interval.was_blocked |= is_blocked;

        let elapsed = next.since - interval.since;
        if elapsed < INTERVAL {
            return None;
        }
        let ended = std::mem::replace(interval, next);
        let rate = read.saturating_sub(ended.read_before) as f64 / elapsed.as_secs_f64();
        Some((rate as usize, ended.was_blocked))
    }

    fn fix(&mut self, socket: &TcpStream) {
        self.automatic_bytes = size_of_buffer(socket);
        self.shrink(socket, RECEIVE_BYTES_MIN);
    }

    fn shrink(&mut self, socket: &TcpStream, bytes: usize) {
        let bytes = bytes.max(RECEIVE_BYTES_MIN).next_power_of_two();
        let before = self.fixed_bytes.unwrap_or(self.automatic_bytes);
        if self.is_fixed() && bytes >= before {
            return;
        }

        self.resize(socket, bytes.max(segments_bytes(socket)).min(before));
    }

    fn resize(&mut self, socket: &TcpStream, bytes: usize) {
        if self.fixed_bytes != Some(bytes) && SockRef::from(socket).set_recv_buffer_size(bytes / 2).is_ok() {
            self.fixed_bytes = Some(bytes);
            self.growth = Growth::Unchecked;
            self.measure_at = 0;
        }
    }
}

/// The size of [`SEGMENTS_MIN`] segments.
fn segments_bytes(socket: &TcpStream) -> usize {
    SEGMENTS_MIN * SockRef::from(socket).tcp_mss().unwrap_or_default() as usize
}

/// The most that the receive buffer holds.
pub(crate) fn size_of_buffer(socket: &TcpStream) -> usize {
    SockRef::from(socket).recv_buffer_size().unwrap_or_default()
}

/// The `TCP_NOTSENT_LOWAT` of an upstream connection, or of the client of a TCP route.
pub(crate) fn unsent_bytes_max() -> u32 {
    Memory::current().unsent_bytes_max().min(UNSENT_BYTES_MAX)
}

/// The send buffer of such a socket.
#[derive(Default)]
pub(crate) struct SendBuffer {
    unsent_max: u32,
}

impl SendBuffer {
    /// The transfer waits for this socket's peer. Returns about what the buffer holds.
    pub(crate) fn blocked(&mut self, socket: &TcpStream) -> usize {
        let unsent_max = unsent_bytes_max();
        if std::mem::replace(&mut self.unsent_max, unsent_max) != unsent_max {
            // If the option is refused, the socket keeps the kernel's default.
            let _ = SockRef::from(socket).set_tcp_notsent_lowat(unsent_max);
        }
        unsent_max as usize + SEGMENT_BYTES
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use tokio::net::TcpSocket;
    use tokio::time::advance;

    use super::*;
    use crate::net::budget::{Budget, Charge};

    /// A socket with the segments of Ethernet, and its listener.
    async fn socket() -> (TcpStream, std::net::TcpListener) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpSocket::new_v4().unwrap();
        SockRef::from(&socket).set_tcp_mss(1_460).unwrap();
        (socket.connect(listener.local_addr().unwrap()).await.unwrap(), listener)
    }

    /// Memory is short until the charge is dropped.
    fn make_memory_short() -> Charge {
        let budget = Arc::new(Budget::new(usize::MAX, 1));
        budget.set_limit(4 << 20);
        budget.install();
        Charge::new(3 << 20)
    }

    #[tokio::test]
    async fn with_roomy_memory_a_slow_receiver_keeps_an_automatic_buffer() {
        let (socket, _listener) = socket().await;
        tokio::time::pause();
        let mut buffer = ReceiveBuffer::default();

        for second in 0..10 {
            buffer.blocked(&socket, second * 10_000);
            advance(INTERVAL).await;
        }
        assert!(buffer.is_automatic());
    }

    #[tokio::test]
    async fn the_buffer_of_a_response_grows_with_what_its_client_takes() {
        let (socket, _listener) = socket().await;
        tokio::time::pause();
        let start = size_of_buffer(&socket);
        let mut buffer = ReceiveBuffer::default();
        buffer.limit_growth(&socket, 0);
        if !buffer.growth.is_locked() {
            // Before Linux 5.15, the kernel sizes the buffer.
            return;
        }

        let mut read = 0;
        for _ in 0..60 {
            advance(INTERVAL).await;
            read += 20_000;
            assert_eq!(buffer.blocked(&socket, read), start);
        }

        read += start as u64;
        buffer.drained(&socket, read);
        assert!(size_of_buffer(&socket) >= 2 * start && buffer.growth.is_locked());

        buffer.drained(&socket, read + (1 << 20));
        assert!(size_of_buffer(&socket) >= 1 << 20 && !buffer.growth.is_locked());

        buffer.release(&socket);
        assert!(buffer.is_automatic());
    }

    #[tokio::test]
    async fn a_buffer_gets_its_size_back_when_memory_is_roomy_again() {
        let (socket, _listener) = socket().await;
        let can_unlock = autotuning::resume(&socket, 2 << 20).is_ok();
        let before = size_of_buffer(&socket);
        assert!(before >= 2 << 20 || !can_unlock, "{before}");

        let others = make_memory_short();
        let mut buffer = ReceiveBuffer::default();
        assert_eq!(buffer.blocked(&socket, 0), RECEIVE_BYTES_MIN);

        drop(others);
        buffer.drained(&socket, 0);
        assert!(size_of_buffer(&socket) >= before);
        assert_eq!(buffer.is_automatic(), can_unlock);
    }

    #[tokio::test]
    async fn with_short_memory_a_buffer_is_small_until_it_limits_the_transfer() {
        let (socket, _listener) = socket().await;
        tokio::time::pause();
        let _others = make_memory_short();
        let mut buffer = ReceiveBuffer::default();

        assert_eq!(buffer.blocked(&socket, 0), RECEIVE_BYTES_MIN);
        for second in 1..=2 {
            advance(INTERVAL).await;
            buffer.drained(&socket, second * 1_000_000);
        }
        assert_eq!(size_of_buffer(&socket), SHORT_RECEIVE_BYTES_MAX);

        buffer.release(&socket);
        assert!(size_of_buffer(&socket) > SHORT_RECEIVE_BYTES_MAX, "the rate must be able to grow afterwards");
    }
}

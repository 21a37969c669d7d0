//! The memory budget for transfers that wait for a slow peer.
//!
//! Each such transfer charges its buffers, including the kernel's, through a [`Stall`]. Above the budget, a worker evicts
//! the transfers that have not moved for the longest time.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use socket2::SockRef;
use tokio::net::TcpStream;

use crate::map::Map;

/// The name of the counter of evicted transfers.
pub(crate) const EVICTIONS: &str = "roo_stalled_evictions_total";

/// A transfer is active if it has moved this much since its first stall, and last moved within [`ACTIVE_WITHIN`].
const ACTIVE_BYTES: u64 = 256 * 1024;
const ACTIVE_WITHIN: Duration = Duration::from_secs(1);

/// The kernel grows a receive buffer only while it is read, so it is measured again after this many bytes.
const MEASURE_INTERVAL_BYTES: u64 = 256 * 1024;

/// The `SO_RCVBUF` of a source whose buffer has grown, while the budget is tight. The kernel doubles it.
const TIGHT_RECEIVE_BYTES: usize = 128 * 1024;

/// For a source without a TCP socket of its own: the window of an HTTP/2 stream.
pub(crate) const STREAM_WINDOW_BYTES: usize = 128 * 1024;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Shared by all workers.
pub(crate) struct Budget {
    limit: AtomicUsize,
    used: AtomicUsize,
    workers: usize,
}

impl Budget {
    pub(crate) fn unlimited(workers: usize) -> Budget {
        Budget { limit: AtomicUsize::new(usize::MAX), used: AtomicUsize::new(0), workers: workers.max(1) }
    }

    pub(crate) fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Whether buffers should be as small as possible.
    pub(crate) fn is_tight(&self) -> bool {
        self.used() > self.limit() / 2
    }

    /// Charges the stalls of the calling thread to this budget.
    pub(crate) fn install(self: &Arc<Self>) {
        STALLS.with_borrow_mut(|stalls| stalls.budget = self.clone());
    }
}

thread_local! {
    static STALLS: RefCell<Stalls> = RefCell::new(Stalls {
        budget: Arc::new(Budget::unlimited(1)),
        charges: Map::default(),
        used: 0,
        last_id: 0,
        warned_at: None,
    });
}

/// The stalled transfers of one worker.
struct Stalls {
    budget: Arc<Budget>,
    charges: Map<u64, Charge>,
    used: usize,
    last_id: u64,
    warned_at: Option<Instant>,
}

struct Charge {
    bytes: usize,
    moved_at: Instant,
    has_resumed: bool,
    waker: Waker,
}

impl Stalls {
    fn account(&mut self, before: usize, now: usize) {
        if before != now {
            self.used = self.used + now - before;
            self.budget.used.fetch_add(now.wrapping_sub(before), Relaxed);
        }
    }

    fn remove(&mut self, id: u64) -> Option<Charge> {
        self.charges.remove(&id).inspect(|charge| self.account(charge.bytes, 0))
    }

    /// Whether the node uses more than `bytes`, and this worker more than its share of them.
    fn exceeds(&self, bytes: usize) -> bool {
        self.used > bytes / self.budget.workers && self.budget.used() > bytes
    }

    /// Evicts a little more than needed, so that the next stall does not sort again. Active transfers may exceed the
    /// budget by a quarter, since their buffers are shrinking.
    fn enforce(&mut self) {
        let limit = self.budget.limit();
        if !self.exceeds(limit) {
            return;
        }
        let now = Instant::now();
        let is_active = |charge: &Charge| charge.has_resumed && now - charge.moved_at < ACTIVE_WITHIN;
        let mut order: Vec<_> =
            self.charges.iter().map(|(id, charge)| (is_active(charge), charge.moved_at, *id)).collect();
        order.sort_unstable();
        for (is_active, _, id) in order {
            if !self.exceeds(if is_active { limit.saturating_add(limit / 4) } else { limit - limit / 32 }) {
                break;
            }
            if let Some(charge) = self.remove(id) {
                charge.waker.wake();
            }
            metrics::counter!(EVICTIONS).increment(1);
            if self.warned_at.is_none_or(|at| now - at >= WARNING_INTERVAL) {
                self.warned_at = Some(now);
                tracing::warn!(
                    budget_bytes = limit,
                    "closing stalled transfers to stay within the memory budget; raise the memory limit to keep more of them"
                );
            }
        }
    }
}

/// Evicts this worker's share if other workers have exceeded the budget.
pub(crate) fn enforce() {
    STALLS.with_borrow_mut(Stalls::enforce);
}

/// Whether receive windows may grow by `bytes`. They get only the first quarter of the budget, in which no other buffer
/// has to shrink.
pub(crate) fn has_room_for_windows(bytes: usize) -> bool {
    STALLS.with_borrow(|stalls| stalls.budget.used().saturating_add(bytes) <= stalls.budget.limit() / 4)
}

/// The charge for the growth of a client connection's receive window, until it is dropped.
pub(crate) struct WindowCharge {
    budget: Arc<Budget>,
    bytes: usize,
}

impl WindowCharge {
    /// `None` unless the budget [has room](has_room_for_windows).
    pub(crate) fn new(bytes: usize) -> Option<WindowCharge> {
        if !has_room_for_windows(bytes) {
            return None;
        }

        let budget = STALLS.with_borrow(|stalls| stalls.budget.clone());
        budget.used.fetch_add(bytes, Relaxed);
        Some(WindowCharge { budget, bytes })
    }
}

impl Drop for WindowCharge {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Relaxed);
    }
}

/// The charge of one transfer. It must stay on its worker's thread.
#[derive(Default)]
pub(crate) struct Stall {
    /// Zero while nothing is charged.
    id: u64,
    first_progress: Option<u64>,
    progress: u64,
}

impl Stall {
    /// Charges `bytes` until the next call. `progress` counts the bytes that have moved. Ready if the transfer is evicted,
    /// and must end.
    #[inline(never)]
    pub(crate) fn poll_evicted(&mut self, context: &Context<'_>, progress: u64, bytes: usize) -> Poll<()> {
        let has_moved = std::mem::replace(&mut self.progress, progress) != progress;
        let has_resumed = progress.saturating_sub(*self.first_progress.get_or_insert(progress)) >= ACTIVE_BYTES;
        STALLS.with_borrow_mut(|stalls| {
            let (before, moved_at) = match stalls.charges.get(&self.id) {
                Some(charge) => (charge.bytes, if has_moved { Instant::now() } else { charge.moved_at }),
                None if self.id != 0 => return Poll::Ready(()),
                None => {
                    stalls.last_id += 1;
                    self.id = stalls.last_id;
                    (0, Instant::now())
                }
            };
            stalls.charges.insert(self.id, Charge { bytes, moved_at, has_resumed, waker: context.waker().clone() });
            stalls.account(before, bytes);
            if bytes > before {
                stalls.enforce();
            }
            Poll::Pending
        })
    }

    /// The transfer no longer waits with full buffers.
    #[inline]
    pub(crate) fn clear(&mut self) {
        if self.id != 0 {
            release(std::mem::take(&mut self.id));
        }
    }
}

#[inline(never)]
fn release(id: u64) {
    // Fails only while the thread exits.
    let _ = STALLS.try_with(|stalls| stalls.borrow_mut().remove(id));
}

impl Drop for Stall {
    fn drop(&mut self) {
        self.clear();
    }
}

/// The kernel's receive buffer of the socket that a stalled transfer reads from.
#[derive(Default)]
pub(crate) struct ReceiveBuffer {
    bytes: usize,
    measure_at: u64,
    /// Whether the socket has lost its automatic buffer size.
    pub(crate) is_shrunk: bool,
}

impl ReceiveBuffer {
    /// The bytes that it holds once it is full. `read` counts the bytes that were read from the socket. While the budget
    /// is tight, a large buffer is shrunk: the other peer limits the throughput anyway.
    pub(crate) fn measure(&mut self, socket: &TcpStream, read: u64) -> usize {
        if read >= self.measure_at {
            self.measure_at = read + MEASURE_INTERVAL_BYTES;
            let options = SockRef::from(socket);
            self.bytes = options.recv_buffer_size().unwrap_or_default();
            let is_tight = |stalls: &Stalls| stalls.budget.is_tight() || self.bytes > stalls.budget.limit() / 16;
            if self.bytes > 4 * TIGHT_RECEIVE_BYTES && STALLS.with_borrow(is_tight) {
                self.is_shrunk = options.set_recv_buffer_size(TIGHT_RECEIVE_BYTES).is_ok();
            }
            if self.is_shrunk {
                let queued = rustix::io::ioctl_fionread(socket).unwrap_or_default() as usize;
                self.bytes = queued.max(2 * TIGHT_RECEIVE_BYTES);
            }
        }
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn install(limit: usize) -> Arc<Budget> {
        let budget = Arc::new(Budget::unlimited(1));
        budget.set_limit(limit);
        budget.install();
        budget
    }

    fn is_evicted(stall: &mut Stall, progress: u64) -> bool {
        stall.poll_evicted(&Context::from_waker(Waker::noop()), progress, 400).is_ready()
    }

    #[test]
    fn the_longest_stall_is_evicted() {
        let budget = install(1_000);
        let [mut first, mut second, mut third] = <[Stall; 3]>::default();
        assert!(!is_evicted(&mut first, 0) && !is_evicted(&mut second, 0));
        std::thread::sleep(Duration::from_millis(1));
        assert!(!is_evicted(&mut first, 1) && !is_evicted(&mut third, 0));
        assert!(is_evicted(&mut second, 0) && !is_evicted(&mut first, 1));
        assert_eq!(budget.used(), 800);
        drop((first, second, third));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_new_stall_does_not_evict_an_active_transfer() {
        install(500);
        let [mut active, mut new] = <[Stall; 2]>::default();
        assert!(!is_evicted(&mut active, 0) && !is_evicted(&mut active, ACTIVE_BYTES));
        is_evicted(&mut new, 0);
        assert!(is_evicted(&mut new, 0) && !is_evicted(&mut active, ACTIVE_BYTES));
    }
}

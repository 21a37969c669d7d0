//! The memory budget for transfers that wait for a slow peer.
//!
//! A transfer that moves is finished. The bytes in use decide how that is paid for:
//!
//! | in use | effect |
//! |---|---|
//! | over half of the budget | memory is [short](Memory::Short): buffers and receive windows are small |
//! | over seven eighths | the budget is full: [stopped](stall) transfers are closed, and new large transfers [wait](admission) |
//! | over nine eighths | the budget overflows: waiting transfers are refused, and then the slowest ones are closed |
//!
//! Up to the half, nothing is held back or throttled. [Reservations](Reservation) have no effect until they fill the budget.

pub(crate) mod admission;
#[cfg(test)]
mod budget_test;
mod reservation;
mod stall;
mod waiting_window;

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use super::buffer::BUFFER_BYTES;
pub(crate) use reservation::Reservation;
pub(crate) use stall::{EVICTIONS, Stall};
pub(crate) use waiting_window::WaitingWindow;

/// Keeps the sockets of a node with a large budget, or without one, below the kernel's limit `net.ipv4.tcp_mem`.
const ROOMY_BYTES_MAX: usize = 1 << 30;

const STOPPED_AFTER_MILLIS: u64 = 10_000;

/// Whether the node can afford large buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Memory {
    Roomy,
    Short,
}

impl Memory {
    /// The state as of the calling worker's last charge or sweep.
    #[inline]
    pub(crate) fn current() -> Memory {
        MEMORY.get()
    }

    /// How much of a large body is read and encrypted at once. Pieces over 256 KiB leave the CPU's cache, and cost more.
    #[inline]
    pub(crate) fn read_bytes_max(self) -> usize {
        match self {
            Memory::Roomy => 256 * 1024,
            Memory::Short => BUFFER_BYTES,
        }
    }

    /// The largest `TCP_NOTSENT_LOWAT`. Without that option, the kernel takes 4 MiB for a peer that reads nothing.
    pub(crate) fn unsent_bytes_max(self) -> u32 {
        match self {
            Memory::Roomy => 1024 * 1024,
            Memory::Short => 16 * 1024,
        }
    }
}

/// What charged bytes are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Use {
    /// A transfer that has begun holds them.
    Transfer,
    /// A transfer that has not begun holds them. They do not fill the budget, or waiting transfers would block each other.
    Waiting,
    /// See [`Reservation`].
    Reserved,
}

/// Shared by all workers.
pub(crate) struct Budget {
    limit: AtomicUsize,
    /// By [`Use`].
    bytes: [AtomicUsize; 3],
    /// The part of those bytes that is in [`WaitingWindow`]s.
    waiting_window_bytes: AtomicUsize,
    stopped_after_millis: AtomicU64,
    workers: usize,
    /// How many transfers were refused or closed for lack of memory.
    lost_transfers: AtomicU64,
}

impl Budget {
    pub(crate) fn new(limit: usize, workers: usize) -> Budget {
        Budget {
            limit: AtomicUsize::new(limit),
            bytes: Default::default(),
            waiting_window_bytes: AtomicUsize::new(0),
            stopped_after_millis: AtomicU64::new(STOPPED_AFTER_MILLIS),
            workers: workers.max(1),
            lost_transfers: AtomicU64::new(0),
        }
    }

    pub(crate) fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    pub(crate) fn set_stopped_after(&self, time: Duration) {
        self.stopped_after_millis.store(u64::try_from(time.as_millis()).unwrap_or(u64::MAX), Relaxed);
    }

    /// A transfer has stopped if it has not moved for this long.
    fn stopped_after(&self) -> Duration {
        Duration::from_millis(self.stopped_after_millis.load(Relaxed))
    }

    /// The bytes that transfers hold.
    pub(crate) fn used(&self) -> usize {
        self.bytes_of(Use::Transfer) + self.bytes_of(Use::Waiting)
    }

    pub(crate) fn lost_transfers(&self) -> u64 {
        self.lost_transfers.load(Relaxed)
    }

    fn bytes_of(&self, used_for: Use) -> usize {
        self.bytes[used_for as usize].load(Relaxed)
    }

    /// The state of the memory if `more` bytes were in use too.
    pub(crate) fn memory_with(&self, more: usize) -> Memory {
        let is_short = self.used() + more > ROOMY_BYTES_MAX.min(self.limit() / 2) || self.is_full_with(more);
        if is_short { Memory::Short } else { Memory::Roomy }
    }

    /// Whether the budget would be full if `more` bytes were in use too.
    fn is_full_with(&self, more: usize) -> bool {
        self.bytes_of(Use::Transfer) + self.bytes_of(Use::Reserved) + more > self.limit() / 8 * 7
    }

    fn overflow_bytes(&self) -> usize {
        self.limit().saturating_add(self.limit() / 8)
    }

    /// Charges the transfers of the calling thread to this budget.
    pub(crate) fn install(self: &Arc<Self>) {
        BUDGET.set(self.clone());
        self.publish_state();
    }

    /// Changes a charge from `before` to `now` bytes.
    fn account(&self, used_for: Use, before: usize, now: usize) {
        if before != now {
            self.bytes[used_for as usize].fetch_add(now.wrapping_sub(before), Relaxed);
            self.publish_state();
        }
    }

    /// Copies the state to the calling thread, so that a request reads no memory that other workers write.
    fn publish_state(&self) {
        MEMORY.set(self.memory_with(0));
        IS_FULL.set(self.is_full_with(0));
        if !IS_FULL.get() {
            admission::wake_first();
        }
    }
}

thread_local! {
    static BUDGET: RefCell<Arc<Budget>> = RefCell::new(Arc::new(Budget::new(usize::MAX, 1)));
    static MEMORY: Cell<Memory> = const { Cell::new(Memory::Roomy) };
    static IS_FULL: Cell<bool> = const { Cell::new(false) };
}

/// As [`Budget::account`], for the calling thread's budget.
fn account(used_for: Use, before: usize, now: usize) {
    // Fails only while the thread exits.
    let _ = BUDGET.try_with(|budget| budget.borrow().account(used_for, before, now));
}

/// Whether the budget was full at the calling worker's last charge or sweep.
#[inline]
pub(crate) fn is_full() -> bool {
    IS_FULL.get()
}

/// Whether the transfers that have begun hold more than the whole budget. Waiting transfers do not count, because
/// an overflow refuses them to make room.
pub(crate) fn is_exceeded() -> bool {
    BUDGET.with_borrow(|budget| budget.bytes_of(Use::Transfer) > budget.limit())
}

/// Whether memory would stay roomy if a receive window of `bytes` were filled.
pub(crate) fn has_room_for(bytes: usize) -> bool {
    BUDGET.with_borrow(|budget| budget.memory_with(bytes) == Memory::Roomy)
}

/// The time without progress after which a transfer counts as stopped.
pub(crate) fn stopped_after() -> Duration {
    BUDGET.with_borrow(|budget| budget.stopped_after())
}

/// Counts a transfer that is refused or closed for lack of memory.
pub(crate) fn count_lost_transfer() {
    BUDGET.with_borrow(|budget| budget.lost_transfers.fetch_add(1, Relaxed));
}

/// Each worker calls it once a tick: time has passed, and other workers have changed their charges.
pub(crate) fn sweep() {
    reservation::expire();
    stall::close_stopped();
    stall::relieve_overflow();
    BUDGET.with_borrow(|budget| budget.publish_state());
}

/// Bytes that count as in use until this is dropped. It must stay on its worker's thread.
pub(crate) struct Charge {
    used_for: Use,
    bytes: usize,
}

impl Charge {
    pub(crate) fn new(bytes: usize) -> Charge {
        Charge::of(Use::Transfer, bytes)
    }

    /// `None` if the bytes exceed the budget. With a full budget the transfer may be waiting for its [admission], which
    /// its own charge must not delay.
    fn within_budget(bytes: usize) -> Option<Charge> {
        let fits = BUDGET.with_borrow(|budget| budget.used() + bytes <= budget.limit());
        let used_for = if is_full() { Use::Waiting } else { Use::Transfer };
        fits.then(|| Charge::of(used_for, bytes))
    }

    fn of(used_for: Use, bytes: usize) -> Charge {
        account(used_for, 0, bytes);
        Charge { used_for, bytes }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        account(self.used_for, self.bytes, 0);
    }
}

//! The charges of transfers that wait for a peer, and which of those transfers are closed for lack of memory.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use roo_util::LogThrottle;
use tokio::time::Instant;

use super::{BUDGET, Budget, Use, account, count_lost_transfer};
use crate::map::Map;

/// The name of the counter of evicted transfers.
pub(crate) const EVICTIONS: &str = "roo_stalled_evictions_total";

/// A transfer has moved once it has advanced by this much. Otherwise a few bytes a second would keep its memory for ever.
///
/// A socket accepts more only after its peer has taken up to 80 KiB: the last segment and `TCP_NOTSENT_LOWAT`. So the
/// rate at which a transfer is sure to count as moving is 8 KiB/s.
pub(super) const MOVED_BYTES_MIN: u64 = 16 * 1024;

/// How long a search that found too few stopped transfers is not repeated.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);

thread_local! {
    static STALLS: RefCell<Stalls> = RefCell::default();
}

/// The stalled transfers of one worker.
#[derive(Default)]
struct Stalls {
    entries: Map<u64, Entry>,
    last_id: u64,
    searched_at: Option<Instant>,
    warnings: LogThrottle,
}

struct Entry {
    used_for: Use,
    bytes: usize,
    moved_at: Instant,
    /// The transfer's progress at `moved_at`.
    progress: u64,
    waker: Waker,
}

impl Stalls {
    fn remove(&mut self, id: u64) -> Option<Entry> {
        self.entries.remove(&id).inspect(|entry| account(entry.used_for, entry.bytes, 0))
    }

    fn evict(&mut self, id: u64) {
        let Some(entry) = self.remove(id) else { return };
        entry.waker.wake();
        count_lost_transfer();
        if entry.used_for == Use::Waiting {
            return;
        }

        metrics::counter!(EVICTIONS).increment(1);
        if self.warnings.allows() {
            tracing::warn!(
                budget_bytes = BUDGET.with_borrow(|budget| budget.limit()),
                "closing stalled transfers to stay within the memory budget; raise the memory limit to keep more of them"
            );
        }
    }

    /// The ids of the transfers that have not moved for `time`. The one that moved longest ago is first.
    fn unmoved_for(&self, time: Duration) -> Vec<u64> {
        let now = Instant::now();
        let transfers = self.entries.iter().filter(|(_, entry)| entry.used_for == Use::Transfer);
        let mut unmoved: Vec<_> =
            transfers.filter(|(_, entry)| now - entry.moved_at >= time).map(|(id, it)| (it.moved_at, *id)).collect();
        unmoved.sort_unstable();
        unmoved.into_iter().map(|(_, id)| id).collect()
    }

    /// Makes room for the transfers that wait, and for a few more.
    fn close_stopped(&mut self, budget: &Budget) {
        if !budget.is_full_with(0) || self.searched_at.is_some_and(|at| at.elapsed() < SEARCH_INTERVAL) {
            return;
        }

        let needed = margin(budget) + budget.bytes_of(Use::Waiting);
        for id in self.unmoved_for(budget.stopped_after()) {
            if !budget.is_full_with(needed) {
                return;
            }
            self.evict(id);
        }
        self.searched_at = Some(Instant::now());
    }

    /// Small responses, streams and tunnels never wait for memory, so a flood of them must lose memory that it already has.
    /// Otherwise the kernel would kill the process, with all transfers.
    fn relieve_overflow(&mut self, budget: &Budget) {
        if budget.used() <= budget.overflow_bytes() {
            return;
        }

        self.refuse_waiting(budget);
        if budget.bytes_of(Use::Transfer) > budget.overflow_bytes() {
            self.close_slowest(budget);
        }
    }

    /// The transfer that came last is refused first.
    fn refuse_waiting(&mut self, budget: &Budget) {
        let waiting = self.entries.iter().filter(|(_, entry)| entry.used_for == Use::Waiting);
        let mut ids: Vec<_> = waiting.map(|(id, _)| *id).collect();
        ids.sort_unstable_by_key(|id| Reverse(*id));

        for id in ids {
            if budget.used() + margin(budget) <= budget.overflow_bytes() {
                return;
            }
            self.evict(id);
        }
    }

    /// A worker closes none of the transfers that fit into its share of the budget.
    fn close_slowest(&mut self, budget: &Budget) {
        let share = budget.limit() / budget.workers;
        let mut own: usize = self.entries.values().map(|entry| entry.bytes).sum();

        for id in self.unmoved_for(Duration::ZERO) {
            if own <= share || budget.bytes_of(Use::Transfer) + margin(budget) <= budget.overflow_bytes() {
                return;
            }

            // The socket buffers of one fast transfer can exceed a small budget. That alone is no reason to close the transfer.
            let bytes = self.entries[&id].bytes;
            if bytes == own && budget.bytes_of(Use::Transfer).saturating_sub(bytes) <= budget.limit() {
                return;
            }
            own -= bytes;
            self.evict(id);
        }
    }
}

/// How much more than needed is freed, so that the next charge does not search again.
fn margin(budget: &Budget) -> usize {
    budget.limit() / 32
}

/// If the budget is full, closes transfers of the calling worker that have stopped.
pub(super) fn close_stopped() {
    BUDGET.with_borrow(|budget| STALLS.with_borrow_mut(|stalls| stalls.close_stopped(budget)));
}

/// If the budget overflows, refuses or closes transfers of the calling worker.
pub(super) fn relieve_overflow() {
    BUDGET.with_borrow(|budget| STALLS.with_borrow_mut(|stalls| stalls.relieve_overflow(budget)));
}

/// The charge of one transfer. It must stay on its worker's thread.
#[derive(Default)]
pub(crate) struct Stall {
    /// Zero while nothing is charged.
    id: u64,
}

impl Stall {
    /// Charges `bytes` until the next call. `progress` counts the bytes that have moved. Ready if the transfer is evicted,
    /// and must end.
    pub(crate) fn poll_evicted(&mut self, context: &Context<'_>, progress: u64, bytes: usize) -> Poll<()> {
        self.poll_charged(context, Use::Transfer, progress, bytes)
    }

    /// Charges `bytes` for a transfer that Roo has not begun, and that therefore cannot stop. Ready if it is refused.
    pub(crate) fn poll_refused(&mut self, context: &Context<'_>, bytes: usize) -> Poll<()> {
        self.poll_charged(context, Use::Waiting, 0, bytes)
    }

    #[inline(never)]
    fn poll_charged(&mut self, context: &Context<'_>, used_for: Use, progress: u64, bytes: usize) -> Poll<()> {
        let Some(before) = STALLS.with_borrow_mut(|stalls| self.update(stalls, context, used_for, progress, bytes))
        else {
            return Poll::Ready(());
        };

        account(used_for, before, bytes);
        if bytes > before {
            relieve_overflow();
        }
        Poll::Pending
    }

    /// Returns the bytes that were charged before. `None` if the transfer is evicted.
    fn update(
        &mut self,
        stalls: &mut Stalls,
        context: &Context<'_>,
        used_for: Use,
        progress: u64,
        bytes: usize,
    ) -> Option<usize> {
        if self.id == 0 {
            stalls.last_id += 1;
            self.id = stalls.last_id;
            let entry = Entry { used_for, bytes, moved_at: Instant::now(), progress, waker: context.waker().clone() };
            stalls.entries.insert(self.id, entry);
            return Some(0);
        }

        let entry = stalls.entries.get_mut(&self.id)?;
        if progress >= entry.progress + MOVED_BYTES_MIN {
            entry.moved_at = Instant::now();
            entry.progress = progress;
        }
        entry.waker.clone_from(context.waker());
        Some(std::mem::replace(&mut entry.bytes, bytes))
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

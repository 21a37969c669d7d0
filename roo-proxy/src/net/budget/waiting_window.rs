//! The receive windows that waiting HTTP/3 uploads get while memory is short.
//!
//! Such a window is mostly empty, and only spares the other requests of its connection a wait. So all of them together get at
//! most an eighth of the budget. Otherwise they would fill the budget, and other transfers would be refused.

use std::sync::atomic::Ordering::Relaxed;

use super::{BUDGET, Charge};

const BUDGET_DIVISOR: usize = 8;

/// It is charged until it is dropped, and must stay on its worker's thread.
pub(crate) struct WaitingWindow(Charge);

impl WaitingWindow {
    /// `None` if `bytes` exceed the share of these windows, or the budget.
    pub(crate) fn new(bytes: usize) -> Option<WaitingWindow> {
        BUDGET.with_borrow(|budget| {
            let share = budget.limit() / BUDGET_DIVISOR;
            let add = |taken: usize| Some(taken + bytes).filter(|total| *total <= share);
            budget.waiting_window_bytes.try_update(Relaxed, Relaxed, add).ok()?;

            let window = Charge::within_budget(bytes).map(WaitingWindow);
            if window.is_none() {
                budget.waiting_window_bytes.fetch_sub(bytes, Relaxed);
            }
            window
        })
    }
}

impl Drop for WaitingWindow {
    fn drop(&mut self) {
        // Fails only while the thread exits.
        let _ = BUDGET.try_with(|budget| budget.borrow().waiting_window_bytes.fetch_sub(self.0.bytes, Relaxed));
    }
}

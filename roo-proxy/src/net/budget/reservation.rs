//! Memory that a new transfer is about to need.
//!
//! A transfer is charged only once its peer blocks it, which takes a moment. Without reservations, a crowd that arrives at
//! once would all be admitted, and overflow the budget.

use std::cell::Cell;

use super::{Use, account};

/// The reservations of one worker.
#[derive(Clone, Copy)]
struct Reserved {
    sweeps: u64,
    /// Reserved since the last sweep, and in the tick before that.
    bytes: [usize; 2],
}

thread_local! {
    static RESERVED: Cell<Reserved> = const { Cell::new(Reserved { sweeps: 0, bytes: [0; 2] }) };
}

/// Counts bytes towards a full budget until it is dropped, and at most until its worker's second sweep. It must stay on that thread.
pub(crate) struct Reservation {
    bytes: usize,
    sweeps: u64,
}

impl Reservation {
    pub(crate) fn new(bytes: usize) -> Reservation {
        let mut reserved = RESERVED.get();
        reserved.bytes[0] += bytes;
        RESERVED.set(reserved);

        account(Use::Reserved, 0, bytes);
        Reservation { bytes, sweeps: reserved.sweeps }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut reserved = RESERVED.get();
        let age = (reserved.sweeps - self.sweeps) as usize;
        let Some(bytes) = reserved.bytes.get_mut(age) else { return };
        *bytes -= self.bytes;
        RESERVED.set(reserved);

        account(Use::Reserved, self.bytes, 0);
    }
}

/// Ends the reservations that were made before the last sweep.
pub(super) fn expire() {
    let Reserved { sweeps, bytes: [recent, expired] } = RESERVED.get();
    RESERVED.set(Reserved { sweeps: sweeps + 1, bytes: [0, recent] });
    account(Use::Reserved, expired, 0);
}

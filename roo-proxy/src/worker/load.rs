//! How many clients are connected: the more there are, the less may be held for each of them.

use std::sync::atomic::Ordering;

use super::Worker;
use crate::net::budget::Budget;
use crate::net::buffer::BUFFER_BYTES;
use crate::net::stream::INITIAL_UNSENT_BYTES;

/// The number of clients, as far as it matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crowd {
    /// Among so few bounds may be wide, so that large bodies take a twentieth less of the processor.
    Few,
    Many,
    /// So many that what the kernel holds for those that do not read comes near to what it gives to all connections
    /// together.
    Thousands,
}

const FEW_MAX: usize = 256;
const MANY_MAX: usize = 4_096;
/// It is requests under way for which the kernel holds something: half a megabyte each, if their clients do not read.
const MANY_REQUESTS_MAX: usize = 1_024;

/// What the memory budget must have for each of few clients, and for each of many requests.
const FEW_BYTES_EACH: usize = 2 << 20;
const MANY_BYTES_EACH: usize = 512 << 10;
const TCP_BYTES_EACH: usize = 256 << 10;

impl Crowd {
    /// The load of all workers at the moment.
    pub(crate) fn of(worker: &Worker) -> Crowd {
        Crowd::with_margin(worker, 1)
    }

    /// Whether there are no [`Crowd::Thousands`], nor will be in a moment: requests come and go much faster than clients.
    pub(crate) fn has_dispersed(worker: &Worker) -> bool {
        Crowd::with_margin(worker, 4) != Crowd::Thousands
    }

    fn with_margin(worker: &Worker, margin: usize) -> Crowd {
        let (counts, budget) = (&worker.shared.counts, &worker.shared.budget);
        Crowd::by(counts.connections.load(Ordering::Relaxed), || margin * counts.requests_in_flight(), budget)
    }

    fn by(connected: usize, requests: impl FnOnce() -> usize, budget: &Budget) -> Crowd {
        let limit = budget.limit();
        if connected <= FEW_MAX.min(limit / FEW_BYTES_EACH) && budget.used() <= limit / 4 {
            Crowd::Few
        } else if connected <= MANY_MAX
            && !budget.is_tight()
            && requests() <= MANY_REQUESTS_MAX.min(limit / MANY_BYTES_EACH)
        {
            Crowd::Many
        } else {
            Crowd::Thousands
        }
    }

    /// As [`Crowd::unsent_bytes_max`], until the client has shown that it reads.
    pub(crate) fn initial_unsent_bytes(self) -> u32 {
        self.unsent_bytes_max().min(INITIAL_UNSENT_BYTES)
    }

    /// What the kernel takes of a response before the client has room for it. Without a bound it is 4 MiB, and the first
    /// few of a crowd hold as much as thousands behind them.
    pub(crate) fn unsent_bytes_max(self) -> u32 {
        match self {
            Crowd::Few => 1024 * 1024,
            Crowd::Many => 32 * 1024,
            Crowd::Thousands => 16 * 1024,
        }
    }

    /// What is read of a large body at once, and encrypted at once. Larger pieces than the largest leave the processor's
    /// cache, and cost more again.
    pub(crate) fn read_bytes_max(self) -> usize {
        match self {
            Crowd::Few => 256 * 1024,
            Crowd::Many => 64 * 1024,
            Crowd::Thousands => BUFFER_BYTES,
        }
    }

    /// What the kernel takes from an upstream before it is read, which waits for the client. Up to 6 MiB where there is
    /// no bound.
    pub(crate) fn unread_bytes_max(self) -> Option<u32> {
        (self == Crowd::Thousands).then_some(32 * 1024)
    }
}

/// [`Crowd::unread_bytes_max`] for a TCP route. Its connections may last for days, so only a lack of memory limits them.
pub(crate) fn tcp_unread_bytes_max(worker: &Worker) -> Option<u32> {
    let connected = worker.shared.counts.connections.load(Ordering::Relaxed);
    Crowd::Thousands.unread_bytes_max().filter(|_| connected > worker.shared.budget.limit() / TCP_BYTES_EACH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_clients_are_a_crowd_sooner_than_idle_ones() {
        let budget = Budget::unlimited(1);
        assert_eq!(Crowd::by(2_000, || 10, &budget), Crowd::Many);
        assert_eq!(Crowd::by(2_000, || 2_000, &budget), Crowd::Thousands);
        assert_eq!(Crowd::by(5_000, || 10, &budget), Crowd::Thousands);
        budget.set_limit(64 << 20);
        assert_eq!(Crowd::by(200, || 10, &budget), Crowd::Many);
        assert_eq!(Crowd::by(200, || 200, &budget), Crowd::Thousands);
    }
}

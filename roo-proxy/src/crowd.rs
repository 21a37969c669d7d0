//! How many clients are connected: the more there are, the less may be held for each of them.

use std::sync::atomic::Ordering;

use crate::buffer::BUFFER_BYTES;
use crate::worker::Worker;

/// The number of clients, as far as it matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crowd {
    /// Among so few bounds are not needed, and large bodies take a twentieth less of the processor without them.
    Few,
    Many,
    /// So many that what the kernel holds for those that do not read comes near to what it gives to all connections
    /// together.
    Thousands,
}

const FEW_MAX: usize = 256;
const MANY_MAX: usize = 4_096;

impl Crowd {
    /// The clients of all workers at the moment.
    pub(crate) fn of(worker: &Worker) -> Crowd {
        let connected = worker.shared.counts.connections.load(Ordering::Relaxed);
        if connected <= FEW_MAX {
            Crowd::Few
        } else if connected <= MANY_MAX {
            Crowd::Many
        } else {
            Crowd::Thousands
        }
    }

    /// What the kernel takes of a response before the client has room for it. Up to 4 MiB where there is no bound.
    pub(crate) fn unsent_bytes_max(self) -> Option<u32> {
        match self {
            Crowd::Few => None,
            Crowd::Many => Some(32 * 1024),
            Crowd::Thousands => Some(16 * 1024),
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

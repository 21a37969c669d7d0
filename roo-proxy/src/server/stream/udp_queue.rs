//! The datagrams that a UDP session holds until it has an upstream.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::config::machine::WorkerLimits;

const SESSION_BYTES_MAX: usize = 256 << 10;

/// What a datagram costs besides its content.
const OVERHEAD_BYTES: usize = 64;

/// Its owner must empty it: `node_bytes`, the total of all queues, is only reduced by [`Queue::pop`].
#[derive(Default)]
pub(super) struct Queue {
    datagrams: VecDeque<Box<[u8]>>,
    bytes: usize,
}

impl Queue {
    /// Returns whether there was room.
    pub(super) fn push(&mut self, datagram: &[u8], node_bytes: &AtomicUsize) -> bool {
        let cost = datagram.len() + OVERHEAD_BYTES;
        let node_bytes_max = WorkerLimits::current().node_udp_queue_bytes;
        if self.bytes + cost > SESSION_BYTES_MAX || node_bytes.load(Ordering::Relaxed) + cost > node_bytes_max {
            return false;
        }
        node_bytes.fetch_add(cost, Ordering::Relaxed);
        self.bytes += cost;
        self.datagrams.push_back(datagram.into());
        true
    }

    pub(super) fn first(&self) -> Option<&[u8]> {
        self.datagrams.front().map(AsRef::as_ref)
    }

    pub(super) fn pop(&mut self, node_bytes: &AtomicUsize) -> Option<Box<[u8]>> {
        let Some(datagram) = self.datagrams.pop_front() else {
            self.datagrams = VecDeque::new();
            return None;
        };
        self.bytes -= datagram.len() + OVERHEAD_BYTES;
        node_bytes.fetch_sub(datagram.len() + OVERHEAD_BYTES, Ordering::Relaxed);
        Some(datagram)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_are_bounded_each_and_together() {
        let (node_bytes, largest) = (AtomicUsize::new(0), vec![0; 65_000]);
        let mut queues: Vec<Queue> = (0..1_000).map(|_| Queue::default()).collect();
        let empty = (0..10_000).filter(|_| queues[0].push(&[], &node_bytes)).count();
        assert_eq!(empty, SESSION_BYTES_MAX / OVERHEAD_BYTES);
        let held = queues.iter_mut().map(|queue| queue.push(&largest, &node_bytes)).filter(|held| *held).count();
        assert_eq!(
            held,
            (WorkerLimits::FULL.node_udp_queue_bytes - SESSION_BYTES_MAX) / (largest.len() + OVERHEAD_BYTES)
        );
        for queue in &mut queues {
            while queue.pop(&node_bytes).is_some() {}
        }
        assert_eq!(node_bytes.into_inner(), 0);
    }
}

//! What a node knows about the progress of large messages, in both directions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Frame;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::message::Progress;
use super::server::Body;
use crate::types::id::NodeId;

/// Marks a request whose bytes the receiver counts.
pub(super) const COUNTED_HEADER: &str = "roo-counted";

/// Byte counts for each peer, and the times at which slow transfers last advanced.
#[derive(Default)]
pub(crate) struct Transfers(Mutex<State>);

#[derive(Default)]
struct State {
    received: BTreeMap<NodeId, Arc<AtomicU64>>,
    write_steps: u64,
    write_advanced: Option<Instant>,
    any_advanced: Option<Instant>,
}

impl Transfers {
    /// Counts the bytes of a body from `peer` as they are read.
    pub(super) fn counted(&self, peer: NodeId, body: Body) -> Body {
        let received = Arc::clone(self.0.lock().received.entry(peer).or_default());
        let count = move |frame: Frame<Bytes>| {
            let bytes = frame.data_ref().map_or(0, Bytes::len);
            received.fetch_add(bytes as u64, Ordering::Relaxed);
            frame
        };
        body.map_frame(count).boxed_unsync()
    }

    /// This node's counters for `peer`.
    pub(crate) fn progress(&self, peer: NodeId) -> Progress {
        let state = self.0.lock();
        let received_bytes = state.received.get(&peer).map_or(0, |bytes| bytes.load(Ordering::Relaxed));
        Progress { received_bytes, write_steps: state.write_steps }
    }

    /// Records that a slow transfer from or to this node has advanced.
    pub(crate) fn record_advance(&self) {
        self.0.lock().any_advanced = Some(Instant::now());
    }

    /// Records that a slow transfer has advanced that writes may be waiting for.
    pub(super) fn record_write_advance(&self) {
        let mut state = self.0.lock();
        state.write_steps += 1;
        state.write_advanced = Some(Instant::now());
    }

    pub(crate) fn last_write_advance(&self) -> Option<Instant> {
        self.0.lock().write_advanced
    }

    pub(crate) fn has_advanced_within(&self, period: Duration) -> bool {
        self.0.lock().any_advanced.is_some_and(|at| at.elapsed() < period)
    }
}

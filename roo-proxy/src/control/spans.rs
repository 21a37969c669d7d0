//! Switches the recording of spans on.

use super::Control;
use crate::telemetry::address_mask::AddressMask;
use crate::telemetry::spans::{Queue, Sampler, Spans};

impl Control {
    /// Records a span for each sampled request from now on, in a queue of `capacity` spans. Requests never wait for the
    /// queue: spans that do not fit are dropped and counted. Only the first call returns a queue. With
    /// [`TraceContext::AsIs`](crate::TraceContext::AsIs) it stays empty.
    pub fn export_spans(&self, capacity: usize, sampler: Sampler) -> Option<Spans> {
        let (queue, spans) = Queue::new(capacity, sampler);
        self.0.spans.set(queue).ok().map(|()| spans)
    }

    /// Shortens the addresses of clients, and of the proxies that they come through, in spans and in the access log. Only the
    /// first call counts.
    pub fn mask_addresses(&self, mask: AddressMask) {
        self.0.address_mask.get_or_init(|| mask);
    }
}

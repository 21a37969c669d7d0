//! Switches the recording of spans on.

use super::Control;
use crate::telemetry::spans::{Queue, Sampler, Spans};

impl Control {
    /// Records a span for each sampled request from now on, in a queue of `capacity` spans. Requests never wait for the
    /// queue: spans that do not fit are dropped and counted. Only the first call returns a queue. With
    /// [`TraceContext::AsIs`](crate::TraceContext::AsIs) it stays empty.
    pub fn export_spans(&self, capacity: usize, sampler: Sampler) -> Option<Spans> {
        let (queue, spans) = Queue::new(capacity, sampler);
        self.0.spans.set(queue).ok().map(|()| spans)
    }
}

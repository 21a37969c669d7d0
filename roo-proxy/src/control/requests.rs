//! Live and recent requests, collected from all workers.

use std::sync::Arc;
use std::task::{Context, Poll};

use super::Control;
use super::inspect::ask;
use crate::telemetry::live::{Recorded, RequestFilter, RequestSample, TailBatch};
use crate::worker::inspect::WorkerQuery;

impl Control {
    /// Polls the tail with the ID `tail`: returns the HTTP requests that ended since its last poll.
    ///
    /// The first poll starts the tail with `filter`. A tail ends a minute after its last poll. Dropping the future may lose
    /// requests.
    pub async fn tail(&self, tail: u64, filter: &RequestFilter) -> TailBatch {
        let mut all = TailBatch::default();
        for batch in ask(&self.0, |reply| WorkerQuery::Tail { tail, filter: filter.clone(), reply }).await {
            all.requests.extend(batch.requests);
            all.dropped += batch.dropped;
            all.is_start |= batch.is_start;
        }
        all
    }

    /// The failed and slow requests since the last call, if [`Config::request_record`](crate::Config::request_record) is
    /// set. Call it within a second after [`poll_recorded`](Self::poll_recorded) is ready.
    pub fn take_recorded(&self) -> Vec<Recorded> {
        self.0.record.take()
    }

    /// Ready while [`take_recorded`](Self::take_recorded) has something to return. Only the last task that asked is woken.
    pub fn poll_recorded(&self, context: &mut Context<'_>) -> Poll<()> {
        self.0.record.poll_filled(context)
    }

    /// Samples of the HTTP requests of the last five to six minutes, one for each worker and minute.
    pub async fn request_samples(&self) -> Vec<Arc<RequestSample>> {
        ask(&self.0, |reply| WorkerQuery::Samples { reply }).await.into_iter().flatten().collect()
    }
}

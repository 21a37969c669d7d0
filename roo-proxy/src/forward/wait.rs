//! Reports the time that a request waits for an instance.

use metrics::Gauge;
use tokio::time::Instant;

use crate::router::Entry;
use crate::router::metrics::WaitReason;
use crate::telemetry::access_log::Note;

/// Counts a request as waiting. Dropping it adds the time to the request's note, also if the client has left.
pub(crate) struct Wait<'a> {
    note: &'a mut Note,
    waiting: &'a Gauge,
    reason: WaitReason,
    began: Instant,
}

impl<'a> Wait<'a> {
    pub(crate) fn begin(entry: &'a Entry, reason: WaitReason, note: &'a mut Option<Box<Note>>) -> Wait<'a> {
        let (note, measures) = (note.get_or_insert_default(), entry.measures().waits(&entry.origin, reason));
        if note.wait().is_none_or(|(previous, _)| previous != reason) {
            measures.total.increment(1);
        }
        measures.waiting.increment(1.0);
        Wait { note, waiting: &measures.waiting, reason, began: Instant::now() }
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.waiting.decrement(1.0);
        self.note.waited(self.reason, self.began.elapsed());
    }
}

//! Offers each finished request to `roo tail`, `roo top` and the record of failed and slow requests.

use std::time::SystemTime;

use roo_route::Scheme;

use super::Record;
use crate::codec::Request;
use crate::message::request_id::RequestId;
use crate::router::target::Target;
use crate::telemetry::access_log::End;
use crate::telemetry::live::{Finished, SLOW_AFTER};

impl Record {
    #[inline(always)]
    pub(crate) fn observe(&mut self, request: Option<&Request<'_>>, id: &RequestId) {
        let duration = self.duration();
        self.duration = Some(duration);

        let live = &self.client.worker.live;
        let slot = live.reservoir.draw();
        let is_success = matches!(self.status, Some(..400)) && self.end == End::Whole && self.error.is_none();
        if slot.is_some() || !is_success || duration.as_secs() >= SLOW_AFTER.as_secs() || live.tails.is_any() {
            self.add_to_live(request, id, slot);
        }
    }

    #[cold]
    fn add_to_live(&self, request: Option<&Request<'_>>, id: &RequestId, slot: Option<usize>) {
        if !self.is_traffic || std::thread::panicking() {
            return;
        }
        let client = &self.client;
        let address =
            || request.and_then(|request| client.forwarded_ip(request)).unwrap_or(client.peer.ends.source.ip());
        let is_known_host = || request.is_some_and(|request| self.is_known_host(request));

        let note = self.note.as_deref();
        let last_tried = note.and_then(|note| note.upstream()).map(|(_, address)| address);
        let duration = self.duration();
        let first_byte = self.responded.map_or(duration, |time| time.saturating_duration_since(self.began));

        let finished = Finished {
            request,
            id,
            client: &address,
            is_known_host: &is_known_host,
            entry: self.entry.as_deref(),
            destination: self.destination,
            instance: self.instance.as_ref().or(last_tried),
            is_answered: self.is_answered,
            status: self.status.unwrap_or(499),
            error: self.error,
            root_cause: self.root_cause.map(|cause| cause.reason()),
            end: self.end,
            time: SystemTime::now(),
            duration,
            first_byte: self.status.map(|_| first_byte),
            sent_bytes: self.sent,
            note,
        };
        client.worker.live.add(&finished, slot);
    }

    fn is_known_host(&self, request: &Request<'_>) -> bool {
        if self.error == Some("unknown-host") {
            return false;
        }
        let Ok(target) = Target::of(request, &self.client.recent) else { return false };
        let routes = self.client.worker.shared.routes.load();
        routes.serves(&target.host, Scheme::Https) || routes.serves(&target.host, Scheme::Http)
    }
}

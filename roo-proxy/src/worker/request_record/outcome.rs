//! Adds the outcome of each request to the [evidence](crate::upstream::evidence) of its route.

use tokio::time::Instant;

use super::Record;
use crate::codec::{Framing, Kind, Request, Response};
use crate::router::Entry;
use crate::upstream::evidence::{Outcome, Rejection, RequestFailure, Visit};

impl Record {
    /// Records an upstream's response head, which arrived at `now`. Its body may last for hours.
    #[inline(always)]
    pub(crate) fn record_response(
        &mut self,
        entry: &Entry,
        request: &Request<'_>,
        response: &Response<'_>,
        now: Instant,
    ) {
        self.has_outcome = true;
        let upstreams = &entry.upstreams;
        if response.status >= 500 || !upstreams.evidence.skips_success(upstreams.clock(now)) {
            self.add_response(entry, request, response, now);
        }
    }

    /// Records the end of a request for which [`Record::record_response`] was not called.
    #[inline(never)]
    pub(super) fn record_local_outcome(&self, request: &Request<'_>) {
        let Some(entry) = &self.entry else { return };
        let Some(outcome) = self.local_outcome(entry, request) else { return };

        let upstreams = &entry.upstreams;
        if outcome != Outcome::Success {
            self.add_outcome(entry, request, outcome, Instant::now());
        } else if !upstreams.evidence.skips_success(upstreams.clock(self.began)) {
            // The body has been sent by now, and a long download is no late response.
            self.add_outcome(entry, request, outcome, self.began);
        }
    }

    fn local_outcome(&self, entry: &Entry, request: &Request<'_>) -> Option<Outcome> {
        let is_hit = self.note.as_ref().and_then(|note| note.cache).is_some_and(|cache| cache.is_hit());
        if is_hit && self.error.is_none() {
            return None;
        }
        let Some(status) = self.status else {
            let has_sent_all = request.framing.is_empty() || request.framing == Framing::Length(self.received);
            return has_sent_all.then_some(Outcome::Failure(RequestFailure::Abandoned));
        };

        match self.error {
            Some(code) => Outcome::of_error(code, status),
            // The cache has fetched the response.
            None if self.is_answered => Outcome::of_status(status, request.method),
            // A file says nothing about an application beside it.
            None => (entry.upstreams.list.is_empty() && status < 400).then_some(Outcome::Success),
        }
    }

    #[cold]
    fn add_response(&self, entry: &Entry, request: &Request<'_>, response: &Response<'_>, now: Instant) {
        if self.redirects_to_itself(request, response) {
            self.add_outcome(entry, request, Outcome::Rejection(Rejection::RedirectToItself), now);
        } else if let Some(outcome) = Outcome::of_status(response.status, request.method) {
            self.add_outcome(entry, request, outcome, now);
        }
    }

    fn add_outcome(&self, entry: &Entry, request: &Request<'_>, outcome: Outcome, now: Instant) {
        let accepts_html = request.fields.of_kind(Kind::Accept).any(|value| value.starts_with(b"text/html"));
        let visit = Visit {
            target: &request.path,
            is_navigation: request.method == "GET" && (accepts_html || request.path == "/"),
            began: entry.upstreams.clock(self.began),
            ended: entry.upstreams.clock(now),
        };
        entry.upstreams.evidence.record(&visit, outcome);
    }

    fn redirects_to_itself(&self, request: &Request<'_>, response: &Response<'_>) -> bool {
        if !matches!(response.status, 301..=303 | 307 | 308) || request.method != "GET" {
            return false;
        }
        let location = response.fields.iter().find(|field| field.name.eq_ignore_ascii_case(b"location"));
        let Some(origin) = location.and_then(|field| field.value.strip_suffix(request.path.as_bytes())) else {
            return false;
        };

        let scheme = self.client.peer.client_scheme(&request.fields);
        let host = request.authority.map(str::as_bytes).or_else(|| request.fields.host().ok().flatten());
        let own_origin = [scheme.as_str().as_bytes(), b"://", host.unwrap_or_default()].concat();
        origin.is_empty() || origin.eq_ignore_ascii_case(&own_origin)
    }
}

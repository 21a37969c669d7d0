//! A request that the cache sends to the upstream, and what becomes of the response.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use http::header::{
    AGE, CONTENT_ENCODING, CONTENT_LENGTH, ETAG, IF_MODIFIED_SINCE, IF_NONE_MATCH, LAST_MODIFIED, TRAILER,
};
use http::{HeaderMap, HeaderName, StatusCode};
use tokio::time::Instant;

use super::body::Fill;
use super::freshness::{self, VARY_MAX, is_about_request};
use super::request::variant_key;
use super::{Settings, TAG_HEADERS};
use crate::codec::{Framing, Request, Response};
use crate::forward::{PendingResponse, header_map};
use crate::message::cache_status::CacheStatus;
use crate::message::header_edits::HeaderEdits;
use crate::message::streaming;
use crate::router::Entry;
use crate::router::target::Target;
use crate::upstream::connection::UpstreamStream;
use crate::worker::Worker;
use crate::worker::cache::{Buffer, Cache, Fetch, Freshness, Head, Labels, Phase, Resource, Stored};

pub(super) struct Miss {
    pub(super) settings: Arc<Settings>,
    pub(super) resource: Arc<Resource>,
    pub(super) base: Vec<u8>,
    /// Why the request shares only public responses.
    pub(super) personal: Option<CacheStatus>,
    /// The number of purges before the lookup.
    pub(super) purges: u64,
    pub(super) began: Instant,
    /// An expired response that this request may share.
    pub(super) stale: Option<Stored>,
    /// Whether the upstream gets the validators of `stale`, or none, instead of the client's.
    pub(super) replaces_conditions: bool,
    pub(super) fetch: Fetch,
}

/// The request that a response is for.
pub(super) struct Sent<'a> {
    pub(super) worker: &'a Worker,
    pub(super) entry: &'a Entry,
    pub(super) target: &'a Target,
    pub(super) request: &'a Request<'a>,
    pub(super) edits: &'a HeaderEdits,
}

pub(super) enum Received {
    /// The cache has no use for it.
    Pass,
    /// This response replaces it.
    Stored(Stored),
    Body(Box<Fill>),
}

impl Miss {
    pub(super) fn set_conditions(&self, edits: &mut HeaderEdits) {
        if !self.replaces_conditions {
            return;
        }
        for (condition, validator) in [(IF_NONE_MATCH, ETAG), (IF_MODIFIED_SINCE, LAST_MODIFIED)] {
            let stale = self.stale.as_ref().filter(|stale| stale.head.status == StatusCode::OK);
            match stale.and_then(|stale| stale.head.headers.get(validator)) {
                Some(value) => edits.set(condition, value.clone()),
                None => edits.remove(condition),
            }
        }
    }

    /// The expired response, if it may replace a failure now.
    pub(super) fn stale_if_error(&self, cache: &Cache) -> Option<Stored> {
        let is_usable =
            |head: &Head| head.is_usable(head.freshness.stale_if_error) && !cache.purges.cover(&head.labels);
        self.stale.clone().filter(|stale| is_usable(&stale.head))
    }

    pub(super) fn set_hit_for_miss(&self, hit_for_miss: bool) {
        self.resource.hit_for_miss[usize::from(self.personal.is_some())].store(hit_for_miss, Relaxed);
    }

    pub(super) fn receive(
        self,
        sent: &Sent<'_>,
        response: &Response<'_>,
        framing: Framing,
        answered: &PendingResponse,
    ) -> (CacheStatus, Received) {
        let (cache, status) = (&sent.worker.shared.cache, response.status);
        if status >= 500
            && let Some(stale) = self.stale_if_error(cache)
        {
            self.fetch.end(Phase::Failed);
            return (CacheStatus::StaleIfError, Received::Stored(stale));
        }
        let mut headers = header_map(response, Framing::Chunked, Some(sent.worker.date.borrow().as_str()));
        headers.remove(CONTENT_LENGTH);
        if let Some(stale) = self.stale.clone().filter(|_| status == 304 && self.replaces_conditions) {
            return self.revalidate(sent, stale, headers, answered);
        }
        if sent.request.is_head() || is_about_request(status) {
            let is_partial = sent.request.is_head() || matches!(status, 206 | 304);
            if !is_partial {
                self.set_hit_for_miss(true);
            }
            let reason = if is_partial { self.personal.unwrap_or(CacheStatus::Partial) } else { CacheStatus::Status };
            self.fetch.end(Phase::Unshared);
            return (reason, Received::Pass);
        }
        // These protocols mark the end of a body, as the last chunk does.
        let marks_end = matches!(answered.connection.stream, UpstreamStream::FastCgi(_) | UpstreamStream::Http2(_));
        let framing = if marks_end && framing == Framing::UntilClose { Framing::Chunked } else { framing };
        match self.admit(cache, response, &headers, framing) {
            Ok((shared, buffer)) => {
                let head = self.head(sent, (status, headers), Some(shared), None, answered);
                let status = if self.stale.is_some() { CacheStatus::Expired } else { CacheStatus::Miss };
                (status, Received::Body(Box::new(Fill { miss: self, head, buffer })))
            }
            Err(reason) => {
                self.refuse(cache, status);
                (reason, Received::Pass)
            }
        }
    }

    fn assess(&self, status: u16, headers: &HeaderMap) -> Result<Shared, CacheStatus> {
        let freshness = freshness::assess(&self.settings, (status, headers), self.personal, self.began.elapsed())?;
        Ok(Shared { freshness, vary: freshness::vary(headers).ok_or(CacheStatus::Vary)? })
    }

    fn admit(
        &self,
        cache: &Cache,
        response: &Response<'_>,
        headers: &HeaderMap,
        framing: Framing,
    ) -> Result<(Shared, Buffer), CacheStatus> {
        let (shared, fields) = (self.assess(response.status, headers)?, &response.fields);
        if streaming::is_stream(fields)
            || streaming::forbids_buffering(fields)
            || streaming::has_type(fields, &["multipart/x-mixed-replace", "application/x-ndjson"])
            || headers.contains_key(TRAILER)
        {
            return Err(CacheStatus::Stream);
        }
        let bytes_max = self.settings.body_bytes_max;
        let capacity = match framing {
            Framing::Length(length) if length > bytes_max as u64 => return Err(CacheStatus::TooLarge),
            Framing::Length(length) => length as usize,
            Framing::None | Framing::Chunked => 0,
            // A truncated body would look complete.
            Framing::UntilClose => return Err(CacheStatus::Stream),
        };
        Ok((shared, Buffer::new(cache, capacity, bytes_max).ok_or(CacheStatus::Full)?))
    }

    /// The response is not stored. Later requests do not wait for each other, and the page that it replaces is dropped.
    pub(super) fn refuse(self, cache: &Cache, status: u16) {
        self.set_hit_for_miss(true);
        if let Some(stale) = self.stale.as_ref().filter(|_| status < 500 && self.personal.is_none()) {
            cache.remove(&stale.head.key);
        }
        self.fetch.end(Phase::Unshared);
    }

    /// Updates the expired response with the headers of a 304 (RFC 9111 §4.3.4).
    fn revalidate(
        self,
        sent: &Sent<'_>,
        stale: Stored,
        mut update: HeaderMap,
        answered: &PendingResponse,
    ) -> (CacheStatus, Received) {
        let (cache, status, mut headers) =
            (&sent.worker.shared.cache, stale.head.status.as_u16(), stale.head.headers.clone());
        headers.remove(AGE);
        // These describe the stored bytes.
        update.remove(CONTENT_ENCODING);
        update.remove(ETAG);
        headers.extend(update);
        let (shared, reason) = match self.assess(status, &headers) {
            Ok(shared) => (Some(shared), None),
            Err(reason) => (None, Some(reason)),
        };
        let stored =
            Stored { head: self.head(sent, (status, headers), shared, Some(&stale.head), answered), body: stale.body };
        match reason {
            Some(_) => self.refuse(cache, status),
            None => self.complete(cache, stored.clone()),
        }
        (reason.unwrap_or(CacheStatus::Revalidated), Received::Stored(stored))
    }

    /// Stores the response, and gives it to the requests that wait for it.
    pub(super) fn complete(self, cache: &Cache, stored: Stored) {
        // A response that needs a revalidation for each request is not worth waiting for.
        self.set_hit_for_miss(stored.head.freshness.initial_age >= stored.head.freshness.lifetime);
        cache.store(stored.clone());
        self.fetch.progress.send_modify(|progress| {
            (progress.phase, progress.head, progress.body) = (Phase::Complete, Some(stored.head), Some(stored.body));
        });
    }

    /// `shared` is `None` for a response that only this client gets. `previous` has the same body.
    fn head(
        &self,
        sent: &Sent<'_>,
        (status, mut headers): (u16, HeaderMap),
        shared: Option<Shared>,
        previous: Option<&Arc<Head>>,
        answered: &PendingResponse,
    ) -> Arc<Head> {
        let mut tags = Vec::<u8>::new();
        for name in TAG_HEADERS {
            headers.get_all(&name).iter().for_each(|value| tags.extend(value.as_bytes().iter().chain(b",")));
            headers.remove(name);
        }
        let Shared { freshness, vary } = shared.unwrap_or_default();
        let vary = self.add_to_vary(vary);
        Arc::new(Head {
            key: variant_key(self.base.clone(), &vary, sent.request, sent.edits).into(),
            vary,
            status: StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY),
            headers,
            instance: answered.connection.in_flight.as_ref().map(|in_flight| in_flight.0.clone()),
            freshness,
            received: Instant::now(),
            body_id: previous.map_or_else(|| sent.worker.shared.cache.next_id(), |head| head.body_id),
            labels: Labels {
                host: sent.target.host.clone(),
                rule_host: sent.entry.key.as_ref().map(|key| key.origin.host.clone()),
                rule: sent.entry.origin.clone(),
                path: Box::from(&*sent.request.path),
                tags: previous.filter(|_| tags.is_empty()).map(|head| head.labels.tags.clone()).unwrap_or(tags.into()),
                checked: self.purges.into(),
            },
        })
    }

    /// The names stay when a later response lacks them, so that two rules of one URL do not displace each other.
    fn add_to_vary(&self, names: Vec<HeaderName>) -> Arc<Vec<HeaderName>> {
        let known = self.resource.vary.load_full();
        if names.iter().all(|name| known.contains(name)) {
            return known;
        }
        let mut all: Vec<_> = names.into_iter().chain(known.iter().take(VARY_MAX).cloned()).collect();
        all.sort_by(|a, b| a.as_str().cmp(b.as_str()));
        all.dedup();
        let all = Arc::new(all);
        self.resource.vary.store(all.clone());
        all
    }
}

/// How a response may be shared.
#[derive(Default)]
struct Shared {
    freshness: Freshness,
    vary: Vec<HeaderName>,
}

//! A request that the cache sends to the upstream, and what becomes of the response.

use std::sync::Arc;
use std::time::Duration;

use http::header::{AGE, CONTENT_ENCODING, CONTENT_LENGTH, ETAG, TRAILER};
use http::{HeaderMap, HeaderName, StatusCode};
use roo_route::files::X_ACCEL_REDIRECT;
use tokio::time::Instant;

use super::body::{self, Reader, Source};
use super::fetch::Sent;
use super::freshness::{self, VARY_MAX, is_about_request};
use super::reply::{self, Conditions, Content};
use super::request::{Audience, variant_key};
use super::{Settings, TAG_HEADERS, version};
use crate::codec::{Framing, Response, Spellings};
use crate::forward::{FinalHead, PendingResponse, header_map, passing};
use crate::message::cache_status::CacheStatus;
use crate::message::failure::Failure;
use crate::message::streaming;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::upstream::connection::UpstreamStream;
use crate::worker::cache::{Buffer, Cache, Fetch, Freshness, Head, HitForMiss, Labels, Resource, Stage, Stored};

/// How long requests go to the upstream as they are after a response that could not be stored.
const PASS_TIME: Duration = Duration::from_secs(60);

pub(super) struct Miss {
    pub(super) settings: Arc<Settings>,
    pub(super) resource: Arc<Resource>,
    pub(super) base: Vec<u8>,
    pub(super) audience: Audience,
    /// The number of purges before the lookup.
    pub(super) purges: u64,
    pub(super) began: Instant,
    /// The response's version if that of its instance is not known.
    pub(super) version: u64,
    /// The stored response that the fetch replaces.
    pub(super) stale: Option<Stored>,
    /// Whether `stale` is from a version that still runs. Two versions may give different pages the same validator.
    pub(super) is_current: bool,
    pub(super) fallback: Option<Fallback>,
    /// Whether the fetch asks for the whole response, with the validators of `stale` in place of the client's.
    pub(super) is_for_all: bool,
    /// Whether the client wants a range far from the start. It sends its own request beside the fetch.
    pub(super) is_beside: bool,
    pub(super) conditions: Conditions,
    pub(super) is_head: bool,
    pub(super) fetch: Fetch,
}

/// An expired response that the client gets if the fetch fails, or at `deadline`.
#[derive(Clone)]
pub(super) struct Fallback {
    pub(super) stored: Stored,
    pub(super) status: CacheStatus,
    pub(super) deadline: Option<Instant>,
}

impl Fallback {
    fn is_due(&self) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= Instant::now())
    }

    /// `None` if it was purged. `failure` is for the log and the metrics; a fetch that is only late has not failed.
    pub(super) fn reply(&self, context: &mut RequestContext<'_>, failure: Option<&'static str>) -> Option<LocalReply> {
        let is_purged = context.client.worker.shared.cache.purges.cover(&self.stored.head.labels);
        let reason = failure.filter(|_| !self.is_due());
        (!is_purged).then(|| LocalReply { reason, ..reply::stored(context, self.status, self.stored.clone()) })
    }
}

/// What the request that began a fetch gets.
pub(super) enum Outcome {
    Reply(CacheStatus, Arc<Head>, Content),
    /// The response as it came, with its status.
    Unshared(CacheStatus, u16, Box<PendingResponse>),
}

impl Miss {
    /// The stored response whose validators the upstream gets.
    pub(super) fn revalidated(&self) -> Option<&Stored> {
        self.stale.as_ref().filter(|_| self.is_current)
    }

    /// Whether it goes on while its clients get the fallback. Only one fetch for each stored response does.
    pub(super) fn is_update(&self) -> bool {
        self.deadline().is_some() && self.fetch.is_listed()
    }

    /// When its client stops waiting, and gets the fallback.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.fallback.as_ref()?.deadline
    }

    pub(super) fn receive(self, sent: &Sent<'_>, answered: PendingResponse) -> Result<Outcome, Failure> {
        let FinalHead { mut response, framing, reusable } = answered.read_again(false)?;
        sent.client.drop_alt_svc(&mut response);
        let worker = &sent.client.worker;
        let status = response.status;
        let mut headers = header_map(&response, Framing::Chunked, Some(worker.date.borrow().as_str()));
        headers.remove(CONTENT_LENGTH);

        // These protocols mark the end of a body, as the last chunk does.
        let marks_end = matches!(answered.connection.stream, UpstreamStream::FastCgi(_) | UpstreamStream::Http2(_));
        let delimited = if marks_end && framing == Framing::UntilClose { Framing::Chunked } else { framing };
        let admitted = match answered.is_from_standby() {
            true => Err(CacheStatus::Standby),
            false => self.admit(&worker.shared.cache, &response, &headers, delimited),
        };
        drop(response);

        if self.settings.has_accel_redirect && headers.contains_key(X_ACCEL_REDIRECT) {
            self.refuse(&worker.shared.cache, status, CacheStatus::AccelRedirect);
            return Ok(Outcome::Unshared(CacheStatus::AccelRedirect, status, Box::new(answered)));
        }
        if let Some(stale) = self.revalidated().filter(|_| status == 304).cloned() {
            let outcome = self.revalidate(sent, stale, headers, &answered);
            answered.discard(worker, framing, reusable);
            return Ok(outcome);
        }
        if status >= 500 && self.fallback.is_some() {
            self.fetch.fail();
            return Ok(Outcome::Unshared(CacheStatus::Failed, status, Box::new(answered)));
        }

        let source = |answered| Source::new(sent, answered, framing, reusable);
        match admitted {
            Ok((shared, buffer)) => {
                let head = self.head(sent, (status, headers), Some(shared), None, &answered);
                // Only the end of a body without a length shows whether it fits, so the last one speaks for it.
                let last = self.resource.hit_for_miss.lock()[self.audience as usize].map(|it| it.reason);
                let status = match last {
                    Some(reason @ (CacheStatus::TooLarge | CacheStatus::Stream)) if delimited == Framing::Chunked => {
                        reason
                    }
                    _ if self.stale.is_some() => CacheStatus::Expired,
                    _ => CacheStatus::Miss,
                };
                Ok(Outcome::Reply(status, head.clone(), body::fill(self, head, buffer, source(answered))))
            }
            Err(reason) => {
                // The client has asked for less than this response, and can get that from it.
                let is_part = self.conditions.is_near_range() && matches!(framing, Framing::Length(_));
                let is_cut = status == 200 && (is_part || self.is_not_modified(reason, &headers))
                    || self.is_head && matches!(status, 200..400 | 500..);
                let outcome = if is_cut {
                    let head = self.head(sent, (status, headers), None, None, &answered);
                    Outcome::Reply(reason, head, Reader::unshared(source(answered)))
                } else {
                    Outcome::Unshared(reason, status, Box::new(answered))
                };
                self.refuse(&worker.shared.cache, status, reason);
                Ok(outcome)
            }
        }
    }

    /// Whether the client has this response, although the fetch lacked its conditions. A date does not prove that for a
    /// response that may be personal.
    fn is_not_modified(&self, reason: CacheStatus, headers: &HeaderMap) -> bool {
        let accepts_date = matches!(reason, CacheStatus::NoLifetime | CacheStatus::TooLarge | CacheStatus::Full);
        self.is_for_all && (accepts_date || self.conditions.has_tags()) && self.conditions.is_not_modified(headers)
    }

    fn assess(&self, status: u16, headers: &HeaderMap) -> Result<Shared, CacheStatus> {
        let freshness = freshness::assess(&self.settings, (status, headers), self.audience, self.began.elapsed())?;
        Ok(Shared { freshness, vary: freshness::vary(&self.settings, headers).ok_or(CacheStatus::Vary)? })
    }

    fn admit(
        &self,
        cache: &Cache,
        response: &Response<'_>,
        headers: &HeaderMap,
        framing: Framing,
    ) -> Result<(Shared, Buffer), CacheStatus> {
        if is_about_request(response.status) {
            let personal = self.audience.personal_reason().filter(|_| response.status == 304);
            return Err(personal.unwrap_or(CacheStatus::Status));
        }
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

    /// The response is not stored. The stored one is dropped if the upstream has withdrawn it, but not for lack of memory.
    pub(super) fn refuse(self, cache: &Cache, status: u16, reason: CacheStatus) {
        // A standby's response says nothing about those of `to`, so the stored response stays and no later request is affected.
        if reason == CacheStatus::Standby {
            return self.fetch.progress.send_modify(|progress| progress.stage = Stage::Unshared);
        }

        let is_about_url = status < 500 && !is_about_request(status);
        if status != 304 {
            let until = Instant::now() + if is_about_url { PASS_TIME } else { Duration::ZERO };
            self.resource.hit_for_miss.lock()[self.audience as usize] = Some(HitForMiss { reason, until });
        }
        let is_withdrawn = matches!(status, 401 | 403) || is_about_url && self.audience == Audience::Anonymous;
        if let Some(stale) = self.stale.as_ref().filter(|_| is_withdrawn && reason != CacheStatus::Full) {
            cache.remove(&stale.head.key);
        }
        self.fetch.progress.send_modify(|progress| progress.stage = Stage::Unshared);
    }

    /// Updates the expired response with the headers of a 304 (RFC 9111 §4.3.4).
    fn revalidate(self, sent: &Sent<'_>, stale: Stored, mut update: HeaderMap, answered: &PendingResponse) -> Outcome {
        let (cache, status, mut headers) =
            (&sent.client.worker.shared.cache, stale.head.status.as_u16(), stale.head.headers.clone());
        headers.remove(AGE);
        // These describe the stored bytes.
        update.remove(CONTENT_ENCODING);
        update.remove(ETAG);
        headers.extend(update);
        let shared = if answered.is_from_standby() { Err(CacheStatus::Standby) } else { self.assess(status, &headers) };
        let reason = shared.as_ref().err().copied();
        let head = self.head(sent, (status, headers), shared.ok(), Some(&stale.head), answered);
        match reason {
            Some(reason) => self.refuse(cache, status, reason),
            None => self.complete(cache, Stored { head: head.clone(), body: stale.body.clone() }),
        }
        Outcome::Reply(reason.unwrap_or(CacheStatus::Revalidated), head, Content::Whole(stale.body))
    }

    /// Stores the response, and gives it to the requests that wait for it.
    pub(super) fn complete(self, cache: &Cache, stored: Stored) {
        // A response that needs a revalidation for each request is not worth waiting for.
        let no_lifetime = HitForMiss { reason: CacheStatus::NoLifetime, until: self.began };
        self.resource.hit_for_miss.lock()[self.audience as usize] =
            stored.head.freshness.lifetime.is_zero().then_some(no_lifetime);
        cache.store(&self.resource, stored.clone());
        self.fetch.progress.send_modify(|progress| {
            (progress.stage, progress.head, progress.body) = (Stage::Complete, Some(stored.head), Some(stored.body));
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
        let node = &sent.client.worker.shared;
        let instance = answered.connection.in_flight.as_ref().map(|it| &it.0);
        let of_instance = || version::of_instance(&node.services.load(), instance?);

        Arc::new(Head {
            key: variant_key(self.base.clone(), &vary, &sent.request, &sent.edits.headers).into(),
            vary,
            status: StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY),
            headers,
            spellings: previous.map_or_else(|| spellings_of(answered), |head| head.spellings.clone()),
            instance: instance.cloned(),
            source: sent.entry.route.source.clone(),
            version: previous.map(|head| head.version).or_else(of_instance).unwrap_or(self.version),
            root: sent.edits.script.as_ref().and_then(|script| script.root.clone()),
            freshness,
            received: Instant::now(),
            body_id: previous.map_or_else(|| node.cache.next_id(), |head| head.body_id),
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

fn spellings_of(answered: &PendingResponse) -> Option<Spellings> {
    let response = answered.read_again(false).ok()?.response;
    Spellings::of(passing(&response).map(|field| field.name))
}

/// How a response may be shared.
#[derive(Default)]
struct Shared {
    freshness: Freshness,
    vary: Vec<HeaderName>,
}

//! The request phase: finds a stored response, waits for a fetch that is in flight, or prepares a new one.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::body::Reader;
use super::miss::{Fallback, Miss};
use super::reply::{self, Conditions};
use super::request::{self, Audience, base_key, variant_key};
use super::{Phase, Settings, State, enter, version};
use crate::forward::wake;
use crate::message::cache_status::CacheStatus;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::worker::cache::{Fetch, Head, Key, Progress, Stage, Stored};

/// How long a request waits for the fetches of others before it makes its own.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// How long a fetch may take before its requests get the expired response.
const STALE_WAIT_MAX: Duration = Duration::from_secs(3);

/// How many fetches a request waits for: one may be cancelled, or be for another variant.
const WAITS_MAX: usize = 3;

/// `Ok` if the request is for the upstream.
pub(super) async fn run(settings: &Arc<Settings>, context: &mut RequestContext<'_>) -> Result<(), LocalReply> {
    if let Some(status) = request::bypass(context) {
        context.cache = Some(Box::new(State { phase: Phase::Pass, status, name: b"" }));
        return Ok(());
    }
    let (audience, name) = request::prepare(settings, context);
    context.cache = Some(Box::new(State { phase: Phase::Pass, status: CacheStatus::Failed, name }));
    let (phase, status) = find(settings, context, audience).await?;
    enter(context, phase, status);
    Ok(())
}

async fn find(
    settings: &Arc<Settings>,
    context: &mut RequestContext<'_>,
    audience: Audience,
) -> Result<(Phase, CacheStatus), LocalReply> {
    let (client, request, entry) = (context.client, context.request, context.entry);
    let cache = &client.worker.shared.cache;
    let ignored = request::ignored_parameters(settings, &request.path);
    let path = request::without_parameters(&request.path, &ignored);
    let may_use = |head: &Head| audience.may_share(&head.freshness);
    let is_within = |context: &RequestContext<'_>, head: &Head, grace: Duration| {
        settings.is_usable(head, grace) && version::is_current(settings, context, head)
    };
    let (mut arrived, mut waits) = (None, 0);
    loop {
        let purges = cache.purges.count();
        let Some(resource) = cache.resource(context.target.host.as_str(), &path) else {
            return Ok((Phase::Pass, CacheStatus::Full));
        };
        let base = base_key(settings, context, &resource, &ignored);
        let base_length = base.len();
        let mut key = variant_key(base, &resource.vary.load(), request, &context.edits.headers);
        let stale = match cache.response(&key).filter(|stored| may_use(&stored.head)) {
            Some(stored) if is_within(context, &stored.head, Duration::ZERO) => {
                return Err(reply::stored(context, CacheStatus::Hit, stored));
            }
            stale => stale.filter(|stale| version::is_same_application(entry, &stale.head)),
        };

        let (began, conditions) = (Instant::now(), Conditions::of(context));
        let arrived = *arrived.get_or_insert(began);
        let fallback = stale.clone().and_then(|stored| {
            let freshness = stored.head.freshness;
            if is_within(context, &stored.head, freshness.stale_while_revalidate) {
                return Some(Fallback { stored, status: CacheStatus::Updating, deadline: arrived });
            }
            let is_usable = settings.is_usable(&stored.head, freshness.stale_if_error.unwrap_or(settings.stale));
            let deadline = arrived + STALE_WAIT_MAX;
            is_usable.then_some(Fallback { stored, status: CacheStatus::StaleIfError, deadline })
        });
        let updating = fallback.as_ref().filter(|it| it.status == CacheStatus::Updating).map(|it| it.stored.clone());
        let hit_for_miss = resource.hit_for_miss.lock()[audience as usize];
        // The request stays as it is if the response is unlikely to be stored.
        let refusal = hit_for_miss.filter(|it| began < it.until).map(|it| it.reason).or(audience.personal_reason());
        let is_for_all = stale.is_some() || refusal.is_none();
        let is_plain = !request.is_head() && !conditions.has_range() && ignored.is_empty();
        if let Some(reason) = refusal.filter(|_| !is_for_all && (!is_plain || request::claims_address(context))) {
            return Ok((Phase::Pass, reason));
        }
        let mut miss = Box::new(Miss {
            settings: settings.clone(),
            base: key[..base_length].to_vec(),
            resource,
            audience,
            purges,
            began,
            version: version::running(settings, context).combined,
            is_current: stale.as_ref().is_some_and(|stale| version::is_current(settings, context, &stale.head)),
            is_for_all,
            is_beside: stale.is_none() && conditions.has_range() && !conditions.is_near_range(),
            conditions,
            is_head: request.is_head(),
            stale,
            fallback,
            fetch: Fetch::unlisted(),
        });
        let may_wait = hit_for_miss.is_none() && waits < WAITS_MAX && (is_for_all || !miss.conditions.is_conditional());
        if !may_wait && miss.fallback.is_none() {
            return Ok((Phase::Miss(miss), CacheStatus::Failed));
        }

        key.push(audience as u8);
        let fetch = cache.fetches.begin(Key::from(&key[..]));
        key.pop();
        if let Some(stored) = updating.filter(|_| fetch.is_err() || !wake::is_ready(&client.worker, entry)) {
            return Err(reply::stored(context, CacheStatus::Updating, stored));
        }
        let mut progress = match fetch {
            Ok(fetch) => {
                miss.fetch = fetch;
                // Another fetch may have ended since the lookup.
                let is_fresh = |it: &Stored| may_use(&it.head) && is_within(context, &it.head, Duration::ZERO);
                return match cache.response(&key).filter(is_fresh) {
                    Some(stored) => Err(reply::stored(context, CacheStatus::Hit, stored)),
                    None => Ok((Phase::Miss(miss), CacheStatus::Failed)),
                };
            }
            Err(_) if miss.is_beside => return Ok((Phase::Pass, CacheStatus::Miss)),
            Err(_) if !may_wait => return Ok((Phase::Miss(miss), CacheStatus::Failed)),
            Err(progress) => progress,
        };

        let fetch_deadline = progress.borrow().began + STALE_WAIT_MAX;
        let deadline = miss.fallback.as_ref().map_or(arrived + WAIT_MAX, |it| it.deadline.min(fetch_deadline));
        let is_late = began >= deadline || timeout_at(deadline, wait(&mut progress)).await.is_err();
        let (stage, head) = {
            let progress = progress.borrow();
            (progress.stage, progress.head.clone())
        };
        if let Some(fallback) = miss.fallback.as_ref().filter(|_| is_late || stage == Stage::Failed)
            && let Some(reply) = fallback.reply(context, None)
        {
            return Err(reply);
        }
        if is_late && stage == Stage::Receiving {
            // It may be a stream that does not say so.
            miss.set_hit_for_miss(CacheStatus::Stream, Duration::ZERO);
        }
        if is_late || matches!(stage, Stage::Failed | Stage::Unshared) {
            waits = WAITS_MAX;
        } else if let Some(head) = head
            && may_use(&head)
            && !head.freshness.lifetime.is_zero()
            && version::is_current(settings, context, &head)
            && *head.key == variant_key(miss.base, &head.vary, request, &context.edits.headers)[..]
            && !cache.purges.cover(&head.labels)
        {
            return Err(reply::build(context, CacheStatus::Collapsed, head, Reader::content(progress, None)));
        }
        waits += 1;
    }
}

/// Until the fetch has ended, or its body can be read while it arrives. One without a length may still prove too large.
async fn wait(progress: &mut watch::Receiver<Progress>) {
    let is_decided = |progress: &Progress| match progress.stage {
        Stage::Requested => false,
        Stage::Receiving => progress.length.is_some(),
        Stage::Complete | Stage::Unshared | Stage::Failed => true,
    };
    let _ = progress.wait_for(is_decided).await;
}

//! The request phase: finds a stored response, waits for another request's fetch, or prepares the request's own.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::body::Reader;
use super::miss::Miss;
use super::reply::{Conditions, Content};
use super::request::{base_key, bypass, prepare, variant_key};
use super::{Next, Settings, State};
use crate::forward::wake;
use crate::message::cache_status::CacheStatus;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::worker::cache::{Fetch, Head, Key, Phase, Progress, Stored};

/// How long a request waits for the fetches of others before it makes its own.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// How many fetches it waits for: one may lose its client, or be for another variant.
const WAITS_MAX: usize = 3;

enum Found {
    Reply(CacheStatus, Arc<Head>, Content),
    Updating(Stored, Option<Box<Miss>>),
    Miss(Box<Miss>),
    Bypass(CacheStatus),
}

impl Found {
    fn stored(status: CacheStatus, stored: Stored) -> Found {
        Found::Reply(status, stored.head, Content::Whole(stored.body))
    }
}

/// `Ok` if the request is for the upstream.
pub(super) async fn run(settings: &Arc<Settings>, context: &mut RequestContext<'_>) -> Result<(), LocalReply> {
    let conditions = Conditions::of(context);
    let found = match bypass(context) {
        Some(reason) => Found::Bypass(reason),
        None => {
            let personal = prepare(settings, context);
            find(settings, context, personal, &conditions).await
        }
    };
    let mut state = State::new(CacheStatus::Failed, conditions, Next::Nothing);
    let reply = match found {
        Found::Reply(status, head, content) => {
            state.status = status;
            Some(state.reply(context, head, content))
        }
        Found::Updating(stored, miss) => {
            (state.status, state.next) = (CacheStatus::Updating, miss.map_or(Next::Nothing, Next::Refresh));
            Some(state.reply_stored(context, stored))
        }
        Found::Miss(miss) => {
            miss.set_conditions(&mut context.edits.headers);
            context.edits.has_fallback = miss.stale_if_error(&context.client.worker.shared.cache).is_some();
            state.next = Next::Receive(miss);
            None
        }
        Found::Bypass(reason) => {
            state.status = reason;
            None
        }
    };
    context.cache = Some(state);
    reply.map_or(Ok(()), Err)
}

async fn find(
    settings: &Arc<Settings>,
    context: &RequestContext<'_>,
    personal: Option<CacheStatus>,
    conditions: &Conditions,
) -> Found {
    let (worker, request, edits) = (&context.client.worker, context.request, &context.edits.headers);
    let cache = &worker.shared.cache;
    let may_share = |head: &Head| personal.is_none() || head.freshness.is_public;
    let is_fresh = |stored: &Stored| may_share(&stored.head) && stored.head.is_usable(Duration::ZERO);
    let (mut deadline, mut waits) = (None, 0);
    loop {
        let purges = cache.purges.count();
        let Some(resource) = cache.resource(context.target.host.as_str(), &request.path) else {
            return Found::Bypass(CacheStatus::Full);
        };
        let base = base_key(settings, context, &resource);
        let base_length = base.len();
        let mut key = variant_key(base, &resource.vary.load(), request, edits);
        let stale = match cache.response(&key).filter(|stored| may_share(&stored.head)) {
            Some(stored) if is_fresh(&stored) => return Found::stored(CacheStatus::Hit, stored),
            stale => stale,
        };
        let updating = stale.clone().filter(|it| it.head.is_usable(it.head.freshness.stale_while_revalidate));
        let hit_for_miss = resource.hit_for_miss[usize::from(personal.is_some())].load(Relaxed);
        // A personal page is seldom public, so its request keeps the conditions that save the download.
        let is_whole = !request.is_head() && !conditions.has_range();
        let fills =
            is_whole && (stale.is_some() || !conditions.is_conditional() || personal.is_none() && !hit_for_miss);
        let mut miss = Box::new(Miss {
            settings: settings.clone(),
            base: key[..base_length].to_vec(),
            resource,
            personal,
            purges,
            began: Instant::now(),
            stale,
            replaces_conditions: fills || updating.is_some(),
            fetch: Fetch::unlisted(),
        });
        if updating.is_none() && (!fills || hit_for_miss || waits >= WAITS_MAX) {
            return Found::Miss(miss);
        }
        key.push(u8::from(personal.is_some()));
        let fetch = cache.fetches.begin(Key::from(&key[..]));
        key.pop();
        let mut progress = match (fetch, updating) {
            (Ok(fetch), Some(stored)) => {
                miss.fetch = fetch;
                return Found::Updating(stored, wake::is_ready(worker, context.entry).then_some(miss));
            }
            (Err(_), Some(stored)) => return Found::Updating(stored, None),
            (Ok(fetch), None) => {
                miss.fetch = fetch;
                // Another fetch may have ended since the lookup.
                let stored = cache.response(&key).filter(is_fresh);
                return stored.map_or(Found::Miss(miss), |stored| Found::stored(CacheStatus::Hit, stored));
            }
            (Err(progress), None) => progress,
        };
        let deadline = *deadline.get_or_insert(miss.began + WAIT_MAX);
        let is_late = timeout_at(deadline, wait(&mut progress)).await.is_err();
        let (phase, head) = {
            let progress = progress.borrow();
            (progress.phase, progress.head.clone())
        };
        if (is_late || phase == Phase::Failed)
            && let Some(stale) = miss.stale_if_error(cache)
        {
            return Found::stored(CacheStatus::StaleIfError, stale);
        }
        if is_late && phase == Phase::Receiving {
            // It may be a stream that does not say so.
            miss.set_hit_for_miss(true);
        }
        if is_late || matches!(phase, Phase::Failed | Phase::Unshared) {
            waits = WAITS_MAX;
        } else if let Some(head) = head
            && may_share(&head)
            && head.freshness.initial_age < head.freshness.lifetime
            && *head.key == variant_key(miss.base, &head.vary, request, edits)[..]
            && !cache.purges.cover(&head.labels)
        {
            return Found::Reply(CacheStatus::Collapsed, head, Reader::content(progress, None));
        }
        waits += 1;
    }
}

/// Until the fetch has ended, or its body can be read while it arrives. One without a length may still prove too large.
async fn wait(progress: &mut watch::Receiver<Progress>) {
    let is_decided = |progress: &Progress| match progress.phase {
        Phase::Requested => false,
        Phase::Receiving => progress.length.is_some(),
        Phase::Complete | Phase::Unshared | Phase::Failed => true,
    };
    let _ = progress.wait_for(is_decided).await;
}

//! The retry step: what follows an attempt that gave no response, or an error status.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::time::{Instant, timeout};

use super::connection::CONFIRM_AFTER;
use super::failover::Failover;
use super::{Missed, PendingResponse, SendError, Sending, attended};
use crate::forward::connect::open_within;
use crate::forward::pick::{Picked, is_member};
use crate::forward::upload::{Downstream, Upload};
use crate::message::failure::Failure;
use crate::net::deadline::Phase;
use crate::upstream::instance::{Chosen, Instance};

/// Whether a response is worth a retry on another instance. `Retry-After` marks a deliberate refusal.
fn is_retriable(method: &str, status: u16, has_retry_after: bool) -> bool {
    matches!(method, "GET" | "HEAD") && matches!(status, 502 | 503) && !has_retry_after
}

/// The client's error when no instance is left. `retry_after` is set if all that were tried had been ejected before.
fn final_failure(last: Failure, retry_after: Option<u32>) -> Failure {
    match retry_after {
        Some(retry_after) if last != Failure::Forbidden => Failure::all_ejected(last, retry_after),
        _ => last,
    }
}

impl Sending<'_> {
    /// The instance for the next attempt.
    pub(super) async fn retry<D: Downstream>(
        &mut self,
        missed: Missed,
        picked: Picked,
        client: &mut D,
    ) -> Result<Picked, SendError> {
        let instance = picked.instance().clone();
        let chosen = picked.chosen;
        let has_affinity = picked.has_affinity && picked.has_peers;
        drop(picked);

        // An existing note has this attempt already.
        if self.note.is_none() {
            self.note.get_or_insert_default().tries(&instance.upstream.url, &instance.address);
        }

        let failure = match missed {
            Missed::Gone => return Err(SendError::Gone),
            Missed::Outdated => {
                self.restart_connect_timeout();
                return self.wait_for_first(client).await;
            }
            Missed::Down(failure) | Missed::Unsent(failure) | Missed::Unheard(failure) | Missed::Over(failure) => {
                failure
            }
        };
        self.worker.report_failure(self.entry, &instance.upstream.url, failure);
        if matches!(missed, Missed::Over(_)) {
            return Err(failure.into());
        }
        self.all_out &= chosen != Chosen::Turn;

        let failover = self.fail_over(&missed, &instance, client).await?;
        if failover == Failover::BothDown {
            self.hold_or_fail(&missed, failure, &instance, client).await?;
        }
        if failover != Failover::None {
            self.count_retry(&instance);
            return self.wait_for_instance(client).await;
        }

        // A session stays on an instance that has only dropped one request.
        if has_affinity
            && matches!(missed, Missed::Unheard(Failure::Reset))
            && !attended(client, self.has_stopped(&instance)).await?
        {
            if !self.take_budget(chosen) {
                return Err(failure.into());
            }
            self.count_retry(&instance);
            return self.wait_for_instance(client).await;
        }

        if self.exclude(&instance)
            && let Some(next) = self.pick_or_queue(true, client).await?
            && self.take_budget(chosen)
        {
            self.count_retry(&instance);
            return Ok(next);
        }

        if self.tries_remaining_instances(&instance) {
            self.count_retry(&instance);
            return self.wait_for_instance(client).await;
        }

        // The wait has ended during the attempt, so its failure may be from before the instance started.
        if std::mem::take(&mut self.awaited_start) && self.hold_reason().is_none() {
            self.restart_connect_timeout();
            return self.wait_for_instance(client).await;
        }

        self.hold_or_fail(&missed, failure, &instance, client).await?;
        self.wait_for_instance(client).await
    }

    /// Begins an outage if the instance is down. Then holds the request, or fails it if there is no reason to wait.
    async fn hold_or_fail<D: Downstream>(
        &mut self,
        missed: &Missed,
        failure: Failure,
        instance: &Arc<Instance>,
        client: &mut D,
    ) -> Result<(), SendError> {
        let upstreams = &self.entry.upstreams;
        let may_begin_outage =
            upstreams.may_restart() && self.hold_reason().is_none() && !self.has_healthy_peer(instance);
        let is_down = matches!(missed, Missed::Down(_))
            || failure == Failure::Reset && may_begin_outage && attended(client, self.has_stopped(instance)).await?;
        if is_down {
            upstreams.begin_outage(self.replacement_timeout(), Instant::now());
        }

        let reason = self.hold_reason().filter(|_| is_down || !matches!(failure, Failure::Forbidden | Failure::Tls));
        let reason = reason.ok_or_else(|| final_failure(failure, self.all_out.then(|| upstreams.retry_after())))?;
        self.hold(reason, client).await?;
        Ok(())
    }

    /// Whether an instance that has dropped a request now refuses connections, or closes them at once.
    /// This sends no request, since the request may be what crashed the server.
    pub(super) async fn has_stopped(&self, instance: &Instance) -> bool {
        if !is_member(self.worker, self.entry, instance) {
            return true;
        }
        let (ends, deadline) = (&self.outgoing.peer.ends, Instant::now() + self.connect_timeout());
        match open_within(self.worker, &instance.upstream, &instance.address, ends, deadline).await {
            Ok((mut stream, _)) => matches!(timeout(CONFIRM_AFTER, stream.read_u8()).await, Ok(Err(_))),
            Err(error) => error.suggests_restart(),
        }
    }

    /// Whether the request can go on to another instance that is not avoided.
    pub(super) fn has_healthy_peer(&self, instance: &Arc<Instance>) -> bool {
        let group = self.entry.upstreams.group();
        let is_untried = |peer| !self.tried.iter().flatten().chain([instance]).any(|tried| Arc::ptr_eq(tried, peer));
        let mut members = group.iter().flat_map(|group| &group.members);
        members.any(|member| member.takes() && !member.instance.is_avoided() && is_untried(&member.instance))
    }

    /// Tries one other instance after an error status, if that is safe. Returns the first response unless the other instance
    /// responds too.
    pub(super) async fn retry_status<D: Downstream>(
        &mut self,
        mut first: PendingResponse,
        picked: Picked,
        client: &mut D,
    ) -> Result<PendingResponse, SendError> {
        let status = self.error_status.take().unwrap_or_default();
        if let Some(mut other) = self.pick_for_status(&mut first, status, &picked) {
            self.count_retry(picked.instance());
            self.restart_connect_timeout();
            // An avoided instance may be frozen, and there is a response to fall back on.
            let limit = if other.instance().is_avoided() { self.connect_timeout() } else { Duration::MAX };
            let attempted = timeout(limit, self.attempt(&mut other, client)).await;
            match attempted.unwrap_or(Err(Missed::Over(Failure::Timeout))) {
                Ok(second) => {
                    let head = first.read(self.outgoing.request.is_head()).map(|head| (head.framing, head.reusable));
                    if let Ok((framing, reusable)) = head {
                        first.discard(self.worker, framing, reusable);
                    }
                    return Ok(second.served_by(other));
                }
                Err(Missed::Gone) => return Err(SendError::Gone),
                Err(_) => first.connection.activity.enter(Phase::Exchange),
            }
            if let Some(note) = self.note.as_mut() {
                note.tries(&picked.instance().upstream.url, &picked.instance().address);
            }
        }
        Ok(first.served_by(picked))
    }

    /// Another instance that can take the request at once, if the response is to be retried.
    fn pick_for_status(&mut self, first: &mut PendingResponse, status: u16, picked: &Picked) -> Option<Picked> {
        let (request, is_pinned) = (self.outgoing.request, self.outgoing.peer.is_pinned.get());
        if !self.entry.upstreams.options.retries_status
            || picked.has_affinity
            || is_pinned
            || !first.upload.is_complete()
        {
            return None;
        }
        let has_retry_after = first
            .read(request.is_head())
            .ok()?
            .response
            .fields
            .iter()
            .any(|field| field.name.eq_ignore_ascii_case(b"retry-after"));
        if !is_retriable(request.method, status, has_retry_after) || !self.exclude(picked.instance()) {
            return None;
        }
        let other = self.pick_on_route(true).ok()?.ok()?;
        (self.may_repeat(&mut first.upload) && self.take_budget(picked.chosen)).then_some(other)
    }

    /// Excludes an instance from the next picks. Returns whether the request may try another one.
    fn exclude(&mut self, instance: &Arc<Instance>) -> bool {
        if let Some(free) = self.tried.iter_mut().find(|tried| tried.is_none()) {
            *free = Some(instance.clone());
        }
        self.turn = self.entry.upstreams.turn();
        self.tried.iter().any(Option::is_none)
    }

    /// The retry of a probe is free, since Roo chose to risk that request.
    fn take_budget(&self, chosen: Chosen) -> bool {
        chosen == Chosen::Probe || self.entry.upstreams.may_retry()
    }

    /// Takes back the body of a request that was sent, if the request may be repeated.
    pub(super) fn may_repeat(&mut self, upload: &mut Upload) -> bool {
        let Some(body) = upload.take_kept() else { return false };
        self.is_repeat = true;
        *self.body = body;
        true
    }

    pub(super) fn count_retry(&mut self, failed: &Instance) {
        failed.retried.fetch_add(1, Relaxed);
        self.entry.measures().retries.increment(1);
        self.note.get_or_insert_default().repeats();
    }
}

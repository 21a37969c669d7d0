//! Moves a request between the route's `to` and its [standby].

use std::sync::Arc;

use tokio::time::Instant;

use super::{Missed, SendError, Sending, attended};
use crate::forward::{Downstream, report, standby};
use crate::message::failure::Failure;
use crate::router::conditions::MatchInput;
use crate::router::index::AMBIGUOUS_PATH;
use crate::upstream::instance::{Cause, Chosen, Instance};

/// What a failed attempt means for a route with a standby.
#[derive(PartialEq, Eq)]
pub(super) enum Failover {
    /// The request stays on its side.
    None,
    /// The request has moved to the other side.
    Moved,
    /// The standby has failed too, so the request is back at `to`.
    BothDown,
}

impl Sending<'_> {
    /// Points `entry` at the side that serves now. Returns whether that is another one.
    pub(super) async fn choose_side<D: Downstream>(&mut self, client: &mut D) -> Result<bool, SendError> {
        if self.route.standby.is_none() {
            return Ok(false);
        }

        let deadline = self.connect_by(Instant::now());
        let side = attended(client, standby::choose(self.worker, self.route, deadline)).await?;
        let has_moved = !std::ptr::eq(side, self.entry);
        if has_moved && side.is_standby() && self.is_standby_guarded() {
            return Err(SendError::Failed(Failure::Policy(&AMBIGUOUS_PATH)));
        }
        if has_moved {
            self.entry = side;
            self.restart_connect_timeout();
        }
        Ok(has_moved)
    }

    /// If `/admin` is protected and `/api` strips its prefix for the same standby, `/api/admin` must not reach that standby.
    fn is_standby_guarded(&self) -> bool {
        let routes = self.worker.shared.routes.load();
        let Some(rules) = self.route.key.as_ref().and_then(|key| routes.rules_of(&key.origin)) else { return false };

        let ip = self.outgoing.behind.unwrap_or_else(|| self.outgoing.peer.ends.source.ip());
        let fields = &self.outgoing.request.fields;
        let client = || Some(self.worker.shared.client_of_request(ip, fields, self.outgoing.behind.is_some()));
        rules.index().guards_standby(self.route, &MatchInput::new(self.outgoing.request, &client))
    }

    /// Whether the other side has begun to serve while the request was queued.
    pub(super) fn must_change_side(&mut self) -> bool {
        !std::ptr::eq(standby::serving(self.worker, self.route), self.entry) && self.begin_round()
    }

    /// Chooses the side again after an attempt that may be repeated.
    pub(super) async fn fail_over<D: Downstream>(
        &mut self,
        missed: &Missed,
        instance: &Arc<Instance>,
        client: &mut D,
    ) -> Result<Failover, SendError> {
        if self.route.standby.is_none() {
            return Ok(Failover::None);
        }

        // A published Docker port without a server accepts a connection and then closes it. That counts as a refusal.
        let is_reset = matches!(missed, Missed::Unsent(Failure::Reset) | Missed::Unheard(Failure::Reset));
        if is_reset && !self.has_healthy_peer(instance) && attended(client, self.has_stopped(instance)).await? {
            report::instance_failed(self.entry, instance, Chosen::Turn, Cause::Unconnected(Failure::Refused));
            self.worker.shared.probes.watch(self.entry);
        }

        if !self.choose_side(client).await? {
            return Ok(Failover::None);
        }
        let can_serve = self.entry.is_standby() || standby::has_instance(self.worker, self.entry);
        Ok(if can_serve && self.begin_round() { Failover::Moved } else { Failover::BothDown })
    }

    /// Whether a request that has used up its attempts on refusing instances goes on with the remaining ones. It may not use
    /// the standby before it knows that all refuse, and must not fail while the standby could serve it.
    pub(super) fn tries_remaining_instances(&mut self, failed: &Instance) -> bool {
        self.route.standby.is_some()
            && failed.is_refusing()
            && standby::has_instance(self.worker, self.entry)
            && self.begin_round()
    }

    fn begin_round(&mut self) -> bool {
        if self.rounds == standby::ROUNDS_MAX {
            return false;
        }
        self.rounds += 1;
        self.turn = self.entry.upstreams.next_turn();
        self.restart_connect_timeout();
        true
    }
}

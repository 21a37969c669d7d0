//! Which instance a request goes to.

use std::sync::Arc;

use arc_swap::Guard;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http::StatusCode;
use tokio::time::Instant;

use super::edits::Affinity;
use crate::message::failure::{Failure, Refusal};
use crate::route::service_table::ServiceTable;
use crate::router::Entry;
use crate::upstream::TRIES;
use crate::upstream::group::{Group, Member, Sources, Tried};
use crate::upstream::health::HealthStates;
use crate::upstream::instance::{Chosen, InFlight, Instance};
use crate::upstream::paths::PathId;
use crate::upstream::resolver::Name;
use crate::worker::Worker;

/// An instance that was chosen for a request, which it has under way from now on.
pub(crate) struct Picked {
    pub(crate) in_flight: InFlight,
    pub(crate) chosen: Chosen,
    /// How many instances may be tried, this one included.
    pub(crate) left: usize,
    /// The request's path, if the instance has peers to be compared with.
    pub(crate) path: Option<PathId>,
    /// Whether a cookie, a hash or the client's connection chose the instance.
    pub(crate) has_affinity: bool,
}

impl Picked {
    pub(crate) fn instance(&self) -> &Arc<Instance> {
        &self.in_flight.0
    }
}

/// Why a request gets no instance now.
pub(crate) enum Unpicked {
    NoInstance,
    /// All candidates are at `max_in_flight_per_instance`. Has the instance if the request is tied to one.
    Full(Option<Arc<Instance>>),
}

/// What a pick depends on, besides the route.
pub(crate) struct Criteria<'a> {
    pub(crate) turn: usize,
    pub(crate) tried: &'a Tried,
    pub(crate) path: &'a str,
    /// Set if the client has upstream connections of its own: NTLM needs all steps of a login on one connection.
    pub(crate) pinned_client: Option<u64>,
    pub(crate) affinity: Option<&'a Affinity>,
    /// Whether the request is first in the queue, or has passed it before.
    pub(crate) skips_queue: bool,
}

impl<'a> Criteria<'a> {
    /// For a TCP connection or a UDP session.
    pub(crate) fn for_stream(turn: usize, tried: &'a Tried) -> Criteria<'a> {
        Criteria { turn, tried, path: "", pinned_client: None, affinity: None, skips_queue: true }
    }

    fn is_untried(&self, member: &Member) -> bool {
        !self.tried.iter().flatten().any(|tried| Arc::ptr_eq(tried, &member.instance))
    }

    /// Only a first attempt may be a probe.
    fn is_first(&self) -> bool {
        self.tried[0].is_none()
    }

    /// `None` if the instance is at its limit.
    #[inline(always)]
    fn take(&self, group: &Group, instance: &Arc<Instance>, chosen: Chosen) -> Option<Picked> {
        let mut in_flight = instance.begin()?;
        if chosen == Chosen::Probe {
            in_flight.begin_probe();
        }
        let left = TRIES.min(group.members.len()).saturating_sub(self.tried.iter().flatten().count()).max(1);
        let path = (group.members.len() > 1).then(|| PathId::of(self.path));
        Some(Picked { in_flight, chosen, left, path, has_affinity: false })
    }
}

/// Chooses among the route's current instances.
#[inline(always)]
pub(crate) fn pick(worker: &Worker, entry: &Entry, criteria: &Criteria<'_>) -> Result<Picked, Unpicked> {
    let group = current_group(worker, entry);
    let group = group.as_deref().ok_or(Unpicked::NoInstance)?;
    if (criteria.pinned_client.is_some() || criteria.affinity.is_some())
        && let Some(picked) = by_affinity(worker, group, criteria)
    {
        return picked;
    }
    if entry
        .upstreams
        .options
        .queue
        .as_ref()
        .is_some_and(|queue| !criteria.skips_queue && !queue.any_instance.is_empty())
    {
        return Err(Unpicked::Full(None));
    }
    let (instance, chosen) =
        entry.upstreams.choose(group, criteria.turn, criteria.tried).ok_or(Unpicked::NoInstance)?;
    if !instance.progress.is_suspect()
        && let Some(picked) = criteria.take(group, instance, chosen)
    {
        return Ok(picked);
    }
    unless_stalled_or_full(entry, group, criteria, (instance, chosen))
}

/// The instance that the client's connection is pinned to, else the healthy one with the highest score. An ejected one
/// counts when it is due for a probe, so that it can recover. `None` leaves the choice to the load balancing.
#[inline(never)]
fn by_affinity(worker: &Worker, group: &Group, criteria: &Criteria<'_>) -> Option<Result<Picked, Unpicked>> {
    let candidates = || group.members.iter().filter(|member| member.takes() && criteria.is_untried(member));
    let pinned = criteria.pinned_client.and_then(|client| {
        candidates().find(|member| !member.instance.is_out() && worker.pool.has_own(client, &member.instance.address))
    });
    let (instance, chosen) = if let Some(member) = pinned {
        (&member.instance, Chosen::Turn)
    } else {
        let affinity = criteria.affinity?;
        let scored = || candidates().filter_map(|member| Some((affinity(member)?, &member.instance)));
        let (_, best) = scored().max_by_key(|(score, _)| *score)?;
        if !best.is_out() {
            (best, Chosen::Turn)
        } else if criteria.is_first() && best.try_probe(Instant::now()) {
            (best, Chosen::Probe)
        } else {
            (scored().filter(|(_, instance)| !instance.is_out()).max_by_key(|(score, _)| *score)?.1, Chosen::Turn)
        }
    };
    let is_next = criteria.skips_queue || instance.line.is_empty();
    let picked = is_next.then(|| criteria.take(group, instance, chosen)).flatten();
    Some(
        picked
            .map(|picked| Picked { has_affinity: true, ..picked })
            .ok_or_else(|| Unpicked::Full(Some(instance.clone()))),
    )
}

/// The instance that the load balancing chose, or another one if that is stalled or at its limit.
#[cold]
fn unless_stalled_or_full(
    entry: &Entry,
    group: &Group,
    criteria: &Criteria<'_>,
    (instance, chosen): (&Arc<Instance>, Chosen),
) -> Result<Picked, Unpicked> {
    let (upstreams, now) = (&entry.upstreams, Instant::now());
    let is_stalled = |instance: &Instance| {
        let is_suspect = instance.progress.is_suspect() && !instance.is_out();
        if is_suspect && upstreams.update_stall(group, instance, now) {
            entry.measures().stalled(&entry.origin);
        }
        is_suspect && instance.progress.is_stalled()
    };
    let is_avoided = is_stalled(instance);
    if (!is_avoided || criteria.is_first() && upstreams.try_stall_probe(instance, PathId::of(criteria.path), now))
        && let Some(mut picked) = criteria.take(group, instance, chosen)
    {
        if is_avoided {
            picked.in_flight.begin_probe();
        }
        return Ok(picked);
    }
    let is_candidate = |member: &Member| {
        criteria.is_untried(member)
            && (chosen == Chosen::Panic || !member.instance.is_out())
            && !is_stalled(&member.instance)
    };
    // A snapshot, since the load balancing reads the set more than once while other workers change it.
    let mut others: Vec<_> = group.members.iter().filter(|member| member.takes() && is_candidate(member)).collect();
    if others.is_empty() {
        return criteria.take(group, instance, chosen).ok_or(Unpicked::Full(None));
    }
    let turn = upstreams.next_diverted_turn();
    others.retain(|member| member.instance.has_capacity());
    while let Some((other, chosen)) = group.balance_among(upstreams.balance, turn, &others) {
        if let Some(picked) = criteria.take(group, &other.instance, chosen) {
            return Ok(picked);
        }
        others.retain(|member| !std::ptr::eq(*member, other));
    }
    Err(Unpicked::Full(None))
}

/// Whether the route still leads to the instance's address.
pub(crate) fn is_member(worker: &Worker, entry: &Entry, instance: &Instance) -> bool {
    let group = current_group(worker, entry);
    group.iter().flat_map(|group| &group.members).any(|member| member.instance.address == instance.address)
}

/// Waits for the first DNS answers of a route that has no instance yet.
pub(crate) async fn resolve(worker: &Worker, entry: &Entry, deadline: Instant) {
    let names = current_group(worker, entry).as_deref().filter(|group| group.taking() == 0).map(Group::unanswered);
    first_answers(names.unwrap_or_default(), deadline).await;
}

const STARTING: Failure = Failure::Unavailable(&Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    reason: "no-upstream",
    message: "the service is starting and has no healthy instance yet",
});

/// The error for [`Unpicked::NoInstance`].
pub(crate) fn no_instance(entry: &Entry) -> Failure {
    let group = entry.upstreams.group();
    match (group.as_deref(), &entry.route.settings().health) {
        (Some(group), Some(check)) if group.members.iter().any(Member::is_unhealthy) => Failure::NoHealthyUpstream {
            retry_after: u32::try_from(check.interval.as_secs()).unwrap_or(u32::MAX).max(1),
        },
        (Some(group), _) if group.awaits => STARTING,
        (Some(group), _) if group.has_names() && group.members.is_empty() => Failure::Unresolved,
        _ => Failure::NoUpstream,
    }
}

#[inline(always)]
fn current_group(worker: &Worker, entry: &Entry) -> Guard<Option<Arc<Group>>> {
    let group = entry.upstreams.group();
    if group.as_deref().is_some_and(|group| group.is_current(|| worker.shared.services.load().generation())) {
        return group;
    }
    renew(worker, entry);
    entry.upstreams.group()
}

/// Rebuilds the route's group if names, services or health have changed.
pub(super) fn renew(worker: &Worker, entry: &Entry) {
    let services = worker.shared.services.load();
    if let Some(up) = entry.upstreams.renew(&Seen { worker, services: &services }) {
        entry.measures().up(up);
    }
}

/// Rebuilds the route's group with new instances.
pub(super) fn reset(worker: &Worker, entry: &Entry) {
    let services = worker.shared.services.load();
    entry.measures().up(entry.upstreams.reset(&Seen { worker, services: &services }));
}

/// What a worker knows of names and services.
struct Seen<'a> {
    worker: &'a Worker,
    services: &'a ServiceTable,
}

impl Sources for Seen<'_> {
    fn name(&self, text: &Arc<str>) -> Arc<Name> {
        self.worker.names.name(text)
    }

    fn services(&self) -> &ServiceTable {
        self.services
    }

    fn health_states(&self) -> &HealthStates {
        &self.worker.shared.health_states
    }

    fn is_scaled(&self, service: &str) -> bool {
        self.worker.shared.scaled.contains(service)
    }
}

/// Waits until a name has answered with an address, or all have answered without, or the deadline.
pub(crate) async fn first_answers(names: Vec<Arc<Name>>, deadline: Instant) {
    let mut answers: FuturesUnordered<_> = names
        .into_iter()
        .map(|name| async move {
            name.answered(deadline).await;
            name.addresses()
        })
        .collect();
    while let Some(addresses) = answers.next().await {
        if addresses.is_some_and(|addresses| !addresses.is_empty()) {
            return;
        }
    }
}

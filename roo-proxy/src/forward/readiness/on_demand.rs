//! Connections that are made because somebody asks about a route.

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, stream};
use roo_route::DestinationHost;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::probe::{self, Confirmation, Probes, Target};
use crate::forward::health::check;
use crate::forward::{pick, wake};
use crate::router::Entry;
use crate::upstream::address::Address;
use crate::upstream::group::Member;
use crate::upstream::scaled::RouteServices;
use crate::worker::Worker;
use crate::worker::probes::{ProbeScope, Verified};

const ATTEMPTS_MAX: usize = 64;
/// Bounds the instances and DNS names that one call adds. Requests find out about further routes.
const NEW_GROUPS_MAX: usize = 1000;
/// Bounds the addresses that one call connects to although nothing is known against them.
const READY_ADDRESSES_MAX: usize = 1000;
/// For the first lookups of all names together.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Connects once to each instance in the scope, and has the prober go on with those that fail.
pub(super) async fn connect(
    worker: Rc<Worker>,
    entries: Vec<Arc<Entry>>,
    scope: ProbeScope,
    _done: oneshot::Sender<()>,
) {
    let mut ready_left = if scope == ProbeScope::All { READY_ADDRESSES_MAX } else { 0 };
    let mut entries = unverified(&worker, entries, &mut ready_left).await;

    let mut new_groups = 0;
    entries.retain(|entry| {
        new_groups += usize::from(entry.upstreams.group().is_none());
        entry.upstreams.group().is_some() || new_groups <= NEW_GROUPS_MAX
    });

    let deadline = Instant::now() + RESOLVE_TIMEOUT;
    let mut probes = Probes::default();
    entries.iter().for_each(|entry| pick::renew(&worker, entry));
    for entry in &entries {
        pick::resolve(&worker, entry, deadline).await;
        pick::renew(&worker, entry);

        let group = entry.upstreams.group();
        let now = Instant::now();
        for member in group.iter().flat_map(|group| &group.members) {
            if probe::is_needed(&worker, entry, member, now) {
                probes.add(entry, member);
            } else if ready_left > 0 && probe::should_listen(&worker, entry, member) {
                let addresses = probes.0.len();
                probes.add(entry, member);
                ready_left -= probes.0.len() - addresses;
            }
        }
    }

    stream::iter(probes.0.into_values()).for_each_concurrent(ATTEMPTS_MAX, |probe| probe.run(&worker)).await;
    for entry in &entries {
        pick::renew(&worker, entry);
        worker.shared.probes.watch(entry);
    }
}

/// Leaves out the routes without a request whose only address accepts a connection. So a hundred thousand hosts of one
/// application cost one connection, and no instances.
async fn unverified(worker: &Rc<Worker>, entries: Vec<Arc<Entry>>, ready_left: &mut usize) -> Vec<Arc<Entry>> {
    let (mut by_target, mut rest) = (HashMap::<Target, (Address, Vec<Arc<Entry>>)>::new(), Vec::new());
    for entry in entries {
        match only_address(&entry).filter(|_| entry.upstreams.group().is_none()) {
            Some(address) => {
                let target = Target::new(&entry.upstreams.list[0], &address);
                if entry.upstreams.readiness.is_verified.load(Relaxed) && !by_target.contains_key(&target) {
                    let Some(left) = ready_left.checked_sub(1) else { continue };
                    *ready_left = left;
                }
                by_target.entry(target).or_insert_with(|| (address, Vec::new())).1.push(entry);
            }
            None => rest.push(entry),
        }
    }
    let failed = stream::iter(by_target.into_values()).map(|(address, entries)| async move {
        let first = &entries[0];
        if probe::connect(worker, first, &first.upstreams.list[0], &address, Confirmation::Brief).await.is_err() {
            return entries;
        }
        entries.iter().for_each(|entry| entry.upstreams.readiness.is_verified.store(true, Relaxed));
        Vec::new()
    });
    rest.extend(failed.buffer_unordered(ATTEMPTS_MAX).concat().await);
    rest
}

fn only_address(entry: &Entry) -> Option<Address> {
    let [upstream] = &entry.upstreams.list[..] else { return None };
    match &upstream.destination.host {
        DestinationHost::Address(ip) => Some(Address::Ip((*ip, upstream.destination.port_or_default()).into())),
        DestinationHost::Unix(path) => Some(Address::Unix(path.clone())),
        DestinationHost::Name(_) | DestinationHost::Service(_) => None,
    }
}

/// Whether an instance with a share accepts a connection and passes the route's health check now. A sleeping service counts as
/// ready, and so does a running instance of a UDP route, or of a TCP route unless its last connection has failed.
pub(super) async fn verify(worker: &Rc<Worker>, entry: &Arc<Entry>, confirms: bool) -> Result<Verified, String> {
    let is_asleep = |found: Arc<RouteServices>| wake::failure(&found).is_none() && !wake::is_ready(worker, entry);
    if entry.upstreams.list.is_empty() {
        return Ok(Verified::NoUpstream);
    } else if wake::services(worker, entry).is_some_and(is_asleep) {
        return Ok(Verified::Sleeping);
    }
    pick::resolve(worker, entry, Instant::now() + RESOLVE_TIMEOUT).await;
    pick::renew(worker, entry);
    let group = entry.upstreams.group().clone().unwrap_or_default();
    let mut members: Vec<&Member> = group.members.iter().filter(|member| member.is_wanted()).collect();
    members.sort_by_key(|member| (!member.takes(), member.instance.is_out()));
    let mut results: FuturesUnordered<_> = members
        .into_iter()
        .take(crate::upstream::TRIES)
        .map(|member| verify_member(worker, entry, member, confirms))
        .collect();
    let mut error = pick::no_instance(entry).to_string();
    while let Some(result) = results.next().await {
        let Err(cause) = result else { return result };
        error = cause;
    }
    Err(error)
}

async fn verify_member(
    worker: &Rc<Worker>,
    entry: &Entry,
    member: &Member,
    confirms: bool,
) -> Result<Verified, String> {
    let (instance, address) = (&member.instance, &member.instance.address);
    let (health, mut verified) = (entry.health_check(), Verified::Address);
    if entry.may_probe() || entry.may_connect() && instance.is_unreachable(Instant::now()) {
        let confirmation = match member.is_task {
            true => Confirmation::None,
            false if confirms => Confirmation::Full(None),
            false => Confirmation::Brief,
        };
        let result = probe::connect(worker, entry, &instance.upstream, address, confirmation).await;
        probe::record(entry, instance, &result);
        worker.shared.probes.watch(entry);
        result.map_err(|error| format!("{address}: {error}"))?;
        verified = Verified::Connection;
    }
    if let Some(settings) = health {
        let result = Box::pin(check::run(worker, entry, settings, instance)).await;
        result.map_err(|error| format!("{address}: the health check fails: {}", error.text))?;
        verified = Verified::HealthCheck;
    }
    if member.takes() { Ok(verified) } else { Err(format!("{address}: it gets no requests yet")) }
}

//! A response belongs to the version of the application that made it: the image of its instance, and PHP's resolved root.
//!
//! After the image of a sleeping service was updated, a page from the old image is served only if the service has
//! failed to start.

use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;

use arc_swap::Guard;
use roo_route::DestinationHost;

use super::Settings;
use crate::pipeline::context::RequestContext;
use crate::router::Entry;
use crate::services::ServiceTable;
use crate::upstream::address::Address;
use crate::upstream::instance::Instance;
use crate::worker::cache::Head;
use crate::worker::shared::Shared;

/// The versions of a route's instances. For a scaled service without one, those that a request would start.
#[derive(Default)]
pub(super) struct Running {
    /// The cache's `versions_generation` when they were read.
    generation: u64,
    versions: Vec<u64>,
    /// Stands for all of them. It is the version of an instance whose own is not known.
    pub(super) combined: u64,
}

impl Running {
    fn of(entry: &Entry, node: &Shared, generation: u64) -> Running {
        let (services, next) = (node.services.load(), node.cache.next_versions.load());
        let source = entry.route.source.as_deref().map(str::to_ascii_lowercase);
        let mut versions = Vec::new();
        for upstream in &entry.upstreams.list {
            let Some(service) = upstream.service() else { continue };
            if let Some(next) = next.get(service).filter(|_| !services.versions.runs(service)) {
                versions.extend(next);
                continue;
            }
            // Containers of one name may be different sites.
            let own = match &upstream.destination.host {
                DestinationHost::Name(name) => services.tasks(name, source.as_deref(), &entry.origin),
                _ => None,
            };
            versions.extend(services.versions.running(service, own.map_or(&[][..], |tasks| tasks.endpoints)));
        }
        versions.sort_unstable();
        versions.dedup();
        let combined = versions.iter().fold(0, |all, version| all ^ version);
        Running { generation, versions, combined }
    }
}

pub(super) fn running(settings: &Settings, context: &RequestContext<'_>) -> Guard<Arc<Running>> {
    let node = &context.client.worker.shared;
    let (generation, known) = (node.cache.versions_generation.load(Acquire), settings.running.load());
    if known.generation == generation {
        return known;
    }
    let running = Arc::new(Running::of(context.entry, node, generation));
    settings.running.store(running.clone());
    Guard::from_inner(running)
}

pub(super) fn of_instance(services: &ServiceTable, instance: &Instance) -> Option<u64> {
    let Address::Ip(address) = &instance.address else { return None };
    services.versions.of(instance.upstream.service()?, &DestinationHost::Address(address.ip()))
}

fn has_destination(entry: &Entry, head: &Head) -> bool {
    head.instance.as_ref().is_some_and(|it| entry.upstreams.list.iter().any(|own| own.url == it.upstream.url))
}

/// Whether any version of the route's application has made the response. The route of a stopped container leads to that
/// container, whichever destination its labels name.
pub(super) fn is_same_application(entry: &Entry, head: &Head) -> bool {
    let owner = head.source.as_deref().and_then(|source| source.split_once(':')).map(|(_, name)| name);
    let is_owner = |service: Option<&str>| service.zip(owner).is_some_and(|(a, b)| a.eq_ignore_ascii_case(b));
    has_destination(entry, head)
        || head.source == entry.route.source && entry.upstreams.list.iter().any(|own| is_owner(own.service()))
}

/// Whether the version that made the response still runs. If not, the response may only replace a failure.
pub(super) fn is_current(settings: &Settings, context: &RequestContext<'_>, head: &Head) -> bool {
    let is_running = |running: &Running| head.version == running.combined || running.versions.contains(&head.version);
    has_destination(context.entry, head)
        && head.root.as_ref() == context.edits.script.as_ref().and_then(|script| script.root.as_ref())
        && (!settings.has_services || is_running(&running(settings, context)))
}

//! Which version of its application each instance runs. The response cache compares them.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use roo_route::DestinationHost;

use super::{Endpoint, ServiceTable};

/// By service. A version is the hash of its text.
#[derive(Clone, Debug, Default)]
pub(crate) struct Versions(Arc<HashMap<String, OfService>>);

#[derive(Clone, Debug, Default)]
struct OfService {
    by_host: HashMap<DestinationHost, u64>,
    /// Of the instances that are not stopping.
    running: BTreeSet<u64>,
    /// Whether no instance runs now, so that these are the versions that ran last.
    is_stopped: bool,
}

pub(crate) fn version(text: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(text)
}

impl ServiceTable {
    /// Sets the versions of endpoints, such as their images, with the names of their services in lower case. A cached
    /// response expires when its route has instances, and none of them has the version that made the response.
    #[must_use]
    pub fn with_versions(mut self, versions: impl IntoIterator<Item = (String, Endpoint, String)>) -> ServiceTable {
        for (service, endpoint, text) in versions {
            let version = version(&text);
            let service = Arc::make_mut(&mut self.versions.0).entry(service).or_default();
            // The address of an instance that stops may already be its successor's.
            if endpoint.stopping {
                service.by_host.entry(endpoint.host).or_insert(version);
            } else {
                service.by_host.insert(endpoint.host, version);
                service.running.insert(version);
            }
        }
        self
    }
}

impl Versions {
    pub(crate) fn of(&self, service: &str, host: &DestinationHost) -> Option<u64> {
        self.0.get(service)?.by_host.get(host).copied()
    }

    /// Whether the service has an instance with a version that is not stopping.
    pub(crate) fn runs(&self, service: &str) -> bool {
        self.0.get(service).is_some_and(|own| !own.is_stopped && !own.running.is_empty())
    }

    /// The versions of those `endpoints` that are not stopping. If there are none, those of the whole service.
    pub(crate) fn running(&self, service: &str, endpoints: &[Endpoint]) -> BTreeSet<u64> {
        let running = endpoints.iter().filter(|endpoint| !endpoint.stopping);
        let own: BTreeSet<u64> = running.filter_map(|endpoint| self.of(service, &endpoint.host)).collect();
        self.0.get(service).filter(|_| own.is_empty()).map_or(own, |all| all.running.clone())
    }

    /// Takes the service's versions from `previous` if none runs now.
    pub(crate) fn keep_last(&mut self, service: &str, previous: &Versions) {
        if !self.runs(service)
            && let Some(last) = previous.0.get(service)
        {
            Arc::make_mut(&mut self.0).insert(service.to_owned(), OfService { is_stopped: true, ..last.clone() });
        }
    }
}

//! Sends the requests of `domains.ask`. They pass no policy, so they wake no service and do not keep one awake.

use std::future::pending;
use std::rc::Rc;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use http::{HeaderName, HeaderValue};
use roo_route::policy::ServiceUrl;
use roo_route::{HostName, HostPattern};

use super::subrequest::{Subrequest, SubrequestClient};
use super::wake;
use crate::map::Map;
use crate::message::request_id::RequestId;
use crate::router::Entry;
use crate::worker::Worker;
use crate::worker::domains::{DomainQuery, DomainVerdict};

const TIMEOUT: Duration = Duration::from_secs(2);

struct Endpoint {
    entry: Arc<Entry>,
    client: SubrequestClient,
    path_and_query: String,
    is_own_service: bool,
}

/// Serves the questions of the proxy's owner on one worker. Never returns.
pub(crate) async fn run(worker: Rc<Worker>) {
    let receiver = worker.shared.domains.receiver.lock().unwrap_or_else(PoisonError::into_inner).take();
    let Some(mut questions) = receiver else { return pending().await };
    let mut endpoints = Map::<HostPattern, Rc<Endpoint>>::default();
    while let Some(DomainQuery { host, name, reply }) = questions.recv().await {
        let routes = worker.shared.routes.load();
        let Some(entry) = routes.asking_entry(&host) else { continue };
        if endpoints.get(&host).is_none_or(|known| known.entry.id != entry.id) {
            endpoints.retain(|other, _| *other != host && routes.asking_entry(other).is_some());
            endpoints.extend(Endpoint::of(entry, &host).map(|endpoint| (host.clone(), Rc::new(endpoint))));
        }
        let Some(endpoint) = endpoints.get(&host).cloned() else { continue };
        let worker = worker.clone();
        tokio::task::spawn_local(async move { drop(reply.send(endpoint.ask(&worker, &name).await)) });
    }
}

impl Endpoint {
    fn of(entry: &Arc<Entry>, host: &HostPattern) -> Option<Endpoint> {
        let ask = entry.route.settings().domains.ask.as_deref()?;
        let is_own_service = ask.starts_with('/');
        let (client, path_and_query) = if is_own_service {
            let (HostPattern::Exact(name) | HostPattern::Wildcard(name)) = host;
            (SubrequestClient::for_route(entry, name.as_str().parse().ok()?), ask.to_owned())
        } else {
            let ServiceUrl { destination, path_and_query } = ask.parse().ok()?;
            (SubrequestClient::new(entry, &destination), path_and_query)
        };
        Some(Endpoint { entry: entry.clone(), client, path_and_query, is_own_service })
    }

    async fn ask(&self, worker: &Rc<Worker>, name: &HostName) -> DomainVerdict {
        if self.is_own_service && !wake::is_ready(worker, &self.entry) {
            return DomainVerdict::Asleep;
        }
        // Caddy sends `domain`, and kamal-proxy `host`. A host name needs no escaping.
        let separator = if self.path_and_query.contains('?') { '&' } else { '?' };
        let path_and_query = &format!("{}{separator}domain={name}&host={name}", self.path_and_query);
        // Without it, an application that enforces HTTPS responds with a redirect.
        let headers = vec![(HeaderName::from_static("x-forwarded-proto"), HeaderValue::from_static("https"))];
        let id = &RequestId::new();
        let request = Subrequest { path_and_query, headers, id, timeout: TIMEOUT, body_bytes_max: 0 };
        let status = self.client.status(worker, request).await;
        status.map_or_else(|failure| DomainVerdict::Unavailable(failure.reason()), DomainVerdict::of)
    }
}

//! The discovery APIs that a node and an agent both serve: Lobby's, Hound Dog's, the gossip registry's and Prometheus SD.

mod gossip;
mod hound_dog;
mod lobby;
pub(crate) mod model;
mod prometheus;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::IntoResponse;
use roo_discovery::registry::{Event, RegistryError, Snapshot};
use roo_discovery::{Record, RecordId, ServiceName};
use tokio_util::sync::CancellationToken;

use crate::api::endpoints::Dialect;
use crate::api::methods::Paths;
use crate::api::server::body_budget::Transit;
use crate::api::{ApiError, Rights, Scope};
use crate::features::discovery::dialects::Dialects;
use crate::store::keys;

const EVENT_BYTES_MAX: usize = 64 << 10;
/// Services per subscription or event.
const SERVICES_MAX: usize = 256;

/// The routes of one API.
type Routes = Paths<Compat>;

/// The state of the handlers.
#[derive(Clone)]
pub(crate) struct Compat {
    pub(crate) dialects: Dialects,
    pub(crate) transit: Arc<Transit>,
    /// Cancelled when the process stops, which closes WebSockets.
    pub(crate) shutdown: CancellationToken,
}

impl Compat {
    /// Refuses to list records before the cluster's were read: clients would take the empty list for the truth.
    fn check_loaded(&self) -> Result<(), ApiError> {
        let text = "the registry has not been loaded from the cluster yet";
        let not_loaded = || ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "store-not-ready", text);
        self.dialects.registry.is_loaded().then_some(()).ok_or_else(not_loaded)
    }

    /// The records that the caller may read.
    fn snapshot(&self, rights: &Rights) -> Snapshot {
        let snapshot = self.dialects.registry.snapshot_for(rights.caller());
        match rights.read {
            Scope::All => snapshot,
            Scope::Under(_) => snapshot.filtered(|id| rights.may_read(keys::record(id).as_str())),
        }
    }
}

/// A node has a dashboard at `/`, and an agent has none.
pub(crate) fn apis(compat: &Compat, has_dashboard: bool) -> [Dialect; 5] {
    let root_error = if has_dashboard { lobby::root_error } else { lobby::agent_error };
    let lobby_error = if has_dashboard { lobby::error } else { lobby::agent_error };
    [
        Dialect { routes: lobby::root_route().with_state(compat.clone()), format_error: root_error },
        Dialect { routes: lobby::routes().with_state(compat.clone()), format_error: lobby_error },
        Dialect { routes: prometheus::routes().with_state(compat.clone()), format_error: ApiError::into_response },
        Dialect { routes: hound_dog::routes().with_state(compat.clone()), format_error: hound_dog::error },
        Dialect { routes: gossip::routes().with_state(compat.clone()), format_error: gossip::error },
    ]
}

#[cfg(test)]
pub(crate) fn paths() -> Vec<String> {
    let apis = [lobby::root_route(), lobby::routes(), prometheus::routes(), hound_dog::routes(), gossip::routes()];
    apis.iter().flat_map(Paths::paths).map(Into::into).collect()
}

/// Checks the caller's right to the record's key, and for a host also to the instances that its labels give.
pub(crate) fn check_write(rights: &Rights, record: &Record) -> Result<(), ApiError> {
    rights.check_write(keys::record(&record.id()).as_str())?;
    let Record::Host(host) = record else { return Ok(()) };
    let check = |instance: &roo_discovery::Instance| {
        rights.check_write(keys::instance(&instance.service, &instance.id).as_str())
    };
    host.instances().iter().try_for_each(check)
}

/// Checks the event's limits, and the caller's right to write all instances of the services that it is for.
pub(crate) fn check_publish(rights: &Rights, event: &Event) -> Result<(), ApiError> {
    if event.event_type.len() + event.event_body.len() > EVENT_BYTES_MAX {
        let text = format!("an event has at most {EVENT_BYTES_MAX} bytes");
        return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too-large", text));
    }
    event.services.iter().try_for_each(check_service_count)?;
    match &event.services {
        Some(services) => services.iter().try_for_each(|service| rights.check_write(&keys::service_prefix(service))),
        None => rights.check_write(keys::INSTANCE_PREFIX),
    }
}

fn check_service_count(services: &BTreeSet<ServiceName>) -> Result<(), ApiError> {
    let too_many = || format!("{} services are named, but the limit is {SERVICES_MAX}", services.len());
    if services.len() > SERVICES_MAX { Err(ApiError::bad_request("bad-query", too_many())) } else { Ok(()) }
}

/// A change of a record as the audit log shows it.
pub(crate) fn audited(verb: &str, id: &RecordId) -> Vec<String> {
    vec![format!("{verb} {}", keys::record(id).as_str())]
}

impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Store(error) => match error.downcast::<roo_kv::Error>() {
                Ok(error) => Self::from(*error),
                Err(other) => Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", other.to_string()),
            },
            full => Self::new(StatusCode::INSUFFICIENT_STORAGE, "store-full", full.to_string()),
        }
    }
}

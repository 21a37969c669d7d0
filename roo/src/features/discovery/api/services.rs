//! `/roo/v1/services`: the services of the catalog and their instances.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use roo_discovery::registry::Snapshot;
use roo_discovery::{Catalog, Instance, InstanceId, NodeName, RECORD_BYTES_MAX, ServiceName, Source};
use roo_route::ShellWord;
use serde::Deserialize;

use super::Shared;
use super::latency::Latencies;
use crate::api::entry::revision_header;
use crate::api::{ApiError, InPath, InQuery, Json, Rights};
use crate::features::discovery::latency;
use crate::features::discovery::model::{self as services, Registration, Service, ServiceList, StateChange};
use crate::features::discovery::registrar::Registered;
use crate::input::json::{self, JsonDuration};
use crate::input::printable_message;
use crate::model::{Written, name_of};
use crate::store::keys;

/// `?node=`.
#[derive(Debug, Deserialize)]
pub(crate) struct ListQuery {
    node: Option<String>,
}

/// `?key=`.
#[derive(Debug, Deserialize)]
pub(crate) struct FindQuery {
    key: Option<String>,
}

/// `GET /roo/v1/services`: one object per service, as this node knows them; with `?node=` one per instance on a node.
pub(crate) async fn list(
    State(api): Shared,
    rights: Rights,
    query: InQuery<ListQuery>,
) -> Result<Json<ServiceList>, ApiError> {
    let Query(ListQuery { node }) = query?;
    let catalog = api.catalog.now();
    let listed = |instance: &&Arc<Instance>| is_listed(&rights, instance);
    Ok(Json(match node {
        Some(node) => {
            let shown = api.compat.dialects.registry.snapshot_for(rights.caller());
            let instances = catalog.on_node(&node).filter(listed).map(|instance| row(instance, &shown));
            ServiceList::Instances(instances.collect())
        }
        None => {
            let known = catalog.services().filter_map(|(name, instances)| {
                let instances: Vec<Arc<Instance>> = instances.iter().filter(listed).cloned().collect();
                (!instances.is_empty()).then(|| (name.to_string(), summary(name.as_str(), &instances)))
            });
            let mut rows: BTreeMap<String, Service> = known.collect();
            // A sleeping service has no instance, so it is not in the catalog.
            for (name, status) in api.scaled.services().into_iter().filter(|(name, _)| rights.may_list_service(name)) {
                rows.entry(name).or_insert_with_key(|name| summary(name, &[])).scale = Some(status.describe());
            }
            ServiceList::Services(rows.into_values().collect())
        }
    }))
}

/// `GET /roo/v1/services/{service}`: its instances, as this node knows them; with `?key=` the one that the key belongs
/// to.
pub(crate) async fn instances(
    State(api): Shared,
    rights: Rights,
    service: InPath<ServiceName>,
    query: InQuery<FindQuery>,
) -> Result<Json<Vec<services::Instance>>, ApiError> {
    let Path(service) = service.map_err(|rejection| bad_path(&rejection))?;
    let Query(FindQuery { key }) = query?;
    let catalog = api.catalog.now();
    let latencies = Latencies::of(&api.control, service.as_str());
    let shown = api.compat.dialects.registry.snapshot_for(rights.caller());
    let row =
        |instance: &Instance| services::Instance { latency: latencies.of_instance(instance), ..row(instance, &shown) };
    let found: Vec<&Instance> = match key {
        Some(key) => catalog.find(service.as_str(), &key).into_iter().collect(),
        None => catalog.instances(service.as_str()).iter().map(Arc::as_ref).collect(),
    };
    Ok(Json(found.into_iter().filter(|instance| is_listed(&rights, instance)).map(row).collect()))
}

/// `GET /roo/v1/services/{service}/{instance}`.
pub(crate) async fn show(
    State(api): Shared,
    rights: Rights,
    path: InPath<(ServiceName, InstanceId)>,
) -> Result<Json<services::Instance>, ApiError> {
    let Path((service, id)) = path.map_err(|rejection| bad_path(&rejection))?;
    let key = keys::instance(&service, &id);
    rights.check_listed(rights.may_list(key.as_str()), key.as_str())?;
    match api.catalog.now().instance(service.as_str(), id.as_str()) {
        Some(instance) => Ok(Json(row(instance, &api.compat.dialects.registry.snapshot_for(rights.caller())))),
        None => Err(unknown(&service, &id)),
    }
}

/// `PUT /roo/v1/services/{service}/{instance}`: registers the instance, or keeps it alive.
pub(crate) async fn register(
    State(api): Shared,
    rights: Rights,
    path: InPath<(ServiceName, InstanceId)>,
    body: Body,
) -> Result<(HeaderMap, Json<services::Registered>), ApiError> {
    let body = api.transit.receive(body, "an instance", RECORD_BYTES_MAX).await;
    let Path((service, id)) = path.map_err(|rejection| bad_path(&rejection))?;
    rights.check_write(keys::instance(&service, &id).as_str())?;
    let said: Registration = json::parse(&body?).map_err(|error| bad_instance(error.to_string()))?;
    latency::check(&said.metadata).map_err(bad_instance)?;
    let instance = Instance {
        service,
        id,
        address: said.address,
        node: said.node,
        source: Source::api(),
        state: roo_discovery::State::default(),
        weight: said.weight,
        metadata: said.metadata,
        ttl: said.ttl.map(whole_milliseconds),
    };
    // Whoever is there already only says so again.
    if api.catalog.now().instance(instance.service.as_str(), instance.id.as_str()).is_none() {
        api.check_put(keys::INSTANCE_PREFIX)?;
    }
    let Registered { revision, written } = api.registrar.register(instance, said.state).await?;
    Ok((revision_header(revision), Json(services::Registered { write: Written::new(revision, Vec::new()), written })))
}

/// `PATCH /roo/v1/services/{service}/{instance}`: says whether it takes new requests.
pub(crate) async fn mark(
    State(api): Shared,
    rights: Rights,
    path: InPath<(ServiceName, InstanceId)>,
    body: Body,
) -> Result<(HeaderMap, Json<services::Registered>), ApiError> {
    let body = api.transit.receive(body, "an instance", RECORD_BYTES_MAX).await;
    let Path((service, id)) = path.map_err(|rejection| bad_path(&rejection))?;
    rights.check_write(keys::instance(&service, &id).as_str())?;
    let StateChange { state } = json::parse(&body?).map_err(|error| bad_instance(error.to_string()))?;
    match api.registrar.mark(&service, &id, state).await? {
        Some(Registered { revision, written }) => Ok((
            revision_header(revision),
            Json(services::Registered { write: Written::new(revision, Vec::new()), written }),
        )),
        None => Err(not_stored(&api.catalog.now(), &service, &id)),
    }
}

/// `DELETE /roo/v1/services/{service}/{instance}`: takes it out.
pub(crate) async fn remove(
    State(api): Shared,
    rights: Rights,
    path: InPath<(ServiceName, InstanceId)>,
) -> Result<(HeaderMap, Json<Written>), ApiError> {
    let Path((service, id)) = path.map_err(|rejection| bad_path(&rejection))?;
    rights.check_write(keys::instance(&service, &id).as_str())?;
    match api.registrar.remove(&service, &id).await? {
        Some(revision) => Ok((revision_header(revision), Json(Written::new(revision, Vec::new())))),
        None => Err(not_stored(&api.catalog.now(), &service, &id)),
    }
}

/// Records hold whole milliseconds, so that the same text is the same record.
fn whole_milliseconds(JsonDuration(ttl): JsonDuration) -> Duration {
    Duration::from_millis(u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX))
}

fn is_listed(rights: &Rights, instance: &Instance) -> bool {
    !rights.limits_lists || rights.may_read(keys::instance(&instance.service, &instance.id).as_str())
}

fn summary(name: &str, instances: &[Arc<Instance>]) -> Service {
    let up = instances.iter().filter(|instance| instance.state == roo_discovery::State::Up).count();
    let nodes: BTreeSet<&NodeName> = instances.iter().filter_map(|instance| instance.node.as_ref()).collect();
    let sources: BTreeSet<&Source> = instances.iter().map(|instance| &instance.source).collect();
    let (nodes, sources) = (nodes.iter().map(ToString::to_string), sources.iter().map(ToString::to_string));
    let (service, instances) = (name.to_owned(), instances.len());
    Service { service, instances, up, nodes: nodes.collect(), sources: sources.collect(), scale: None }
}

/// `shown` has the addresses for this caller.
fn row(instance: &Instance, shown: &Snapshot) -> services::Instance {
    services::Instance {
        service: instance.service.to_string(),
        id: instance.id.to_string(),
        address: shown.address_of(instance).to_string(),
        node: instance.node.as_ref().map(ToString::to_string),
        source: instance.source.to_string(),
        state: name_of(instance.state),
        weight: instance.weight.into(),
        ttl: instance.ttl.map(ttl_text),
        metadata: instance.metadata.clone().into(),
        latency: None,
    }
}

fn ttl_text(ttl: Duration) -> String {
    if ttl.subsec_millis() == 0 { format!("{}s", ttl.as_secs()) } else { format!("{}ms", ttl.as_millis()) }
}

fn unknown(service: &ServiceName, id: &InstanceId) -> ApiError {
    ApiError::not_found(format!("the service `{service}` has no instance `{id}`"))
        .hint(format!("`roo service ls {}` lists its instances", ShellWord(service)))
}

/// Why an instance cannot be changed. The catalog also lists those from hosts' labels and from other registries.
fn not_stored(catalog: &Catalog, service: &ServiceName, id: &InstanceId) -> ApiError {
    let Some(instance) = catalog.instance(service.as_str(), id.as_str()) else { return unknown(service, id) };

    if id.as_str().starts_with(&format!("{}@", Source::lobby())) {
        let host = instance.node.as_ref().map_or_else(|| instance.address.host.to_string(), ToString::to_string);
        let label = match instance.address.port {
            80 => format!("`service:{service}` or `service:{service}:80`"),
            port => format!("`service:{service}:{port}`"),
        };
        let message = format!("instance `{id}` cannot be changed here: it comes from the label {label} of host {host}");
        return ApiError::not_found(message)
            .hint("remove the label on that host: from --labels or its label file, or with `roo label rm`");
    }

    let message = format!("instance `{id}` (source {}) is not stored in this cluster", instance.source);
    ApiError::not_found(message).hint("stop or remove it where it was registered")
}

fn bad_path(rejection: &PathRejection) -> ApiError {
    bad_instance(printable_message(rejection.body_text().trim_start_matches("Invalid URL: ")))
}

fn bad_instance(fault: impl Into<String>) -> ApiError {
    ApiError::bad_request("bad-instance", fault)
        .hint("for example PUT /roo/v1/services/shop/1 with {\"address\":\"10.0.0.7:8080\",\"ttl\":\"15s\"}")
}

//! Hound Dog's API: registrations and subscriptions over WebSockets, events, and service lists.

mod event;
mod socket;
mod wire;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::{Compat, Routes};
use crate::api::methods::{Paths, get, post};
use crate::api::query::flag;
use crate::api::{ApiError, InPath, InQuery, Rights};
use crate::features::discovery::api::compat::model::{ApiVersion, Application, Endpoints, Leader, ServiceNames};
use crate::store::keys;

const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(super) fn routes() -> Routes {
    Paths::new()
        .route("/etcd/register", get(socket::register))
        .route("/etcd/monitor", get(socket::monitor))
        .route("/etcd/event", post(event::publish))
        .route("/etcd/leader", get(leader))
        .route("/etcd/services", get(services))
        .route("/etcd/services/", get(services))
        .route("/etcd/services/{service}", get(instances))
        .route("/etcd/version", get(async || Json(ApiVersion { version: VERSION })))
        .route("/version", get(async || Json(Application { app: "roo", version: VERSION })))
}

/// Hound Dog's clients look at the status only, so the body is plain text.
pub(super) fn error(error: ApiError) -> Response {
    (error.status(), error.text() + "\n").into_response()
}

async fn leader(State(compat): State<Compat>) -> Result<Json<Leader>, ApiError> {
    let no_leader = || ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "no-leader", "no leader is known");
    let leadership = compat.dialects.registry.elect().await.ok_or_else(no_leader)?;
    Ok(Json(Leader { leader: leadership.leader, member_id: leadership.node }))
}

async fn services(State(compat): State<Compat>, rights: Rights) -> Result<Json<ServiceNames>, ApiError> {
    compat.check_loaded()?;
    let snapshot = compat.snapshot(&rights);
    let active = snapshot.services().filter(|service| snapshot.up(service.as_str()).next().is_some());
    Ok(Json(ServiceNames { services: active.cloned().collect() }))
}

#[derive(Deserialize)]
struct InstancesQuery {
    /// The array alone, as Hound Dog's code answered in spite of its documentation.
    #[serde(default, deserialize_with = "flag")]
    bare: bool,
}

async fn instances(
    State(compat): State<Compat>,
    rights: Rights,
    service: InPath,
    query: InQuery<InstancesQuery>,
) -> Result<Json<Endpoints>, ApiError> {
    let Path(service) = service.map_err(|rejection| wire::invalid(rejection.body_text()))?;
    let Query(InstancesQuery { bare }) = query?;
    let service = wire::service(&service)?;
    rights.check_read(&keys::service_prefix(&service))?;
    compat.check_loaded()?;
    let snapshot = compat.dialects.registry.snapshot_for(rights.caller());
    let services = wire::endpoints(snapshot.instances(service.as_str()), None);
    Ok(Json(if bare { Endpoints::Bare(services) } else { Endpoints::Named { services } }))
}

//! `/roo/v1/upgrade`: another process takes over from this one.

use axum::extract::State;
use axum::http::StatusCode;
use tokio::sync::oneshot;

use super::Shared;
use crate::api::{ApiError, Json};
use crate::features::cluster::model::Upgraded;
use crate::model::OK;
use crate::process::upgrade::Successor;

/// `POST /roo/v1/upgrade`. Answered once the next process has the listening sockets; the store goes over after that.
pub(crate) async fn upgrade(State(api): Shared) -> Result<Json<Upgraded>, ApiError> {
    let stopping = || ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "stopping", "this node is stopping");
    let (request, answer) = oneshot::channel();
    api.upgrades.send(request).await.map_err(|_| stopping())?;
    match answer.await.map_err(|_| stopping())? {
        Ok(Successor { process, version, cut_connections }) => {
            Ok(Json(Upgraded { ok: OK, process: std::process::id(), successor: process, version, cut_connections }))
        }
        Err(reason) => Err(ApiError::new(StatusCode::CONFLICT, "no-upgrade", reason)),
    }
}

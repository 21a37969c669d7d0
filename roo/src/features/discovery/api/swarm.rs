//! `/roo/v1/swarm`: what is seen of the Swarm, and a look at it now.

use axum::extract::State;
use axum::http::StatusCode;

use super::Shared;
use crate::api::{ApiError, Json};
use crate::features::discovery::model::Swarm;

/// `GET /roo/v1/swarm`: services with routes and tasks, what is wrong, and which node writes it into the store.
pub(crate) async fn show(State(api): Shared) -> Json<Swarm> {
    Json(match &api.swarm {
        None => Swarm { state: "off".to_owned(), ..Swarm::default() },
        Some(swarm) => swarm.summary().await,
    })
}

/// `POST /roo/v1/swarm`.
pub(crate) async fn rescan(State(api): Shared) -> Result<StatusCode, ApiError> {
    match &api.swarm {
        None => {
            Err(ApiError::bad_request("no-swarm", "this node does not watch a Swarm").hint("start it with --swarm"))
        }
        Some(swarm) => match swarm.rescan().await {
            Ok(()) => Ok(StatusCode::OK),
            Err(message) => Err(ApiError::bad_request("no-swarm-manager", message)),
        },
    }
}

//! `/roo/v1/access-log`: the log of requests.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;

use super::Shared;
use crate::api::ApiError;
use crate::model::{DONE, Done};

/// `POST /roo/v1/access-log/reopen`: opens the file anew, as SIGUSR1 does.
pub(crate) async fn reopen(State(api): Shared) -> Result<Json<Done>, ApiError> {
    if api.control.reopen_access_log() {
        return Ok(Json(DONE));
    }
    let error = ApiError::new(StatusCode::CONFLICT, "no-access-log", "this node has no access log");
    Err(error.hint("start it with --access-log (ROO_ACCESS_LOG)"))
}

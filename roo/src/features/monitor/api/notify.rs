//! `/roo/v1/notify/test`.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;

use super::Shared;
use crate::api::ApiError;
use crate::model::{DONE, Done};

/// `POST /roo/v1/notify/test`: this node posts one message, without retries.
pub(crate) async fn test(State(api): Shared) -> Result<Json<Done>, ApiError> {
    match api.monitor.send_test_notification().await {
        Some(Ok(())) => Ok(Json(DONE)),
        Some(Err(error)) => Err(ApiError::new(StatusCode::BAD_GATEWAY, "notify-failed", error.to_string())
            .hint("check --notify and --notify-format, and that the node can reach the URL")),
        None => Err(ApiError::new(StatusCode::CONFLICT, "no-notify", "this node has no URL for notifications")
            .hint("start it with --notify URL, or set ROO_NOTIFY")),
    }
}

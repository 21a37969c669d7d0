//! `/roo/v1/password-hash`: hashes for `auth.basic`, for clients without bcrypt.

use axum::body::Body;
use axum::extract::State;
use tokio::sync::Mutex;

use super::Shared;
use crate::api::{ApiError, Json, Rights};
use crate::input::{json, password};
use crate::model::access::{Password, PasswordHash};
use crate::task::spawn_blocking;

const BODY_BYTES_MAX: usize = 4 << 10;

/// Limits hashing to one core.
static HASHING: Mutex<()> = Mutex::const_new(());

/// `POST /roo/v1/password-hash`. Stores nothing.
pub(crate) async fn hash(State(api): Shared, rights: Rights, body: Body) -> Result<Json<PasswordHash>, ApiError> {
    let body = api.transit.receive(body, "a password as JSON", BODY_BYTES_MAX).await?;
    rights.check_write_any()?;
    // The parser's error could quote the password.
    let Password { password } =
        json::parse(&body).map_err(|_| ApiError::bad_request("bad-body", r#"the body is not {"password": TEXT}"#))?;
    let guard = HASHING.lock().await;
    let hashed = spawn_blocking(move || {
        let _guard = guard;
        password::hash(&password)
    });
    let hash = hashed.await.map_err(|_| roo_kv::Error::ShuttingDown)?;
    Ok(Json(PasswordHash { hash: hash.map_err(|error| ApiError::bad_request("bad-body", error))? }))
}

//! `/roo/v1/api-lock`: whether every call needs a token.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use roo_kv::Revision;

use super::{AccessApi, Shared};
use crate::api::entry::revision_header;
use crate::api::{ApiError, Rights};
use crate::model::access::LockChange;
use crate::store::keys;

/// How long a change waits for the reachable nodes to apply it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// `PUT /roo/v1/api-lock`. It needs a token even where nothing else does, so that the caller can unlock again.
pub(crate) async fn lock(State(api): Shared, rights: Rights) -> Result<(HeaderMap, Json<LockChange>), ApiError> {
    if rights.is_anonymous() {
        return Err(ApiError::token_needed().hint(
            "without a token you would lock yourself out; run `roo api lock` in a task of Roo, or on a node with --data-dir",
        ));
    }
    api.check_put(keys::API_LOCK)?;
    Ok(applied(&api, api.lock.lock().await?).await)
}

/// `DELETE /roo/v1/api-lock`.
pub(crate) async fn unlock(State(api): Shared) -> Result<(HeaderMap, Json<LockChange>), ApiError> {
    Ok(applied(&api, api.lock.unlock().await?).await)
}

async fn applied(api: &AccessApi, revision: Revision) -> (HeaderMap, Json<LockChange>) {
    let status = api.store.status();
    let unreachable = status.members.iter().filter(|member| !member.reachable).count();
    let unconfirmed = unreachable + api.store.wait_applied_everywhere(revision, APPLY_TIMEOUT).await;
    (revision_header(revision), Json(LockChange { ok: true, revision: revision.0, unconfirmed }))
}

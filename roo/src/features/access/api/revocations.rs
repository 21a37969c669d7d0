//! `/roo/v1/revocations`: ends a user's single sign-on sessions.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::HeaderMap;
use roo_proxy::Revocation;

use super::Shared;
use crate::api::entry::revision_header;
use crate::api::{ApiError, Json};
use crate::model::access::Revoked;
use crate::store::{keys, revocations};

/// How long it waits for the reachable nodes to apply the revocation.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// `PUT /roo/v1/revocations/{user}`. The user is in the path, so that the audit log has it.
pub(crate) async fn add(State(api): Shared, Path(user): Path<String>) -> Result<(HeaderMap, Json<Revoked>), ApiError> {
    api.check_put(keys::REVOCATION_PREFIX)?;
    let revision = revocations::add(&api.store, &Revocation::of_user(user.trim())).await?;
    let unreachable = api.store.status().members.iter().filter(|member| !member.reachable).count();
    let unconfirmed = unreachable + api.store.wait_applied_everywhere(revision, APPLY_TIMEOUT).await;
    Ok((revision_header(revision), Json(Revoked { ok: true, revision: revision.0, unconfirmed })))
}

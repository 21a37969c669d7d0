//! `/roo/v1/rescue`: the majority is lost for good, and this node goes on alone.

use axum::body::Body;
use axum::extract::State;

use super::Shared;
use crate::api::{ApiError, Json};
use crate::features::cluster::model::{Rescue, Rescued};
use crate::model::{Id, OK};

/// `POST /roo/v1/rescue` with `{"yes": true}`. The node starts again by itself once it has answered.
pub(crate) async fn rescue(State(api): Shared, body: Body) -> Result<Json<Rescued>, ApiError> {
    let body = api.transit.receive(body, "the body", super::nodes::BODY_BYTES_MAX).await?;
    if !crate::input::json::parse::<Rescue>(&body).is_ok_and(|consent| consent.yes) {
        return Err(ApiError::bad_request(
            "not-confirmed",
            "a rescue discards writes that only the lost nodes had stored, so it must be confirmed",
        )
        .hint("`roo rescue --yes`, or the body {\"yes\": true}"));
    }
    let former = api.store.status().cluster_id;
    let cluster = api.store.rescue().await?;
    Ok(Json(Rescued { ok: OK, cluster: Id::of(cluster), former: former.map(Id::of) }))
}

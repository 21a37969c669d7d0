//! `/roo/v1/connections`, `/roo/v1/upstreams`: what this node's proxy does right now.

use axum::Json;
use axum::extract::{Query, State};
use roo_proxy::{ConnectionView, UpstreamView};
use serde::Deserialize;

use super::Shared;
use crate::api::{ApiError, InQuery};
use crate::features::monitor::model::diagnostics::{Connection, Upstream};

/// Entries of an answer where nobody says how many.
const LIMIT: usize = 1_000;
/// Entries of an answer at most.
const LIMIT_MAX: usize = 100_000;

/// `?limit=N`.
#[derive(Debug, Deserialize)]
pub(crate) struct LimitQuery {
    limit: Option<usize>,
}

fn limit(query: InQuery<LimitQuery>) -> Result<usize, ApiError> {
    let Query(bound) = query?;
    match bound.limit.unwrap_or(LIMIT) {
        limit @ 1..=LIMIT_MAX => Ok(limit),
        _ => Err(ApiError::bad_request("bad-query", format!("`limit` must be a number from 1 to {LIMIT_MAX}"))),
    }
}

/// `GET /roo/v1/connections?limit=N`: the open connections of clients.
pub(crate) async fn connections(
    State(api): Shared,
    query: InQuery<LimitQuery>,
) -> Result<Json<Vec<Connection>>, ApiError> {
    let row = |view: ConnectionView| Connection {
        peer: view.peer.to_string(),
        listener: view.listener.into(),
        protocol: view.protocol.map(Into::into),
        tls: view.tls.map(Into::into),
        state: view.state.into(),
        age_seconds: view.age_seconds,
        requests: view.requests,
        active: view.active,
        received_bytes: view.received_bytes,
        sent_bytes: view.sent_bytes,
        route: view.route.as_deref().map(Into::into),
        worker: view.worker,
    };
    Ok(Json(api.control.connections(limit(query)?).await.into_iter().map(row).collect()))
}

/// `GET /roo/v1/upstreams?limit=N`: the instances that routes lead to, as far as they were asked.
pub(crate) async fn upstreams(State(api): Shared, query: InQuery<LimitQuery>) -> Result<Json<Vec<Upstream>>, ApiError> {
    let row = |view| {
        let UpstreamView {
            route,
            upstream,
            address,
            state,
            active,
            idle,
            cause,
            ejections,
            out_seconds,
            retried,
            waiting,
        } = view;
        let (route, upstream, state) = (route.to_string(), upstream.to_string(), state.to_owned());
        Upstream { route, upstream, address, state, active, idle, cause, ejections, out_seconds, retried, waiting }
    };
    Ok(Json(api.control.upstreams(limit(query)?).await.into_iter().map(row).collect()))
}

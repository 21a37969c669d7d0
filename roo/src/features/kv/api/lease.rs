//! `/roo/v1/leases`: promises to be renewed; when one ends, its keys are deleted.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use roo_kv::{Key, Lease, LeaseId};
use serde::Deserialize;
use serde_json::Number;

use crate::api::entry::revision_header;
use crate::api::query::{LevelName, flag};
use crate::api::{ApiError, InPath, InQuery, Json, Rights, Scope, key};
use crate::features::routes::api::{RoutesApi, Shared};
use crate::input::{json, quote};
use crate::model::store::{self, LeasePage, LeaseState, NewLease};
use crate::model::{Id, Written};
use crate::store::keys::{self, Access};

/// Of the body of a grant.
const BODY_BYTES_MAX: usize = 4 << 10;

/// Leases on a page, where the caller sets no limit.
const LIMIT_DEFAULT: usize = roo_kv::PAGE_ENTRIES_MAX;

/// `?keys=1`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ShowQuery {
    #[serde(default, deserialize_with = "flag")]
    keys: bool,
}

/// `?limit=&cursor=&level=`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PageQuery {
    limit: Option<usize>,
    cursor: Option<String>,
    #[serde(default)]
    level: LevelName,
}

/// `POST /roo/v1/leases`.
pub(crate) async fn grant(State(api): Shared, rights: Rights, body: Body) -> Result<Response, ApiError> {
    let body = api.transit.receive(body, "a lease request", BODY_BYTES_MAX).await;
    rights.check_write_any()?;
    let too_large = || ApiError::bad_request("bad-body", format!("a lease request has at most {BODY_BYTES_MAX} bytes"));
    let body = body.map_err(|error| if error.code == "too-large" { too_large() } else { error })?;
    let ttl = ttl(&body)?;
    api.check_quota()?;
    let id = api.store.lease_grant(ttl).await?;
    Ok(answer(&api, id, ttl))
}

/// `GET /roo/v1/leases`.
pub(crate) async fn list(State(api): Shared, rights: Rights, query: InQuery<PageQuery>) -> Result<Response, ApiError> {
    let Query(query) = query?;
    let limit = query.limit.unwrap_or(LIMIT_DEFAULT);
    if limit == 0 {
        return Err(ApiError::bad_request("bad-query", "`limit` must be at least 1"));
    }
    let after = query.cursor.as_deref().filter(|cursor| !cursor.is_empty()).map(id).transpose()?;
    let page = api.store.leases(after, limit, query.level.into()).await?;
    let mut rows = Vec::new();
    for (id, ttl) in &page.leases {
        if !rights.limits_lists || has_key_in_scope(&rights, &api.store.lease_keys(*id, "").await?) {
            rows.push(row(*id, *ttl));
        }
    }
    let cursor = page.leases.last().filter(|_| page.more).map(|(last, _)| Id::of(last));
    let body = LeasePage { leases: rows, revision: page.revision.0, cursor };
    Ok((revision_header(page.revision), Json(body)).into_response())
}

/// `GET /roo/v1/leases/{id}`: how long it lives yet, and its keys.
pub(crate) async fn show(
    State(api): Shared,
    rights: Rights,
    path: InPath,
    query: InQuery<ShowQuery>,
) -> Result<Response, ApiError> {
    let id = in_path(path)?;
    let Query(query) = query?;
    let lease = api.store.lease(id).await?;
    let is_listed = !rights.limits_lists || lease.keys.is_empty() || has_key_in_scope(&rights, &lease.keys);
    rights.check_listed(is_listed, &format!("lease {id}"))?;
    let readable = lease.keys.iter().filter(|key| rights.may_read(key.as_str())).map(Key::to_string);
    let (left, keys) = (Some(seconds(lease.left)), query.keys.then(|| readable.collect()));
    let facts = LeaseState { lease: row(id, lease.ttl), left, keys, revision: lease.revision.0 };
    Ok((revision_header(lease.revision), Json(facts)).into_response())
}

/// `POST /roo/v1/leases/{id}/keepalive`.
pub(crate) async fn keep_alive(State(api): Shared, rights: Rights, path: InPath) -> Result<Response, ApiError> {
    let id = in_path(path)?;
    takes(&api, &rights, id).await?;
    let ttl = api.store.lease_keep_alive(id).await?;
    Ok(answer(&api, id, ttl))
}

/// `DELETE /roo/v1/leases/{id}`.
pub(crate) async fn revoke(State(api): Shared, rights: Rights, path: InPath) -> Result<Response, ApiError> {
    let id = in_path(path)?;
    let Lease { keys, .. } = api.store.lease(id).await?;
    ours(&rights, id, &keys)?;
    let revision = api.store.lease_revoke(id).await?;
    Ok((revision_header(revision), Json(Written::new(revision, Vec::new()))).into_response())
}

fn has_key_in_scope(rights: &Rights, keys: &[Key]) -> bool {
    keys.iter().any(|key| rights.may_read(key.as_str()) || rights.may_write(key.as_str()))
}

/// A lease that callers name.
pub(crate) fn id(text: &str) -> Result<LeaseId, ApiError> {
    let invalid = "expected up to 16 hexadecimal digits, as `roo lease ls` shows them";
    text.parse().map_err(|_| ApiError::bad_request("bad-lease", format!("invalid lease ID {}: {invalid}", quote(text))))
}

fn in_path(path: InPath) -> Result<LeaseId, ApiError> {
    let Path(text) = path?;
    id(&text)
}

/// Whether callers may keep a lease alive, or put another key on it: from then on, who keeps it needs the right to that one too.
pub(crate) async fn takes(api: &RoutesApi, rights: &Rights, id: LeaseId) -> Result<(), ApiError> {
    // A lease may have many, and of who may write all only Roo's own can stand in the way.
    let doubtful = if rights.write == Scope::All { keys::ROO_PREFIX } else { "" };
    ours(rights, id, &api.store.lease_keys(id, doubtful).await?)
}

/// Who keeps or ends a lease decides about its keys. The leases of Roo's own keys are their holders' alone.
fn ours(rights: &Rights, id: LeaseId, keys: &[Key]) -> Result<(), ApiError> {
    rights.check_write_any()?;
    keys.iter().try_for_each(|key| rights.check_write(key.as_str()))?;
    match keys.iter().find(|key| keys::access(key.as_str()) == Access::Reserved) {
        None => Ok(()),
        Some(key) => Err(key::reserved(&format!("the lease {id} holds `{key}`, which belongs to Roo"))),
    }
}

/// `{"ttl": "30s"}` or `{"ttl": 30}`.
fn ttl(body: &[u8]) -> Result<Duration, ApiError> {
    let bad = |message: String| ApiError::bad_request("bad-ttl", message).hint("for example {\"ttl\": \"30s\"}");
    let NewLease { ttl } = json::parse(body).map_err(|error| bad(format!("invalid lease request: {error}")))?;
    Ok(ttl.0)
}

/// Whole seconds as a whole number.
fn seconds(time: Duration) -> Number {
    match time.subsec_millis() {
        0 => time.as_secs().into(),
        _ => Number::from_f64(time.as_millis() as f64 / 1000.0).unwrap_or(0.into()),
    }
}

fn row(id: LeaseId, ttl: Duration) -> store::Lease {
    store::Lease { id: Id::of(id), ttl: seconds(ttl) }
}

/// An answer that changed no key: with what this node knows of the store's revision.
fn answer(api: &RoutesApi, id: LeaseId, ttl: Duration) -> Response {
    let revision = api.store.revision();
    let facts = LeaseState { lease: row(id, ttl), left: None, keys: None, revision: revision.0 };
    (StatusCode::OK, revision_header(revision), Json(facts)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Scope;

    #[test]
    fn a_time_to_live_is_text_with_a_unit_or_a_number_of_seconds() {
        for (body, expected) in [
            (r#"{"ttl": "30s"}"#, Ok(30_000)),
            (r#"{"ttl": "1500ms"}"#, Ok(1500)),
            (r#"{"ttl": 30}"#, Ok(30_000)),
            (r#"{"ttl": 1.5}"#, Ok(1500)),
            (r#"{"ttl": -1}"#, Err("bad-ttl")),
            (r#"{"ttl": "soon"}"#, Err("bad-ttl")),
            (r#"{"ttl": null}"#, Err("bad-ttl")),
            (r#"{"tll": 30}"#, Err("bad-ttl")),
            ("", Err("bad-ttl")),
        ] {
            let found = ttl(body.as_bytes()).map(|ttl| ttl.as_millis()).map_err(|error| error.code);
            assert_eq!(found, expected, "{body}");
        }
    }

    #[test]
    fn the_leases_of_roos_own_locks_are_left_alone() {
        let keys = |names: &[&str]| names.iter().map(|name| name.parse().expect("a key")).collect::<Vec<Key>>();
        let all = Rights::all("root");
        let refused = |rights: &Rights, names: &[&str]| ours(rights, LeaseId(1), &keys(names)).err().map(|e| e.code);
        assert_eq!(refused(&all, &["a", "com.roo.host:a.example:https"]), None);
        assert_eq!(refused(&all, &["a", "com.roo.lock:swarm"]), Some("reserved-key"));
        // And those that hold what somebody may not write are not for them either.
        let some = Rights::within("ci", Scope::All, Scope::of(&["a/".to_owned()]));
        assert_eq!(refused(&some, &["a/x"]), None);
        assert!(refused(&some, &["a/x", "b"]).is_some());
        assert!(refused(&Rights::within("ci", Scope::All, Scope::none()), &[]).is_some());
    }

    #[test]
    fn seconds_are_whole_where_they_can_be() {
        assert_eq!(seconds(Duration::from_secs(30)).to_string(), "30");
        assert_eq!(seconds(Duration::from_millis(1500)).to_string(), "1.5");
    }
}

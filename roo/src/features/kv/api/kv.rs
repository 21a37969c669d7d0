//! `/roo/v1/kv/{key}` and `/roo/v1/kvs/{prefix}`: entries of the store.
//!
//! A value could contain HTML. So values are sent only as `application/octet-stream` or JSON, with `nosniff` and a
//! Content Security Policy that allows nothing.

use axum::body::{Body, Bytes};
use axum::extract::{Path, Query, Request, State};
use axum::http::header::{ALLOW, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roo_kv::{Entry, Key, Op, OpResult, Revision, Scan};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::api::condition::{self, Condition};
use crate::api::entry::{entry_headers, revision_header, written_headers};
use crate::api::query::{LevelName, flag};
use crate::api::{ApiError, InPath, InQuery, Json, Rights, error, key};
use crate::features::kv::api::visible::{self, facts};
use crate::features::routes::api::commit::{self, Author, Committed};
use crate::features::routes::api::{RoutesApi, Shared, route_write};
use crate::model::OK;
use crate::model::store::{KeyChanged, KeyPage, Listed};
use crate::opaque::Opaque;

/// Entries on a page, where the caller sets no limit.
const LIMIT_DEFAULT: usize = roo_kv::PAGE_ENTRIES_MAX;

/// `?level=linearizable|leader|stale`.
#[derive(Debug, Deserialize)]
pub(crate) struct ReadQuery {
    #[serde(default)]
    level: LevelName,
}

/// `?prev_revision=&lease=&prev=1&confirm=1`. A name that is not known is refused: a condition that is misspelled must not be
/// left out.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WriteQuery {
    prev_revision: Option<u64>,
    lease: Option<String>,
    #[serde(default, deserialize_with = "flag")]
    prev: bool,
    #[serde(default, deserialize_with = "flag")]
    confirm: bool,
}

/// `?limit=&cursor=&level=&meta=1`.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct PageQuery {
    limit: Option<usize>,
    cursor: Option<String>,
    #[serde(default)]
    level: LevelName,
    #[serde(default, deserialize_with = "flag")]
    meta: bool,
}

/// The key that a path names, as it is written there.
pub(crate) fn key_in(uri: &Uri) -> Option<&str> {
    let rest = uri.path().strip_prefix("/roo/v1/kv")?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}

/// `/roo/v1/kv/{key}`, by any method.
pub(crate) async fn answer(api: Opaque<RoutesApi>, rights: Rights, request: Request) -> Response {
    let api = &*api;
    let (head, body) = request.into_parts();
    let answered = match head.method {
        Method::GET | Method::HEAD => read(api, &rights, &head).await,
        Method::PUT => write(api, &rights, &head, body).await,
        Method::DELETE => delete(api, &rights, &head).await,
        _ => {
            let allowed = HeaderMap::from_iter([(ALLOW, HeaderValue::from_static("GET,HEAD,PUT,DELETE"))]);
            Err(error::wrong_method(head.method, head.uri).await.headers(allowed))
        }
    };
    answered.into_response()
}

fn key_of(head: &Parts) -> Result<Key, ApiError> {
    key::in_path(key_in(&head.uri).unwrap_or_default())
}

fn query_of<T: DeserializeOwned>(head: &Parts) -> Result<T, ApiError> {
    Query::try_from_uri(&head.uri).map(|Query(query)| query).map_err(ApiError::from)
}

fn response(mut headers: HeaderMap, content_type: HeaderValue, body: Bytes) -> Response {
    headers.insert(CONTENT_TYPE, content_type);
    let mut response = Response::new(body.into());
    *response.headers_mut() = headers;
    response
}

/// `GET /roo/v1/kv/{key}`: the raw bytes, or of Roo's own entries the facts that may be seen.
async fn read(api: &RoutesApi, rights: &Rights, head: &Parts) -> Result<Response, ApiError> {
    let key = key_of(head)?;
    rights.check_read(key.as_str())?;
    let query: ReadQuery = query_of(head)?;
    let condition = Condition::of(&head.headers)?;
    let (found, revision) = api.store.get_at(&key, query.level.into()).await?;
    if !condition.is_wanted(found.as_ref()) {
        return Err(condition::failed(&key, revision, found.as_ref()));
    }
    let entry = found.ok_or_else(|| absent(&key, revision))?;
    let mut headers = entry_headers(revision, &entry);
    if !condition.is_news(&entry) {
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }
    let mut shown = visible::shown_alone(api, rights, &key, &entry);
    headers.insert(CONTENT_LENGTH, shown.len().into());
    if head.method == Method::HEAD {
        shown.clear();
    }
    Ok(response(headers, HeaderValue::from_static("application/octet-stream"), shown))
}

/// `PUT /roo/v1/kv/{key}`.
async fn write(api: &RoutesApi, rights: &Rights, head: &Parts, body: Body) -> Result<Response, ApiError> {
    // Before anything is refused: a connection ends with a body that nobody has read.
    let body = api.transit.receive(body, "a value", roo_kv::VALUE_BYTES_MAX).await;
    let key = key_of(head)?;
    rights.check_write(key.as_str())?;
    let query: WriteQuery = query_of(head)?;
    if query.prev {
        rights.check_read(key.as_str())?;
    }
    let condition = Condition::of(&head.headers)?.and_previous(query.prev_revision);
    let lease = query.lease.as_deref().map(super::lease::id).transpose()?;
    // A copy: the log keeps it for long, and the body has its room only for the time of the call.
    let body = body?;
    key::writable(&key)?;
    let value = route_write::prepare(api, rights, &key, Bytes::copy_from_slice(&body)).await?;
    if let Some(lease) = lease {
        super::lease::takes(api, rights, lease).await?;
    }
    let put = Op::Put { key: key.clone(), value, lease };
    let done = conditionally(api, rights, &key, &condition, &query, put).await?;
    Ok(done.respond(api, rights, &key, query.prev, written_headers(done.revision, done.revision)).await)
}

/// `DELETE /roo/v1/kv/{key}`.
async fn delete(api: &RoutesApi, rights: &Rights, head: &Parts) -> Result<Response, ApiError> {
    let key = key_of(head)?;
    rights.check_write(key.as_str())?;
    let query: WriteQuery = query_of(head)?;
    if query.prev {
        rights.check_read(key.as_str())?;
    }
    if query.lease.is_some() {
        return Err(ApiError::bad_request("bad-query", "`lease` applies only to writes, not to deletes"));
    }
    let condition = Condition::of(&head.headers)?.and_previous(query.prev_revision);
    key::writable(&key)?;
    let done = conditionally(api, rights, &key, &condition, &query, Op::Delete { key: key.clone() }).await?;
    if done.committed.outcome.results.last() == Some(&OpResult::Delete { existed: false }) {
        return Err(absent(&key, done.revision));
    }
    Ok(done.respond(api, rights, &key, query.prev, revision_header(done.revision)).await)
}

/// What a single write did.
struct Done {
    revision: Revision,
    /// What was there before, if it was asked for.
    previous: Option<Entry>,
    committed: Committed,
}

impl Done {
    async fn respond(&self, api: &RoutesApi, rights: &Rights, key: &Key, prev: bool, headers: HeaderMap) -> Response {
        let warnings = route_write::warnings(api, rights, &self.committed, &[key]).await;
        let prev = prev.then(|| self.previous.as_ref().map(|entry| facts(api, key, entry)));
        // Strings and numbers always serialize.
        let json = serde_json::to_vec(&KeyChanged { ok: OK, prev, revision: self.revision.0, warnings });
        let response = response(headers, HeaderValue::from_static("application/json"), json.unwrap_or_default().into());
        api.transit.send_written(response, self.revision, true).await
    }
}

async fn conditionally(
    api: &RoutesApi,
    rights: &Rights,
    key: &Key,
    condition: &Condition,
    query: &WriteQuery,
    op: Op,
) -> Result<Done, ApiError> {
    let ops = if query.prev { vec![Op::Get { key: key.clone() }, op] } else { vec![op] };
    let author = Author { rights, via: "api", is_confirmed: query.confirm };
    let committed = commit::commit_if(api, author, key, condition, ops).await?;

    let previous =
        if let Some(OpResult::Get(entry)) = committed.outcome.results.first() { entry.clone() } else { None };
    Ok(Done { revision: committed.outcome.revision, previous, committed })
}

/// `GET /roo/v1/kvs`: everything that the caller may read.
pub(crate) async fn scan_all(state: Shared, rights: Rights, query: InQuery<PageQuery>) -> Result<Response, ApiError> {
    page(state, &rights, String::new(), query).await
}

/// `GET /roo/v1/kvs/{prefix}`.
pub(crate) async fn scan(
    state: Shared,
    rights: Rights,
    prefix: InPath,
    query: InQuery<PageQuery>,
) -> Result<Response, ApiError> {
    let Path(prefix) = prefix?;
    page(state, &rights, prefix, query).await
}

async fn page(
    State(api): Shared,
    rights: &Rights,
    prefix: String,
    query: InQuery<PageQuery>,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    let limit = match query.limit {
        None => LIMIT_DEFAULT,
        Some(0) => return Err(ApiError::bad_request("bad-query", "`limit` must be at least 1")),
        Some(limit) => limit,
    };
    let after = query.cursor.filter(|cursor| !cursor.is_empty()).map(Key::try_from).transpose()?;
    let scan = Scan { prefix: prefix.clone(), after, limit, only: readable_prefixes(&api, rights) };
    let page = api.store.scan(scan, query.level.into()).await?;
    let cursor = page.entries.last().filter(|_| page.more).map(|(key, _)| key.to_string());
    let result = |key: &Key, entry: &Entry| match query.meta {
        true => Listed::Entry(facts(&api, key, entry)),
        false => Listed::Value(STANDARD.encode(visible::shown(&api, key, entry))),
    };
    let results = page.entries.iter().map(|(key, entry)| (key.to_string(), result(key, entry))).collect();
    let body = KeyPage { results, query: prefix, revision: page.revision.0, cursor };
    Ok((revision_header(page.revision), Json(body)).into_response())
}

/// `None` if the caller may read every key. A wildcard host is no key prefix, so the routes of a token's hosts are named one by one.
fn readable_prefixes(api: &RoutesApi, rights: &Rights) -> Option<Vec<String>> {
    let mut prefixes = rights.read.prefixes()?;
    if !rights.hosts.is_empty() {
        let state = api.routes.state();
        let routes = state.routes.iter().map(|(key, _)| key.as_str());
        prefixes.extend(routes.filter(|key| rights.hosts.has_key(key)).map(str::to_owned));
    }
    Some(prefixes)
}

fn absent(key: &Key, revision: Revision) -> ApiError {
    ApiError::not_found(format!("there is no key `{key}`")).headers(revision_header(revision))
}

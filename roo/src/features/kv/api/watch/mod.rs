//! `/roo/v1/watch/{prefix}`: changes as server-sent events (HTML Living Standard, 9.2) or over a websocket (RFC 6455).

mod budget;
mod form;
mod reader;
mod socket;
mod sse;

use std::time::Duration;

use axum::extract::{Extension, Path, Query, State};
use axum::http::header::{AUTHORIZATION, ORIGIN};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::Response;
use roo_kv::{Revision, Since, Store, WatchError};
use serde::Deserialize;
use tokio_util::sync::CancellationToken;

use crate::api::entry::revision_header;
use crate::api::query::flag;
use crate::api::{ApiError, InPath, InQuery, Rights};
use crate::features::routes::api::Shared;
use crate::model::ErrorDetails;
use form::Form;
use reader::{Reader, STALE_POLL_INTERVAL};
use socket::Upgrade;

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Between progress marks, where the caller does not say.
const PROGRESS_DEFAULT: Duration = Duration::from_secs(10);
const PROGRESS_MIN: Duration = Duration::from_millis(100);
const PROGRESS_MAX: Duration = Duration::from_secs(3600);

/// How long a new watch waits for its node to become current: as long as a read waits for a leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// `?from=&prev=1&progress=`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WatchQuery {
    from: Option<String>,
    #[serde(default, deserialize_with = "flag")]
    prev: bool,
    progress: Option<String>,
}

/// Closes the connection of the request; the server provides it.
type Close = Option<Extension<CancellationToken>>;

/// `GET /roo/v1/watch`: changes of all keys.
pub(crate) async fn all(
    state: Shared,
    rights: Rights,
    query: InQuery<WatchQuery>,
    headers: HeaderMap,
    upgrade: Upgrade,
    close: Close,
) -> Result<Response, ApiError> {
    begin(state, rights, "", query, &headers, upgrade, close).await
}

/// `GET /roo/v1/watch/{prefix}`. Without `from` first every entry that is there that the caller may read as `put`,
/// then `synced`, then changes as they are applied on this node; with it, changes from that revision on.
pub(crate) async fn prefix(
    state: Shared,
    rights: Rights,
    prefix: InPath,
    query: InQuery<WatchQuery>,
    headers: HeaderMap,
    upgrade: Upgrade,
    close: Close,
) -> Result<Response, ApiError> {
    let Path(prefix) = prefix?;
    begin(state, rights, &prefix, query, &headers, upgrade, close).await
}

async fn begin(
    State(api): Shared,
    rights: Rights,
    prefix: &str,
    query: InQuery<WatchQuery>,
    headers: &HeaderMap,
    upgrade: Upgrade,
    close: Close,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    let since = since(&query, headers)?;
    let progress = query.progress.as_deref().map_or(Ok(PROGRESS_DEFAULT), progress)?;
    // Browsers let any page open a websocket to anywhere, and tell only here whose page it is.
    if upgrade.0.is_some() && headers.contains_key(ORIGIN) && !headers.contains_key(AUTHORIZATION) {
        let message = "a web page may not open a websocket without the token";
        return Err(ApiError::new(StatusCode::FORBIDDEN, "from-a-page", message));
    }
    let place = api.watchers.clone().try_acquire_owned().map_err(|_| {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "busy", "this node has reached its limit of watches")
            .hint("use another node")
    })?;
    wait_until_current(&api.store).await?;

    let revision = api.store.revision();
    let follow = api.store.follow(prefix, since).map_err(|error| match error {
        WatchError::Compacted { oldest } => ApiError::new(StatusCode::GONE, "compacted", error.to_string())
            .hint("read the current values and watch from their revision, or leave `from` out")
            .headers(revision_header(revision))
            .details(ErrorDetails { oldest: Some(oldest.0), ..Default::default() }),
        other => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "store-failed", other.to_string()),
    })?;
    // Of a prefix that the caller may not read as a whole it is sent what it may.
    let only = (!rights.may_read(prefix)).then(|| rights.clone());
    let form = |socket| Form { socket, prev: query.prev, only };
    let close = close.map(|Extension(close)| close).unwrap_or_default();
    let reader = |socket| Reader::new(api, follow, form(socket), rights, progress, place, close);
    Ok(match upgrade.0 {
        Some(handshake) => socket::serve(handshake, reader(true)),
        None => sse::serve(reader(false), revision),
    })
}

async fn wait_until_current(store: &Store) -> Result<(), roo_kv::Error> {
    let waiting = async {
        while !store.is_current() {
            tokio::time::sleep(STALE_POLL_INTERVAL).await;
        }
    };
    let outcome = tokio::time::timeout(CATCH_UP_TIMEOUT, waiting).await;
    outcome.map_err(|_| roo_kv::Error::NoLeader { waited: CATCH_UP_TIMEOUT })
}

/// Where to begin. What a client says it has seen counts more than the URL, which it repeats when it comes back.
fn since(query: &WatchQuery, headers: &HeaderMap) -> Result<Since, ApiError> {
    let bad = |what: &str, text: &str| {
        ApiError::bad_request("bad-query", format!("`{text}` in {what} is not a revision"))
            .hint("a revision is a number, as in X-Roo-Revision")
    };
    if let Some(value) = headers.get(LAST_EVENT_ID).filter(|value| !value.is_empty()) {
        let text = value.to_str().unwrap_or_default();
        let seen: u64 = text.parse().map_err(|_| bad("Last-Event-ID", text))?;
        return Ok(Since::Revision(Revision(seen.saturating_add(1))));
    }
    match query.from.as_deref() {
        None => Ok(Since::Everything),
        Some("now") => Ok(Since::Now),
        Some(text) => text.parse().map(|from| Since::Revision(Revision(from))).map_err(|_| bad("`from`", text)),
    }
}

fn progress(text: &str) -> Result<Duration, ApiError> {
    let every = crate::config::duration(text).map_err(|message| ApiError::bad_request("bad-query", message))?;
    if (PROGRESS_MIN..=PROGRESS_MAX).contains(&every) {
        return Ok(every);
    }
    Err(ApiError::bad_request("bad-query", format!("`progress={text}`: the interval must be from 100ms to 1h")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begins(from: Option<&str>, seen: Option<&'static str>) -> Result<Since, &'static str> {
        let query = WatchQuery { from: from.map(str::to_owned), prev: false, progress: None };
        let seen = seen.map(|text| (LAST_EVENT_ID, text.parse().expect("a header")));
        since(&query, &seen.into_iter().collect()).map_err(|error| error.code)
    }

    #[test]
    fn a_watch_begins_where_it_is_asked_to() {
        assert_eq!(begins(None, None), Ok(Since::Everything));
        assert_eq!(begins(Some("now"), None), Ok(Since::Now));
        assert_eq!(begins(Some("7"), None), Ok(Since::Revision(Revision(7))));
        assert_eq!(begins(Some("7"), Some("41")), Ok(Since::Revision(Revision(42))));
        assert_eq!(begins(None, Some("")), Ok(Since::Everything));
        assert_eq!(begins(Some("soon"), None), Err("bad-query"));
        assert_eq!(begins(Some("7"), Some("x")), Err("bad-query"));
    }

    #[test]
    fn progress_marks_come_neither_too_often_nor_too_seldom() {
        let found = ["1s", "100ms", "10ms", "2h", "x"].map(|text| progress(text).map_err(|error| error.code).ok());
        assert_eq!(found, [Some(Duration::from_secs(1)), Some(Duration::from_millis(100)), None, None, None]);
    }
}

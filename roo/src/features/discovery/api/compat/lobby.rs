//! Lobby's API: indented JSON, and errors as plain text.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::{CONTENT_TYPE, VARY, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use roo_discovery::lobby::targets::{self, TargetGroup};
use roo_discovery::lobby::{Edit, EditError, LABELS_BYTES_MAX, Packet, parse_lines};
use roo_discovery::{HostRecord, Label, Labels, Record, RecordId};
use serde::Serialize;

use super::{Compat, Routes, check_write};
use crate::api::methods::{Paths, get, post};
use crate::api::{ApiError, InPath, Rights};
use crate::features::discovery::api::compat::model::LobbyTargetGroup;
use crate::input::text;
use crate::store::keys;

const JSON: &str = "application/json; charset=UTF-8";
/// Each is compared with every label of every host.
const PREFIXES_MAX: usize = 256;

pub(super) fn routes() -> Routes {
    Paths::new()
        .route("/v1/discovery", get(local))
        .route("/v1/discoveries", get(list))
        .route("/v1/resolve", get(resolve))
        .route("/v1/prometheus/{name}", get(prometheus))
        .route("/v1/labels", post(add_labels).delete(remove_labels))
}

pub(super) fn error(error: ApiError) -> Response {
    match error.status() {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            (StatusCode::FORBIDDEN, [(CONTENT_TYPE, JSON)], "{\n \"message\": \"access denied\"\n}\n").into_response()
        }
        status => (status, [(X_CONTENT_TYPE_OPTIONS, "nosniff")], error.text() + "\n").into_response(),
    }
}

/// As [`error`], with a hint if it is the agent itself that lacks a right, which its caller could not guess.
pub(super) fn agent_error(refusal: ApiError) -> Response {
    if refusal.code != "not-allowed" {
        return error(refusal);
    }
    (StatusCode::FORBIDDEN, json(&Denied { message: "access denied", hint: refusal.text() })).into_response()
}

/// `GET /` is also the first thing that a person tries, so its refusal says how to sign in.
pub(super) fn root_route() -> Routes {
    Paths::new().route("/", get(root))
}

pub(super) fn root_error(refusal: ApiError) -> Response {
    if refusal.status() != StatusCode::UNAUTHORIZED {
        return error(refusal);
    }
    let hint = format!("{}. To sign in to the dashboard, open this address in a browser", refusal.text());
    (StatusCode::FORBIDDEN, json(&Denied { message: "access denied", hint })).into_response()
}

#[derive(Serialize)]
struct Denied {
    message: &'static str,
    hint: String,
}

/// `GET /`: the list. On a node, a client that asks for HTML has got the dashboard instead.
async fn root(state: State<Compat>, rights: Rights, uri: Uri) -> Response {
    let mut response = list(state, rights, uri).await.into_response();
    response.headers_mut().insert(VARY, HeaderValue::from_static("accept"));
    response
}

/// `GET /v1/discovery`: the local host.
async fn local(State(compat): State<Compat>, rights: Rights) -> Result<Response, ApiError> {
    let host = compat.dialects.lobby.local.record();
    rights.check_read(keys::record(&RecordId::Host(host.name.clone())).as_str())?;
    Ok(json(&Packet::alive(&host)))
}

/// `GET /v1/discoveries[?labels=a,b|?prefixes=p,q]`. A filter also hides the labels that do not match.
async fn list(State(compat): State<Compat>, rights: Rights, uri: Uri) -> Result<Response, ApiError> {
    compat.check_loaded()?;
    let hosts = compat.snapshot(&rights).all_hosts();
    let mut packets = Packet::list(&hosts, &compat.dialects.registry);
    let (labels, prefixes) = (parameter(&uri, "labels"), parameter(&uri, "prefixes"));
    let is_exact = labels.is_some();
    if let Some(filter) = labels.or(prefixes) {
        let wanted: BTreeSet<&str> = filter.split(',').collect();
        if !is_exact && wanted.len() > PREFIXES_MAX {
            let text = format!("{} prefixes are named, but the limit is {PREFIXES_MAX}", wanted.len());
            return Err(ApiError::bad_request("bad-query", text));
        }
        let matches = |label: &&str| match is_exact {
            true => wanted.contains(label),
            false => wanted.iter().any(|prefix| label.starts_with(prefix)),
        };
        packets.iter_mut().for_each(|packet| packet.labels.retain(matches));
        packets.retain(|packet| !packet.labels.is_empty());
    }
    Ok(json(&packets))
}

/// `GET /v1/resolve?label=L`: the names of the hosts with that label.
async fn resolve(State(compat): State<Compat>, rights: Rights, uri: Uri) -> Result<Response, ApiError> {
    compat.check_loaded()?;
    let (hosts, wanted) = (compat.snapshot(&rights).all_hosts(), parameter(&uri, "label").unwrap_or_default());
    let found = hosts.iter().filter(|host| host.labels.iter().any(|label| label.as_str() == wanted));
    Ok(json(&found.map(|host| host.name.as_str()).collect::<Vec<_>>()))
}

/// `GET /v1/prometheus/{name}`: one target group per host.
async fn prometheus(State(compat): State<Compat>, rights: Rights, name: InPath) -> Result<Response, ApiError> {
    let Path(name) = name.map_err(|_| ApiError::bad_request("bad-query", "the group name is not UTF-8 text"))?;
    compat.check_loaded()?;
    let snapshot = compat.snapshot(&rights);
    let port = compat.dialects.lobby.node_exporter_port.get();
    let groups = snapshot.hosts().filter_map(|host| targets::of(host, &name, host.name.as_str(), port));
    Ok(json(
        &groups.map(|TargetGroup { targets, labels, .. }| LobbyTargetGroup { targets, labels }).collect::<Vec<_>>(),
    ))
}

/// `POST /v1/labels`, one label per line.
async fn add_labels(State(compat): State<Compat>, rights: Rights, body: Body) -> Result<&'static str, ApiError> {
    edit_labels(&compat, &rights, body, Edit::Add).await
}

/// `DELETE /v1/labels`, one label per line. Labels that were not added at run time stay.
async fn remove_labels(State(compat): State<Compat>, rights: Rights, body: Body) -> Result<&'static str, ApiError> {
    edit_labels(&compat, &rights, body, Edit::Remove).await
}

async fn edit_labels(
    compat: &Compat,
    rights: &Rights,
    body: Body,
    edit: fn(Vec<Label>) -> Edit,
) -> Result<&'static str, ApiError> {
    let body = compat.transit.receive(body, "a list of labels", LABELS_BYTES_MAX).await;
    let local = compat.dialects.lobby.local.clone();
    let host = local.record();
    // An `ip:` label moves all instances of the host, so the caller needs the right to the present ones too.
    check_write(rights, &Record::Host(host.clone()))?;
    let invalid = |cause: String| ApiError::bad_request("bad-body", cause);
    let body = body?;
    let lines = text::decode(&body).map_err(|error| invalid(format!("cannot read the labels: {error}")))?;
    let labels = parse_lines(&lines).map_err(invalid)?;
    let edit = edit(labels);
    if let Edit::Add(labels) = &edit {
        let labels = Labels::try_new(labels.iter().cloned()).map_err(|error| invalid(error.to_string()))?;
        check_write(rights, &HostRecord { labels, ..HostRecord::clone(&host) }.into())?;
    }
    local.edit(edit).await.map_err(|error| match error {
        EditError::Limit(cause) => invalid(cause),
        other => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", other.to_string()),
    })?;
    Ok("OK")
}

/// The first value of a query parameter, unless it is empty.
fn parameter(uri: &Uri, name: &str) -> Option<String> {
    let (_, value) = url::form_urlencoded::parse(uri.query()?.as_bytes()).find(|(key, _)| key == name)?;
    (!value.is_empty()).then(|| value.into_owned())
}

fn json(value: &impl Serialize) -> Response {
    let body = serde_json::to_string_pretty(value).expect("strings and numbers serialize");
    ([(CONTENT_TYPE, JSON), (X_CONTENT_TYPE_OPTIONS, "nosniff")], body + "\n").into_response()
}

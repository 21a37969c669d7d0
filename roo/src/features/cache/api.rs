//! `/roo/v1/cache`: the usage of the response cache, and purges.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use bytes::Bytes;
use roo_proxy::Control;
use serde_json::json;

use super::USAGE_TOPIC;
use super::model::{CacheUsage, NewPurge, Purged, RouteCacheUsage};
use super::purges::{self, Record};
use crate::api::entry::revision_header;
use crate::api::methods::{get, post};
use crate::api::{Api, ApiError, Endpoints, Json, Rights, api_state};
use crate::context::Context;
use crate::input::json;
use crate::model::Written;
use crate::opaque::Opaque;
use crate::store::keys;

const BODY_BYTES_MAX: usize = 8 << 10;
const USAGE_TIMEOUT: Duration = Duration::from_secs(1);

api_state!(CacheApi { control: Control });

pub(crate) fn state(api: &Opaque<Api>, context: &Context<'_>) -> Opaque<CacheApi> {
    Opaque::new(CacheApi { api: api.clone(), control: context.control.clone() })
}

pub(crate) fn endpoints() -> Endpoints<CacheApi> {
    Endpoints::new().scoped("/roo/v1/cache", get(usage)).scoped("/roo/v1/cache/purge", post(purge))
}

fn key_of(rule: &str) -> String {
    format!("{}{rule}", keys::ROUTE_PREFIX)
}

/// `GET /roo/v1/cache`: the sums of all reachable nodes.
async fn usage(State(api): Shared, rights: Rights) -> Result<Json<CacheUsage>, ApiError> {
    let (mut bytes, mut counts) = (0, BTreeMap::<String, (u64, u64)>::new());
    for (_, response) in api.store.call_all(USAGE_TOPIC, Bytes::new(), USAGE_TIMEOUT).await {
        let usage: CacheUsage = response.ok().and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default();
        bytes += usage.bytes;
        for route in usage.routes.into_iter().filter(|route| rights.may_list(&key_of(&route.route))) {
            let (hits, requests) = counts.entry(route.route).or_default();
            *hits += route.hits;
            *requests += route.requests;
        }
    }
    let routes = counts.into_iter().map(|(route, (hits, requests))| RouteCacheUsage { route, hits, requests });
    Ok(Json(CacheUsage { bytes, routes: routes.collect() }))
}

/// `POST /roo/v1/cache/purge`. It covers the rules that the caller may write.
async fn purge(State(api): Shared, rights: Rights, body: Body) -> Result<(HeaderMap, Json<Purged>), ApiError> {
    rights.check_write_any()?;
    let body = api.transit.receive(body, "a purge as JSON", BODY_BYTES_MAX).await?;
    let NewPurge { host, prefix, exact, tag } =
        json::parse(&body).map_err(|error| bad_purge(format!("invalid purge: {error}")))?;
    let host = purges::host(&host).map_err(|error| {
        bad_purge(format!("invalid host {host:?}: {error}")).hint("write it without a scheme or a port")
    })?;

    let mut prefix = prefix.unwrap_or_default();
    if !prefix.is_empty() && !prefix.starts_with('/') || prefix.ends_with('*') {
        return Err(bad_purge(format!("invalid prefix {prefix:?}"))
            .hint("write the start of a path, such as /news/, without *"));
    }
    // A pasted URL may have a fragment, which no request has.
    prefix.truncate(prefix.find('#').unwrap_or(prefix.len()));
    if exact && prefix.is_empty() {
        prefix.push('/');
    }

    if let Some(tag) = tag.as_ref().filter(|tag| tag.is_empty() || tag.contains([',', ' ', '\t'])) {
        return Err(bad_purge(format!("invalid tag {tag:?}")).hint("write one tag, without commas or spaces"));
    }

    let (own, others): (Vec<String>, Vec<String>) = api
        .control
        .cache_rules(&host)
        .iter()
        .map(ToString::to_string)
        .partition(|rule| rights.may_write(&key_of(rule)));
    if own.is_empty() {
        others.iter().try_for_each(|rule| rights.check_write(&key_of(rule)))?;
        return Err(
            ApiError::not_found(format!("no route of {host} has a cache")).hint("`roo route ls` lists the routes")
        );
    }

    let record = Record { host: host.to_string(), prefix, exact, tag, rules: (!others.is_empty()).then_some(own) };
    let revision = api.put(keys::cache_purge(), json!(record).to_string().into()).await?;
    let (applied, pending) = purges::confirm(&api.store, revision).await;

    let members = api.store.status().members;
    let warning = |node: &String| {
        let member = members.iter().find(|member| member.id.to_string() == *node);
        let address = member.map(|member| format!(" ({})", member.address)).unwrap_or_default();
        format!("node {node}{address} has not confirmed the purge; it applies it when it returns")
    };
    let written = Written::new(revision, pending.iter().map(warning).collect());
    Ok((revision_header(revision), Json(Purged { written, applied, pending })))
}

fn bad_purge(message: String) -> ApiError {
    ApiError::bad_request("bad-purge", message)
}

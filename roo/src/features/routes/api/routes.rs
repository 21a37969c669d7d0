//! `/roo/v1/routes` and `/roo/v1/validate`: the routes this node serves, and a dry run of a write.

use std::cmp::Reverse;

use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, HeaderName};
use roo_kv::Key;
use roo_proxy::policy::PolicyName;
use roo_proxy::{RuleKey, Scheme};
use serde::Deserialize;

use super::route_write;
use crate::api::{ApiError, Json, Rights, Shared};
use crate::api::{key, query};
use crate::features::monitor::Selection;
use crate::features::monitor::api::monitor;
use crate::features::monitor::status::{STATES, Statuses};
use crate::features::monitor::traffic::Ranking;
use crate::features::routes::apply::diff;
use crate::features::routes::model::{Route, RouteDetails, Validation};
use crate::features::routes::protections::{self, Loss};
use crate::features::routes::{self, Stored, secrets, value};
use crate::model::OK;
use crate::store::keys;

/// How many routes match the search, on all pages.
pub(crate) const TOTAL: HeaderName = HeaderName::from_static("x-roo-total");
/// The `cursor` of the next page, if there is one.
pub(crate) const CURSOR: HeaderName = HeaderName::from_static("x-roo-cursor");

/// `?search=&limit=&cursor=&traffic=&sort=&status=&order=&reverse=&offset=`.
#[derive(Debug, Deserialize)]
pub(crate) struct ListQuery {
    #[serde(default)]
    search: String,
    limit: Option<usize>,
    #[serde(default)]
    cursor: String,
    #[serde(default, deserialize_with = "query::flag")]
    traffic: bool,
    sort: Option<Ranking>,
    /// States, separated by commas.
    #[serde(default)]
    status: String,
    order: Option<Column>,
    #[serde(default, deserialize_with = "query::flag")]
    reverse: bool,
    #[serde(default)]
    offset: usize,
}

/// Texts are in ascending order; the worst status and the highest count come first.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Column {
    Rule,
    Status,
    Destination,
    Source,
    Requests,
    Errors,
}

fn sort_by_column(found: &mut [(&Key, &Stored)], column: Column, state: &routes::State, statuses: &Statuses) {
    match column {
        Column::Rule => {}
        Column::Status => found.sort_by_cached_key(|(key, stored)| {
            let own = statuses.of(state, name(key), stored).state;
            STATES.iter().position(|(state, _)| *state == own)
        }),
        Column::Destination => found.sort_by_cached_key(|(_, stored)| stored.route().and_then(|it| it.urls().next())),
        Column::Source => found.sort_by_cached_key(|(_, stored)| stored.source().map(str::to_owned)),
        Column::Requests => found.sort_by_cached_key(|(key, _)| Reverse(statuses.requests.get(name(key)))),
        Column::Errors => found.sort_by_cached_key(|(key, _)| Reverse(statuses.errors.get(name(key)))),
    }
}

fn states_in(text: &str) -> Result<Vec<&str>, ApiError> {
    let (known, states) = (STATES.map(|(state, _)| state), Vec::from_iter(text.split(',').filter(|it| !it.is_empty())));
    if let Some(unknown) = states.iter().find(|state| !known.contains(*state)) {
        let message = format!("{} is not a status; use one of {}", crate::input::quote(unknown), known.join(", "));
        return Err(ApiError::bad_request("bad-query", message));
    }
    Ok(states)
}

/// `GET /roo/v1/routes`: those that the caller may read.
pub(crate) async fn list(
    State(api): Shared,
    rights: Rights,
    query: Result<Query<ListQuery>, QueryRejection>,
) -> Result<(HeaderMap, Json<Vec<Route>>), ApiError> {
    let Query(ListQuery { search, limit, cursor, traffic, sort, status, order, reverse, offset }) =
        query.map_err(|rejection| query::refusal(&rejection))?;
    if limit == Some(0) {
        return Err(ApiError::bad_request("bad-query", "`limit` must be at least 1"));
    }
    let (states, is_reordered) = (states_in(&status)?, order.is_some() || reverse);
    if is_reordered && (sort.is_some() || !cursor.is_empty()) {
        let message = "`order` and `reverse` page by `offset`; leave out `cursor` and `sort`";
        return Err(ApiError::bad_request("bad-query", message));
    }
    if sort.is_some() && !cursor.is_empty() {
        return Err(ApiError::bad_request("bad-query", "a sorted list has one page; leave out `cursor` or `sort`"));
    }
    let limit = if traffic { Some(monitor::page_limit(limit)?) } else { limit };
    let (state, search) = (api.routes.state(), search.to_lowercase());
    let mut found: Vec<(&Key, &Stored)> = (state.routes.iter())
        .filter(|(key, stored)| rights.may_read(key.as_str()) && matches(&search, key, stored))
        .collect();
    let statuses = match traffic || order.is_some() || !states.is_empty() {
        true => api.monitor.statuses(&Selection::readable(rights.read.prefixes())).await,
        false => Statuses::default(),
    };
    if !states.is_empty() {
        found.retain(|(key, stored)| states.contains(&statuses.of(&state, name(key), stored).state.as_str()));
    }
    if let Some(column) = order {
        sort_by_column(&mut found, column, &state, &statuses);
    }
    if reverse {
        found.reverse();
    }
    let start = found.partition_point(|(key, _)| !cursor.is_empty() && name(key) <= cursor.as_str());
    if let Some(ranking) = sort {
        let scores = api.monitor.scores(ranking).await;
        found[start..].sort_by_cached_key(|(key, _)| Reverse(scores.get(name(key))));
    }
    let rest = &found[start.saturating_add(offset).min(found.len())..];
    let page = &rest[..rest.len().min(limit.unwrap_or(usize::MAX))];
    let mut headers = HeaderMap::from_iter([(TOTAL, found.len().into())]);
    if let Some((last, _)) = page.last().filter(|_| page.len() < rest.len() && sort.is_none() && !is_reordered)
        && let Ok(next) = name(last).parse()
    {
        headers.insert(CURSOR, next);
    }
    let mut rows: Vec<Route> = page.iter().map(|(key, stored)| state.row(key, stored)).collect();
    if traffic {
        for (row, (key, stored)) in rows.iter_mut().zip(page) {
            (row.status, row.url) = (Some(statuses.of(&state, name(key), stored)), api.monitor.url(name(key)));
        }
        monitor::add_traffic(&api, &mut rows, &mut headers).await;
    }
    Ok((headers, Json(rows)))
}

/// Whether the rule, its source, a destination or the name of a policy contains `search`, which is in lower case.
fn matches(search: &str, key: &Key, stored: &Stored) -> bool {
    let has = |text: &str| text.to_lowercase().contains(search);
    search.is_empty()
        || has(name(key))
        || stored.source().is_some_and(has)
        || stored.route().is_some_and(|route| {
            route.urls().any(|url| has(&url)) || route.settings().policies.iter().any(|policy| has(&policy.to_string()))
        })
}

fn name(key: &Key) -> &str {
    key.as_str().strip_prefix(keys::ROUTE_PREFIX).unwrap_or_default()
}

/// `GET /roo/v1/routes/{rule}`: its list item, its document as written and as served, and warnings.
pub(crate) async fn show(
    State(api): Shared,
    rights: Rights,
    path: Result<Path<String>, PathRejection>,
) -> Result<Json<RouteDetails>, ApiError> {
    let rule = rule_in(path)?;
    let key = keys::rule(&rule);
    rights.check_read(key.as_str())?;
    let state = api.routes.state();
    let stored = state.routes.get(&key).ok_or_else(|| ApiError::not_found(format!("there is no route {rule}")))?;
    // The dashboard's built-in route is not the stored one, and has a secret in a header.
    let served = state.table.document(&rule).filter(|_| state.reserved(&rule).is_none());
    let effective = || served.map(|route| secrets::redacted(value::document(route)));
    Ok(Json(RouteDetails {
        summary: state.row(&key, stored),
        key: key.to_string(),
        route: stored.route().map(|route| secrets::redacted(value::document(route))),
        effective: may_read_policies(&rights, stored).then(effective),
        warnings: state.warnings(&rule, |key| rights.may_read(key.as_str())),
    }))
}

fn may_read_policies(rights: &Rights, stored: &Stored) -> bool {
    let mut names = stored.route().into_iter().flat_map(|route| &route.settings().policies);
    names.all(|name| rights.may_read(keys::policy(name).as_str()))
}

/// `POST /roo/v1/validate/{rule}`: the errors and warnings that a write of the body would get. Stores nothing.
pub(crate) async fn validate(
    State(api): Shared,
    rights: Rights,
    path: Result<Path<String>, PathRejection>,
    body: Body,
) -> Result<Json<Validation>, ApiError> {
    let body = api.transit.receive(body, "a route", roo_kv::VALUE_BYTES_MAX).await?;
    let rule = rule_in(path)?;
    let key = keys::rule(&rule);
    rights.check_write(key.as_str())?;
    let route = route_write::validate(&api, &rights, &rule, body.to_vec().into()).await?.0.route;
    let document = secrets::redacted(value::document(&route));
    let mut state = api.routes.state();
    let stored = state.routes.get(&key).filter(|_| rights.may_read(key.as_str())).and_then(Stored::route);
    let before = stored.map(value::document).unwrap_or_default();
    let dropped = |loss| if let Loss::Dropped(what) = loss { Some(what) } else { None };
    let loses = protections::weakened(&before, &document).into_iter().filter_map(dropped).collect();
    let changes = diff::fields(&before, &value::document(&route));
    let policy = |name: &PolicyName| {
        state.policies.get(name).filter(|_| rights.may_read(keys::policy(name).as_str()))?.parsed.as_ref().ok()
    };
    let weakens = stored.map(|stored| protections::weakened_route(stored, &route, policy));
    let weakens = weakens.iter().flatten().map(ToString::to_string).collect();
    let files = crate::features::sites::api::warning(&api, &route).map(|warning| format!("route {rule} {warning}"));
    state.table.set_document(&rule, route);
    let warnings = files.into_iter().chain(state.warnings(&rule, |key| rights.may_read(key.as_str()))).collect();
    let (rule, key) = (rule.to_string(), key.to_string());
    Ok(Json(Validation { ok: OK, rule, key, route: document, loses, weakens, changes, warnings }))
}

/// The rule in the path of a call. Without a scheme it is https.
pub(crate) fn rule_in(path: Result<Path<String>, PathRejection>) -> Result<RuleKey, ApiError> {
    let Path(text) = path.map_err(|rejection| key::bad_path(&rejection))?;
    RuleKey::parse_typed(&text, Scheme::Https).map_err(|error| ApiError::bad_request("bad-origin", error.to_string()))
}

//! `/roo/v1/traffic`, `/roo/v1/instances`, `/roo/v1/attention`, `/roo/v1/checks` and `/roo/v1/doctor`: views of the whole cluster.

use axum::Json;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, HeaderName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{MonitorApi, Shared};
use crate::api::{ApiError, InPath, InQuery, Rights};
use crate::features::monitor::Selection;
use crate::features::monitor::doctor::Diagnosis;
use crate::features::monitor::finding::Findings;
use crate::features::monitor::status::Statuses;
use crate::features::routes::api::routes::rule_in;
use crate::features::routes::model::Route;
use crate::model::check::{About, Check, Row};
use crate::model::traffic::{RouteHealth, Traffic};
use crate::store::keys;

/// How many nodes are missing from the figures of a page of routes.
const MISSING_NODES: HeaderName = HeaderName::from_static("x-roo-missing-nodes");
/// The most routes on a page with traffic.
const PAGE_MAX: usize = 200;

/// `GET /roo/v1/traffic`: of the routes that the caller may read.
pub(crate) async fn traffic(State(api): Shared, rights: Rights) -> Json<Traffic> {
    Json(api.monitor.traffic(Selection::readable(&rights)).await)
}

/// `GET /roo/v1/traffic/{rule}`.
pub(crate) async fn traffic_of_rule(
    State(api): Shared,
    rights: Rights,
    path: InPath,
) -> Result<Json<Traffic>, ApiError> {
    Ok(Json(api.monitor.traffic(Selection::Rule(readable_rule(&api, &rights, path)?)).await))
}

/// `GET /roo/v1/instances/{rule}`.
pub(crate) async fn instances(State(api): Shared, rights: Rights, path: InPath) -> Result<Json<RouteHealth>, ApiError> {
    Ok(Json(api.monitor.instances(readable_rule(&api, &rights, path)?).await))
}

/// `GET /roo/v1/attention`.
pub(crate) async fn attention(State(api): Shared, rights: Rights) -> Json<Findings> {
    let mut findings = api.monitor.attention(&Selection::readable(&rights)).await;
    findings.retain(|finding| may_see(&rights, &finding.check, finding.subject.as_deref()));
    Json(findings.into())
}

/// Whether the caller may see a problem whose subject is not a route.
pub(super) fn may_see(rights: &Rights, check: &str, subject: Option<&str>) -> bool {
    let subject = subject.unwrap_or_default();
    match Row::named(check).about {
        About::Certificate => rights.may_list_certificate(subject),
        About::Service => rights.may_list_service(subject),
        About::Expiry | About::Port => rights.may_list(keys::ROUTE_PREFIX),
        About::Cluster | About::Node | About::Route | About::Pause | About::Other => true,
    }
}

/// The response of `/roo/v1/checks`.
#[derive(Serialize, JsonSchema)]
pub(crate) struct CheckList {
    checks: Vec<&'static Row>,
}

/// `GET /roo/v1/checks`.
pub(crate) async fn checks() -> Json<CheckList> {
    Json(CheckList { checks: Check::ALL.iter().map(|check| check.row()).collect() })
}

/// `?skip=dns,api`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DoctorQuery {
    #[serde(default)]
    skip: String,
}

/// `GET /roo/v1/doctor`.
pub(crate) async fn doctor(State(api): Shared, query: InQuery<DoctorQuery>) -> Result<Json<Diagnosis>, ApiError> {
    let Query(DoctorQuery { skip }) = query?;
    let skip: Result<Vec<Check>, _> = skip.split(',').filter(|name| !name.is_empty()).map(str::parse).collect();
    Ok(Json(api.monitor.doctor(&skip.map_err(|error| ApiError::bad_request("bad-query", error))?).await))
}

/// The `limit` of a page of routes with traffic.
pub(crate) fn page_limit(limit: Option<usize>) -> Result<usize, ApiError> {
    match limit.unwrap_or(PAGE_MAX) {
        limit @ ..=PAGE_MAX => Ok(limit),
        limit => Err(ApiError::bad_request(
            "bad-query",
            format!("`limit` is {limit}; with `traffic` it is at most {PAGE_MAX}"),
        )),
    }
}

/// Adds `traffic` and `health` to the rows of a page of routes.
pub(crate) async fn add_traffic(api: &MonitorApi, statuses: &Statuses, rows: &mut [Route], headers: &mut HeaderMap) {
    let rules: Vec<String> = rows.iter().map(|row| row.rule.clone()).collect();
    let selections = rules.iter().cloned().map(Selection::Rule).collect();
    let ((traffic, missing), health) =
        tokio::join!(api.monitor.recent_traffic(selections), api.monitor.health(&rules, statuses));
    for ((row, traffic), health) in rows.iter_mut().zip(traffic).zip(health) {
        (row.traffic, row.health) = (Some(traffic), Some(health.summary));
    }
    add_missing_nodes(headers, missing);
}

pub(super) fn add_missing_nodes(headers: &mut HeaderMap, missing: usize) {
    if missing > 0 {
        headers.insert(MISSING_NODES, missing.into());
    }
}

pub(super) fn readable_rule(api: &MonitorApi, rights: &Rights, path: InPath) -> Result<String, ApiError> {
    let rule = rule_in(path)?;
    let key = keys::rule(&rule);
    rights.check_read(key.as_str())?;
    if api.routes.state().routes.contains_key(&key) {
        Ok(rule.to_string())
    } else {
        Err(ApiError::not_found(format!("there is no route {rule}")))
    }
}

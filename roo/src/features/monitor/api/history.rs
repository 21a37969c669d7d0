//! `/roo/v1/traffic-history`.

use axum::Json;
use axum::extract::{Query, State};
use serde::Deserialize;

use super::{Shared, monitor, requests};
use crate::api::query::flag;
use crate::api::{ApiError, InQuery, Rights};
use crate::features::monitor::Selection;
use crate::features::monitor::model::history::TrafficHistory;
use crate::features::monitor::traffic::archive;
use crate::features::routes::pause::Target;
use crate::store::keys;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct HistoryQuery {
    since: Option<String>,
    rule: String,
    #[serde(deserialize_with = "flag")]
    exact: bool,
}

/// `GET /roo/v1/traffic-history`.
pub(crate) async fn show(
    State(api): Shared,
    rights: Rights,
    query: InQuery<HistoryQuery>,
) -> Result<Json<TrafficHistory>, ApiError> {
    let Query(HistoryQuery { since, rule, exact }) = query?;
    let seconds = archive::period(since.as_deref().unwrap_or("24h"))
        .map_err(|error| ApiError::bad_request("bad-query", format!("`since`: {error}")))?;
    let rule = Some(rule.trim()).filter(|rule| !rule.is_empty());
    let target = rule.map(requests::parse_target).transpose()?;

    let readable = Selection::readable(&rights);
    let needs_target = !exact || readable != Selection::All;
    let scope = match &target {
        _ if !exact => readable,
        Some(Target::Rule(rule)) => {
            rights.check_read(keys::rule(rule).as_str())?;
            Selection::Rule(rule.to_string())
        }
        _ => {
            return Err(ApiError::bad_request("bad-query", "`exact` needs a whole `rule`, such as shop.example:https"));
        }
    };

    let query = archive::Query { scope, target: target.as_ref().filter(|_| needs_target).map(Target::prefix), seconds };
    let mut history = api.monitor.traffic_history(&query).await;
    // A removed route still has its history, so only a rule without any must exist.
    if let Some(rule) = rule.filter(|_| history.routes.is_empty()) {
        requests::target(&api, &rights, rule)?;
    }
    history.problems.retain(|problem| monitor::may_see(&rights, &problem.check, problem.subject.as_deref()));
    Ok(Json(history))
}

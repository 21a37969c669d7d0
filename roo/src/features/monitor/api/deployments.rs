//! `/roo/v1/deployments`.

use axum::Json;
use axum::extract::{Query, State};
use serde::Deserialize;

use super::{Shared, monitor, requests};
use crate::api::{ApiError, InPath, InQuery, Rights};
use crate::features::monitor::Selection;
use crate::model::deployment::{Deployment, RouteDeployments};

const LIMIT: usize = 50;
const LIMIT_MAX: usize = 1000;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ListQuery {
    rule: String,
    limit: Option<usize>,
}

/// `GET /roo/v1/deployments`.
pub(crate) async fn list(
    State(api): Shared,
    rights: Rights,
    query: InQuery<ListQuery>,
) -> Result<Json<Vec<Deployment>>, ApiError> {
    let Query(ListQuery { rule, limit }) = query?;
    let limit = limit.unwrap_or(LIMIT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(ApiError::bad_request(
            "bad-query",
            format!("`limit` is {limit}; it must be from 1 to {LIMIT_MAX}"),
        ));
    }

    let readable = Selection::readable(&rights);
    let mut deployments = match rule.trim() {
        "" => api.monitor.all_deployments().await,
        target => {
            let rules = api.monitor.rules_of(&api.routes.state(), &requests::parse_target(target)?);
            let rules: Vec<String> = rules.iter().map(ToString::to_string).filter(|it| readable.includes(it)).collect();
            api.monitor.deployments_of(&rules).await
        }
    };
    retain_readable(&mut deployments, &readable);
    deployments.truncate(limit);
    Ok(Json(deployments))
}

/// `GET /roo/v1/deployments/{rule}`.
pub(crate) async fn of_rule(
    State(api): Shared,
    rights: Rights,
    path: InPath,
) -> Result<Json<RouteDeployments>, ApiError> {
    let rule = monitor::readable_rule(&api, &rights, path)?;
    let mut deployments = api.monitor.deployments_of(std::slice::from_ref(&rule)).await;
    retain_readable(&mut deployments, &Selection::readable(&rights));

    let comparison = api.monitor.compare_traffic(&rule, &deployments).await;
    Ok(Json(RouteDeployments { deployments, comparison }))
}

/// A scoped token can point a route of its own at any service. So it sees a deployment only if it may read a route from that
/// service's labels.
fn retain_readable(deployments: &mut Vec<Deployment>, readable: &Selection) {
    if *readable != Selection::All {
        deployments.retain_mut(|deployment| {
            deployment.rules.retain(|rule| readable.includes(rule));
            !deployment.rules.is_empty()
        });
    }
}

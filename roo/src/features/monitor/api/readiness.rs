//! `/roo/v1/readiness`: whether a host serves its latest deployment.

use axum::Json;
use axum::extract::State;

use super::Shared;
use crate::api::{ApiError, InPath, Rights};
use crate::features::monitor::Selection;
use crate::features::monitor::readiness::Ready;
use crate::features::monitor::status::Unready;
use crate::features::routes::api::pauses;
use crate::model::name_of;
use crate::model::readiness::Readiness;
use crate::store::keys;

/// `GET /roo/v1/readiness/{target}`: of the target's rules that the caller may read.
pub(crate) async fn show(State(api): Shared, rights: Rights, path: InPath) -> Result<Json<Readiness>, ApiError> {
    let target = pauses::target_in(path)?;
    // The route may not exist yet.
    let scope = pauses::scope(&target);
    let may_read_part = rights.read.prefixes().into_iter().flatten().any(|prefix| prefix.starts_with(&scope))
        || api
            .monitor
            .rules_of(&api.routes.state(), &target)
            .iter()
            .any(|rule| rights.may_read(keys::rule(rule).as_str()));
    if !may_read_part {
        rights.check_read(&scope)?;
    }
    let base = |state: &str, reason| Readiness {
        target: target.to_string(),
        state: state.to_owned(),
        reason,
        ..Readiness::default()
    };
    Ok(Json(match api.monitor.readiness(&target, Selection::readable(&rights)).await {
        Ok(Ready { verified, warnings, serving }) => {
            let (checked, rule) = verified.map(|(verified, rule)| (name_of(verified), rule)).unzip();
            let serving = serving.iter().map(ToString::to_string).collect();
            Readiness { checked, rule, warnings, serving, ..base(Readiness::READY, None) }
        }
        Err(Unready::Waiting(reason)) => base(Readiness::WAITING, Some(reason)),
        Err(Unready::Failed(reason)) => base(Readiness::FAILED, Some(reason)),
    }))
}

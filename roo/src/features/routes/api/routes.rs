//! `/roo/v1/routes` and `/roo/v1/validate`: the routes this node serves, and a dry run of a write.

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::HeaderName;
use roo_route::{RuleKey, Scheme};
use serde::Deserialize;

use super::dry_run::DryRun;
use super::{Shared, commit, history, route_write};
use crate::api::query::flag;
use crate::api::{ApiError, InPath, InQuery, Json, Rights};
use crate::features::routes::apply::diff;
use crate::features::routes::change::ProposedChange;
use crate::features::routes::change::effect::Subject;
use crate::features::routes::model::{RouteDetails, Validation};
use crate::features::routes::{Stored, secrets, value};
use crate::model::OK;
use crate::store::keys;

/// How many routes match the search, on all pages.
pub(crate) const TOTAL: HeaderName = HeaderName::from_static("x-roo-total");
/// The `cursor` of the next page, if there is one.
pub(crate) const CURSOR: HeaderName = HeaderName::from_static("x-roo-cursor");

/// `GET /roo/v1/routes/{rule}`: its list item, its document as written and as served, and warnings.
pub(crate) async fn show(State(api): Shared, rights: Rights, path: InPath) -> Result<Json<RouteDetails>, ApiError> {
    let rule = rule_in(path)?;
    let key = keys::rule(&rule);
    rights.check_read(key.as_str())?;
    let state = api.routes.state();
    let stored = state.routes.get(&key).ok_or_else(|| ApiError::not_found(format!("there is no route {rule}")))?;
    // The dashboard's built-in route is not the stored one, and has a secret in a header.
    let served = state.table.rule(&rule).filter(|_| state.reserved(&rule).is_none());
    let effective = || served.map(|route| secrets::redacted(value::document(route)));
    let policies = state.policies_of(&rule).into_iter().map(keys::policy);
    let inherited = state.table.inheritance(&rule).into_iter().flat_map(|inheritance| {
        state
            .named_by(&inheritance.from)
            .iter()
            .map(keys::policy)
            .chain([keys::rule(&inheritance.from)])
            .collect::<Vec<_>>()
    });
    let may_read_sources = policies.chain(inherited).all(|source| rights.may_read(source.as_str()));
    Ok(Json(RouteDetails {
        summary: state.row(&key, stored),
        key: key.to_string(),
        route: stored.route().map(|route| secrets::redacted(value::document(route))),
        effective: may_read_sources.then(effective),
        warnings: state.warnings(&rule, |key| rights.may_read(key.as_str())).await,
    }))
}

/// `?version=&remove=1`.
#[derive(Debug, Deserialize)]
pub(crate) struct ValidateQuery {
    /// Of the route's history. It takes the place of the body, since clients cannot read its secrets.
    version: Option<u64>,
    #[serde(default, deserialize_with = "flag")]
    remove: bool,
}

/// `POST /roo/v1/validate/{rule}`: the errors and warnings that a write of the body would get. Stores nothing.
pub(crate) async fn validate(
    State(api): Shared,
    rights: Rights,
    path: InPath,
    query: InQuery<ValidateQuery>,
    body: Body,
) -> Result<Json<Validation>, ApiError> {
    let body = api.transit.receive(body, "a route", roo_kv::VALUE_BYTES_MAX).await?;
    let rule = rule_in(path)?;
    let key = keys::rule(&rule);
    rights.check_write(key.as_str())?;

    let Query(ValidateQuery { version, remove }) = query?;
    let written = match version {
        Some(number) => history::document_of(&api, &rights, &rule, number).await?.to_string().into_bytes(),
        None => body.to_vec(),
    };
    let route = match remove {
        true => None,
        false => {
            Some(route_write::validate(&api, &rights, &rule, written.into(), &mut Default::default()).await?.0.route)
        }
    };

    let plan = commit::plan(&api, &rights, api.routes.state(), ProposedChange::of_route(&rule, route.clone())).await?;
    let DryRun { weakens, closes, loses, notes: mut warnings } =
        DryRun::of(&plan, &Subject::Route(rule.clone()), &rights);

    let is_shown = |other: &roo_kv::Key| *other == key || rights.may_read(other.as_str());
    warnings.extend(route_write::files_warning(&api.control, &rule, route.as_ref()).await);
    warnings.extend(plan.after.warnings(&rule, is_shown).await);
    warnings.extend(plan.after.opening_warnings(&plan.before.table, std::slice::from_ref(&rule), is_shown).await);

    let stored = plan.before.routes.get(&key).filter(|_| rights.may_read(key.as_str())).and_then(Stored::route);
    let [old, new] = [stored, route.as_ref()].map(|route| route.map(value::document).unwrap_or_default());
    Ok(Json(Validation {
        ok: OK,
        rule: rule.to_string(),
        key: key.to_string(),
        changes: diff::fields(&old, &new),
        route: route.is_some().then(|| secrets::redacted(new)),
        loses,
        weakens,
        closes,
        warnings,
    }))
}

/// The rule in the path of a call. Without a scheme it is https.
pub(crate) fn rule_in(path: InPath) -> Result<RuleKey, ApiError> {
    let Path(text) = path?;
    RuleKey::parse_typed(&text, Scheme::Https).map_err(|error| ApiError::bad_request("bad-origin", error.to_string()))
}

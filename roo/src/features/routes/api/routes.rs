//! `/roo/v1/routes` and `/roo/v1/validate`: the routes this node serves, and a dry run of a write.

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::HeaderName;
use roo_route::policy::PolicyName;
use roo_route::{Route, RuleKey, Scheme};
use serde::Deserialize;

use super::{Shared, confirmation, history, route_write};
use crate::api::{ApiError, InPath, InQuery, Json, Rights};
use crate::features::routes::apply::diff;
use crate::features::routes::apply::loss::EntryLoss;
use crate::features::routes::host_policies::{self, Effect};
use crate::features::routes::model::{RouteDetails, Validation};
use crate::features::routes::protections::{self, Loss};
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

/// `?version=`.
#[derive(Debug, Deserialize)]
pub(crate) struct ValidateQuery {
    /// Of the route's history. It takes the place of the body, since clients cannot read its secrets.
    version: Option<u64>,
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

    let Query(ValidateQuery { version }) = query?;
    let written = match version {
        Some(number) => history::document_of(&api, &rights, &rule, number).await?.to_string().into_bytes(),
        None => body.to_vec(),
    };

    let route = route_write::validate(&api, &rights, &rule, written.into(), &mut Default::default()).await?.0.route;
    let document = secrets::redacted(value::document(&route));

    let mut state = api.routes.state();
    let stored = state.routes.get(&key).filter(|_| rights.may_read(key.as_str())).and_then(Stored::route);
    let before = stored.map(value::document).unwrap_or_default();
    let dropped = |loss| if let Loss::Dropped(what) = loss { Some(what) } else { None };
    let loses = protections::weakened(&before, &document).into_iter().filter_map(dropped).collect();
    let changes = diff::fields(&before, &value::document(&route));
    let policy = |name: &PolicyName| state.policy(name).filter(|_| rights.may_read(keys::policy(name).as_str()));
    let weakens = stored.map(|stored| protections::weakened_route(stored, &route, policy));
    let mut weakens: Vec<_> = weakens.iter().flatten().map(ToString::to_string).collect();
    for phrase in served_losses(&state, &rights, &rule, &route) {
        if !weakens.contains(&phrase) {
            weakens.push(phrase);
        }
    }
    let files = route_write::files_warning(&api.control, &rule, Some(&route)).await;

    let before = state.table.clone();
    let is_closed = route.settings().closed.is_some();
    state.table.set_rule(&rule, route);
    let effects = host_policies::effects(&before, &state.table, std::iter::once(rule.clone())).into_iter();
    let conflicts = effects.filter(|(_, effect)| !is_closed && matches!(effect, Effect::Closed(_)));
    let closes: Vec<_> = conflicts.map(|(_, effect)| effect.to_string()).collect();
    weakens.extend_from_slice(&closes);

    let is_shown = |other: &roo_kv::Key| *other == key || rights.may_read(other.as_str());
    let mut warnings = Vec::from_iter(files);
    warnings.extend(state.warnings(&rule, is_shown).await);
    warnings.extend(state.opening_warnings(&before, std::slice::from_ref(&rule), is_shown).await);

    let rule = rule.to_string();
    let key = key.to_string();
    Ok(Json(Validation { ok: OK, rule, key, route: document, loses, weakens, closes, changes, warnings }))
}

/// What a write of `route` would have to confirm, as phrases that continue a sentence about that route.
fn served_losses(
    state: &crate::features::routes::State,
    rights: &Rights,
    rule: &RuleKey,
    route: &Route,
) -> Vec<String> {
    let changes = confirmation::Changes::from([(rule.clone(), Some(route.clone()))]);
    let phrase = |loss| match loss {
        EntryLoss::Route(own, effect) if rights.may_read(keys::rule(&own).as_str()) => {
            if own == *rule {
                effect.to_string()
            } else {
                format!("affects the route {own}, which {effect}")
            }
        }
        _ => "drops a protection that this token may not read".to_owned(),
    };
    confirmation::route_losses(state, &changes).into_iter().map(phrase).collect()
}

/// The rule in the path of a call. Without a scheme it is https.
pub(crate) fn rule_in(path: InPath) -> Result<RuleKey, ApiError> {
    let Path(text) = path?;
    RuleKey::parse_typed(&text, Scheme::Https).map_err(|error| ApiError::bad_request("bad-origin", error.to_string()))
}

//! `/roo/v1/policies`: named policies. Token scopes apply to their keys, `com.roo.policy:<name>`.

use std::collections::{BTreeMap, BTreeSet};

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use roo_kv::{Key, OpResult};
use roo_proxy::RouteTable;
use roo_route::policy::{NamedPolicy, PolicyName};
use roo_route::{Route, RuleKey};
use serde::Deserialize;

use super::commit::{self, Author, Committed};
use super::dry_run::DryRun;
use super::{RoutesApi, Shared, route_write};
use crate::api::condition::Condition;
use crate::api::entry::{revision_header, written_headers};
use crate::api::{ApiError, InPath, InQuery, Json, Rights, query};
use crate::features::routes::apply::diff;
use crate::features::routes::change::ProposedChange;
use crate::features::routes::change::checks::{self, Permissions};
use crate::features::routes::change::effect::Subject;
use crate::features::routes::model::{Policy, PolicyChanged, PolicyDetails, PolicyValidation};
use crate::features::routes::validate::{check_derived_rules, check_exceptions};
use crate::features::routes::{self, StoredPolicy, literals, prepare, secrets, value};
use crate::input::text;
use crate::model::{ErrorDetails, OK, Written};
use crate::store::keys;

/// The most routes that an error message names.
const NAMED_MAX: usize = 10;

/// `?prev_revision=&force=1&confirm=1`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WriteQuery {
    prev_revision: Option<u64>,
    #[serde(default, deserialize_with = "query::flag")]
    force: bool,
    #[serde(default, deserialize_with = "query::flag")]
    confirm: bool,
}

/// `?remove=1`.
#[derive(Debug, Deserialize)]
pub(crate) struct ValidateQuery {
    #[serde(default, deserialize_with = "query::flag")]
    remove: bool,
}

/// `GET /roo/v1/policies`.
pub(crate) async fn list(State(api): Shared, rights: Rights) -> Json<Vec<Policy>> {
    let state = api.routes.state();
    let readable = state.policies.iter().filter(|(name, _)| rights.may_read(keys::policy(name).as_str()));
    Json(readable.map(|(name, stored)| row(&state, name, stored, state.users(name).len())).collect())
}

/// `GET /roo/v1/policies/{name}`.
pub(crate) async fn show(State(api): Shared, rights: Rights, path: InPath) -> Result<Json<PolicyDetails>, ApiError> {
    let name = name_in(path)?;
    rights.check_read(keys::policy(&name).as_str())?;
    let state = api.routes.state();
    let stored = state.policies.get(&name).ok_or_else(|| absent(&name))?;
    let users = state.users(&name);
    Ok(Json(PolicyDetails {
        summary: row(&state, &name, stored, users.len()),
        routes: readable_rules(&rights, &users),
    }))
}

/// `PUT /roo/v1/policies/{name}`.
pub(crate) async fn put(
    State(api): Shared,
    rights: Rights,
    path: InPath,
    query: InQuery<WriteQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<(HeaderMap, Json<PolicyChanged>), ApiError> {
    let body = api.transit.receive(body, "a policy as JSON", roo_kv::VALUE_BYTES_MAX).await?;
    let name = name_in(path)?;
    let key = keys::policy(&name);
    rights.check_write(key.as_str())?;
    let Query(query) = query?;
    let policy = checked(&api, &rights, &name, &body).await?;
    let condition = Condition::of(&headers)?.and_previous(query.prev_revision);

    let ops = value::policy_ops(&api.vault, &name, Some(&policy))?;
    let author = Author { rights: &rights, via: "api", is_confirmed: query.confirm };
    let committed = commit::commit_if(&api, author, &key, &condition, ops).await?;
    let revision = committed.outcome.revision;
    Ok((written_headers(revision, revision), Json(written(&api, &rights, &name, &committed).await)))
}

/// `POST /roo/v1/validate-policy/{name}`: the errors and warnings that a write of the body would get. Stores nothing.
pub(crate) async fn validate(
    State(api): Shared,
    rights: Rights,
    path: InPath,
    query: InQuery<ValidateQuery>,
    body: Body,
) -> Result<Json<PolicyValidation>, ApiError> {
    let body = api.transit.receive(body, "a policy as JSON", roo_kv::VALUE_BYTES_MAX).await?;
    let name = name_in(path)?;
    let key = keys::policy(&name);
    rights.check_write(key.as_str())?;
    let policy = if query?.remove { None } else { Some(checked(&api, &rights, &name, &body).await?) };

    let plan =
        commit::plan(&api, &rights, api.routes.state(), ProposedChange::of_policy(&name, policy.clone())).await?;
    let DryRun { weakens, closes, notes: mut warnings, .. } =
        DryRun::of(&plan, &Subject::Policy(name.clone()), &rights);
    warnings.extend(policy.iter().flat_map(|policy| value_warnings(&plan.after, &name, policy)));
    warnings.extend(route_warnings(&plan.before.table, &plan.after, &rights, &name, &plan.after.users(&name)).await);

    let stored = plan.before.policy(&name).filter(|_| rights.may_read(key.as_str()));
    let [old, new] = [stored, policy.as_ref()].map(|policy| policy.map(value::policy_document).unwrap_or_default());
    let changes = diff::fields(&old, &new);
    Ok(Json(PolicyValidation { ok: OK, name: name.to_string(), weakens, closes, changes, warnings }))
}

/// `DELETE /roo/v1/policies/{name}`.
pub(crate) async fn remove(
    State(api): Shared,
    rights: Rights,
    path: InPath,
    query: InQuery<WriteQuery>,
    headers: HeaderMap,
) -> Result<(HeaderMap, Json<PolicyChanged>), ApiError> {
    let name = name_in(path)?;
    let key = keys::policy(&name);
    rights.check_write(key.as_str())?;
    let Query(query) = query?;
    let before = api.routes.state();
    check_may_replace(&before, &rights, &name)?;
    let users = before.routes.naming(&name);
    if !users.is_empty() && !query.force && before.policies.contains_key(&name) {
        return Err(in_use(&name, users.len(), readable_rules(&rights, &users)));
    }
    let condition = Condition::of(&headers)?.and_previous(query.prev_revision);

    let ops = value::policy_ops(&api.vault, &name, None)?;
    let author = Author { rights: &rights, via: "api", is_confirmed: query.confirm || query.force };
    let committed = commit::commit_if(&api, author, &key, &condition, ops).await?;
    if !committed.outcome.results.contains(&OpResult::Delete { existed: true }) {
        return Err(absent(&name));
    }
    Ok((revision_header(committed.outcome.revision), Json(written(&api, &rights, &name, &committed).await)))
}

/// The policy that a write of `body` would store.
async fn checked(api: &RoutesApi, rights: &Rights, name: &PolicyName, body: &[u8]) -> Result<NamedPolicy, ApiError> {
    check_may_replace(&api.routes.state(), rights, name)?;
    let (key, text) = (keys::policy(name), text::decode(body).map_err(bad_policy)?);
    let stored = route_write::replaced(api, &key, text.as_bytes()).await?;
    let stored =
        || value::decode_policy(&api.vault, &key, &stored).as_ref().map(value::policy_document).unwrap_or_default();
    let state = api.routes.state();
    let refused = |refusal| route_write::refused(rights, "bad-policy", refusal);
    let policy = prepare::prepare_policy(rights.writer(), text.as_bytes(), Some(&stored)).map_err(refused)?;
    checks::policy(rights, &state, state.policy(name), &policy).map_err(refused)?;
    if let Some(field) = policy.newest_field() {
        api.check_field(format!("policy {name}"), field)?;
    }
    let Some(hosts) = policy.hosts() else {
        check_merged_size(&state, name, &policy, 0)?;
        return Ok(policy);
    };

    let mut affected = state.table.hosts_affected_by(name);
    affected.extend(state.table.hosts_within(hosts));
    let rules = state.rules_of_hosts(affected);
    check_merged_size(&state, name, &policy, rules.iter().filter(|rule| hosts.covers(rule)).count())?;

    let others = state.policies.iter().filter_map(|(name, stored)| Some((name, stored.parsed.as_ref().ok()?)));
    let all = others.filter(|(other, _)| *other != name).chain([(name, &policy)]);
    check_exceptions(&state, all, rules.into_iter()).map_err(invalid_policy)?;
    Ok(policy)
}

/// Only an administrator may replace or remove a policy that has `hosts` or `notify`.
fn check_may_replace(state: &routes::State, rights: &Rights, name: &PolicyName) -> Result<(), ApiError> {
    match state.reserving_field(name) {
        Some(field) if !rights.admin => Err(rights.admin_only(field.path())),
        _ => Ok(()),
    }
}

/// `covered` is the number of routes that its `hosts` cover.
fn check_merged_size(
    state: &routes::State,
    name: &PolicyName,
    policy: &NamedPolicy,
    covered: usize,
) -> Result<(), ApiError> {
    let users = state.routes.naming(name).len() + covered;
    routes::check_policy_size(policy, state.policy(name), users).map_err(invalid_policy)
}

fn invalid_policy(invalid: routes::Invalid) -> ApiError {
    bad_policy(invalid.message).hint(invalid.hint.unwrap_or_default())
}

/// The routes of one write that use each policy.
#[derive(Default)]
pub(crate) struct NewUsers(BTreeMap<PolicyName, BTreeSet<Key>>);

impl NewUsers {
    /// Refuses a route that would take one of its policies past the size limit, or have too many derived rules.
    pub(super) fn add(&mut self, state: &routes::State, rule: &RuleKey, route: &Route) -> Result<(), ApiError> {
        let table = &state.table;
        check_derived_rules(rule, (table, state.named_by(rule)), (table, &route.settings().policies))?;
        for name in route.settings().policies.iter().chain(state.table.host_policies(rule)) {
            let Some(policy) = state.policy(name) else { continue };
            let written = self.0.entry(name.clone()).or_default();
            written.insert(keys::rule(rule));
            // Counting a policy's routes is needed only if there are that many in all.
            if routes::check_policy_users(name, policy, state.routes.size() + written.len()).is_err() {
                let users = state.users(name);
                let added = written.iter().filter(|key| users.binary_search(key).is_err()).count();
                if added > 0 {
                    routes::check_policy_users(name, policy, users.len() + added)?;
                }
            }
        }
        Ok(())
    }
}

/// The response to a write, with a warning for what it has taken away, and for each route that is closed now.
async fn written(api: &RoutesApi, rights: &Rights, name: &PolicyName, committed: &Committed) -> PolicyChanged {
    let revision = committed.outcome.revision;
    let state = api.routes.state_after(&keys::policy(name), revision).await;
    let users = state.users(name);

    // The planner reads no files. An excepted path keeps the policy if it leads to a script that other paths run too.
    let hosts = Vec::from_iter(state.table.hosts_affected_by(name));
    let unopened = state.exception_findings(Some(&hosts)).await.unopened;
    let mut warnings =
        committed.report(rights, |loss| !unopened.iter().any(|(rule, item)| loss.is_for_exception(rule, item)));
    if let Some(plan) = &committed.plan {
        warnings.extend(plan.after.policy(name).into_iter().flat_map(|policy| value_warnings(&state, name, policy)));
        warnings.extend(route_warnings(&plan.before.table, &state, rights, name, &users).await);
    }
    PolicyChanged { written: Written::new(revision, warnings), used_by: users.len() }
}

fn value_warnings(state: &routes::State, name: &PolicyName, policy: &NamedPolicy) -> Vec<String> {
    let document = value::policy_document(policy);
    [literals::in_document(&document), literals::unknown_lists(&document, &state.address_lists)]
        .concat()
        .iter()
        .map(|warning| format!("policy {name} {warning}"))
        .collect()
}

/// The closed routes among its `users`, the findings that the policy causes, and what the write has opened.
async fn route_warnings(
    before: &RouteTable,
    state: &routes::State,
    rights: &Rights,
    name: &PolicyName,
    users: &[&Key],
) -> Vec<String> {
    let findings = state.findings_of_policy(name).await;
    let rules = users.iter().filter(|key| rights.may_read(key.as_str())).filter_map(|key| keys::rule_of(key.as_str()));
    let rules: Vec<RuleKey> = rules.collect();
    let opened = state.opening_warnings(before, &rules, |key| rights.may_read(key.as_str())).await;

    let closed = rules.iter().filter_map(|rule| state.closed_warning(rule)).take(NAMED_MAX);
    let caused = findings.into_iter().filter(|it| it.is_shown(|key| rights.may_read(key.as_str())));
    closed.chain(caused.take(NAMED_MAX).map(|finding| finding.to_string())).chain(opened).collect()
}

fn row(state: &routes::State, name: &PolicyName, stored: &StoredPolicy, users: usize) -> Policy {
    Policy {
        name: name.to_string(),
        revision: stored.revision.0,
        used_by: users,
        policy: stored.parsed.as_ref().ok().map(|policy| secrets::redacted(value::policy_document(policy))),
        error: stored.parsed.as_ref().err().cloned(),
        covers: state.table.hosts_of(name).filter(|_| stored.parsed.is_err()).and_then(|it| it.to_json().parse().ok()),
    }
}

fn readable_rules(rights: &Rights, routes: &[&Key]) -> Vec<String> {
    let readable = routes.iter().map(|key| key.as_str()).filter(|key| rights.may_read(key));
    readable.filter_map(|key| key.strip_prefix(keys::ROUTE_PREFIX)).map(str::to_owned).collect()
}

fn in_use(name: &PolicyName, count: usize, rules: Vec<String>) -> ApiError {
    let mut named: Vec<String> = rules.iter().take(NAMED_MAX).cloned().collect();
    if count > named.len() {
        named.push(format!("{} more", count - named.len()));
    }
    let message = format!("the policy `{name}` is used by these routes: {}", named.join(", "));
    ApiError::new(StatusCode::CONFLICT, "policy-in-use", message)
        .hint("remove it from them first; with --force (`?force=true`) they answer 503 until it is added again")
        .details(ErrorDetails { routes: Some(rules), ..Default::default() })
}

fn name_in(path: InPath) -> Result<PolicyName, ApiError> {
    let Path(name) = path?;
    name.parse().map_err(bad_policy)
}

fn absent(name: &PolicyName) -> ApiError {
    ApiError::not_found(format!("there is no policy `{name}`")).hint("`roo policy ls` lists the policies")
}

fn bad_policy(error: impl ToString) -> ApiError {
    ApiError::bad_request("bad-policy", error.to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use roo_kv::Revision;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_routes_of_one_transaction_count_together_against_the_size_limit() {
        let headers: BTreeMap<_, _> = (0..8).map(|number| (format!("x-{number}"), "x".repeat(8000))).collect();
        let policy = NamedPolicy::parse(json!({ "headers": { "request": { "set": headers } } }).to_string().as_bytes());
        let (mut state, mut users) = (routes::State::default(), NewUsers::default());
        state
            .policies
            .insert_mut("large".parse().unwrap(), StoredPolicy { revision: Revision(1), parsed: Ok(policy.unwrap()) });
        let route = r#"{"to": "http://a", "policies": "large"}"#.parse().unwrap();
        let refused =
            (0..2200).position(|n| users.add(&state, &format!("n{n}.test:http").parse().unwrap(), &route).is_err());
        assert!(matches!(refused, Some(2080..2100)), "{refused:?}");
    }
}

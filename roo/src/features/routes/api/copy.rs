//! `/roo/v1/copy/{rule}`: copies or renames a route. A client cannot do that itself, since it cannot read the secrets.
//!
//! The copy is protected as the original is, or it is refused. So the routes below the original's path are copied too, such
//! as a password for `/admin`, and the copy names each policy whose `hosts` cover only the original.

use std::collections::BTreeSet;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use roo_kv::{Entry, Key, Op, ReadLevel, Txn};
use roo_proxy::RouteTable;
use roo_route::policy::Exception;
use roo_route::{Route, RuleKey};
use serde::Deserialize;

use super::commit::{self, Author};
use super::policies::NewUsers;
use super::routes::rule_in;
use super::{RoutesApi, Shared, history, route_write};
use crate::api::condition::Condition;
use crate::api::query::flag;
use crate::api::{ApiError, InPath, InQuery, Json, Rights};
use crate::features::routes::apply::SOURCE_PREFIX;
use crate::features::routes::change::{Plan, ProposedChange, effect};
use crate::features::routes::model::Copied;
use crate::features::routes::{self, Prepared, value};
use crate::model::OK;
use crate::store::keys;

/// `?to=&rename=1&dry_run=1&confirm=1`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CopyQuery {
    to: String,
    #[serde(default, deserialize_with = "flag")]
    rename: bool,
    #[serde(default, deserialize_with = "flag")]
    dry_run: bool,
    #[serde(default, deserialize_with = "flag")]
    confirm: bool,
}

/// The copy of one rule.
struct RuleCopy {
    from: RuleKey,
    to: RuleKey,
    original: Entry,
    prepared: Prepared,
}

/// `POST /roo/v1/copy/{rule}`.
pub(super) async fn copy(
    State(api): Shared,
    rights: Rights,
    path: InPath,
    query: InQuery<CopyQuery>,
) -> Result<Json<Copied>, ApiError> {
    let from = rule_in(path)?;
    check_rights(&rights, &from)?;
    let Query(query) = query?;
    let to = RuleKey::parse_typed(&query.to, from.origin.scheme)
        .map_err(|error| ApiError::bad_request("bad-origin", error.to_string()))?;

    let before = api.routes.state();
    let mut copies = Vec::new();
    let mut new_users = NewUsers::default();
    for (from, to) in pairs(&before, &from, &to)? {
        let copy = prepare(&api, &rights, from, to, &mut new_users).await?;
        if query.rename {
            history::refuse_labels(&copy.from, Some(&stored_document(&api, &copy.from, &copy.original)))?;
        }
        copies.push(copy);
    }

    let mut change = ProposedChange::default();
    for copy in &copies {
        change.routes.insert(copy.to.clone(), Some(copy.prepared.route.clone()));
        change.routes.extend(query.rename.then(|| (copy.from.clone(), None)));
    }
    let plan = commit::plan(&api, &rights, before, change).await?;
    copies.iter().try_for_each(|copy| refuse_losses(&plan, copy))?;
    let Plan { before, after, losses, .. } = plan;

    let is_shown = |key: &Key| rights.may_read(key.as_str());
    let mut warnings = after.warnings(&to, is_shown).await;
    warnings.extend(lost_pauses(&before, &copies));
    warnings.extend(lost_exceptions(&before.table, &after.table, &copies));
    if query.rename {
        warnings.extend(rename_warnings(&before, &from));
    }
    warnings.extend(after.opening_warnings(&before.table, &[from, to], is_shown).await);

    if !query.dry_run {
        let author = Author { rights: &rights, via: "api", is_confirmed: query.confirm };
        write(&api, author, &copies, query.rename).await?;
    }
    let rules = copies.iter().map(|copy| copy.to.to_string()).collect();
    Ok(Json(Copied { ok: OK, rules, losses: effect::to_confirm(&losses, is_shown), warnings }))
}

/// A caller who may only read a route must not use its secrets elsewhere.
fn check_rights(rights: &Rights, rule: &RuleKey) -> Result<(), ApiError> {
    let key = keys::rule(rule);
    rights.check_write(key.as_str())?;
    rights.check_read(key.as_str())
}

/// The old and the new name of `from`, and then of each rule below it.
fn pairs(state: &routes::State, from: &RuleKey, to: &RuleKey) -> Result<Vec<(RuleKey, RuleKey)>, ApiError> {
    let has_paths = from.name.is_none() && from.transport.is_none();
    let is_below = |rule: &RuleKey| {
        rule.origin == from.origin && rule.transport.is_none() && rule.path.as_str().starts_with(from.path.as_str())
    };
    let of_host = state.under(&format!("{}:", from.origin.host)).filter_map(|(key, _)| keys::rule_of(key.as_str()));
    let below: Vec<RuleKey> = of_host.filter(|rule| has_paths && rule != from && is_below(rule)).collect();

    if !below.is_empty() && (to.path != from.path || to.name.is_some()) {
        let message = format!("{from} has routes below it, whose paths and conditions would not fit {to}");
        return Err(ApiError::bad_request("bad-origin", message).hint("change only the host, the port or the scheme"));
    }

    let mut pairs = vec![(from.clone(), to.clone())];
    pairs.extend(below.into_iter().map(|rule| (rule.clone(), RuleKey { origin: to.origin.clone(), ..rule })));
    Ok(pairs)
}

async fn prepare(
    api: &RoutesApi,
    rights: &Rights,
    from: RuleKey,
    to: RuleKey,
    new_users: &mut NewUsers,
) -> Result<RuleCopy, ApiError> {
    check_rights(rights, &from)?;
    check_rights(rights, &to)?;
    let original = api.store.get(&keys::rule(&from), ReadLevel::Linearizable).await?;
    let original = original.ok_or_else(|| ApiError::not_found(format!("there is no route {from}")))?;
    let state = api.routes.state();
    if state.routes.contains_key(&keys::rule(&to)) {
        return Err(
            conflict(format!("the route {to} exists already")).hint("remove that route, or choose another name")
        );
    }

    let mut route = value::decode(&api.vault, &keys::rule(&from), &original.value)
        .map_err(|error| ApiError::bad_request("bad-route", format!("the route {from} is not valid: {error}")))?;
    route.source = None;
    name_host_policies(&mut route, &state.table, &from, &to);

    let text = value::document(&route).to_string();
    let (prepared, ..) = route_write::validate(api, rights, &to, text.into(), new_users).await?;
    Ok(RuleCopy { from, to, original, prepared })
}

fn stored_document(api: &RoutesApi, rule: &RuleKey, entry: &Entry) -> serde_json::Value {
    value::stored_document(&api.vault, &keys::rule(rule), &entry.value)
}

fn name_host_policies(route: &mut Route, table: &RouteTable, from: &RuleKey, to: &RuleKey) {
    let covering = table.host_policies(to);
    for name in table.host_policies(from) {
        if !covering.contains(&name) && !route.settings().policies.contains(name) {
            route.settings_mut().policies.push(name.clone());
        }
    }
}

/// A path route cannot take its host's client certificates along, for example.
fn refuse_losses(plan: &Plan, RuleCopy { from, to, .. }: &RuleCopy) -> Result<(), ApiError> {
    let losses = plan.losses_of_copy(from, to);
    let losses = losses.ok_or_else(|| conflict(format!("this node does not serve {from} yet")).hint("try again"))?;
    let Some(loss) = losses.first() else { return Ok(()) };

    let message = format!("as {to}, the route {from} {}", loss.effect.planned());
    let hint =
        "give the new host the same TLS settings, policies and protecting routes first, or add the route by hand";
    Err(ApiError::bad_request("bad-route", message).hint(hint))
}

/// A pause belongs to a name, so it is not copied.
fn lost_pauses(before: &routes::State, copies: &[RuleCopy]) -> BTreeSet<String> {
    let served = copies.iter().filter(|copy| before.pauses.of(&copy.to).is_none());
    let pauses = served.filter_map(|copy| before.pauses.of(&copy.from));
    pauses.map(|(target, _)| format!("{target} is paused, but is served at once under the new name")).collect()
}

/// A policy that excepts `old.example/hook` asks for its password at `new.example/hook`.
fn lost_exceptions(before: &RouteTable, after: &RouteTable, copies: &[RuleCopy]) -> BTreeSet<String> {
    let mut warnings = BTreeSet::new();
    for RuleCopy { from, to, .. } in copies {
        let kept = after.exceptions(to);
        for item in before.exceptions(from) {
            let Exception::Requests(_, path) = item else { continue };
            let is_kept = kept.iter().any(|it| matches!(it, Exception::Requests(_, own) if own == path));
            if !is_kept {
                warnings.insert(format!(
                    "a policy excepts {item}, but not that path under the new name: add the new path to the policy's `except`"
                ));
            }
        }
    }
    warnings
}

/// What stays behind at the old name.
fn rename_warnings(before: &routes::State, from: &RuleKey) -> Vec<String> {
    let mut warnings = Vec::new();
    let host = &from.origin.host;
    if from.is_root() && before.domains.count(host) > 0 {
        warnings.push(format!("the customer domains of {host} are not moved; add them again with `roo domain add`"));
    }

    let source = before.routes.get(&keys::rule(from)).and_then(routes::Stored::source);
    if let Some(set) = source.and_then(|source| source.strip_prefix(SOURCE_PREFIX)) {
        warnings.push(format!("route {from} belongs to the set `{set}`, whose next apply adds it again"));
    }
    warnings
}

async fn write(api: &RoutesApi, author: Author<'_>, copies: &[RuleCopy], is_rename: bool) -> Result<(), ApiError> {
    let mut txn = Txn::default();
    for RuleCopy { from, to, original, prepared } in copies {
        let old_key = keys::rule(from);
        let key = keys::rule(to);
        txn.compare.extend(Condition::default().and_previous(Some(original.mod_revision.0)).compare(&old_key));
        txn.compare.extend(Condition::default().and_previous(Some(0)).compare(&key));

        let value = prepared.seal(&api.vault, &key, None)?;
        txn.success.push(Op::Put { key, value, lease: original.lease.filter(|_| is_rename) });
        txn.success.extend(is_rename.then_some(Op::Delete { key: old_key }));
    }

    let outcome = commit::commit(api, author, txn).await?.outcome;
    if !outcome.succeeded {
        return Err(conflict("somebody else has changed one of the routes".to_owned()).hint("try again"));
    }
    if let Some(copy) = copies.first() {
        api.routes.state_after(&keys::rule(&copy.to), outcome.revision).await;
    }
    Ok(())
}

fn conflict(message: String) -> ApiError {
    ApiError::new(StatusCode::PRECONDITION_FAILED, "conflict", message)
}

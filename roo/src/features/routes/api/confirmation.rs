//! Refuses a write that would drop a protection, unless the caller confirms it with `?confirm=true`.
//!
//! Routes are compared as they are served. So a password that a route has from a policy or from an outer route counts too.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::StatusCode;
use roo_kv::{Key, Op, ReadLevel};
use roo_proxy::{InheritanceEffect, RouteTable};
use roo_route::policy::{NamedPolicy, PolicyName};
use roo_route::{Route, RuleKey};
use serde_json::Value;

use super::RoutesApi;
use crate::api::{ApiError, Rights};
use crate::features::routes::apply::loss::EntryLoss;
use crate::features::routes::apply::numbered;
use crate::features::routes::host_policies::{self, Effect};
use crate::features::routes::protections::{Loss, weakened, weakened_route};
use crate::features::routes::{State, Stored, value};
use crate::model::ErrorDetails;
use crate::store::keys;

/// The most losses that one response lists.
const LOSSES_MAX: usize = 50;

/// The new version of each written route; `None` for a removal.
pub(super) type Changes = BTreeMap<RuleKey, Option<Route>>;

/// The error for `ops` without a confirmation; `None` if they need none. Their routes must be prepared.
pub(crate) async fn refusal(api: &RoutesApi, rights: &Rights, ops: &[Op]) -> Result<Option<ApiError>, ApiError> {
    let written: Vec<&Key> = ops.iter().filter_map(written_route).collect();
    let state = current_state(api, &written).await?;
    let changes = changes(api, &state, ops);

    let mut losses = route_losses(&state, &changes);
    losses.extend(losses_of_invalid_routes(api, &state, &changes).await?);
    Ok(error(losses.iter().map(|loss| describe(rights, loss)).collect()))
}

/// As [`refusal`], for a write or a removal of a named policy.
pub(super) async fn policy_refusal(
    api: &RoutesApi,
    name: &PolicyName,
    policy: Option<&NamedPolicy>,
    rights: &Rights,
) -> Result<Option<ApiError>, ApiError> {
    let before = current_state(api, &[&keys::policy(name)]).await?;
    let mut after = before.table.clone();
    match policy {
        Some(policy) => after.set_policy(name, policy.clone()),
        None => after.remove_policy(name),
    }

    // A removal closes the routes that name the policy, so only those that it covers lose anything.
    let versions = before.policy(name).zip(policy);
    let own = versions.map(|(old, new)| weakened(&value::policy_document(old), &value::policy_document(new)));
    let own = own.into_iter().flatten().filter(Loss::needs_consent);
    let mut losses: Vec<EntryLoss> = own.map(|loss| EntryLoss::Policy(name.clone(), loss)).collect();

    // A policy with `auth: none` ends the inherited protection of the routes that name it.
    let has_hosts = before.has_hosts(name);
    let affected = before.rules().filter(|rule| has_hosts || !before.table.inheritance(rule).is_empty());
    let effects = host_policies::effects(&before.table, &after, affected).into_iter();
    let opened = effects.filter(|(_, effect)| !matches!(effect, Effect::Closed(_)));
    losses.extend(opened.map(|(rule, effect)| EntryLoss::Route(rule, effect)));

    Ok(error(losses.iter().map(|loss| describe(rights, loss)).collect()))
}

/// 409 `protection-lost`, unless there are no `losses`.
pub(super) fn error(mut losses: Vec<String>) -> Option<ApiError> {
    losses.dedup();
    losses.truncate(LOSSES_MAX);
    let message = match losses.as_slice() {
        [] => return None,
        [only] => only.clone(),
        [first, rest @ ..] => format!("{first}; `losses` lists {} more", rest.len()),
    };
    let error = ApiError::new(StatusCode::CONFLICT, "protection-lost", message)
        .hint("nothing was changed; if that is intended, add `?confirm=true`, or --yes in the CLI of this release");
    Some(error.details(ErrorDetails { losses: Some(losses), ..ErrorDetails::default() }))
}

/// A token that may write a route but not read it learns only that a protection would be lost.
fn describe(rights: &Rights, loss: &EntryLoss) -> String {
    let key = match loss {
        EntryLoss::Policy(name, _) => keys::policy(name),
        EntryLoss::Route(rule, _) | EntryLoss::Taken { rule, .. } | EntryLoss::Removed(rule, _) => keys::rule(rule),
    };
    if rights.may_read(key.as_str()) {
        loss.to_string()
    } else {
        "a route or policy that this token may not read would lose a protection".to_owned()
    }
}

fn written_route(op: &Op) -> Option<&Key> {
    match op {
        Op::Put { key, .. } | Op::Delete { key } if key.as_str().starts_with(keys::ROUTE_PREFIX) => Some(key),
        _ => None,
    }
}

/// This node's routes, once they include every acknowledged write of `written`. Another node may have just added a password.
async fn current_state(api: &RoutesApi, written: &[&Key]) -> Result<State, ApiError> {
    let mut level = ReadLevel::Linearizable;
    for key in written {
        if let Some(entry) = api.store.get(key, level).await? {
            api.routes.state_after(key, entry.mod_revision).await;
        }
        // The first read has made this node's store current.
        level = ReadLevel::Stale;
    }
    Ok(api.routes.state())
}

/// The net effect of `ops` on routes.
fn changes(api: &RoutesApi, state: &State, ops: &[Op]) -> Changes {
    let mut changes = Changes::new();
    for op in ops {
        match op {
            Op::Put { key, value, .. } => {
                if let Some(rule) = keys::rule_of(key.as_str()) {
                    changes.insert(rule, value::decode(&api.vault, key, value).ok());
                }
            }
            Op::Delete { key } => changes.extend(keys::rule_of(key.as_str()).map(|rule| (rule, None))),
            Op::DeletePrefix { prefix } => {
                let Some(start) = prefix.strip_prefix(keys::ROUTE_PREFIX) else { continue };
                changes.retain(|rule, _| !keys::rule(rule).as_str().starts_with(prefix));
                changes.extend(rules_under(state, start).map(|rule| (rule, None)));
            }
            Op::Get { .. } | Op::GetPrefix { .. } => {}
        }
    }
    changes
}

fn rules_under<'a>(state: &'a State, prefix: &str) -> impl Iterator<Item = RuleKey> + use<'a> {
    state.under(prefix).filter_map(|(key, _)| keys::rule_of(key.as_str()))
}

/// What the written routes and the other routes of their hosts would lose.
pub(super) fn route_losses(before: &State, changes: &Changes) -> Vec<EntryLoss> {
    let hosts: BTreeSet<String> = changes.keys().map(|rule| format!("{}:", rule.origin.host)).collect();
    let mut rules: Vec<RuleKey> = hosts.iter().flat_map(|host| rules_under(before, host)).collect();
    rules.retain(|rule| changes.contains_key(rule) || before.table.rule(rule).is_some_and(Route::restricts_access));
    if rules.is_empty() {
        return Vec::new();
    }

    let mut after = before.table.clone();
    after.change_rules(changes.clone());

    let mut losses = Vec::new();
    for rule in rules {
        let Some(stored) = before.routes.get(&keys::rule(&rule)).and_then(Stored::route) else { continue };
        let lost = match (changes.get(&rule), served_versions(&before.table, &after, &rule)) {
            (Some(None), _) => {
                losses.extend(numbered::removed(&rule, &value::document(stored)));
                continue;
            }
            (Some(Some(_)), None) if opts_out_while_closed(&before.table, &after, &rule) => {
                losses.push(EntryLoss::Route(rule, Effect::Opened));
                continue;
            }
            (_, Some((old, new))) if old == new => continue,
            (_, Some((old, new))) => weakened(&value::document(old), &value::document(new)),
            // A closed route may be served again later, for example once its policy exists.
            (Some(Some(new)), None) => weakened_route(stored, new, |name| before.policy(name)),
            (None, None) => continue,
        };
        losses.extend(of_rule(&rule, lost));
    }
    losses
}

/// Whether a rule that was closed in place of an inherited protection is now open to all.
fn opts_out_while_closed(before: &RouteTable, after: &RouteTable, rule: &RuleKey) -> bool {
    let is_open = |route: &Route| route.settings().closed.is_none() && !route.refuses_strangers();
    before.inheritance(rule).iter().any(|inheritance| inheritance.effect == InheritanceEffect::Closed)
        && after.rule(rule).is_some_and(is_open)
}

/// A rule as each table serves it; `None` if it is closed in either.
fn served_versions<'a>(
    before: &'a RouteTable,
    after: &'a RouteTable,
    rule: &RuleKey,
) -> Option<(&'a Route, &'a Route)> {
    let served = |table: &'a RouteTable| table.rule(rule).filter(|route| route.settings().closed.is_none());
    served(before).zip(served(after))
}

/// A stored route that this node cannot decrypt or parse is compared by its JSON.
async fn losses_of_invalid_routes(
    api: &RoutesApi,
    state: &State,
    changes: &Changes,
) -> Result<Vec<EntryLoss>, ApiError> {
    let mut losses = Vec::new();
    for (rule, new) in changes {
        let key = keys::rule(rule);
        if state.routes.get(&key).is_none_or(|stored| stored.route().is_some()) {
            continue;
        }

        let entry = api.store.get(&key, ReadLevel::Stale).await?;
        let old = entry.map_or(Value::Null, |entry| value::stored_document(&api.vault, &key, &entry.value));
        match new {
            Some(new) => losses.extend(of_rule(rule, weakened(&old, &value::document(new)))),
            None => losses.extend(numbered::removed(rule, &old)),
        }
    }
    Ok(losses)
}

fn of_rule(rule: &RuleKey, lost: Vec<Loss>) -> impl Iterator<Item = EntryLoss> {
    lost.into_iter().filter(Loss::needs_consent).map(|loss| EntryLoss::Route(rule.clone(), Effect::Lost(loss)))
}

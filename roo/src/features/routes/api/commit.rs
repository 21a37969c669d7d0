//! Plans a write of routes or policies, and commits it only if that plan is still true.
//!
//! The transaction compares the revision of each written route and policy, and that of [`keys::last_apply`]. Every write that
//! changes a guard of any host rewrites that key. So a new password on one route makes a concurrent write of another route be
//! planned again, while new destinations and writes to unprotected hosts never wait for each other.

use std::time::Duration;

use axum::body::Bytes;
use axum::http::StatusCode;
use roo_kv::{Compare, Key, Op, OpResult, ReadLevel, Revision, TXN_OPS_MAX, Txn, TxnOutcome};

use super::{RoutesApi, route_write};
use crate::api::condition::{self, Condition};
use crate::api::{ApiError, Rights};
use crate::features::routes::change::effect::{self, EntryEffect, Tense};
use crate::features::routes::change::{self, Plan, ProposedChange, checks};
use crate::features::routes::{State, history, value};
use crate::model::ErrorDetails;
use crate::store::{as_seen, keys};
use crate::task::spawn_blocking;

/// The most losses that one response lists.
pub(super) const LOSSES_MAX: usize = 50;
/// How often a write is planned, if concurrent writes outdate the plan.
const PLANS_MAX: usize = 50;

/// Who writes, and how.
#[derive(Clone, Copy)]
pub(crate) struct Author<'a> {
    pub(crate) rights: &'a Rights,
    /// For the history, such as `txn`.
    pub(crate) via: &'a str,
    pub(crate) is_confirmed: bool,
}

pub(crate) struct Committed {
    /// With one result for each operation of the branch that has run.
    pub(crate) outcome: TxnOutcome,
    /// `None` if the transaction has no route and no policy.
    pub(crate) plan: Option<Box<Plan>>,
}

/// The branch of a transaction that its comparisons select now.
struct Branch<'a> {
    is_success: bool,
    ops: &'a [Op],
    /// They hold as long as this branch would be selected.
    compare: Vec<Compare>,
}

/// Runs a caller's transaction, whose routes and policies are prepared.
///
/// # Errors
/// 409 `protection-lost` if the branch that would run needs a confirmation.
pub(crate) async fn commit(api: &RoutesApi, author: Author<'_>, txn: Txn) -> Result<Committed, ApiError> {
    if !txn.success.iter().chain(&txn.failure).any(is_planned) {
        return Ok(Committed { outcome: api.write(txn).await?, plan: None });
    }
    // Boxed, so that it does not enlarge the future of every write.
    Box::pin(commit_planned(api, author, &txn)).await
}

async fn commit_planned(api: &RoutesApi, author: Author<'_>, txn: &Txn) -> Result<Committed, ApiError> {
    let mut turn = None;
    for attempt in 0..PLANS_MAX {
        let branch = select_branch(api, txn).await?;
        let (plan, unchanged) = plan_current(api, author.rights, branch.ops).await?;
        if !author.is_confirmed && !plan.losses.is_empty() {
            return Err(protection_lost(effect::to_confirm(&plan.losses, |key| author.rights.may_read(key.as_str()))));
        }

        // Of the writes that change guards at once, all but one would have to be planned again. So they take turns on each node.
        if plan.changes_guards && turn.is_none() {
            turn = api.routes.try_turn();
        }
        if !plan.changes_guards || turn.is_some() {
            let outcome = write(api, author, &branch, &plan, unchanged).await?;
            if let Some(outcome) = outcome {
                return Ok(Committed { outcome, plan: Some(Box::new(plan)) });
            }
        }

        match turn {
            None => turn = Some(api.routes.turn().await),
            Some(_) => tokio::time::sleep(Duration::from_millis(fastrand::u64(..=10 * attempt as u64))).await,
        }
    }
    Err(busy("other writes kept changing the same routes"))
}

fn is_planned(op: &Op) -> bool {
    route_write::changes_route(op) || written_key(op).is_some()
}

/// The key of the route or the policy that `op` writes.
fn written_key(op: &Op) -> Option<&Key> {
    let (Op::Put { key, .. } | Op::Delete { key }) = op else { return None };
    (key.as_str().starts_with(keys::ROUTE_PREFIX) || change::policy_of(key).is_some()).then_some(key)
}

/// The planner's comparisons join the caller's, so the store cannot select the branch: a failure could be of either.
async fn select_branch<'a>(api: &RoutesApi, txn: &'a Txn) -> Result<Branch<'a>, ApiError> {
    let success = Branch { is_success: true, ops: &txn.success, compare: txn.compare.clone() };
    if txn.compare.is_empty() {
        return Ok(success);
    }

    // Before the comparisons are tested, so that a write in between fails these.
    let mut unchanged = Vec::new();
    for Compare { key, .. } in &txn.compare {
        unchanged.push(as_seen(key, revision_of(api, key, ReadLevel::Stale).await?));
    }
    let tested = api.store.txn(Txn { compare: txn.compare.clone(), ..Txn::default() }).await?;
    Ok(if tested.succeeded { success } else { Branch { is_success: false, ops: &txn.failure, compare: unchanged } })
}

async fn revision_of(api: &RoutesApi, key: &Key, level: ReadLevel) -> Result<Option<Revision>, ApiError> {
    Ok(api.store.get(key, level).await?.map(|entry| entry.mod_revision))
}

/// The plan against every acknowledged write that matters, and the comparisons that hold while there is no further one.
async fn plan_current(api: &RoutesApi, rights: &Rights, ops: &[Op]) -> Result<(Plan, Vec<Compare>), ApiError> {
    // This read makes the node's store current. Another node may have just added a password.
    let last_guard = revision_of(api, &keys::last_apply(), ReadLevel::Linearizable).await?;
    let mut due = last_guard.unwrap_or_default();
    let mut absent = Vec::new();
    for key in ops.iter().filter_map(written_key) {
        match api.store.get_at(key, ReadLevel::Stale).await? {
            (Some(entry), _) => due = due.max(entry.mod_revision),
            (None, revision) => absent.push((key, revision)),
        }
    }

    let is_current = |state: &State| {
        let has_removal = |(key, read): &(&Key, Revision)| state.revision_of(key).is_none_or(|written| written > *read);
        state.revision() >= due && absent.iter().all(has_removal)
    };
    let state = api.routes.state_when(is_current).await.ok_or_else(|| busy("this node is still loading routes"))?;

    let change = ProposedChange::of_ops(&api.vault, &state, ops);
    let mut unchanged: Vec<Compare> = change.keys().map(|key| as_seen(&key, state.revision_of(&key))).collect();
    if !unchanged.is_empty() {
        unchanged.push(as_seen(&keys::last_apply(), last_guard));
    }
    Ok((plan(api, rights, state, change).await?, unchanged))
}

/// The plan against `state`. By itself, that is a dry run, which needs no quorum.
pub(super) async fn plan(
    api: &RoutesApi,
    rights: &Rights,
    state: State,
    mut change: ProposedChange,
) -> Result<Plan, ApiError> {
    for rule in change.routes.keys() {
        let key = keys::rule(rule);
        if state.routes.get(&key).is_some_and(|stored| stored.route().is_none())
            && let Some(entry) = api.store.get(&key, ReadLevel::Stale).await?
        {
            change.unreadable.insert(rule.clone(), value::stored_document(&api.vault, &key, &entry.value));
        }
    }

    let caller = rights.clone();
    let planned = spawn_blocking(move || {
        let plan = change.plan(state);
        checks::plan(&caller, &change, &plan).map(|()| plan)
    });
    let checked = planned.await.map_err(|_| roo_kv::Error::ShuttingDown)?;
    checked.map_err(|(_, refusal)| route_write::refused(rights, "bad-route", refusal))
}

/// `None` if the plan or the choice of the branch is outdated.
async fn write(
    api: &RoutesApi,
    author: Author<'_>,
    branch: &Branch<'_>,
    plan: &Plan,
    unchanged: Vec<Compare>,
) -> Result<Option<TxnOutcome>, ApiError> {
    let mut success = branch.ops.to_vec();
    if success.iter().any(route_write::changes_route) {
        success.push(route_write::author(author.rights, author.via).to_op());
    }
    let by = route_write::author(author.rights, author.via);
    success.extend(history::changes::record_policies(&api.store, &api.vault, &plan.before, by, branch.ops));
    if plan.changes_guards {
        success.push(Op::Put { key: keys::last_apply(), value: Bytes::new(), lease: None });
    }

    // A caller may use all operations and comparisons of a transaction, and these come on top.
    let txn = Txn { compare: [branch.compare.clone(), unchanged].concat(), success, failure: Vec::new() };
    let is_large = txn.compare.len().max(txn.success.len()) > TXN_OPS_MAX;
    let mut outcome = if is_large { api.write_large(txn).await? } else { api.write(txn).await? };
    if !outcome.succeeded {
        return Ok(None);
    }

    outcome.results.truncate(branch.ops.len());
    Ok(Some(TxnOutcome { succeeded: branch.is_success, ..outcome }))
}

fn protection_lost(mut losses: Vec<String>) -> ApiError {
    losses.truncate(LOSSES_MAX);
    let message = match losses.as_slice() {
        [first, rest @ ..] if !rest.is_empty() => format!("{first}; `losses` lists {} more", rest.len()),
        only => only.concat(),
    };
    ApiError::new(StatusCode::CONFLICT, "protection-lost", message)
        .hint("nothing was changed; if that is intended, add `?confirm=true`, or --yes in the CLI of this release")
        .details(ErrorDetails { losses: Some(losses), ..ErrorDetails::default() })
}

fn busy(reason: &str) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "busy", reason).hint("nothing was changed; try again")
}

/// As [`commit`], for `ops` that run if the caller's `condition` holds of `key`. They must not end with a read.
pub(crate) async fn commit_if(
    api: &RoutesApi,
    author: Author<'_>,
    key: &Key,
    condition: &Condition,
    ops: Vec<Op>,
) -> Result<Committed, ApiError> {
    let txn = Txn { compare: condition.compare(key), success: ops, failure: vec![Op::Get { key: key.clone() }] };
    let committed = commit(api, author, txn).await?;
    match committed.outcome.results.last() {
        Some(OpResult::Get(current)) => Err(condition::failed(key, committed.outcome.revision, current.as_ref())),
        _ => Ok(committed),
    }
}

impl Committed {
    /// A sentence for each thing that the write has taken away, among those that `are_reported`.
    pub(crate) fn report(&self, rights: &Rights, are_reported: impl Fn(&EntryEffect) -> bool) -> Vec<String> {
        let effects = self.plan.iter().flat_map(|plan| plan.losses.iter().chain(&plan.notes));
        let reported = effects.filter(|effect| are_reported(effect)).take(LOSSES_MAX);
        effect::sentences(reported, Tense::Written, |key| rights.may_read(key.as_str()))
    }
}

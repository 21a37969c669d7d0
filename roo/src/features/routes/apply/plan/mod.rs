//! The writes that make the store match a set, and what they would drop. It does no I/O.
//!
//! | module | job |
//! |---|---|
//! | [`ownership`] | whether the set may add, change, adopt or prune an entry |
//! | [`policies`] | the steps that write or remove named policies |
//! | [`routes`] | the steps that write or remove routes |
//! | [`losses`] | the protections that the steps would weaken |
//! | [`warnings`] | all warnings of a plan |

mod losses;
mod ownership;
mod policies;
mod routes;
mod warnings;

use std::collections::BTreeMap;

use roo_kv::{Key, Op, Revision};
use roo_proxy::RouteTable;
use roo_route::policy::{NamedPolicy, PolicyName};
use roo_route::{NewField, Route, RuleKey};
use serde_json::Value;

use self::ownership::Action;
use self::warnings::EntryWarnings;
use super::current::Current;
use super::desired::DesiredState;
use super::loss::EntryLoss;
use super::{Caller, Error, diff};
use crate::features::routes::State;
use crate::features::routes::apply::model::{ApplyRequest, EntryChange, EntryKind, EntryProblem};
use crate::features::routes::file::ERRORS_MAX;

pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    pub(super) unchanged: usize,
    pub(super) losses: Vec<EntryLoss>,
    pub(super) warnings: Vec<String>,
    /// The fields that need a feature level, each with its entry, such as `policy staff`.
    pub(super) new_fields: Vec<(String, NewField)>,
    /// The routes and policies after the steps.
    state: State,
    table_before: RouteTable,
}

/// The change of one entry.
pub(super) struct Step {
    pub(super) change: EntryChange,
    pub(super) key: Key,
    /// The revision that the key must still have.
    pub(super) seen: Option<Revision>,
    /// The first is on `key`.
    pub(super) ops: Vec<Op>,
}

type Policies = BTreeMap<PolicyName, NamedPolicy>;

struct Planner<'a> {
    input: Input<'a>,
    before: Before,
    after: After,
    draft: Draft,
}

#[derive(Clone, Copy)]
struct Input<'a> {
    set: &'a str,
    request: &'a ApplyRequest,
    current: &'a Current,
    caller: &'a dyn Caller,
}

/// What this node serves now.
struct Before {
    table: RouteTable,
    policies: Policies,
}

/// What this node would serve after the steps so far.
struct After {
    /// Its table lacks `changed_rules` until the end, because each change rebuilds all rules of an origin.
    state: State,
    policies: Policies,
    /// The rules that are written, or removed for `None`.
    changed_rules: Vec<(RuleKey, Option<Route>)>,
}

/// The results so far.
#[derive(Default)]
struct Draft {
    steps: Vec<Step>,
    unchanged: usize,
    new_fields: Vec<(String, NewField)>,
    /// Any conflict fails the plan. Planning goes on, so that the caller learns of all conflicts at once.
    conflicts: Vec<EntryProblem>,
    losses: Vec<EntryLoss>,
    /// What each rule would lose, compared with the rule that gets its key.
    losses_by_key: Vec<(RuleKey, EntryLoss)>,
    warnings: EntryWarnings,
}

pub(super) fn plan(
    set: &str,
    request: &ApplyRequest,
    current: &Current,
    state: State,
    caller: &dyn Caller,
) -> Result<Plan, Error> {
    let desired = DesiredState::parse_for(caller.writer(), request, Some(&|key| current.document(key)))?;
    for (key, (_, _, prepared)) in &desired.routes {
        if !caller.may_add_domains(key) {
            prepared.check_keeps_domains(&current.document(key)).map_err(Error::Refused)?;
        }
    }

    let policies: Policies =
        current.policies.keys().filter_map(|name| Some((name.clone(), current.policy(name)?))).collect();
    let mut planner = Planner {
        input: Input { set, request, current, caller },
        before: Before { table: state.table.clone(), policies: policies.clone() },
        after: After { state, policies, changed_rules: Vec::new() },
        draft: Draft::default(),
    };

    // Whether a policy may be pruned depends on the routes that stay. A route in turn needs its policies.
    let remaining = planner.prune_routes(&desired);
    planner.plan_policies(&desired, &remaining)?;
    let of_numbered = planner.losses_of_numbered_rules(&desired, &remaining);
    for (key, (name, rule, route)) in desired.routes {
        planner.plan_route(key, name, rule, route)?;
    }

    planner.add_losses_of_rules(of_numbered);
    planner.finish()
}

impl Planner<'_> {
    fn finish(mut self) -> Result<Plan, Error> {
        if !self.draft.conflicts.is_empty() {
            self.draft.conflicts.truncate(ERRORS_MAX);
            return Err(Error::Conflict(self.draft.conflicts));
        }

        // The sort is stable, so policies stay before the routes that name them.
        self.draft.steps.sort_by_key(|step| step.change.action == Action::Remove.name());

        let closed_on_purpose = self.after.closed_rules();
        let changed_rules = std::mem::take(&mut self.after.changed_rules);
        let changed_keys: Vec<RuleKey> = changed_rules.iter().map(|(rule, _)| rule.clone()).collect();
        self.after.state.table.change_rules(changed_rules);

        self.add_losses_of_host_policies(&changed_keys, &closed_on_purpose);
        let warnings = self.warnings(&changed_keys);
        let Draft { steps, unchanged, new_fields, losses, .. } = self.draft;
        Ok(Plan {
            steps,
            unchanged,
            losses,
            warnings,
            new_fields,
            state: self.after.state,
            table_before: self.before.table,
        })
    }
}

fn change(kind: EntryKind, name: &impl ToString, action: Action, old: &Value, new: &Value) -> EntryChange {
    EntryChange { kind, name: name.to_string(), action: action.name().to_owned(), fields: diff::fields(old, new) }
}

fn writes_a_policy(steps: &[Step]) -> bool {
    steps.iter().any(|step| step.change.kind == EntryKind::Policy)
}

pub(super) fn put(key: Key, value: bytes::Bytes) -> Op {
    Op::Put { key, value, lease: None }
}

//! The writes that make the store match a set. [The planner](crate::features::routes::change) tells what they would drop. It writes nothing.
//!
//! | module | job |
//! |---|---|
//! | [`ownership`] | whether the set may add, change, adopt or prune an entry |
//! | [`policies`] | the steps that write or remove named policies |
//! | [`routes`] | the steps that write or remove routes |
//! | [`warnings`] | all warnings of a plan |

mod ownership;
mod policies;
mod routes;
mod warnings;

use std::collections::BTreeMap;

use roo_kv::{Key, Op, Revision};
use roo_route::policy::{NamedPolicy, PolicyName};
use roo_route::{NewField, RuleKey};
use serde_json::Value;

use self::ownership::Action;
use self::warnings::EntryWarnings;
use super::current::Current;
use super::desired::{self, DesiredState};
use super::{Caller, Error, diff, memory};
use crate::config::machine;
use crate::features::routes::State;
use crate::features::routes::apply::model::{ApplyRequest, EntryChange, EntryKind, EntryProblem};
use crate::features::routes::change::{self, ProposedChange, checks};
use crate::features::routes::file::ERRORS_MAX;
use crate::features::routes::prepare::Refusal;

pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    pub(super) unchanged: usize,
    pub(super) warnings: Vec<String>,
    /// The fields that need a feature level, each with its entry, such as `policy staff`.
    pub(super) new_fields: Vec<(String, NewField)>,
    pub(super) effects: change::Plan,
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
    state: State,
    policies: Policies,
}

/// What this node would serve after the steps so far.
struct After {
    /// It has only the new policies, because each change of a route rebuilds all rules of an origin.
    state: State,
    policies: Policies,
    change: ProposedChange,
}

/// The results so far.
#[derive(Default)]
struct Draft {
    steps: Vec<Step>,
    unchanged: usize,
    new_fields: Vec<(String, NewField)>,
    /// Any conflict fails the plan. Planning goes on, so that the caller learns of all conflicts at once.
    conflicts: Vec<EntryProblem>,
    warnings: EntryWarnings,
}

pub(super) fn plan(
    set: &str,
    request: &ApplyRequest,
    current: &Current,
    state: State,
    caller: &dyn Caller,
) -> Result<Plan, Error> {
    let writer = caller.permissions().writer();
    let desired = DesiredState::parse_for(writer, request, Some(&|key| current.document(key)))?;
    let changed = memory::changed_routes(request, &desired, &state);
    memory::check(request, &state, changed, machine::detect().memory).map_err(Error::Full)?;

    let policies: Policies =
        current.policies.keys().filter_map(|name| Some((name.clone(), current.policy(name)?))).collect();
    let mut planner = Planner {
        input: Input { set, request, current, caller },
        before: Before { state: state.clone(), policies: policies.clone() },
        after: After { state, policies, change: ProposedChange::default() },
        draft: Draft::default(),
    };

    // Whether a policy may be pruned depends on the routes that stay. A route in turn needs its policies.
    let remaining = planner.prune_routes(&desired);
    planner.plan_policies(&desired, &remaining)?;
    for (key, (name, rule, route)) in desired.routes {
        planner.plan_route(key, name, rule, route)?;
    }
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

        let effects = self.after.change.plan_with_policies(self.before.state.clone(), self.after.state.clone());
        let checked = checks::plan(self.input.caller.permissions(), &self.after.change, &effects);
        checked.map_err(|(rule, refusal)| match refusal {
            Refusal::Invalid(invalid) => {
                Error::Invalid(vec![desired::problem(EntryKind::Route, self.name_of(&rule), invalid)])
            }
            refusal => Error::Refused(refusal),
        })?;

        let warnings = self.warnings(&effects);
        let Draft { steps, unchanged, new_fields, .. } = self.draft;
        Ok(Plan { steps, unchanged, warnings, new_fields, effects })
    }

    /// The name of a route as the file has it, which locates an error.
    fn name_of(&self, rule: &RuleKey) -> &str {
        let mut names = self.input.request.routes.keys();
        names.find(|name| desired::rule(name).is_ok_and(|own| own == *rule)).map_or("", String::as_str)
    }
}

fn change(kind: EntryKind, name: &impl ToString, action: Action, old: &Value, new: &Value) -> EntryChange {
    EntryChange { kind, name: name.to_string(), action: action.name().to_owned(), fields: diff::fields(old, new) }
}

fn written_policies(steps: &[Step]) -> Vec<PolicyName> {
    steps.iter().filter_map(|step| change::policy_of(&step.key)).collect()
}

pub(super) fn put(key: Key, value: bytes::Bytes) -> Op {
    Op::Put { key, value, lease: None }
}

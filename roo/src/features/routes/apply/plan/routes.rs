//! The steps of a plan that write or remove routes.

use roo_kv::{Key, Op};
use roo_route::policy::PolicyName;
use roo_route::{Route, RuleKey};
use serde_json::Value;

use super::ownership::Action;
use super::{Planner, Step, change, put};
use crate::features::routes::apply::current::Owner;
use crate::features::routes::apply::desired::{self, DesiredState};
use crate::features::routes::apply::model::{EntryChange, EntryKind, EntryProblem};
use crate::features::routes::apply::{Error, SOURCE_PREFIX};
use crate::features::routes::change::checks;
use crate::features::routes::{Prepared, validate, value};
use crate::store::keys;

impl Planner<'_> {
    /// Returns the keys of the routes that are not listed and stay.
    pub(super) fn prune_routes(&mut self, desired: &DesiredState<'_>) -> Vec<Key> {
        let current = self.input.current;
        let mut remaining = Vec::new();
        for (key, entry) in current.routes.iter().filter(|(key, _)| !desired.routes.contains_key(*key)) {
            let rule = self.is_pruned(key, || Owner::of_route(entry)).then(|| keys::rule_of(key.as_str())).flatten();
            let Some(rule) = rule else {
                remaining.push(key.clone());
                continue;
            };

            let old = current.document(key);
            let change = change(EntryKind::Route, &rule, Action::Remove, &old, &Value::Null);
            let ops = vec![Op::Delete { key: key.clone() }];
            self.draft.steps.push(Step { change, key: key.clone(), seen: Some(entry.mod_revision), ops });
            self.add_to_change(key, rule, None);
        }
        remaining
    }

    pub(super) fn plan_route(
        &mut self,
        key: Key,
        name: &str,
        rule: RuleKey,
        mut prepared: Prepared,
    ) -> Result<(), Error> {
        if let Some(reason) = self.after.state.reserved(&rule) {
            self.draft.conflicts.push(EntryProblem::new(EntryKind::Route, name, reason));
            return Ok(());
        }

        prepared.route.source = Some(format!("{SOURCE_PREFIX}{}", self.input.set));
        let route = &prepared.route;
        let owner = self.owner_of_route(&key);
        let stored = self.comparable_stored_route(&key, route, owner.as_ref());
        let action = self.action(EntryKind::Route, name, owner, stored.as_ref() == Some(route));

        // A route that is not written can still conflict with a policy that the plan changes.
        let is_changed = |name: &PolicyName| self.before.policies.get(name) != self.after.policies.get(name);
        if action.is_none() && !route.settings().policies.iter().any(is_changed) {
            return Ok(());
        }

        if let Err(error) = route.with_policies(|name| self.after.policies.get(name)) {
            let field = Some("policies".to_owned());
            self.draft.conflicts.push(EntryProblem { field, ..EntryProblem::new(EntryKind::Route, name, error) });
            return Ok(());
        }

        let Some(action) = action else { return Ok(()) };
        let change =
            change(EntryKind::Route, &rule, action, &self.input.current.document(&key), &value::document(route));
        self.add_route_step(key, name, rule, prepared, change)
    }

    /// The route of a stopped container counts as not stored, so that the set can take its key.
    fn owner_of_route(&self, key: &Key) -> Option<Owner> {
        let current = self.input.current;
        let entry = current.routes.get(key).filter(|entry| !current.stopped.has_route(key, entry.mod_revision));
        entry.map(Owner::of_route)
    }

    /// The stored route, without the differences from `listed` that only say who wrote it.
    fn comparable_stored_route(&self, key: &Key, listed: &Route, owner: Option<&Owner>) -> Option<Route> {
        let mut stored = self.input.current.route(key)?;
        stored.source.clone_from(&listed.source);
        // Within the set, a change between a scoped token and an administrator must be written. Outside, it is no conflict.
        if !owner.is_some_and(|owner| owner.is_set(self.input.set)) {
            stored.set_scoped(*listed.scoped);
        }
        Some(stored)
    }

    /// Checks that the route may be written, and adds its write to the plan.
    fn add_route_step(
        &mut self,
        key: Key,
        name: &str,
        rule: RuleKey,
        prepared: Prepared,
        change: EntryChange,
    ) -> Result<(), Error> {
        let current = self.input.current;
        let state = &self.after.state;
        let route = &prepared.route;
        checks::route(self.input.caller.permissions(), state, &rule, route).map_err(Error::Refused)?;
        let named = &route.settings().policies;
        validate::check_derived_rules(&rule, (&state.table, state.named_by(&rule)), (&state.table, named))
            .map_err(|invalid| Error::Invalid(vec![desired::problem(EntryKind::Route, name, invalid)]))?;

        let ops = vec![put(key.clone(), prepared.seal(&current.vault, &key, None)?)];
        let seen = current.routes.get(&key).map(|entry| entry.mod_revision);
        self.draft.new_fields.extend(route.newest_field().map(|field| (format!("route {rule}"), field)));
        self.add_to_change(&key, rule, Some(prepared.route));
        self.draft.steps.push(Step { change, key, seen, ops });
        Ok(())
    }

    fn add_to_change(&mut self, key: &Key, rule: RuleKey, route: Option<Route>) {
        if self.before.state.routes.get(key).is_some_and(|stored| stored.route().is_none()) {
            self.after.change.unreadable.insert(rule.clone(), self.input.current.document(key));
        }
        self.after.change.routes.insert(rule, route);
    }
}

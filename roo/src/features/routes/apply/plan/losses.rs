//! The protections that the routes would lose through a plan.

use std::collections::{BTreeMap, BTreeSet};

use roo_kv::Key;
use roo_proxy::RouteTable;
use roo_route::{Route, RuleKey};
use serde_json::Value;

use super::{After, Planner, Policies};
use crate::features::routes::apply::desired::DesiredState;
use crate::features::routes::apply::loss::EntryLoss;
use crate::features::routes::apply::numbered;
use crate::features::routes::host_policies::{self, Effect};
use crate::features::routes::protections::{Loss, weakened};
use crate::features::routes::value;
use crate::store::keys;

/// By [`numbered::group`].
type ByGroup<T> = BTreeMap<RuleKey, T>;

impl Planner<'_> {
    pub(super) fn note_loss_of_removal(&mut self, rule: &RuleKey, old: &Value) {
        self.draft.losses_by_key.extend(numbered::removed(rule, old).map(|loss| (rule.clone(), loss)));
    }

    /// Compares the `stored` route with the `listed` one. `served` is the listed route with its policies merged in.
    pub(super) fn note_losses_of_route(
        &mut self,
        key: &Key,
        rule: &RuleKey,
        stored: Option<Route>,
        listed: &Route,
        served: Route,
    ) {
        let current = self.input.current;
        let lost = match stored.and_then(|stored| stored.with_policies(|name| self.before.policies.get(name)).ok()) {
            // With the policies merged in, a protection that moves to or from a policy is not lost.
            Some(served_before) => {
                let before = with_host_policies(&self.before.table, rule, served_before);
                weakened(&before, &with_host_policies(&self.after.state.table, rule, served))
            }
            None if !current.routes.contains_key(key) => Vec::new(),
            // The stored route is invalid or lacks a policy, so only its own fields can be compared.
            None => weakened(&current.document(key), &value::document(listed)),
        };

        for loss in lost.into_iter().filter(Loss::needs_consent) {
            self.draft.losses_by_key.push((rule.clone(), EntryLoss::Route(rule.clone(), Effect::Lost(loss))));
        }
    }

    /// For the groups in which the set has numbered rules, and whose rules the caller can all read.
    pub(super) fn losses_of_numbered_rules(
        &self,
        desired: &DesiredState<'_>,
        remaining: &[Key],
    ) -> ByGroup<Vec<EntryLoss>> {
        let listed = desired.routes.values().map(|(_, rule, _)| rule);
        let pruned = self.after.changed_rules.iter().map(|(rule, _)| rule);
        let groups: BTreeSet<_> =
            listed.chain(pruned).filter(|rule| numbered::is_numbered(rule)).map(numbered::group).collect();
        if groups.is_empty() {
            return ByGroup::new();
        }

        let current = self.input.current;
        let stored = |key: &Key| current.route(key).filter(|_| self.input.caller.may_read(key));
        let listed_or_stored = |key: &Key| match desired.routes.get(key) {
            Some((.., prepared)) => Some(prepared.route.clone()),
            None => stored(key),
        };
        let before = rules_of_groups(&groups, current.routes.keys(), stored, &self.before.policies);
        let after =
            rules_of_groups(&groups, desired.routes.keys().chain(remaining), listed_or_stored, &self.after.policies);

        let mut losses = ByGroup::new();
        for (group, rules_before) in before {
            if let Some(lost) = after.get(&group).and_then(|rules_after| numbered::losses(&rules_before, rules_after)) {
                losses.insert(group, lost);
            }
        }
        losses
    }

    /// An edit shifts the keys of numbered rules. So the losses of their groups replace those that were found by key.
    pub(super) fn add_losses_of_rules(&mut self, of_numbered: ByGroup<Vec<EntryLoss>>) {
        for (rule, loss) in self.draft.losses_by_key.drain(..) {
            if !of_numbered.contains_key(&numbered::group(&rule)) {
                self.draft.losses.push(loss);
            }
        }
        self.draft.losses.extend(of_numbered.into_values().flatten());
    }

    /// A policy with `hosts` also changes routes that the set does not list, and so does a route whose protection other
    /// routes inherit. The table must be complete.
    pub(super) fn add_losses_of_host_policies(&mut self, changed: &[RuleKey], closed_on_purpose: &BTreeSet<RuleKey>) {
        let before = &self.before.table;
        let state = &self.after.state;
        let has_host_policies = before.policies_with_hosts().chain(state.table.policies_with_hosts()).next().is_some();
        // A policy with `auth: none` ends the inherited protection of the routes that name it.
        let changes_policy = self.draft.steps.iter().any(|step| step.key.as_str().starts_with(keys::POLICY_PREFIX));

        let rules: Vec<RuleKey> = if has_host_policies || changes_policy {
            state.rules().collect()
        } else {
            let hosts = changed.iter().map(|rule| &rule.origin.host).filter(|host| before.is_protected(host));
            let prefixes: BTreeSet<String> = hosts.map(|host| format!("{host}:")).collect();
            let stored = prefixes.iter().flat_map(|prefix| state.under(prefix));
            stored.filter_map(|(key, _)| keys::rule_of(key.as_str())).collect()
        };

        let is_shown =
            |rule: &RuleKey| self.input.caller.may_read(&keys::rule(rule)) && !closed_on_purpose.contains(rule);
        let effects = host_policies::effects(before, &state.table, rules.into_iter().filter(is_shown));
        let losses = effects.into_iter().map(|(rule, effect)| EntryLoss::Route(rule, effect));
        let new: Vec<_> = losses.filter(|loss| !self.draft.losses.contains(loss)).collect();
        self.draft.losses.extend(new);
    }
}

impl After {
    /// The written rules that have the field `closed`.
    pub(super) fn closed_rules(&self) -> BTreeSet<RuleKey> {
        let is_closed = |route: &Route| route.settings().closed.is_some();
        let closed = self.changed_rules.iter().filter(|(_, route)| route.as_ref().is_some_and(is_closed));
        closed.map(|(rule, _)| rule.clone()).collect()
    }
}

fn with_host_policies(table: &RouteTable, rule: &RuleKey, route: Route) -> Value {
    value::document(&table.with_host_policies(rule, &route).unwrap_or(route))
}

/// The rules of each group among `keys`. A group is left out if one of its rules cannot be read, or lacks a policy.
fn rules_of_groups<'a>(
    groups: &BTreeSet<RuleKey>,
    keys: impl Iterator<Item = &'a Key>,
    route_of: impl Fn(&Key) -> Option<Route>,
    policies: &Policies,
) -> ByGroup<numbered::Rules> {
    let mut by_group: ByGroup<_> = groups.iter().map(|group| (group.clone(), numbered::Rules::new())).collect();
    for key in keys {
        let Some(rule) = keys::rule_of(key.as_str()) else { continue };
        let group = numbered::group(&rule);
        let Some(rules) = by_group.get_mut(&group) else { continue };
        match route_of(key).and_then(|route| route.with_policies(|name| policies.get(name)).ok()) {
            Some(route) => drop(rules.insert(rule, value::document(&route))),
            None => drop(by_group.remove(&group)),
        }
    }
    by_group
}

//! The one planner for every write of routes and named policies.
//!
//! `PUT`, `DELETE`, a transaction, a rollback, a copy and an apply each build a [`ProposedChange`], and get its [`Plan`]. A dry run is a
//! plan that is not written. Planning does no I/O, except that [`checks`] resolves the directories of a scoped token.
//!
//! | module | job |
//! |---|---|
//! | [`checks`] | whether a caller may store a route or a policy |
//! | [`losses`] | what a change takes away, and whether that needs a confirmation |
//! | [`effect`] | the sentences for that |

pub(crate) mod checks;
pub(crate) mod effect;
mod losses;
#[cfg(test)]
mod planner_test;

use std::collections::BTreeMap;

use roo_kv::{Key, Op, Revision};
use roo_route::policy::{NamedPolicy, PolicyName};
use roo_route::{Route, RuleKey};
use serde_json::Value;

use self::effect::EntryEffect;
use super::{State, Stored, StoredPolicy, value};
use crate::store::keys;
use crate::store::vault::Vault;

/// The new version of each written route and policy; `None` removes it.
#[derive(Default)]
pub(crate) struct ProposedChange {
    pub(crate) routes: BTreeMap<RuleKey, Option<Route>>,
    pub(crate) policies: BTreeMap<PolicyName, Option<NamedPolicy>>,
    /// The JSON of each replaced route that this node cannot decrypt or parse.
    pub(crate) unreadable: BTreeMap<RuleKey, Value>,
}

/// What a [`ProposedChange`] does.
pub(crate) struct Plan {
    pub(crate) before: State,
    pub(crate) after: State,
    /// The change needs a confirmation if there are any.
    pub(crate) losses: Vec<EntryEffect>,
    /// What else is lost, such as a rate limit.
    pub(crate) notes: Vec<EntryEffect>,
    /// The routes that would answer 503, since they conflict with a policy that has `hosts`.
    pub(crate) closed: Vec<EntryEffect>,
    /// Whether the change outdates the plans of other writes. A new destination or an unprotected host does not.
    pub(crate) changes_guards: bool,
}

impl ProposedChange {
    pub(crate) fn of_route(rule: &RuleKey, route: Option<Route>) -> Self {
        Self { routes: BTreeMap::from([(rule.clone(), route)]), ..Self::default() }
    }

    pub(crate) fn of_policy(name: &PolicyName, policy: Option<NamedPolicy>) -> Self {
        Self { policies: BTreeMap::from([(name.clone(), policy)]), ..Self::default() }
    }

    /// The net effect of `ops` on `state`. Their values must be prepared.
    pub(crate) fn of_ops(vault: &Vault, state: &State, ops: &[Op]) -> Self {
        let mut change = Self::default();
        for op in ops {
            match op {
                Op::Put { key, value, .. } => change.set(vault, key, Some(value)),
                Op::Delete { key } => change.set(vault, key, None),
                Op::DeletePrefix { prefix } => {
                    let Some(start) = prefix.strip_prefix(keys::ROUTE_PREFIX) else { continue };
                    change.routes.retain(|rule, _| !keys::rule(rule).as_str().starts_with(prefix));
                    state.under(start).for_each(|(key, _)| change.set(vault, key, None));
                }
                Op::Get { .. } | Op::GetPrefix { .. } => {}
            }
        }
        change
    }

    fn set(&mut self, vault: &Vault, key: &Key, value: Option<&[u8]>) {
        if let Some(rule) = keys::rule_of(key.as_str()) {
            self.routes.insert(rule, value.and_then(|value| value::decode(vault, key, value).ok()));
        } else if let Some(name) = policy_of(key) {
            self.policies.insert(name, value.and_then(|value| value::decode_policy(vault, key, value).ok()));
        }
    }

    /// The keys of its routes and policies.
    pub(crate) fn keys(&self) -> impl Iterator<Item = Key> {
        self.routes.keys().map(keys::rule).chain(self.policies.keys().map(keys::policy))
    }

    pub(crate) fn plan(&self, before: State) -> Plan {
        let mut after = before.clone();
        self.policies.iter().for_each(|(name, policy)| after.set_policy(name, policy.as_ref()));
        self.plan_with_policies(before, after)
    }

    /// `after` is `before` with the policies of this change, which an apply has set already to check its routes.
    pub(crate) fn plan_with_policies(&self, before: State, mut after: State) -> Plan {
        self.routes.iter().for_each(|(rule, route)| after.set_stored(rule, route.as_ref()));
        let served = self.routes.iter().filter(|(rule, _)| before.reserved(rule).is_none());
        after.table.change_rules(served.map(|(rule, route)| (rule.clone(), route.clone())));
        losses::plan(self, before, after)
    }
}

/// The policy that is stored under `key`.
pub(crate) fn policy_of(key: &Key) -> Option<PolicyName> {
    key.as_str().strip_prefix(keys::POLICY_PREFIX)?.parse().ok()
}

impl State {
    /// For a state that is only planned.
    pub(super) fn set_policy(&mut self, name: &PolicyName, policy: Option<&NamedPolicy>) {
        let Some(policy) = policy else {
            self.table.remove_policy(name);
            self.policies.remove_mut(name);
            return;
        };
        let revision = self.policies.get(name).map_or(Revision(0), |stored| stored.revision);
        self.table.set_policy(name, policy.clone());
        self.policies.insert_mut(name.clone(), StoredPolicy { revision, parsed: Ok(policy.clone()) });
    }

    fn set_stored(&mut self, rule: &RuleKey, route: Option<&Route>) {
        let key = keys::rule(rule);
        let Some(route) = route else { return self.routes.remove(&key) };
        let revision = self.routes.get(&key).map_or(Revision(0), |stored| stored.revision);
        let parsed = Ok((rule.origin.clone(), route.clone()));
        self.routes.insert(key, Stored { revision, parsed, served: Some(rule.origin.clone()) });
    }
}

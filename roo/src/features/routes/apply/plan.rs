//! The writes that make the store match a set, and what they would drop. It does no I/O.

mod policies;

use std::collections::{BTreeMap, BTreeSet};

use roo_kv::{Key, Op, Revision};
use roo_proxy::policy::{NamedPolicy, PolicyName};
use roo_proxy::{RouteDocument, RouteTable, RuleKey};
use serde_json::Value;

use super::current::{Current, Owner};
use super::desired::{self, DesiredState};
use super::loss::EntryLoss;
use super::{Caller, Error, SOURCE_PREFIX, diff, numbered};
use crate::features::routes::apply::model::EntryKind::{Policy, Route};
use crate::features::routes::apply::model::{ApplyRequest, EntryChange, EntryKind, EntryProblem};
use crate::features::routes::file::ERRORS_MAX;
use crate::features::routes::host_policies::Effect;
use crate::features::routes::protections::{Loss, weakened};
use crate::features::routes::validate;
use crate::features::routes::{Prepared, State, Stored, host_policies, value};
use crate::store::keys;

const WARNINGS_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    pub(super) unchanged: usize,
    pub(super) losses: Vec<EntryLoss>,
    pub(super) warnings: Vec<String>,
    /// The feature level that the steps need.
    pub(super) level: u8,
    /// The routes and policies after the steps.
    pub(super) state: State,
    table_before: RouteTable,
}

impl Plan {
    /// Adds the warnings about what the steps open. A written policy may change any route.
    pub(super) async fn warn_of_openings(&mut self, caller: &dyn Caller) {
        let mut rules: Vec<RuleKey> = self.steps.iter().filter_map(|step| keys::rule_of(step.key.as_str())).collect();
        if self.steps.iter().any(|step| step.change.kind == Policy) {
            rules.extend(self.state.rules().filter(|rule| caller.may_read(&keys::rule(rule))));
        }

        let opened = self.state.opening_warnings(&self.table_before, &rules, |key| caller.may_read(key)).await;
        for warning in rules.iter().flat_map(|rule| self.state.relay_warnings(rule)).chain(opened) {
            if self.warnings.len() < WARNINGS_MAX && !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
    }

    /// Adds the warnings about the excepted paths of the routes and policies that the steps write.
    pub(super) async fn warn_of_exceptions(&mut self, caller: &dyn Caller) {
        let findings = self.state.exception_warnings(None).await;
        let written: BTreeSet<&Key> = self.steps.iter().map(|step| &step.key).collect();

        for finding in findings.iter().filter(|finding| finding.is_shown(|key| caller.may_read(key))) {
            let mut subjects = finding.rule.iter().map(keys::rule).chain(finding.policy.iter().map(keys::policy));
            if self.warnings.len() < WARNINGS_MAX && subjects.any(|key| written.contains(&key)) {
                self.warnings.push(finding.to_string());
            }
        }
    }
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
    set: &'a str,
    request: &'a ApplyRequest,
    current: &'a Current,
    caller: &'a dyn Caller,
    /// What this node would serve afterwards, for warnings.
    state: State,
    table_before: RouteTable,
    policies_before: Policies,
    policies_after: Policies,
    /// The rules that are written or removed.
    rules: Vec<(RuleKey, Option<RouteDocument>)>,
    /// What each rule would lose, compared with the rule that gets its key.
    lost: Vec<(RuleKey, EntryLoss)>,
    conflicts: Vec<EntryProblem>,
    /// Entries of the set that are no longer listed, and stay.
    unlisted: usize,
    /// Listed entries that are stored as they are, and stay manual.
    manual: usize,
    plan: Plan,
}

pub(super) fn plan(
    set: &str,
    request: &ApplyRequest,
    current: &Current,
    state: State,
    caller: &dyn Caller,
) -> Result<Plan, Error> {
    let desired = DesiredState::parse_for(caller.writer(), request, Some(&|key| current.document(key)))?;
    let policies: Policies =
        current.policies.keys().filter_map(|name| Some((name.clone(), current.policy(name)?))).collect();
    let mut planner = Planner {
        set,
        request,
        current,
        caller,
        table_before: state.table.clone(),
        state,
        policies_before: policies.clone(),
        policies_after: policies,
        rules: Vec::new(),
        lost: Vec::new(),
        conflicts: Vec::new(),
        unlisted: 0,
        manual: 0,
        plan: Plan::default(),
    };

    let remaining = planner.prune_routes(&desired);
    planner.plan_policies(&desired, &remaining)?;
    let numbered = planner.numbered_losses(&desired, &remaining);
    for (key, (name, rule, route)) in desired.routes {
        planner.plan_route(key, name, rule, route)?;
    }

    let by_key = planner.lost.drain(..).filter(|(rule, _)| !numbered.contains_key(&numbered::group(rule)));
    planner.plan.losses.extend(by_key.map(|(_, loss)| loss));
    planner.plan.losses.extend(numbered.into_values().flatten());
    planner.finish()
}

impl Planner<'_> {
    /// Returns the keys of the routes that are not listed and stay.
    fn prune_routes(&mut self, desired: &DesiredState<'_>) -> Vec<Key> {
        let (current, mut remaining) = (self.current, Vec::new());
        for (key, entry) in current.routes.iter().filter(|(key, _)| !desired.routes.contains_key(*key)) {
            let rule = self.is_pruned(key, || Owner::of_route(entry)).then(|| keys::rule_of(key.as_str())).flatten();
            let Some(rule) = rule else {
                remaining.push(key.clone());
                continue;
            };
            let old = current.document(key);
            self.lost.extend(numbered::removed(&rule, &old).map(|loss| (rule.clone(), loss)));
            let change = change(Route, &rule, "remove", &old, &Value::Null);
            let ops = vec![Op::Delete { key: key.clone() }];
            self.plan.steps.push(Step { change, key: key.clone(), seen: Some(entry.mod_revision), ops });
            self.rules.push((rule, None));
        }
        remaining
    }

    /// By [`numbered::group`], for the groups in which the set has numbered rules, and whose rules the caller can all read.
    fn numbered_losses(&self, desired: &DesiredState<'_>, remaining: &[Key]) -> BTreeMap<RuleKey, Vec<EntryLoss>> {
        let own = desired.routes.values().map(|(_, rule, _)| rule).chain(self.rules.iter().map(|(rule, _)| rule));
        let groups = own.filter(|rule| numbered::is_numbered(rule)).map(numbered::group);
        let mut groups: BTreeMap<_, [numbered::Rules; 2]> = groups.map(|group| (group, Default::default())).collect();
        if groups.is_empty() {
            return BTreeMap::new();
        }
        let stored = |key: &Key| self.current.route(key).filter(|_| self.caller.may_read(key));
        let before = self.current.routes.keys().map(|key| (0, key));
        for (version, key) in before.chain(desired.routes.keys().chain(remaining).map(|key| (1, key))) {
            let Some(rule) = keys::rule_of(key.as_str()) else { continue };
            let Some(rules) = groups.get_mut(&numbered::group(&rule)) else { continue };
            let listed = desired.routes.get(key).filter(|_| version == 1).map(|(.., prepared)| prepared.route.clone());
            let policies = [&self.policies_before, &self.policies_after][version];
            match listed.or_else(|| stored(key)).and_then(|route| route.with_policies(|name| policies.get(name)).ok()) {
                Some(route) => drop(rules[version].insert(rule, value::document(&route))),
                None => drop(groups.remove(&numbered::group(&rule))),
            }
        }
        groups
            .into_iter()
            .filter_map(|(group, [before, after])| Some((group, numbered::losses(&before, &after)?)))
            .collect()
    }

    /// For an entry that is not listed.
    fn is_pruned(&mut self, key: &Key, owner: impl Fn() -> Owner) -> bool {
        let is_own = self.caller.may_read(key) && self.caller.may_write(key) && owner().is_set(self.set);
        self.unlisted += usize::from(is_own && !self.request.prune);
        is_own && self.request.prune
    }

    fn plan_route(&mut self, key: Key, name: &str, rule: RuleKey, mut prepared: Prepared) -> Result<(), Error> {
        if let Some(reason) = self.state.reserved(&rule) {
            self.conflicts.push(EntryProblem::new(Route, name, reason));
            return Ok(());
        }

        prepared.route.source = Some(format!("{SOURCE_PREFIX}{}", self.set));
        let route = &prepared.route;
        let entry = self.current.routes.get(&key);
        let mut before = self.current.route(&key);
        before.iter_mut().for_each(|before| before.source.clone_from(&route.source));
        let owner =
            entry.filter(|entry| !self.current.stopped.has_route(&key, entry.mod_revision)).map(Owner::of_route);
        // Who wrote an entry outside this set is no reason for a conflict.
        if !owner.as_ref().is_some_and(|owner| owner.is_set(self.set)) {
            before.iter_mut().for_each(|before| before.set_scoped(route.is_scoped()));
        }
        let action = self.action(Route, name, owner, before.as_ref() == Some(route));
        let is_changed = |name: &PolicyName| self.policies_before.get(name) != self.policies_after.get(name);
        if action.is_none() && !route.settings().policies.iter().any(is_changed) {
            return Ok(());
        }

        let served = match route.with_policies(|name| self.policies_after.get(name)) {
            Ok(served) => served,
            Err(error) => {
                let field = Some("policies".to_owned());
                self.conflicts.push(EntryProblem { field, ..EntryProblem::new(Route, name, error) });
                return Ok(());
            }
        };

        let old = self.current.document(&key);
        let new = value::document(route);
        // With the policies merged in, a protection that moves to or from a policy is not lost.
        let lost = match before.and_then(|before| before.with_policies(|name| self.policies_before.get(name)).ok()) {
            Some(before) => {
                let covered = |table: &RouteTable, route| table.with_host_policies(&rule, &route).unwrap_or(route);
                let before = covered(&self.table_before, before);
                let after = covered(&self.state.table, served);
                weakened(&value::document(&before), &value::document(&after))
            }
            None if entry.is_none() => Vec::new(),
            None => weakened(&old, &new),
        };
        let lost = lost.into_iter().filter(Loss::needs_consent);
        self.lost.extend(lost.map(|loss| (rule.clone(), EntryLoss::Route(rule.clone(), Effect::Lost(loss)))));

        let Some(action) = action else { return Ok(()) };
        let change = change(Route, &rule, action, &old, &new);
        self.add_route_step(key, name, rule, prepared, change)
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
        let route = &prepared.route;
        let table = &self.state.table;
        let named = &route.settings().policies;
        self.caller.writer().check_login(table, &rule).map_err(Error::Refused)?;
        validate::check_derived_rules(&rule, (table, self.state.named_by(&rule)), (table, named))
            .map_err(|invalid| Error::Invalid(vec![desired::problem(Route, name, invalid)]))?;

        let ops = vec![put(key.clone(), prepared.seal(&self.current.vault, &key, None)?)];
        let seen = self.current.routes.get(&key).map(|entry| entry.mod_revision);
        let parsed = Ok((rule.origin.clone(), route.clone()));
        let served = Some(rule.origin.clone());
        self.state.routes.insert_mut(key.clone(), Stored { revision: seen.unwrap_or(Revision(0)), parsed, served });
        self.plan.steps.push(Step { change, key, seen, ops });
        self.plan.level = self.plan.level.max(prepared.level);
        self.rules.push((rule, Some(prepared.route)));
        Ok(())
    }

    /// What to do with a listed entry; `None` if it is not written. It has no `owner` if it is not stored.
    fn action(&mut self, kind: EntryKind, name: &str, owner: Option<Owner>, is_same: bool) -> Option<&'static str> {
        let conflict = match owner {
            None => return Some("add"),
            Some(Owner::Manual) if self.request.adopt => return Some("adopt"),
            Some(Owner::Labels(source)) if self.caller.outranks_labels() => {
                self.plan.warnings.push(format!("{kind} {name} replaces the one from the labels of {source}"));
                return Some("adopt");
            }
            Some(Owner::Labels(source)) => {
                format!(
                    "it comes from the labels of {source}; remove the label or this entry, or retry in 10 s if you have \
                     just stopped it"
                )
            }
            Some(owner) if is_same => {
                self.plan.unchanged += 1;
                self.manual += usize::from(owner == Owner::Manual);
                if let Owner::Set(other) = owner
                    && other != self.set
                {
                    self.plan
                        .warnings
                        .push(format!("{kind} {name} is stored as listed, but belongs to the set `{other}`"));
                }
                return None;
            }
            Some(Owner::Set(other)) if other == self.set => return Some("change"),
            Some(Owner::Set(other)) => {
                format!("it belongs to the set `{other}`; change it there, or remove it from there first")
            }
            Some(Owner::Manual) => {
                format!(
                    "it was written manually and differs; replace it with `roo apply --adopt`, or remove it with `roo {kind} rm`"
                )
            }
        };

        self.conflicts.push(EntryProblem::new(kind, name, conflict));
        None
    }

    fn finish(self) -> Result<Plan, Error> {
        let is_imported = self.request.is_imported;
        let Self { mut plan, mut conflicts, mut state, mut rules, table_before, caller, unlisted, manual, .. } = self;
        if !conflicts.is_empty() {
            conflicts.truncate(ERRORS_MAX);
            return Err(Error::Conflict(conflicts));
        }

        plan.steps.sort_by_key(|step| step.change.action == "remove");
        let counted = [
            (unlisted, "entries of the set that are no longer listed", "--prune removes them"),
            (manual, "entries that are stored as listed and stay manual", "--adopt adds them to the set"),
        ];
        let counted = counted.into_iter().filter(|(count, ..)| *count > 0);
        plan.warnings.splice(..0, counted.map(|(count, what, fix)| format!("{what}: {count}; {fix}")));

        let closed = rules.iter().filter(|(_, route)| route.as_ref().is_some_and(|it| it.settings().closed.is_some()));
        let closed_on_purpose: BTreeSet<RuleKey> = closed.map(|(rule, _)| rule.clone()).collect();
        state.table.change_rules(rules.iter_mut().map(|(rule, route)| (rule.clone(), route.take())));
        if table_before.policies_with_hosts().chain(state.table.policies_with_hosts()).next().is_some() {
            let shown = |rule: &RuleKey| caller.may_read(&keys::rule(rule)) && !closed_on_purpose.contains(rule);
            let effects = host_policies::effects(&table_before, &state.table, state.rules().filter(shown));
            let losses = effects.into_iter().map(|(rule, effect)| EntryLoss::Route(rule, effect));
            let losses: Vec<_> = losses.filter(|loss| !plan.losses.contains(loss)).collect();
            plan.losses.extend(losses);
        }

        // A rule's warnings include those of its host, which take time in proportion to the host's rules.
        let mut checked: BTreeMap<_, usize> = BTreeMap::new();
        let mut warnings = BTreeSet::new();
        for (rule, _) in &rules {
            let count = checked.entry(&rule.origin.host).or_default();
            *count += 1;
            if *count <= RULES_CHECKED_PER_HOST && warnings.len() < WARNINGS_MAX {
                let mut of_host = state.findings_of_host(rule);
                of_host.retain(|finding| !(is_imported && finding.is_overlap));
                warnings.extend(state.warnings_with(rule, &of_host, |key| caller.may_read(key)));
            }
        }

        if plan.steps.iter().any(|step| step.change.kind == Policy)
            && state.table.policies_with_hosts().next().is_some()
        {
            let caused = state
                .table_findings()
                .into_iter()
                .filter(|it| it.policy.is_some() && it.is_shown(|key| caller.may_read(key)));
            warnings.extend(caused.take(WARNINGS_MAX).map(|finding| finding.to_string()));
        }

        plan.warnings.extend(warnings);
        plan.warnings.truncate(WARNINGS_MAX);
        plan.state = state;
        plan.table_before = table_before;
        Ok(plan)
    }
}

const RULES_CHECKED_PER_HOST: usize = 20;

fn change(kind: EntryKind, name: &impl ToString, action: &str, old: &Value, new: &Value) -> EntryChange {
    EntryChange { kind, name: name.to_string(), action: action.to_owned(), fields: diff::fields(old, new) }
}

pub(super) fn put(key: Key, value: bytes::Bytes) -> Op {
    Op::Put { key, value, lease: None }
}

//! All warnings of a plan, in the order in which the user reads them.

use std::collections::{BTreeMap, BTreeSet};

use roo_kv::Key;
use roo_route::RuleKey;
use roo_route::policy::PolicyName;
use serde_json::Value;

use super::{Plan, Planner, written_policies};
use crate::features::routes::apply::current::Owner;
use crate::features::routes::apply::model::EntryKind;
use crate::features::routes::change::checks::Permissions;
use crate::features::routes::change::effect::{self, Tense};
use crate::features::routes::{State, change, literals};
use crate::store::keys;

const WARNINGS_MAX: usize = 100;

/// A rule's warnings include those of its host, which take time in proportion to the host's rules.
const RULES_CHECKED_PER_HOST: usize = 20;

/// What is noticed while single entries are planned.
#[derive(Default)]
pub(super) struct EntryWarnings {
    /// Entries of the set that are no longer listed, and stay.
    unlisted: usize,
    /// Listed entries that are stored as they are, and stay manual.
    manual: usize,
    lines: Vec<String>,
}

impl EntryWarnings {
    pub(super) fn stays_unlisted(&mut self) {
        self.unlisted += 1;
    }

    /// The entry is stored as `set` lists it, and keeps its owner.
    pub(super) fn stays_with(&mut self, kind: EntryKind, name: &str, owner: &Owner, set: &str) {
        match owner {
            Owner::Manual => self.manual += 1,
            Owner::Set(other) if other != set => {
                self.lines.push(format!("{kind} {name} is stored as listed, but belongs to the set `{other}`"));
            }
            Owner::Set(_) | Owner::Labels(_) => {}
        }
    }

    pub(super) fn replaces_labels(&mut self, kind: EntryKind, name: &str, source: &str) {
        self.lines.push(format!("{kind} {name} replaces the one from the labels of {source}"));
    }

    pub(super) fn check_policy(&mut self, name: &PolicyName, document: &Value) {
        self.lines.extend(literals::in_document(document).iter().map(|warning| format!("policy {name} {warning}")));
    }

    fn to_lines(&self) -> Vec<String> {
        let counted = [
            (self.unlisted, "entries of the set that are no longer listed", "--prune removes them"),
            (self.manual, "entries that are stored as listed and stay manual", "--adopt adds them to the set"),
        ];
        let counted = counted.into_iter().filter(|(count, ..)| *count > 0);
        counted.map(|(count, what, fix)| format!("{what}: {count}; {fix}")).chain(self.lines.iter().cloned()).collect()
    }
}

impl Planner<'_> {
    /// The warnings that need no I/O.
    pub(super) fn warnings(&self, effects: &change::Plan) -> Vec<String> {
        let tense = if self.input.request.dry_run { Tense::Planned } else { Tense::Written };
        let may_read = |key: &Key| self.input.caller.permissions().may_read(key);

        let mut of_table = self.warnings_of_rules(&effects.after);
        of_table.extend(self.warnings_of_host_policies(&effects.after));
        // A written route that is closed has this sentence among its warnings, so the set has it once.
        of_table.extend(effect::sentences(&effects.closed, Tense::Written, may_read));

        let mut all = self.draft.warnings.to_lines();
        all.extend(effect::sentences(&effects.notes, tense, may_read));
        all.extend(of_table);
        all.truncate(WARNINGS_MAX);
        all
    }

    fn warnings_of_rules(&self, state: &State) -> BTreeSet<String> {
        let mut checked: BTreeMap<_, usize> = BTreeMap::new();
        let mut warnings = BTreeSet::new();
        for rule in self.after.change.routes.keys() {
            let count = checked.entry(&rule.origin.host).or_default();
            *count += 1;
            if *count <= RULES_CHECKED_PER_HOST && warnings.len() < WARNINGS_MAX {
                let of_host = state.findings_of_host(rule);
                warnings
                    .extend(state.warnings_with(rule, &of_host, |key| self.input.caller.permissions().may_read(key)));
            }
        }
        warnings
    }

    /// The findings that the written policies cause, also on routes that the apply does not write.
    fn warnings_of_host_policies(&self, state: &State) -> Vec<String> {
        if state.table.policies_with_hosts().next().is_none() {
            return Vec::new();
        }

        let policies = written_policies(&self.draft.steps);
        let findings = state.table_findings_of_policies(&Vec::from_iter(&policies)).into_iter();
        let caused = findings.filter(|it| it.is_shown(|key| self.input.caller.permissions().may_read(key)));
        caused.take(WARNINGS_MAX).map(|finding| finding.to_string()).collect()
    }
}

impl Plan {
    /// Adds the warnings about the excepted paths of the routes and policies that the steps write.
    pub(in crate::features::routes::apply) async fn warn_of_exceptions(&mut self, caller: &dyn Permissions) {
        let findings = self.effects.after.exception_warnings(None).await;
        let written: BTreeSet<&Key> = self.steps.iter().map(|step| &step.key).collect();

        for finding in findings.iter().filter(|finding| finding.is_shown(|key| caller.may_read(key))) {
            let mut subjects = finding.rule.iter().map(keys::rule).chain(finding.policy.iter().map(keys::policy));
            if self.warnings.len() < WARNINGS_MAX && subjects.any(|key| written.contains(&key)) {
                self.warnings.push(finding.to_string());
            }
        }
    }

    /// Adds the warnings about what the steps open. A written policy may change the routes that it was or is for.
    pub(in crate::features::routes::apply) async fn warn_of_openings(&mut self, caller: &dyn Permissions) {
        let mut rules: Vec<RuleKey> = self.steps.iter().filter_map(|step| keys::rule_of(step.key.as_str())).collect();
        let policies = written_policies(&self.steps);
        let tables = [&self.effects.before.table, &self.effects.after.table];
        let hosts = policies.iter().flat_map(|name| tables.map(|table| table.hosts_affected_by(name))).flatten();
        let affected = self.effects.after.rules_of_hosts(BTreeSet::from_iter(hosts));
        rules.extend(affected.into_iter().filter(|rule| caller.may_read(&keys::rule(rule))));

        let opened =
            self.effects.after.opening_warnings(&self.effects.before.table, &rules, |key| caller.may_read(key)).await;
        for warning in opened {
            if self.warnings.len() < WARNINGS_MAX && !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
    }
}

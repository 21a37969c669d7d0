//! Decides whether a change needs a confirmation. It does in two cases:
//!
//! 1. It removes a route that has a login, a client list or a TLS check.
//! 2. A request is served afterwards that one of those, or an address condition, refused before. The router finds such requests,
//!    and public routes that newly change their paths into a protected application.
//!
//! A closed route serves no request, so its versions are compared by their fields. So are limits and HSTS, whose loss is a note.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use roo_kv::Key;
use roo_proxy::{Admission, AdmissionCause, InheritanceEffect, RouteTable};
use roo_route::{Route, RuleKey};
use serde_json::Value;

use super::effect::{Effect, EntryEffect, Requests, Subject};
use super::{Plan, ProposedChange};
use crate::features::routes::protections::{CDN_CACHE, Loss, Protections, access_part, weakened};
use crate::features::routes::{State, Stored, value};
use crate::store::keys;

/// How many written routes with the same destinations are compared with a removed one.
const MOVE_CANDIDATES_MAX: usize = 8;

pub(super) fn plan(change: &ProposedChange, before: State, after: State) -> Plan {
    let tables = Tables { change, before: &before, after: &after };
    let mut losses = tables.removals();
    let mut notes = Vec::new();
    tables.compare_written_routes(&mut losses, &mut notes);
    tables.compare_policies(&mut losses, &mut notes);

    let comparison = tables.former_table().compare(&after.table, &weakens);
    let admitted = comparison.admissions.into_iter().flat_map(|admission| tables.effects_of(admission));
    extend_without_repeats(&mut losses, admitted);

    let changes_policy = change.policies.iter().any(|(name, new)| new.is_some() || before.policies.contains_key(name));
    let closed = tables.closed_by_policies();
    Plan { before, after, losses, notes, closed, changes_guards: comparison.changes_guards || changes_policy }
}

fn extend_without_repeats(effects: &mut Vec<EntryEffect>, more: impl Iterator<Item = EntryEffect>) {
    let mut places_by_subject = BTreeMap::<Key, Vec<usize>>::new();
    for (place, effect) in effects.iter().enumerate() {
        places_by_subject.entry(effect.subject.key()).or_default().push(place);
    }

    for effect in more {
        let places = places_by_subject.entry(effect.subject.key()).or_default();
        if !places.iter().any(|place| effects[*place].repeats(&effect)) {
            places.push(effects.len());
            effects.push(effect);
        }
    }
}

impl Plan {
    /// What the route `to` of this plan lacks, compared with the route `from` that it is a copy of. `None` if this node does
    /// not serve `from` yet.
    pub(crate) fn losses_of_copy(&self, from: &RuleKey, to: &RuleKey) -> Option<Vec<EntryEffect>> {
        let admissions = self.before.table.compare_copy(from, &self.after.table, to, &weakens)?;
        if let Some(reason) = self.after.closed(to).filter(|_| self.before.closed(from).is_none()) {
            return Some(vec![EntryEffect::of_route(from, Effect::Closed(reason.to_owned()))]);
        }

        let tables = Tables { change: &ProposedChange::default(), before: &self.before, after: &self.after };
        let effects = admissions.into_iter().flat_map(|admission| tables.effects_of(admission));
        Some(effects.collect())
    }
}

/// Whether `new` admits a client that `old` refuses. New users, passwords, keys and login providers do not count.
fn weakens(old: &Route, new: &Route) -> bool {
    match (&old.settings().closed, &new.settings().closed) {
        (_, Some(_)) => false,
        (Some(_), None) => !new.refuses_strangers(),
        (None, None) => !lost_access(old, new).is_empty(),
    }
}

fn lost_access(old: &Route, new: &Route) -> Vec<Loss> {
    if old.client_tls == new.client_tls && new.access().is_as_strict_as(&old.access()) {
        return Vec::new();
    }
    lost_access_in(&value::document(old), &value::document(new))
}

fn lost_access_in(old: &Value, new: &Value) -> Vec<Loss> {
    weakened(&access_part(old), &access_part(new)).into_iter().filter(Loss::needs_confirmation).collect()
}

/// An import numbers its rules, so an edit of its source gives them other keys.
fn is_numbered(rule: &RuleKey) -> bool {
    rule.name.as_ref().is_some_and(|name| name.as_str().bytes().all(|byte| byte.is_ascii_digit()))
}

struct Tables<'a> {
    change: &'a ProposedChange,
    before: &'a State,
    after: &'a State,
}

impl Tables<'_> {
    /// The table before the change. A route that only waited for a missing policy loses nothing when that policy is added.
    fn former_table(&self) -> RouteTable {
        let mut table = self.before.table.clone();
        for (name, policy) in &self.change.policies {
            if let Some(policy) = policy
                && !self.before.policies.contains_key(name)
                && !self.before.routes.naming(name).is_empty()
            {
                table.set_policy(name, policy.clone());
            }
        }
        table
    }

    fn stored(&self, rule: &RuleKey) -> Option<&Route> {
        self.before.routes.get(&keys::rule(rule)).and_then(Stored::route)
    }

    /// The stored route with the policies that it names, as far as they exist.
    fn old_document(&self, rule: &RuleKey) -> Option<Value> {
        let Some(route) = self.stored(rule) else { return self.change.unreadable.get(rule).cloned() };
        let merged = route.with_policies(|name| self.before.policy(name).or_else(|| self.after.policy(name)));
        Some(value::document(merged.as_ref().unwrap_or(route)))
    }

    /// The same for a written route.
    fn new_document(&self, route: &Route) -> Value {
        value::document(route.with_policies(|name| self.after.policy(name)).as_ref().unwrap_or(route))
    }

    /// A route that is written under another key has moved, so only its requests can lose something.
    fn removals(&self) -> Vec<EntryEffect> {
        let mut moved = HashMap::<Vec<String>, Vec<&Route>>::new();
        for (rule, route) in &self.change.routes {
            if let Some(route) = route.as_ref().filter(|_| is_numbered(rule) || self.stored(rule).is_none()) {
                moved.entry(route.urls().collect()).or_default().push(route);
            }
        }

        let mut removals = Vec::new();
        for (rule, _) in self.change.routes.iter().filter(|(_, route)| route.is_none()) {
            let Some(old) = self.old_document(rule) else { continue };
            let protections = Protections(&access_part(&old)).names();
            let candidates = self.stored(rule).and_then(|route| moved.get(&Vec::from_iter(route.urls())));
            let mut candidates = candidates.into_iter().flatten().take(MOVE_CANDIDATES_MAX);

            if !protections.is_empty()
                && !candidates.any(|new| lost_access_in(&old, &self.new_document(new)).is_empty())
            {
                removals.push(EntryEffect::of_route(rule, Effect::Removed(protections.join(", "))));
            }
        }
        removals
    }

    /// What the router cannot see: the fields that refuse no visitor, and the protections of closed routes.
    fn compare_written_routes(&self, losses: &mut Vec<EntryEffect>, notes: &mut Vec<EntryEffect>) {
        for (rule, route) in &self.change.routes {
            let Some((route, old)) = route.as_ref().and_then(|route| Some((route, self.old_document(rule)?))) else {
                continue;
            };
            let new = self.new_document(route);
            if is_numbered(rule) && old["match"] != new["match"] {
                continue;
            }

            let effect = |loss| EntryEffect::of_route(rule, Effect::Lost(loss));
            for loss in weakened(&old, &new).into_iter().filter(|loss| !loss.concerns_clients()) {
                // Roo cannot tell to whom a cache in front of it gives the responses of a private route.
                let is_shared = matches!(loss, Loss::Dropped(CDN_CACHE, _)) && self.after.table.is_private(rule);
                let list = if loss.needs_confirmation() || is_shared { &mut *losses } else { &mut *notes };
                list.push(effect(loss));
            }
            losses.extend(self.lost_while_closed(rule, route, &old, &new).into_iter().map(effect));
        }
    }

    /// A closed route is served again later, for example once its policy exists.
    fn lost_while_closed(&self, rule: &RuleKey, route: &Route, old: &Value, new: &Value) -> Vec<Loss> {
        match (self.before.closed(rule), self.after.closed(rule), self.after.table.rule(rule)) {
            (None, None, _) => Vec::new(),
            (Some(_), None, Some(served)) => lost_access_in(old, &value::document(served)),
            // If a policy of the new version is missing, the others could not be merged into it either.
            _ if !new["policies"].is_null() => {
                let written = self.stored(rule).map(value::document);
                lost_access_in(written.as_ref().unwrap_or(old), &value::document(route))
            }
            _ => lost_access_in(old, new),
        }
    }

    /// A policy matters by its routes, so its own losses are notes. The dashboard reads its policy without naming it.
    fn compare_policies(&self, losses: &mut Vec<EntryEffect>, notes: &mut Vec<EntryEffect>) {
        for (name, policy) in &self.change.policies {
            let Some((old, new)) = self.before.policy(name).zip(policy.as_ref()) else { continue };
            let is_of_dashboard = self.before.dashboard_policy.as_ref() == Some(name);

            let lost = weakened(&value::policy_document(old), &value::policy_document(new));
            for loss in lost.into_iter().filter(|loss| !matches!(loss, Loss::Replaced(_))) {
                let list = if is_of_dashboard && loss.needs_confirmation() { &mut *losses } else { &mut *notes };
                list.push(EntryEffect {
                    subject: Subject::Policy(name.clone()),
                    effect: Effect::Lost(loss),
                    requests: None,
                });
            }
        }
    }

    fn effects_of(&self, Admission { rule, successor, example, cause }: Admission) -> Vec<EntryEffect> {
        let (effects, exception) = match cause {
            AdmissionCause::Protection { routes, .. } if routes[0].settings().closed.is_some() => {
                (Vec::from_iter(self.hid_protection(&rule, &successor).then_some(Effect::Opened)), None)
            }
            AdmissionCause::Protection { routes, exception } => {
                (lost_access(&routes[0], &routes[1]).into_iter().map(Effect::Lost).collect(), exception)
            }
            AdmissionCause::AddressCondition => (vec![Effect::AddressCondition], None),
            AdmissionCause::ChangedPath => (vec![Effect::ChangedPath], None),
            AdmissionCause::Unknown => (vec![Effect::Unknown], None),
        };

        let requests = || match &exception {
            Some(item) => Some(Requests::Excepted(item.clone())),
            None => (successor != rule).then(|| Requests::Taken(successor.clone(), example.clone())),
        };
        effects
            .into_iter()
            .map(|effect| EntryEffect { requests: requests(), ..EntryEffect::of_route(&rule, effect) })
            .collect()
    }

    /// Whether `rule` answered 503 in place of a protection. A route that was closed by hand, and has no other, did not.
    fn hid_protection(&self, rule: &RuleKey, successor: &RuleKey) -> bool {
        let has_closed_source =
            self.before.table.inheritance(rule).iter().any(|it| it.effect == InheritanceEffect::Closed);
        let is_closed_itself = self.before.closed(rule).is_some() && !has_closed_source;
        if is_closed_itself && rule == successor && self.change.routes.contains_key(rule) {
            // The fields of its two versions were compared instead.
            return false;
        }

        let written = self.stored(rule).or_else(|| self.before.table.rule(rule));
        written.is_none_or(|route| route.settings().closed.is_none() || route.may_be_protected_when_open())
    }

    fn closed_by_policies(&self) -> Vec<EntryEffect> {
        if self.after.table.policies_with_hosts().next().is_none() {
            return Vec::new();
        }

        let tables = [&self.before.table, &self.after.table];
        let hosts = self.change.policies.keys().flat_map(|name| tables.map(|table| table.hosts_affected_by(name)));
        let mut rules: BTreeSet<RuleKey> = self.change.routes.keys().cloned().collect();
        rules.extend(self.after.rules_of_hosts(hosts.flatten()));

        let closed = rules.iter().filter_map(|rule| {
            let reason = self.after.closed(rule).filter(|_| self.before.closed(rule).is_none())?;
            let written = self.after.routes.get(&keys::rule(rule))?.route()?;
            let is_conflict = written.settings().closed.is_none() && !self.after.table.host_policies(rule).is_empty();
            is_conflict.then(|| EntryEffect::of_route(rule, Effect::Closed(reason.to_owned())))
        });
        closed.collect()
    }
}

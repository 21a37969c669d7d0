//! The rules that the labels of all services amount to. Pure, and shared by both writers and `roo check`.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use roo_docker::{Claim, Closed, LabelRoute, Service, Settled, Snapshot, settle};
use roo_kv::Key;
use roo_proxy::RouteTable;
use roo_route::policy::Auth;
use roo_route::{HostPattern, Route, RuleKey, ShellWord};

use super::document::{self, BuiltRules, LabelError, RuleBuilder};
use super::warnings::{self, KnownWarnings};
use super::{origin_tls, protections, scale, shares, stopped, takeover};
use crate::features::routes::kept;
use crate::model::readiness::Problem;
use crate::store::keys;

/// The stored rules of one writer.
pub(crate) type StoredRules<'a> = BTreeMap<&'a Key, &'a Route>;

/// A label that wants a rule which somebody else has, or that is no valid route.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Conflict {
    pub(crate) service: String,
    pub(crate) label: String,
    /// The rule's key, which for a whole host is its origin.
    pub(super) origin: String,
    pub(crate) message: String,
    pub(super) effect: Effect,
    /// The cause and the fix, unless the fix is to correct the label.
    pub(super) problem: Option<Problem>,
}

/// What a conflict does to the rule that the label asks for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Effect {
    /// It is not served as labelled.
    #[default]
    Refused,
    /// Another source has it.
    Lost,
    /// It is served.
    Warning,
}

impl Conflict {
    pub(super) fn new(service: &str, asked: &LabelRoute, label: &str, message: String) -> Self {
        Self {
            service: service.to_owned(),
            label: label.to_owned(),
            origin: document::rule(asked),
            message,
            ..Self::default()
        }
    }

    pub(super) fn lost(self) -> Self {
        let fix = "change one of the routes that conflict; `roo route ls` shows their sources".to_owned();
        Self { effect: Effect::Lost, problem: Some(Problem { cause: self.message.clone(), fix }), ..self }
    }

    pub(super) fn with_fix(self, fix: impl Into<String>) -> Self {
        let problem = Problem { cause: self.message, fix: fix.into() };
        Self { message: problem.to_string(), problem: Some(problem), ..self }
    }
}

/// A rule that labels declare, in the form in which it is stored.
#[derive(Debug, Clone)]
pub(crate) struct DesiredRule<'a> {
    pub(crate) service: &'a str,
    /// The label that asks for it.
    pub(super) label: &'a str,
    pub(crate) rule: RuleKey,
    pub(crate) route: Route,
}

impl DesiredRule<'_> {
    pub(super) fn conflict(&self, message: impl Into<String>) -> Conflict {
        let (service, label) = (self.service.to_owned(), self.label.to_owned());
        Conflict { service, label, origin: self.rule.to_string(), message: message.into(), ..Conflict::default() }
    }

    /// `None` unless the `stored` route under its key is a [kept] one.
    pub(super) fn conflict_with_kept(&self, stored: &Route) -> Option<Conflict> {
        let former = kept::former_source(stored)?;
        let message =
            format!("the protected route of {former} still has this origin, because other routes inherit from it");
        let fix = format!("remove it with `roo route rm {} --yes`, which makes them public", ShellWord(&self.rule));
        Some(self.conflict(message).lost().with_fix(fix))
    }
}

/// The rules that the labels of a snapshot declare, with their conflicts and warnings.
#[derive(Debug, Default)]
pub(crate) struct DesiredRules<'a> {
    pub(crate) granted: BTreeMap<Key, DesiredRule<'a>>,
    /// Stored rules that stay as they are while labels are invalid.
    standing: BTreeSet<Key>,
    /// Services whose stored rules all stay, unless they are granted anew.
    pub(super) unclear: BTreeSet<&'a str>,
    /// Services that yield their rules to any other claim, without a conflict.
    pub(super) stopped: BTreeSet<&'a str>,
    /// The protected rules that labels ask for, whether or not they are granted.
    protected: Vec<DesiredRule<'a>>,
    pub(crate) conflicts: Vec<Conflict>,
    /// About rules that are stored, but perhaps not as they were meant.
    pub(crate) warnings: Vec<Conflict>,
}

impl<'a> DesiredRules<'a> {
    /// Builds the rules that the labels declare, for routes of this kind of `source`.
    pub(crate) fn of(source: &str, snapshot: &'a Snapshot, stored_rules: &StoredRules<'_>) -> Self {
        Self::reusing(&mut BuiltRules::default(), source, snapshot, stored_rules)
    }

    /// As [`DesiredRules::of`], but it parses only the labels that have changed since the rules in `built`.
    pub(super) fn reusing(
        built: &mut BuiltRules,
        source: &str,
        snapshot: &'a Snapshot,
        stored_rules: &StoredRules<'_>,
    ) -> Self {
        let holder = |asked: &LabelRoute| service_of(source, stored_rules.get(&document::key(asked)?)?);
        let mut desired_rules = Self { stopped: stopped::services(snapshot), ..Self::default() };

        let mut claims = Vec::new();
        let mut to_close = Vec::new();
        for service in &snapshot.services {
            desired_rules.claim(source, service, built, &mut claims, &mut to_close);
        }
        built.by_service.end_pass();
        stopped::yield_claims(&mut claims, &desired_rules.stopped);

        let unclear = || snapshot.services.iter().filter(|service| service.unclear);
        desired_rules.unclear = unclear().map(|service| service.name.as_str()).collect();
        // What a service has that nobody can say it wants is not given to others while it is there.
        let there: BTreeSet<&str> = unclear().filter(|one| !one.is_stopped()).map(|one| one.name.as_str()).collect();
        if !there.is_empty() {
            let kept = claims.iter().filter_map(|claim| {
                let service = *there.get(holder(claim.route)?)?;
                (service != claim.service).then_some(Claim { service, route: claim.route, wish: None })
            });
            let kept: Vec<_> = kept.collect();
            claims.extend(kept);
        }

        let successors = takeover::successors(snapshot, &claims, holder);
        let settled = settle(claims, |route| successors.get(&route.rule()).copied().or_else(|| holder(route)));
        desired_rules.record_claims(settled);

        let standing = |key: &Key| stored_rules.get(key).copied().filter(|_| desired_rules.standing.contains(key));
        desired_rules.warnings =
            origin_tls::remove_misplaced(&mut desired_rules.granted, standing, &mut desired_rules.conflicts);
        let exited = stopped::exited(snapshot);
        desired_rules.warnings.extend(shares::equalize(
            &mut desired_rules.granted,
            &exited,
            &mut desired_rules.conflicts,
        ));

        for closing in to_close {
            desired_rules.close(source, &closing, stored_rules);
        }
        for service in unclear().filter(|service| service.closes_unnamed) {
            desired_rules.close_unnamed(source, service, stored_rules);
        }
        stopped::yield_requests(&mut desired_rules.granted, &exited);
        desired_rules.conflicts.extend(protections::close_tcp_bypasses(&mut desired_rules.granted, None));

        desired_rules.complete_warnings(snapshot, &mut built.warnings);
        desired_rules
    }

    /// Closes the TCP routes that lead around a policy of `table`.
    pub(super) fn apply_policies(&mut self, table: &RouteTable) {
        let closed = protections::close_tcp_bypasses(&mut self.granted, Some(table));
        self.warnings.retain(|warning| closed.iter().all(|conflict| conflict.origin != warning.origin));
        self.conflicts.extend(closed);
    }

    /// Gives the protection of each rule that is not served to the route that has its key. `stored` has the routes of other
    /// writers, which win.
    pub(super) fn protect_holders<'s>(&mut self, stored: impl Fn(&Key) -> Option<&'s Route>) {
        for lost in std::mem::take(&mut self.protected) {
            let key = keys::rule(&lost.rule);
            let holder = stored(&key).or_else(|| self.granted.get(&key).map(|granted| &granted.route));
            let holder = holder.filter(|holder| holder.source != lost.route.source);

            if let Some(rule) = holder.and_then(|holder| protections::beside(&lost, holder)) {
                self.granted.entry(keys::rule(&rule.rule)).or_insert(rule);
            }
        }
    }

    /// Records the granted and the standing rules, and the conflicts of refused claims.
    fn record_claims(&mut self, settled: Settled<'a, (RuleKey, Route)>) {
        let Settled { granted, standing, refused } = settled;
        for (service, asked, (rule, route)) in granted {
            self.granted.insert(keys::rule(&rule), DesiredRule { service, label: &asked.label, rule, route });
        }
        self.standing = standing.into_iter().filter_map(document::key).collect();

        for (asked, problem) in
            refused.into_iter().filter(|(_, problem)| !self.stopped.contains(problem.service.as_str()))
        {
            self.conflicts.push(Conflict::new(&problem.service, asked, &problem.label, problem.message).lost());
        }
    }

    /// Adds the warnings about the final rules and about scaling, and sets the effect of all warnings.
    fn complete_warnings(&mut self, snapshot: &Snapshot, known: &mut KnownWarnings) {
        self.warnings.extend(warnings::of_rules(&self.granted, known));
        self.warnings.extend(snapshot.services.iter().flat_map(scale::warnings));

        self.warnings.iter_mut().for_each(|warning| warning.effect = Effect::Warning);
    }

    /// Whether a stored rule of `service` must not be deleted.
    pub(super) fn keeps(&self, key: &Key, service: &str) -> bool {
        self.granted.contains_key(key) || self.standing.contains(key) || self.unclear.contains(service)
    }

    /// Adds the claims of one service, and those of its invalid routes that may have to be closed.
    fn claim(
        &mut self,
        source: &str,
        service: &'a Service,
        known: &mut BuiltRules,
        claims: &mut Vec<Claim<'a, (RuleKey, Route)>>,
        to_close: &mut Vec<RuleToClose<'a>>,
    ) {
        let name = service.name.as_str();
        let builder = Rc::new(RuleBuilder::new(source, name));
        let built: Vec<_> = service.routes.iter().zip(builder.build_all(&service.routes, known)).collect();

        let mut closed = Closed::default();
        built
            .iter()
            .filter(|(asked, built)| built.is_err() && asked.is_guarded())
            .for_each(|(asked, _)| closed.add(asked));

        let faulty = service.faulty.iter().map(|asked| (asked, Err(Vec::new())));
        for (asked, built) in built.into_iter().chain(faulty) {
            // A route that would be found in the place of a closed one is on hold.
            let (desired, faults) = match built {
                Ok(desired) => ((!closed.has(asked)).then_some(desired), Vec::new()),
                Err(faults) => (None, faults),
            };
            let is_invalid = asked.is_closed
                || faults.iter().any(|fault| builder.is_exhausted() || asked.is_closed_by(&fault.label));
            if desired.is_none() && (is_invalid || asked.is_guarded() || asked.is_of_router()) {
                let has_public_labels = service.has_public_labels && !asked.is_of_router();
                to_close.push(RuleToClose {
                    service: name,
                    asked,
                    is_invalid,
                    has_public_labels,
                    builder: builder.clone(),
                });
            }

            for LabelError { label, message } in faults {
                self.conflicts.push(Conflict::new(name, asked, &label, format!("{label}: {message}")));
            }
            if let Some((rule, route)) = desired.as_ref().filter(|(_, route)| route.is_protected()).cloned() {
                self.protected.push(DesiredRule { service: name, label: &asked.label, rule, route });
            }
            claims.push(Claim { service: name, route: asked, wish: desired });
        }
    }

    fn close(&mut self, source: &str, closing: &RuleToClose<'a>, stored_rules: &StoredRules<'_>) {
        let RuleToClose { service, asked, is_invalid, has_public_labels, ref builder } = *closing;
        let Ok(rule) = document::rule(asked).parse::<RuleKey>() else { return };
        let key = keys::rule(&rule);
        let stored = stored_rules.get(&key).copied();
        let own = stored.filter(|stored| service_of(source, stored) == Some(service));
        // Another service serves only its own content there.
        let is_taken = self.granted.contains_key(&key) || own.is_none() && self.standing.contains(&key);
        if is_taken || !is_invalid && own.is_some_and(|own| builder.has_settings_of(own, asked)) {
            return;
        }
        let mut route = builder.closed(&rule, Some(asked), own);
        if has_public_labels {
            mark_public_wildcard(&rule, &mut route, own);
        }
        // An open router only keeps its place: a stored rule does that, and one without its conditions would take more.
        let takes_more = rule.name.is_some() && route.settings().matching.is_none();
        if !is_invalid && !asked.is_guarded() && (own.is_some() || takes_more) {
            return;
        }
        self.granted.insert(key, DesiredRule { service, label: &asked.label, rule, route });
    }

    /// Closes the stored rules of a service that may be the ones that its unreadable labels were meant to protect.
    fn close_unnamed(&mut self, source: &str, service: &'a Service, stored_rules: &StoredRules<'_>) {
        let has_public_labels = service.has_public_labels;
        let service = service.name.as_str();
        for (key, stored) in stored_rules.iter().filter(|(_, stored)| service_of(source, stored) == Some(service)) {
            let rule = keys::rule_of(key.as_str());
            if let Some(rule) = rule.filter(|_| !self.granted.contains_key(*key)) {
                let mut route = RuleBuilder::new(source, service).closed(&rule, None, Some(stored));
                if has_public_labels {
                    mark_public_wildcard(&rule, &mut route, Some(stored));
                }
                self.granted.insert((*key).clone(), DesiredRule { service, label: "roo.host", rule, route });
            }
        }
    }
}

/// A closed route that may be protected closes the hosts below its wildcard too. With `"auth": "none"` it does not, so a wildcard
/// gets that mark unless its `stored` version was protected.
fn mark_public_wildcard(rule: &RuleKey, closed: &mut Route, stored: Option<&Route>) {
    let was_protected = stored.is_some_and(|stored| match stored.settings().closed {
        Some(_) => stored.may_be_protected_when_open(),
        None => stored.is_protected() || stored.is_block(),
    });
    if matches!(rule.origin.host, HostPattern::Wildcard(_)) && rule.transport.is_none() && !was_protected {
        closed.settings_mut().auth = Some(Box::new(Auth::default()));
    }
}

/// A route that cannot be served as labelled. It may have to be closed, if it restricts access or shadows other routes.
struct RuleToClose<'a> {
    service: &'a str,
    asked: &'a LabelRoute,
    /// `false`: its own labels are valid, so a stored rule with the same settings may stay.
    is_invalid: bool,
    /// See [`Service::has_public_labels`].
    has_public_labels: bool,
    builder: Rc<RuleBuilder<'a>>,
}

/// The service whose labels a route of this kind of `source` comes from.
pub(super) fn service_of<'r>(source: &str, route: &'r Route) -> Option<&'r str> {
    route.source.as_deref()?.strip_prefix(source)
}

#[cfg(test)]
#[path = "desired_rules_test.rs"]
mod tests;

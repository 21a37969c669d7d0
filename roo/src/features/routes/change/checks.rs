//! Whether a caller may store a route or a policy beside the stored ones. A scoped token must affect nothing outside its scope.

use std::path::Path;

use roo_kv::Key;
use roo_proxy::MISTAKEN_ALLOW_ADDRESSES;
use roo_route::policy::NamedPolicy;
use roo_route::{HostPattern, Route, RuleKey};

use super::{Plan, ProposedChange};
use crate::features::routes::prepare::Refusal;
use crate::features::routes::targets::Target;
use crate::features::routes::{Invalid, State, Stored, Writer, credentials, value};
use crate::store::keys;

/// What a caller may do. By default, that is everything.
pub(crate) trait Permissions: Send + Sync {
    fn writer(&self) -> Writer;

    fn may_read(&self, _: &Key) -> bool {
        true
    }

    fn may_write(&self, _: &Key) -> bool {
        true
    }

    fn may_add_domains(&self, _: &Key) -> bool {
        true
    }
}

impl Permissions for Writer {
    fn writer(&self) -> Writer {
        *self
    }
}

/// `state` has the policies that the route will be served with, and the route that it replaces.
pub(crate) fn route(caller: &dyn Permissions, state: &State, rule: &RuleKey, route: &Route) -> Result<(), Refusal> {
    if caller.writer() != Writer::Scoped {
        return Ok(());
    }

    let key = keys::rule(rule);
    let stored = state.routes.get(&key).and_then(Stored::route);
    if !caller.may_add_domains(&key) {
        check_keeps_domains(route, stored)?;
    }
    if let Some(policy) = state.table.bypassed_login(rule) {
        return Err(Refusal::AvoidsLogin(Box::new(rule.clone()), policy.clone()));
    }
    check_keeps_client_certificate(route, stored)?;
    check_downloads(state, route.directory())?;
    check_named_policies(caller, state, route)?;
    check_missing_policies(caller, state, route, stored)?;
    check_port(caller, state, rule)?;

    // A destination that an administrator has given this route may stay.
    let kept = stored.map(|stored| targets(state, stored)).unwrap_or_default();
    let mut added = targets(state, route).into_iter().filter(|target| !kept.contains(target));
    added.try_for_each(|target| check_target(caller, state, &target))
}

/// `state` has the policy that it replaces.
pub(crate) fn policy(
    caller: &dyn Permissions,
    state: &State,
    stored: Option<&NamedPolicy>,
    policy: &NamedPolicy,
) -> Result<(), Refusal> {
    if caller.writer() != Writer::Scoped {
        return Ok(());
    }
    check_downloads(state, policy.settings().files.root.as_deref().and_then(|root| root.directory()))?;

    let kept = stored.map(Target::of_policy).unwrap_or_default();
    let mut added = Target::of_policy(policy).into_iter().filter(|target| !kept.contains(target));
    added.try_for_each(|target| check_target(caller, state, &target))
}

/// The checks that need the routes as they would be served. The error names the written route.
pub(crate) fn plan(
    caller: &dyn Permissions,
    change: &ProposedChange,
    plan: &Plan,
) -> Result<(), (Box<RuleKey>, Refusal)> {
    for (rule, route) in &change.routes {
        if route.is_some() && plan.after.closed(rule) == Some(MISTAKEN_ALLOW_ADDRESSES) {
            let field = Some("allow_addresses".to_owned());
            let invalid = Invalid { field, message: MISTAKEN_ALLOW_ADDRESSES.to_owned(), hint: None };
            return Err((Box::new(rule.clone()), invalid.into()));
        }
        if caller.writer() == Writer::Scoped && changes_foreign_hosts(caller, plan, rule) {
            return Err((Box::new(rule.clone()), Refusal::PassesProtectionOn(Box::new(rule.clone()))));
        }
    }
    Ok(())
}

/// A token may have the key prefix of `*.example` without that of `shop.example`, which inherits the wildcard's login.
fn changes_foreign_hosts(caller: &dyn Permissions, plan: &Plan, rule: &RuleKey) -> bool {
    let tables = [&plan.before.table, &plan.after.table];
    let passed_on = |route: &Route| {
        let settings = route.settings();
        (route.access(), settings.auth.clone(), settings.matching.clone(), settings.respond.clone(), settings.priority)
    };
    let [old, new] = tables.map(|table| table.rule(rule).map(passed_on));
    if old == new || !matches!(rule.origin.host, HostPattern::Wildcard(_)) {
        return false;
    }

    let mut heirs = tables.into_iter().flat_map(|table| table.heirs(rule));
    heirs.any(|heir| heir.origin.host != rule.origin.host && !caller.may_write(&keys::rule(heir)))
}

/// `domains.ask` gives a route the requests of other names.
fn check_keeps_domains(route: &Route, stored: Option<&Route>) -> Result<(), Refusal> {
    let domains = &route.settings().domains;
    let is_kept = stored.is_some_and(|stored| stored.settings().domains == *domains);
    if domains.ask.is_some() && !is_kept { Err(Refusal::AsksForDomains) } else { Ok(()) }
}

/// With a client certificate, a route acts as that client at every upstream that trusts the certificate.
fn check_keeps_client_certificate(route: &Route, stored: Option<&Route>) -> Result<(), Refusal> {
    let name = &route.tls.client_certificate;
    match name.as_ref().filter(|_| stored.is_none_or(|stored| stored.tls.client_certificate != *name)) {
        Some(name) => Err(Refusal::TakesClientCertificate(name.clone())),
        None => Ok(()),
    }
}

/// The files in a directory of `accel_redirect` are for the visitors that an application has authorised.
fn check_downloads(state: &State, directory: Option<&Path>) -> Result<(), Refusal> {
    let downloads = directory.filter(|directory| state.table.is_accel_directory(directory));
    downloads.map_or(Ok(()), |directory| Err(Refusal::PublishesDownloads(directory.to_owned())))
}

/// A route sends the credentials of its policies to its own destinations.
fn check_named_policies(caller: &dyn Permissions, state: &State, route: &Route) -> Result<(), Refusal> {
    let has_credentials = |policy: &NamedPolicy| !credentials::redact(&mut value::policy_document(policy)).is_empty();
    let mut foreign = route.settings().policies.iter().filter(|name| !caller.may_read(&keys::policy(name)));
    let secret = foreign.find(|name| state.policy(name).is_some_and(has_credentials));
    secret.map_or(Ok(()), |name| Err(Refusal::TakesCredentials(name.clone())))
}

/// A policy that an administrator creates later may have credentials.
fn check_missing_policies(
    caller: &dyn Permissions,
    state: &State,
    route: &Route,
    stored: Option<&Route>,
) -> Result<(), Refusal> {
    for name in &route.settings().policies {
        let is_kept = stored.is_some_and(|stored| stored.settings().policies.contains(name));
        if !is_kept && state.policy(name).is_none() && !caller.may_read(&keys::policy(name)) {
            return Err(Refusal::NamesMissingPolicy(name.clone()));
        }
    }
    Ok(())
}

fn check_port(caller: &dyn Permissions, state: &State, rule: &RuleKey) -> Result<(), Refusal> {
    let disturbed = state.table.rules_disturbed_by(rule);
    match disturbed.into_iter().any(|other| !caller.may_write(&keys::rule(other))) {
        true => Err(Refusal::ChangesPort(Box::new(rule.clone()))),
        false => Ok(()),
    }
}

/// What a written route can send to its visitors. The error pages of an administrator's policy are meant for its routes.
fn targets(state: &State, route: &Route) -> Vec<Target> {
    let merged = route.with_policies(|name| state.policy(name));
    let mut targets = Target::of_route(merged.as_ref().unwrap_or(route));
    targets.extend(Target::of_error_pages(route.settings()));
    targets
}

fn check_target(caller: &dyn Permissions, state: &State, target: &Target) -> Result<(), Refusal> {
    let real = target.real_directory();
    let overlaps =
        |theirs: &Target| theirs.overlaps(target) || real.as_deref().is_some_and(|real| theirs.overlaps_on_disk(real));

    // Any other directory may be a link to this one, as `current` is to `releases/1`.
    let root = target.root();
    let searched = if real.is_some() { &root } else { target };
    let has_target = |policy: &NamedPolicy| Target::of_policy(policy).iter().any(overlaps);
    let policies = state.policies.keys().filter(|name| state.policy(name).is_some_and(has_target));
    let candidates = state.routes.with_target(searched).chain(policies.flat_map(|name| state.users(name)));

    let mut foreign = candidates.filter(|key| !caller.may_write(key));
    match foreign.any(|key| protects(state, key, overlaps)) {
        true => Err(Refusal::PublishesProtected(target.to_string())),
        false => Ok(()),
    }
}

/// Whether the route under `key` leads to a target that `overlaps`, and admits only some visitors there.
fn protects(state: &State, key: &Key, overlaps: impl Fn(&Target) -> bool) -> bool {
    let Some(rule) = keys::rule_of(key.as_str()) else { return false };
    let Some((served, written)) = state.table.rule(&rule).zip(state.routes.get(key).and_then(Stored::route)) else {
        return false;
    };

    // A closed route is served without its destinations.
    let is_closed = served.settings().closed.is_some();
    let is_private = if is_closed { written.may_be_protected_when_open() } else { state.table.is_private(&rule) };
    is_private && Target::of_route(if is_closed { written } else { served }).iter().any(overlaps)
}

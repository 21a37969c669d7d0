//! Merges named policies into a route. No restriction of either is lost.

use super::named::timeouts;
use super::{NamedPolicy, PolicyName, oidc};
use crate::Route;
use crate::fields::{self, Field, Kind, Merge};
use crate::networks::NetworkSet;
use crate::parsed::Parsed;
use crate::shell_word::ShellWord;
use crate::view::View;

/// Why the named policies of a route cannot be applied. Such a route is closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MergeError {
    /// No policy has the name.
    #[error("the policy {name} does not exist: add it with `roo policy add {}`, or remove it from the route", ShellWord(.name))]
    Missing {
        /// The policy.
        name: PolicyName,
    },
    /// Both settings cannot hold at once.
    #[error("the policy {name} sets {field} differently from the route or an earlier policy: keep one of them")]
    Conflict {
        /// The policy.
        name: PolicyName,
        /// The field of the document.
        field: &'static str,
    },
}

impl Route {
    /// This route with its named policies merged in, each field by its [rule](Merge).
    ///
    /// Deny lists, rate limits, header edits, rewrites and redirects add up. So do forward auth services, and those of the
    /// policies are asked first. Allow lists intersect, and the smaller of two maximums holds. For any other field the
    /// route's own value wins, then that of the first policy.
    ///
    /// # Errors
    ///
    /// If a policy is missing, or if an authentication method is set twice with different values.
    pub fn with_policies<'a>(
        &self,
        find: impl Fn(&PolicyName) -> Option<&'a NamedPolicy>,
    ) -> Result<Route, MergeError> {
        let names = &self.settings().policies;
        let distinct = names.iter().enumerate().filter(|(at, name)| !names[..*at].contains(name));
        let found = distinct.map(|(_, name)| Ok((name, find(name).ok_or(MergeError::Missing { name: name.clone() })?)));
        self.merged(self.settings().write(), &found.collect::<Result<Vec<_>, _>>()?)
    }

    /// This route with policies that apply by their `hosts`. Unlike a policy that the route names, they also hold where it
    /// has `"auth": "none"` or a maintenance mode of its own.
    ///
    /// # Errors
    ///
    /// Why the route is closed.
    pub fn with_host_policies(&self, policies: &[(&PolicyName, &NamedPolicy)]) -> Result<Route, String> {
        let mut tree = self.settings().write();
        for (name, policy) in policies {
            if let Some(reason) = &policy.settings().closed {
                let fix = format!("write it again with `roo policy add {}`, or remove it", ShellWord(name));
                return Err(format!("the policy {name} covers this host, but cannot be read ({reason}): {fix}"));
            }
            if tree["auth"].as_str().is_some() && policy.tree()["auth"].is_on() {
                tree.take("auth");
            }
            let (mut own, theirs) = (tree.take("maintenance"), &policy.tree()["maintenance"]);
            if theirs.is_on() && own.is_on() {
                let exempt = intersection(own["allow_clients"].items(), theirs["allow_clients"].items());
                own.set("allow_clients", Parsed::List(exempt));
            }
            tree.set("maintenance", if theirs.is_on() && !own.is_on() { theirs.clone() } else { own });
        }
        self.merged(tree, policies).map_err(|error| match error {
            MergeError::Conflict { name, field } => format!(
                "the policy {name} covers this host, and sets {field} differently from the route or another policy: \
                 remove one of them, or add the host to the policy's `except`"
            ),
            missing => missing.to_string(),
        })
    }

    /// `tree` has the route's own settings.
    fn merged(&self, mut tree: Parsed, policies: &[(&PolicyName, &NamedPolicy)]) -> Result<Route, MergeError> {
        let Some(&(last, _)) = policies.last() else { return Ok(self.clone()) };
        tree.take("policies");
        let mut has_forward = !tree["auth"]["forward"].is_unset();
        let (own_services, mut services) = (take_auth_services(&mut tree), Vec::new());
        for &(name, policy) in policies {
            merge(fields::root(), &mut tree, policy.tree())
                .map_err(|field| MergeError::Conflict { name: name.clone(), field })?;
            has_forward |= !tree["auth"]["forward"].is_unset();
            services.extend(take_auth_services(&mut tree));
        }
        set_auth_services(&mut tree, [services, own_services].concat(), has_forward);
        let conflict = || MergeError::Conflict { name: last.clone(), field: "policies" };
        self.with_settings(&tree).and_then(|merged| merged.with_timeouts_of(&tree)).ok_or_else(conflict)
    }

    /// This route, with each timeout that it lacks taken from `policies`.
    fn with_timeouts_of(self, policies: &Parsed) -> Option<Route> {
        let mut own = self.write();
        for name in timeouts() {
            if own[name].is_unset() {
                own.set(name, policies[name].clone());
            }
        }
        Some(Route { to: self.to, standby: self.standby, settings: self.settings, ..Route::read(&own)? })
    }
}

/// Removes the forward auth services, and returns them in the order in which they are asked.
fn take_auth_services(tree: &mut Parsed) -> Vec<Parsed> {
    if !matches!(tree["auth"], Parsed::Object(_)) {
        return Vec::new();
    }
    let mut auth = tree.take("auth");
    let services = [auth.take("forward_first").items(), auth.take("forward").items()].concat();
    tree.set("auth", auth);
    services
}

/// With `has_forward`, the last one becomes `auth.forward`.
fn set_auth_services(tree: &mut Parsed, services: Vec<Parsed>, has_forward: bool) {
    let distinct = services.iter().enumerate().filter(|(at, service)| !services[..*at].contains(service));
    let mut distinct: Vec<Parsed> = distinct.map(|(_, service)| service.clone()).collect();
    let mut auth = tree.take("auth");
    if let Some(last) = distinct.pop_if(|_| has_forward) {
        auth.set("forward", last);
    }
    if !distinct.is_empty() {
        auth.set("forward_first", Parsed::List(distinct));
    }
    tree.set("auth", auth);
}

/// The error is the field that conflicts.
fn merge(field: &'static Field, own: &mut Parsed, other: &Parsed) -> Result<(), &'static str> {
    match (field.merge(), &mut *own, other) {
        (_, _, Parsed::Unset) => {}
        (_, Parsed::Unset, _) => *own = other.clone(),
        (Merge::Children, Parsed::Object(_), Parsed::Object(_)) => {
            for child in field.children().filter(|child| !other[child.name()].is_unset()) {
                let mut value = own.take(child.name());
                let theirs = &other[child.name()];
                if child.merge() == Merge::Entries {
                    let is_removed = |name: &str| own["remove"].items().iter().any(|item| item.as_str() == Some(name));
                    let added = theirs.members().filter(|(name, _)| !is_removed(name));
                    value = Parsed::object(added.chain(value.members()).map(|(name, value)| (name, value.clone())));
                } else {
                    merge(child, &mut value, theirs)?;
                }
                own.set(child.name(), value);
            }
        }
        (Merge::Append, Parsed::List(items), _) => items.extend_from_slice(other.items()),
        (Merge::Append, Parsed::Object(_), _) => {
            for (name, values) in other.members() {
                let both = [own[name].items(), values.items()].concat();
                own.set(name, Parsed::List(both));
            }
        }
        (Merge::Intersect, Parsed::List(items), _) if field.kind() == Kind::Words => {
            items.retain(|item| other.items().contains(item));
        }
        (Merge::Intersect, Parsed::List(items), _) => *items = intersection(items, other.items()),
        (Merge::Min, Parsed::Number(own), Parsed::Number(other)) => *own = (*own).min(*other),
        (Merge::First, ..) => {}
        (_, own, _) if own == other => {}
        (_, own, _) if field.path() == "auth.oidc" => *own = oidc::merged(own, other).ok_or(field.path())?,
        _ => return Err(field.path()),
    }
    Ok(())
}

/// Two networks overlap only if one contains the other. A single address stays beside a wider network, since it may name a relay.
fn intersection(a: &[Parsed], b: &[Parsed]) -> Vec<Parsed> {
    let (in_a, in_b) = (NetworkSet::new(a), NetworkSet::new(b));
    let mut both: Vec<Parsed> = a.iter().filter(|network| in_b.contains(network)).cloned().collect();
    let found = NetworkSet::new(&both);
    let is_single = |item: &Parsed| matches!(item, Parsed::Network(it) if it.prefix_len() == it.max_prefix_len());
    let is_new = |network: &Parsed| !found.contains(network) || is_single(network) && !a.contains(network);
    both.extend(b.iter().filter(|network| in_a.contains(network) && is_new(network)).cloned());
    both
}

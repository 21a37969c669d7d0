//! Merges named policies into a route. No restriction of either is lost.
//!
//! The row of each field names its [`Merge`] rule:
//!
//! | rule | field | route | policy | merged |
//! |---|---|---|---|---|
//! | `First` | `compress` | `false` | `true` | `false` |
//! | `Min` | `max_body_bytes` | `10MiB` | `1MiB` | `1MiB` |
//! | `Append` | `deny_countries` | `AQ` | `BV` | `AQ`, `BV` |
//! | `Intersect` | `allow_clients` | `10.0.0.0/8` | `10.1.0.0/16` | `10.1.0.0/16` |
//! | `Equal` | `auth.basic` | Ann | Bob | a conflict, which closes the route |
//! | `Children` | `auth` | `basic` | `jwt` | both, each by its own rule |
//! | `Entries` | `headers.request.set` | `A: 1` | `A: 2`, `B: 2` | `A: 1`, `B: 2` |

use super::named::timeouts;
use super::{Auth, NamedPolicy, PolicyName, Settings, oidc};
use crate::fields::{self, Field, Kind, Merge};
use crate::networks::NetworkSet;
use crate::parsed::Parsed;
use crate::shell_word::ShellWord;
use crate::view::View;
use crate::{Route, Switch};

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
        let mut policies: Vec<(&PolicyName, &NamedPolicy)> = Vec::new();
        for name in &self.settings().policies {
            let policy = find(name).ok_or_else(|| MergeError::Missing { name: name.clone() })?;
            if policies.iter().all(|(known, _)| *known != name) {
                policies.push((name, policy));
            }
        }
        self.merged(self.settings(), &policies)
    }

    /// This route with policies that apply by their `hosts`. Unlike a policy that the route names, they also hold where it
    /// has `"auth": "none"` or a maintenance mode of its own.
    ///
    /// # Errors
    ///
    /// Why the route is closed.
    pub fn with_host_policies(&self, policies: &[(&PolicyName, &NamedPolicy)]) -> Result<Route, String> {
        let mut own = self.settings().clone();
        for (name, policy) in policies {
            if let Some(reason) = &policy.settings().closed {
                let fix = format!("write it again with `roo policy add {}`, or remove it", ShellWord(name));
                return Err(format!("the policy {name} covers this host, but cannot be read ({reason}): {fix}"));
            }
            yield_to_host_policy(&mut own, policy.settings());
        }

        self.merged(&own, policies).map_err(|error| match error {
            MergeError::Conflict { name, field } => format!(
                "the policy {name} covers this host, and sets {field} differently from the route or another policy: \
                 remove one of them, or add the host to the policy's `except`"
            ),
            missing => missing.to_string(),
        })
    }

    /// `own` stands for the route's own settings.
    fn merged(&self, own: &Settings, policies: &[(&PolicyName, &NamedPolicy)]) -> Result<Route, MergeError> {
        let Some(&(last, _)) = policies.last() else { return Ok(self.clone()) };

        let mut tree = own.write();
        tree.take("policies");

        // Two services in `auth.forward` would conflict, so all services are collected beside the tree.
        let own_services = take_auth_services(&mut tree);
        let mut services = Vec::new();
        for &(name, policy) in policies {
            merge(fields::root(), &mut tree, policy.tree())
                .map_err(|field| MergeError::Conflict { name: name.clone(), field })?;
            services.extend(take_auth_services(&mut tree));
        }
        services.extend(own_services);

        let mut all = policies.iter().map(|(_, policy)| policy.settings()).chain([own]);
        let has_forward = all.any(|settings| settings.auth.as_ref().is_some_and(|auth| auth.forward.is_some()));
        set_auth_services(&mut tree, services, has_forward);

        let merged = self.with_settings(&tree).and_then(|merged| merged.with_timeouts_of(&tree));
        merged.ok_or_else(|| MergeError::Conflict { name: last.clone(), field: "policies" })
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

/// Changes the settings by which a route would override a policy with `hosts`.
fn yield_to_host_policy(own: &mut Settings, policy: &Settings) {
    if policy.auth.is_some() && own.auth.as_deref().is_some_and(Auth::is_none) {
        own.auth = None;
    }
    if policy.sticky.is_on() {
        own.sticky.unset_if_off();
    }

    match (&mut own.maintenance, policy.maintenance.on()) {
        (_, None) => {}
        (Switch::On(maintenance), Some(theirs)) => {
            let exempt =
                common_networks(maintenance.allow_clients.write().items(), theirs.allow_clients.write().items());
            maintenance.allow_clients = View::read(&Parsed::List(exempt)).unwrap_or_default();
        }
        (maintenance, Some(theirs)) => *maintenance = Switch::On(theirs.clone()),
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

/// Merges the policy's value `theirs` into `own`. The error is the field that conflicts.
fn merge(field: &'static Field, own: &mut Parsed, theirs: &Parsed) -> Result<(), &'static str> {
    if theirs.is_unset() {
        return Ok(());
    }
    if own.is_unset() {
        *own = theirs.clone();
        return Ok(());
    }

    match (field.merge(), &mut *own, theirs) {
        (Merge::First, ..) => {}
        (Merge::Min, Parsed::Number(own), Parsed::Number(theirs)) => *own = (*own).min(*theirs),
        (Merge::Append, Parsed::List(items), _) => items.extend_from_slice(theirs.items()),
        (Merge::Append, Parsed::Object(_), _) => append_by_name(own, theirs),
        (Merge::Intersect, Parsed::List(items), _) => intersect(field, items, theirs.items()),
        (Merge::Children, Parsed::Object(_), Parsed::Object(_)) => merge_children(field, own, theirs)?,
        _ => merge_equal(field, own, theirs)?,
    }
    Ok(())
}

/// Both values must be the same, except that two single sign-ons with one provider have their own rule.
fn merge_equal(field: &'static Field, own: &mut Parsed, theirs: &Parsed) -> Result<(), &'static str> {
    if own == theirs {
        return Ok(());
    }
    if field.path() != "auth.oidc" {
        return Err(field.path());
    }
    *own = oidc::merged(own, theirs).ok_or(field.path())?;
    Ok(())
}

fn merge_children(field: &'static Field, own: &mut Parsed, theirs: &Parsed) -> Result<(), &'static str> {
    for child in field.children().filter(|child| !theirs[child.name()].is_unset()) {
        let mut value = own.take(child.name());
        if child.merge() == Merge::Entries {
            value = with_entries(&value, &theirs[child.name()], own["remove"].items());
        } else {
            merge(child, &mut value, &theirs[child.name()])?;
        }
        own.set(child.name(), value);
    }
    Ok(())
}

/// The headers that a route sets, and those of the policy that the route neither sets nor has `removed`.
fn with_entries(own: &Parsed, theirs: &Parsed, removed: &[Parsed]) -> Parsed {
    let added = theirs.members().filter(|(name, _)| removed.iter().all(|item| item.as_str() != Some(*name)));
    Parsed::object(added.chain(own.members()).map(|(name, value)| (name, value.clone())))
}

/// For headers that are added: `{"Link": ["a"]}` and `{"Link": ["b"]}` give `{"Link": ["a", "b"]}`.
fn append_by_name(own: &mut Parsed, theirs: &Parsed) {
    for (name, values) in theirs.members() {
        let both = [own[name].items(), values.items()].concat();
        own.set(name, Parsed::List(both));
    }
}

fn intersect(field: &Field, own: &mut Vec<Parsed>, theirs: &[Parsed]) {
    if field.kind() == Kind::Words {
        own.retain(|item| theirs.contains(item));
    } else {
        *own = common_networks(own, theirs);
    }
}

/// Two networks overlap only if one contains the other. A single address stays beside a wider network, since it may name a relay.
fn common_networks(a: &[Parsed], b: &[Parsed]) -> Vec<Parsed> {
    let in_a = NetworkSet::new(a);
    let in_b = NetworkSet::new(b);
    let mut both: Vec<Parsed> = a.iter().filter(|network| in_b.contains(network)).cloned().collect();

    let found = NetworkSet::new(&both);
    let is_new = |network: &Parsed| !found.contains(network) || is_single_address(network) && !a.contains(network);
    both.extend(b.iter().filter(|network| in_a.contains(network) && is_new(network)).cloned());
    both
}

fn is_single_address(item: &Parsed) -> bool {
    matches!(item, Parsed::Network(network) if network.prefix_len() == network.max_prefix_len())
}

//! Tells from the changed rules alone that a write opens nothing. That is needed where a host has too many conditions to ask
//! about every class of requests. It may miss a harmless write, which then needs a confirmation.

use roo_route::{Restrictions, RuleKey, Scheme};

use super::rules::{HostRules, is_as_strict, is_guard, source_keeps_inheritance, tests_clients};
use super::{Weakens, serves};
use crate::router::Entry;
use crate::router::inheritance::Reach;
use crate::router::inheritance::unconditional::has_opt_out;

impl HostRules<'_> {
    pub(super) fn only_tighten(&self, weakens: Weakens<'_>) -> bool {
        let is_removal_harmless = self.before.iter().all(|(key, old)| self.after.contains_key(key) || only_hides(old));

        is_removal_harmless
            && self.after.iter().all(|(key, new)| match self.before.get(key) {
                Some(old) if is_as_strict(old, new, weakens) || only_hides(old) && only_hides(new) => true,
                Some(old) => self.is_stricter_version(key, old, new, weakens),
                None => self.is_harmless_addition(key, new),
            })
    }

    /// Such as the same rule with a password.
    fn is_stricter_version(&self, key: &RuleKey, old: &Entry, new: &Entry, weakens: Weakens<'_>) -> bool {
        let [before, after] = [old, new].map(|entry| entry.route.settings());
        let takes_same_requests =
            (&before.matching, before.priority, before.weight) == (&after.matching, after.priority, after.weight);
        let inherits_as_much = (has_opt_out(&old.route) || !has_opt_out(&new.route))
            && source_keeps_inheritance(&old.route, &new.route)
            && old.route.forwards() == new.route.forwards();
        let has_same_exceptions = old.versions().map(|it| &it.lifted).eq(new.versions().map(|it| &it.lifted));

        takes_same_requests
            && inherits_as_much
            && has_same_exceptions
            && serves(&old.route) == serves(&new.route)
            && old.versions().zip(new.versions()).all(|(old, new)| !weakens(&old.route, &new.route))
            && self.replaces_no_protection(key, own_restrictions(new) - own_restrictions(old))
    }

    /// Such as a fixed error, or a path that inherits everything.
    fn is_harmless_addition(&self, key: &RuleKey, new: &Entry) -> bool {
        // A new origin takes the requests of another scheme, port or host.
        if self.before.keys().all(|other| other.origin != key.origin) {
            return false;
        }
        if !self.replaces_no_protection(key, own_restrictions(new)) {
            return false;
        }

        let inherits_all = new.route.forwards()
            && !has_opt_out(&new.route)
            && Reach::of(&new.route) != Reach::OwnHostWithoutTraefik
            && (Reach::of(&new.route) == Reach::All || self.before.keys().all(|it| it.origin.host == key.origin.host))
            && new.route.settings().weight.is_none();
        let has_exceptions = new.exceptions().next().is_some();
        !has_exceptions
            && (!serves(&new.route) || inherits_all && !self.before.values().any(|it| has_address_condition(it)))
    }

    /// A list that a rule gains replaces the list that it or its heirs have inherited, which may be shorter. An HTTP rule
    /// with a login or a list of its own is no longer redirected to an HTTPS rule for listed clients.
    fn replaces_no_protection(&self, key: &RuleKey, gained: Restrictions) -> bool {
        let lists = gained - Restrictions::AUTH;
        let related = if lists.intersects(Restrictions::LISTED_ADDRESS) { Restrictions::LISTED_ADDRESS } else { lists };

        gained.is_empty()
            || self.before.iter().all(|(other, entry)| {
                let may_redirect = key.origin.scheme == Scheme::Http && other.origin.scheme == Scheme::Https;
                let has_list = entry.versions().any(|it| it.route.restrictions().intersects(lists | related));
                !has_list && !(may_redirect && is_guard(entry))
            })
    }
}

/// A fixed error for all clients, such as a 404 for `\.log$`. To change or remove it needs no confirmation.
fn only_hides(entry: &Entry) -> bool {
    entry.is_block() && !is_guard(entry)
}

fn has_address_condition(entry: &Entry) -> bool {
    tests_clients(entry, false) || tests_clients(entry, true)
}

fn own_restrictions(entry: &Entry) -> Restrictions {
    entry.route.restrictions() - entry.inherited().iter().map(|one| one.restrictions).collect()
}

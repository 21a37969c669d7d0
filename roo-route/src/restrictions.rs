//! The login and the client lists of a route, which other routes inherit one by one.

use crate::Route;
use crate::policy::{Auth, Settings};

bitflags::bitflags! {
    /// A set of the top-level fields that refuse some visitors.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct Restrictions: u8 {
        /// `allow_clients`.
        const ALLOW_CLIENTS = 1;
        /// `allow_countries`.
        const ALLOW_COUNTRIES = 1 << 1;
        /// `allow_lists`.
        const ALLOW_LISTS = 1 << 2;
        /// `auth`, with any method.
        const AUTH = 1 << 3;
        /// `deny_clients`.
        const DENY_CLIENTS = 1 << 4;
        /// `deny_countries`.
        const DENY_COUNTRIES = 1 << 5;
        /// `deny_lists`.
        const DENY_LISTS = 1 << 6;
    }
}

impl Restrictions {
    /// The lists that admit only the addresses in them.
    pub const LISTED_ADDRESS: Restrictions = Self::ALLOW_CLIENTS.union(Self::ALLOW_LISTS);

    /// A login or a listed address.
    pub const PRIVATE: Restrictions = Self::AUTH.union(Self::LISTED_ADDRESS);

    /// Those that `settings` has. An empty allow list admits nobody, so it counts. An empty deny list does not.
    pub fn of(settings: &Settings) -> Restrictions {
        let has_items = |list: &Option<Vec<String>>| list.as_ref().is_some_and(|list| !list.is_empty());

        let mut found = Restrictions::empty();
        found.set(Self::ALLOW_CLIENTS, settings.allow_clients.is_some());
        found.set(Self::ALLOW_COUNTRIES, settings.allow_countries.is_some());
        found.set(Self::ALLOW_LISTS, settings.allow_lists.is_some());
        found.set(Self::AUTH, settings.auth.as_deref().is_some_and(Auth::has_method));
        found.set(Self::DENY_CLIENTS, !settings.deny_clients.is_empty());
        found.set(Self::DENY_COUNTRIES, has_items(&settings.deny_countries));
        found.set(Self::DENY_LISTS, has_items(&settings.deny_lists));
        found
    }

    /// Whether it has a login or any allow list.
    pub fn refuses_strangers(self) -> bool {
        self.intersects(Self::PRIVATE | Self::ALLOW_COUNTRIES)
    }

    /// The names of its fields, such as `auth`.
    pub fn names(self) -> Vec<String> {
        self.iter_names().map(|(name, _)| name.to_ascii_lowercase()).collect()
    }

    /// Whether it has the field with this path, or the object that the field belongs to.
    pub(crate) fn has_field(self, path: &str) -> bool {
        let top_level = path.split('.').next().unwrap_or(path);
        self.iter_names().any(|(name, _)| name.eq_ignore_ascii_case(top_level))
    }
}

impl Route {
    /// Its login and its client lists. Named policies count only once they are merged in.
    pub fn restrictions(&self) -> Restrictions {
        Restrictions::of(self.settings())
    }

    /// Replaces these `restrictions` with those of `other`.
    pub fn copy_restrictions(&mut self, other: &Route, restrictions: Restrictions) {
        let own = self.settings_mut();
        let theirs = other.settings();

        for restriction in restrictions {
            match restriction {
                Restrictions::ALLOW_CLIENTS => own.allow_clients.clone_from(&theirs.allow_clients),
                Restrictions::ALLOW_COUNTRIES => own.allow_countries.clone_from(&theirs.allow_countries),
                Restrictions::ALLOW_LISTS => own.allow_lists.clone_from(&theirs.allow_lists),
                Restrictions::AUTH => own.auth.clone_from(&theirs.auth),
                Restrictions::DENY_CLIENTS => own.deny_clients.clone_from(&theirs.deny_clients),
                Restrictions::DENY_COUNTRIES => own.deny_countries.clone_from(&theirs.deny_countries),
                Restrictions::DENY_LISTS => own.deny_lists.clone_from(&theirs.deny_lists),
                other => unreachable!("{other:?} is not one restriction"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fields;

    #[test]
    fn every_field_that_refuses_visitors_is_inherited() {
        let restricting = fields::all().iter().filter(|field| field.restricts_access());
        for field in restricting.filter(|field| !matches!(field.path(), "closed" | "policies")) {
            assert!(Restrictions::all().has_field(field.path()), "{}", field.path());
        }
    }
}

//! What an issuer is told of the world.

use std::ops::Deref;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use crate::cert::Facts;
use crate::cert::keys::Keys;

/// Names to be served, lower-case, each with the keys that its certificate shall have if not those of
/// [`crate::Settings::keys`].
pub type Names = ByName<Option<Keys>>;

/// Certificates by name.
pub type Inventory = ByName<Facts>;

/// Something by name. A copy costs nothing: it shares what is the same in both. Remembers what changed last, so that who
/// follows it need not look at all of it.
#[derive(Debug, Clone)]
pub struct ByName<T> {
    entries: RedBlackTreeMapSync<String, T>,
    /// How many changes there were.
    version: u64,
    /// The names of the last changes, by version.
    recent: RedBlackTreeMapSync<u64, String>,
    /// Only in [`Names`]. They are published together with the names, so that no name is ordered before its issuer is known.
    issuers: RedBlackTreeMapSync<String, IssuerKind>,
    /// Only in [`Names`].
    rationed: RedBlackTreeSetSync<String>,
}

/// The issuer that was chosen for one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IssuerKind {
    /// Roo's own CA, also for a public name.
    Internal,
    /// The ACME CAs, also for a private name or an IP address.
    Acme,
}

impl Names {
    /// Chooses the issuer of a name. With `None` that follows from the name.
    pub fn set_issuer(&mut self, name: &str, issuer: Option<IssuerKind>) {
        if self.issuer(name) == issuer {
            return;
        }
        self.changed(name.to_owned());
        match issuer {
            Some(issuer) => self.issuers.insert_mut(name.to_owned(), issuer),
            None => drop(self.issuers.remove_mut(name)),
        }
    }

    /// The issuer that was chosen for a name.
    pub fn issuer(&self, name: &str) -> Option<IssuerKind> {
        self.issuers.get(name).copied()
    }

    /// Marks a name that has no route of its own: an on-demand name or a customer's. Only the first orders of such names
    /// wait for [`crate::Limits`].
    pub fn set_rationed(&mut self, name: &str, is_rationed: bool) {
        if self.is_rationed(name) != is_rationed {
            self.changed(name.to_owned());
            self.rationed =
                if is_rationed { self.rationed.insert(name.to_owned()) } else { self.rationed.remove(name) };
        }
    }

    /// See [`Names::set_rationed`].
    pub fn is_rationed(&self, name: &str) -> bool {
        self.rationed.contains(name)
    }
}

impl<T> ByName<T> {
    /// Puts something in, in place of the former of that name.
    pub fn insert_mut(&mut self, name: String, value: T) {
        self.changed(name.clone());
        self.entries.insert_mut(name, value);
    }

    /// Takes out what is there; whether anything was.
    pub fn remove_mut(&mut self, name: &str) -> bool {
        self.changed(name.to_owned());
        self.entries.remove_mut(name)
    }

    /// How many changes there were.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// The names that changed after `version`; `None` if that is too long ago to know.
    pub(crate) fn changed_since(&self, version: u64) -> Option<impl Iterator<Item = &String>> {
        let known = version <= self.version && self.version - version <= RECENT_MAX;
        known.then(|| self.recent.range(version + 1..).map(|(_, name)| name))
    }

    fn changed(&mut self, name: String) {
        self.version += 1;
        self.recent.insert_mut(self.version, name);
        if let Some(forgotten) = self.version.checked_sub(RECENT_MAX) {
            self.recent.remove_mut(&forgotten);
        }
    }
}

impl<T> Default for ByName<T> {
    fn default() -> Self {
        let (entries, recent, issuers, rationed) = Default::default();
        Self { entries, version: 0, recent, issuers, rationed }
    }
}

impl<T> Deref for ByName<T> {
    type Target = RedBlackTreeMapSync<String, T>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

/// Changes that are remembered. Who missed more looks at everything.
const RECENT_MAX: u64 = 1_024;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn the_last_changes_are_known() {
        let mut names = Names::default();
        let since =
            |names: &Names, version| names.changed_since(version).map(|names| names.cloned().collect::<Vec<_>>());
        assert_eq!(since(&names, 0), Some(Vec::new()));
        names.insert_mut("a".to_owned(), None);
        let version = names.version();
        names.insert_mut("b".to_owned(), None);
        assert!(names.remove_mut("a"));
        assert_eq!(since(&names, version), Some(vec!["b".to_owned(), "a".to_owned()]));
        assert_eq!(names.size(), 1);
        for _ in 0..RECENT_MAX {
            names.insert_mut("c".to_owned(), None);
        }
        assert_eq!(since(&names, version), None);
        assert_eq!(names.recent.size() as u64, RECENT_MAX);
        assert_eq!(since(&names, names.version() + 1), None, "another one's");
    }
}

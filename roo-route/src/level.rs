//! The feature level that a cluster needs before it may store a route or a named policy.

use crate::Route;
use crate::fields;
use crate::parsed::Parsed;
use crate::policy::NamedPolicy;

/// The level of the oldest release that a cluster may have. Most routes need no more.
pub const BASE_LEVEL: u8 = 10;

/// A field that needs more than [`BASE_LEVEL`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewField {
    /// For messages, such as `sticky.same_site`.
    pub name: &'static str,
    /// The lowest feature level at which every node understands it.
    pub level: u8,
}

impl Route {
    /// The lowest feature level at which every node understands it.
    pub fn feature_level(&self) -> u8 {
        self.newest_field().map_or(BASE_LEVEL, |field| field.level)
    }

    /// The field that needs the highest feature level.
    pub fn newest_field(&self) -> Option<NewField> {
        newest_field(&self.tree())
    }
}

impl NamedPolicy {
    /// The field that needs the highest feature level.
    pub fn newest_field(&self) -> Option<NewField> {
        let field = fields::policy_notify();
        let notify = self.notify().map(|_| NewField { name: field.path(), level: field.level() });
        newest_field(self.tree()).into_iter().chain(notify).max_by_key(|field| field.level)
    }
}

fn newest_field(tree: &Parsed) -> Option<NewField> {
    let recent = fields::all().iter().filter(|field| field.level() > BASE_LEVEL);
    let used = recent.filter(|field| !tree.at(field.path()).is_unset());
    used.map(|field| NewField { name: field.path(), level: field.level() }).max_by_key(|field| field.level)
}

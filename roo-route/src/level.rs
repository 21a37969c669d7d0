//! The feature level that a cluster needs before it may store a route or a named policy.

use crate::Route;
use crate::fields;
use crate::parsed::Parsed;
use crate::policy::{NamedPolicy, Settings};

/// The level of the oldest release that a cluster may have. Most routes need no more.
pub const BASE_LEVEL: u8 = 8;

/// The level of `"audience": "*"`. Earlier releases take `*` for the name of an audience, and refuse every token.
const ANY_AUDIENCE_LEVEL: u8 = 9;

impl Route {
    /// The lowest feature level at which every node understands it.
    pub fn feature_level(&self) -> u8 {
        level_of(&self.tree(), self.settings())
    }
}

impl NamedPolicy {
    /// The lowest feature level at which every node understands it.
    pub fn feature_level(&self) -> u8 {
        level_of(self.tree(), self.settings())
    }
}

fn level_of(tree: &Parsed, settings: &Settings) -> u8 {
    let jwt = settings.auth.as_ref().and_then(|auth| auth.jwt.as_ref());
    let of_values = if jwt.is_some_and(|jwt| jwt.accepts_any_audience()) { ANY_AUDIENCE_LEVEL } else { BASE_LEVEL };

    let recent = fields::all().iter().filter(|field| field.level() > BASE_LEVEL);
    recent.filter(|field| !tree.at(field.path()).is_unset()).map(|field| field.level()).fold(of_values, u8::max)
}

//! `headers`: edits of request and response headers.

use http::{HeaderName, HeaderValue};

use super::placeholders::pieces;
use crate::Defaulted;
use crate::view::view;

/// Header edits in both directions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Headers {
    /// Towards the upstream.
    pub request: HeaderRules,
    /// Towards the client.
    pub response: HeaderRules,
}

/// Applied in the order `remove`, `set`, `add`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeaderRules {
    /// Replaces all values. Each name occurs once.
    pub set: Vec<(HeaderName, HeaderValue)>,
    /// Adds a value.
    pub add: Vec<(HeaderName, HeaderValue)>,
    /// Removes all values.
    pub remove: Vec<HeaderName>,
    /// Sets a response header unless the upstream sends it.
    pub default: Defaulted<Vec<(HeaderName, HeaderValue)>>,
}

view!(Headers { request, response });
view!(HeaderRules { set, add, remove, default });

impl HeaderRules {
    /// Whether it sets, adds or removes this header.
    pub fn edits(&self, name: &HeaderName) -> bool {
        self.remove.contains(name) || self.set.iter().chain(&self.add).any(|(own, _)| own == name)
    }

    /// Whether a value has a placeholder.
    pub fn has_placeholders(&self) -> bool {
        self.set.iter().chain(&self.add).any(|(_, value)| pieces(value).is_some())
    }
}

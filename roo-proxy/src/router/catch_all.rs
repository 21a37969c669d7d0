//! The host `*`, which serves the names that no other route has.

use std::sync::Arc;

use roo_route::{HostName, Scheme};

use super::RouteTable;
use super::listener::Listener;
use super::rules::Rules;

/// The name of the one certificate that clients of `*` get, unless there is a default SNI.
pub const CATCH_ALL_CERTIFICATE: &str = "unknown-host.invalid";

pub(crate) fn catch_all_certificate() -> HostName {
    HostName::parse(CATCH_ALL_CERTIFICATE).expect("the constant is a valid name")
}

impl RouteTable {
    /// Whether `*` has rules for `scheme`, and no other route has `name` on any scheme or port. `None` is a missing SNI.
    pub(crate) fn catches(&self, name: Option<&HostName>, scheme: Scheme) -> bool {
        let own = self.exact.get(HostName::any()).and_then(|routes| routes.scheme(scheme).rules().next());
        let is_known = |name| self.has_own_route(name) || self.alias(name).is_some();
        own.is_some_and(|rules| name.is_none_or(|name| !is_known(name) && !self.bypasses_policy(name, rules)))
    }

    /// As [`RouteTable::find_on`], for the rules of `*`.
    pub(crate) fn find_catch_all(
        &self,
        listener: Listener,
        host: &HostName,
        port: Option<u16>,
        scheme: Scheme,
    ) -> Option<&Arc<Rules>> {
        self.find_on(listener, HostName::any(), port, scheme).filter(|_| self.catches(Some(host), scheme))
    }
}

//! The rule that serves an ACME http-01 challenge which is not Roo's own.

use std::sync::Arc;

use super::identity::identity_headers;
use super::rules::Rules;
use super::{Entry, RouteTable};

impl RouteTable {
    /// The rule without its host policies, for an http-01 challenge that its own application answers.
    pub(crate) fn for_challenge(&self, entry: &Arc<Entry>) -> Option<Arc<Entry>> {
        let key = entry.key.as_ref().filter(|key| !self.host_policies(key).is_empty())?;
        let written = self.rules_of(&key.origin)?.get(key)?.written();
        let build = || {
            let named = self.policies.without_host_policies();
            let rules = Rules::changed(None, [(key.clone(), Some(written.clone()))].into(), &named)?;
            // The application trusts the identity headers of the login, so a client must not set them.
            let mut identity = identity_headers(&entry.route);
            identity.extend(entry.foreign_identity.iter().cloned());
            let stripping = rules.with_foreign_identity(|_| identity.as_slice().into());
            Some(stripping.unwrap_or(rules).first().clone())
        };
        entry.for_challenge.get_or_init(build).clone()
    }
}

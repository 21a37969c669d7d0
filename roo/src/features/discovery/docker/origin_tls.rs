//! Client authentication and the certificate's key belong to an origin, so only its own rule may set them.

use std::collections::BTreeMap;

use roo_kv::Key;
use roo_proxy::{RouteDocument, RuleKey, TlsPolicy};

use super::document::without_tls;
use super::wishes::{Conflict, Wish};
use crate::features::routes;
use crate::store::keys;

/// Removes these settings from path rules and named rules. One that asks for other client authentication than its origin has
/// is closed. `standing` gives the stored rules that stay. Returns warnings.
pub(super) fn settle<'h>(
    granted: &mut BTreeMap<Key, Wish<'_>>,
    standing: impl Fn(&Key) -> Option<&'h RouteDocument>,
    conflicts: &mut Vec<Conflict>,
) -> Vec<Conflict> {
    let has_tls =
        |wish: &Wish<'_>| wish.route.client_tls != TlsPolicy::default() || wish.route.certificate_key.is_some();
    let below = granted.extract_if(.., |_, wish| !wish.rule.is_root() && has_tls(wish));
    let mut warnings = Vec::new();
    for (key, mut wish) in below.collect::<Vec<_>>() {
        let root = keys::rule(&RuleKey::from(wish.rule.origin.clone()));
        let root = granted.get(&root).map(|root| &root.route).or_else(|| standing(&root));
        let asked = std::mem::take(&mut wish.route);
        wish.route = without_tls(&asked);
        let message = |effect: &str| {
            let cause = routes::prepare(routes::Writer::Labels, &wish.rule, asked.clone())
                .err()
                .map(|refusal| refusal.to_string())
                .unwrap_or_default();
            format!("{}: {cause}, so {effect}: set it for {} without roo.path", wish.label, wish.rule.origin)
        };
        if asked.client_tls != TlsPolicy::default() && root.is_none_or(|root| root.client_tls != asked.client_tls) {
            conflicts.push(wish.conflict(message("the rule is closed")));
            let reason = format!("the origin lacks the client authentication that {} asks for", wish.service);
            wish.route.settings_mut().closed = Some(reason);
        } else if asked.certificate_key.is_some()
            && root.is_none_or(|root| root.certificate_key != asked.certificate_key)
        {
            warnings.push(wish.conflict(message("roo.certificate-key is ignored")));
        }
        granted.insert(key, wish);
    }
    warnings
}

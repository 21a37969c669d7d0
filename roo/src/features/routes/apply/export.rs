//! The stored routes and policies, as an apply takes them.

use roo_kv::Key;
use roo_route::{RuleKey, Scheme};
use serde_json::Value;

use super::current::{Current, Owner};
use super::{Applier, Error};
use crate::features::routes::apply::model::RouteExport;
use crate::features::routes::{secrets, value};
use crate::store::keys;
use crate::task::spawn_blocking;

impl Applier {
    /// The entries of `set`; without it, all but the routes from labels or with a lease.
    pub(crate) async fn export(
        &self,
        set: Option<String>,
        may_read: impl Fn(&Key) -> bool + Send + 'static,
    ) -> Result<RouteExport, Error> {
        let current = Current::read(&self.store, self.vault.clone()).await?;
        let exported = spawn_blocking(move || export(&current, set.as_deref(), may_read));
        exported.await.map_err(|_| Error::Stopping)
    }
}

fn export(current: &Current, set: Option<&str>, may_read: impl Fn(&Key) -> bool) -> RouteExport {
    let is_selected = |owner: Owner| set.map_or(!matches!(owner, Owner::Labels(_)), |set| owner.is_set(set));
    let mut export = RouteExport::default();
    for name in current.policies.keys().filter(|name| may_read(&keys::policy(name))) {
        match current.policy(name) {
            _ if !is_selected(current.policy_owner(name)) => {}
            Some(policy) => {
                drop(export.policies.insert(name.to_string(), secrets::redacted(value::policy_document(&policy))))
            }
            None => export.warnings.push(format!("policy {name} is left out, since this node cannot read it")),
        }
    }
    for (key, entry) in current.routes.iter().filter(|(key, entry)| may_read(key) && entry.lease.is_none()) {
        match keys::rule_of(key.as_str()) {
            _ if !is_selected(Owner::of_route(entry)) => {}
            Some(rule) => {
                drop(export.routes.insert(short_rule(&rule), short_route(secrets::redacted(current.document(key)))))
            }
            None => export.warnings.push(format!("{key} is left out, since its key is invalid")),
        }
    }
    export
}

/// `shop.example/api` for `shop.example:https/api/`.
fn short_rule(rule: &RuleKey) -> String {
    let canonical = rule.to_string();
    let short = canonical.replacen(":https", "", 1).replacen("/;", ";", 1).trim_end_matches('/').to_owned();
    if RuleKey::parse_typed(&short, Scheme::Https).is_ok_and(|same| same == *rule) { short } else { canonical }
}

/// Without `source`, with a single destination as text, and as only that if it has no other field.
fn short_route(mut document: Value) -> Value {
    let Some(members) = document.as_object_mut() else { return document };
    members.remove("source");
    let is_alone = members.len() == 1;
    let Some(to) = members.get_mut("to") else { return document };
    if let Some([url @ Value::String(_)]) = to.as_array().map(Vec::as_slice) {
        *to = url.clone();
    }
    if is_alone { to.take() } else { document }
}

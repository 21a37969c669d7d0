//! The stored routes and policies that an apply is planned against, and who owns them.

use std::collections::BTreeMap;
use std::sync::Arc;

use roo_kv::{Entry, Key, ReadLevel, Revision, Store};
use roo_route::Route;
use roo_route::policy::{NamedPolicy, PolicyName};
use serde_json::Value;

use super::SOURCE_PREFIX;
use crate::features::routes::stopped::Stopped;
use crate::features::routes::value;
use crate::store::vault::Vault;
use crate::store::{keys, scan_all};

pub(super) struct Current {
    pub(super) vault: Arc<Vault>,
    pub(super) routes: BTreeMap<Key, Entry>,
    pub(super) policies: BTreeMap<PolicyName, Entry>,
    /// By [`keys::policy_set`].
    policy_sets: BTreeMap<Key, Entry>,
    pub(super) stopped: Stopped,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Owner {
    Manual,
    Set(String),
    /// With the route's `source`.
    Labels(String),
}

impl Owner {
    pub(super) fn of_route(entry: &Entry) -> Self {
        let Some(source) = value::source(&entry.value) else { return Self::Manual };
        match source.strip_prefix(SOURCE_PREFIX) {
            Some(set) => Self::Set(set.to_owned()),
            None if value::is_from_labels(&source) => Self::Labels(source),
            None => Self::Manual,
        }
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        matches!(self, Self::Set(own) if own == name)
    }
}

impl Current {
    pub(super) async fn read(store: &Store, vault: Arc<Vault>) -> Result<Self, roo_kv::Error> {
        let routes = scan_all(store, keys::ROUTE_PREFIX, ReadLevel::Linearizable).await?.into_iter().collect();
        let named =
            |(key, entry): (Key, Entry)| Some((key.as_str().strip_prefix(keys::POLICY_PREFIX)?.parse().ok()?, entry));
        let policies =
            scan_all(store, keys::POLICY_PREFIX, ReadLevel::Stale).await?.into_iter().filter_map(named).collect();
        let policy_sets = scan_all(store, keys::POLICY_SET_PREFIX, ReadLevel::Stale).await?.into_iter().collect();
        Ok(Self { vault, routes, policies, policy_sets, stopped: Stopped::read(store).await })
    }

    /// The revision of the newest route or policy.
    pub(super) fn last_write(&self) -> Option<Revision> {
        self.routes.values().chain(self.policies.values()).map(|entry| entry.mod_revision).max()
    }

    pub(super) fn route(&self, key: &Key) -> Option<Route> {
        value::decode(&self.vault, key, &self.routes.get(key)?.value).ok()
    }

    pub(super) fn policy(&self, name: &PolicyName) -> Option<NamedPolicy> {
        value::decode_policy(&self.vault, &keys::policy(name), &self.policies.get(name)?.value).ok()
    }

    pub(super) fn policy_owner(&self, name: &PolicyName) -> Owner {
        let set = self.policy_sets.get(&keys::policy_set(name));
        set.map_or(Owner::Manual, |entry| Owner::Set(String::from_utf8_lossy(&entry.value).into_owned()))
    }

    pub(super) fn has_set(&self, name: &str) -> bool {
        self.policies.keys().any(|policy| self.policy_owner(policy).is_set(name))
            || self.routes.values().any(|entry| Owner::of_route(entry).is_set(name))
    }

    /// The document under the key of a route or a policy, with its secrets. Null if there is none.
    pub(super) fn document(&self, key: &Key) -> Value {
        let document = match key.as_str().strip_prefix(keys::POLICY_PREFIX) {
            Some(name) => name.parse().ok().and_then(|name| self.policy(&name)).as_ref().map(value::policy_document),
            None => self.routes.get(key).map(|entry| value::stored_document(&self.vault, key, &entry.value)),
        };
        document.unwrap_or_default()
    }
}

//! What callers see of stored values.

use axum::body::Bytes;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roo_kv::{Entry, Key};

use crate::api::{Api, Rights};
use crate::features::routes::{credentials, value};
use crate::model::{Id, store};
use crate::store::keys::{self, Access};

/// What a caller sees of a value. Of a route: all but its secrets. Of a certificate: its facts. Of an instance: all. Of
/// anything else of Roo's own: nothing.
pub(crate) fn shown(api: &Api, key: &Key, entry: &Entry) -> Bytes {
    match keys::access(key.as_str()) {
        Access::Ordinary => entry.value.clone(),
        Access::Route => value::without_credentials(&entry.value),
        Access::Reserved if key.as_str().starts_with(keys::INSTANCE_PREFIX) => entry.value.clone(),
        Access::Reserved => match key.as_str().strip_prefix(keys::CERTIFICATE_PREFIX) {
            Some(name) => Bytes::from(api.vault.facts_json(name, &entry.value)),
            None => Bytes::new(),
        },
    }
}

/// As [`shown`], for a read of this one key: an administrator gets a route with its secrets.
pub(crate) fn shown_alone(api: &Api, rights: &Rights, key: &Key, entry: &Entry) -> Bytes {
    if rights.admin
        && keys::access(key.as_str()) == Access::Route
        && let Ok(route) = value::decode(&api.vault, key, &entry.value)
        && (route.has_secrets() || credentials::are_in(&route))
    {
        return route.to_json().into();
    }
    shown(api, key, entry)
}

/// An entry as the caller may see it.
pub(crate) fn facts(api: &Api, key: &Key, entry: &Entry) -> store::Entry {
    store::Entry {
        key: key.to_string(),
        value: STANDARD.encode(shown(api, key, entry)),
        create_revision: entry.create_revision.0,
        mod_revision: entry.mod_revision.0,
        version: entry.version,
        lease: entry.lease.map(Id::of),
    }
}

//! The credentials that a route sends to its upstream, such as the value of a request header `Authorization`.
//!
//! They are redacted and encrypted like the secret fields.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use roo_kv::{Entry, Event, Expect, Key, PutOptions, Store};
use roo_route::Route;
use roo_route::policy::{REDACTED, visit_credentials};
use serde_json::Value;

use super::{Invalid, value};
use crate::context::Context;
use crate::store::vault::Vault;
use crate::store::{envelope, keys, singleton};
use crate::task;

/// The fields that decide which server gets the credentials.
const RECIPIENTS: [&str; 5] = ["to", "standby", "tls.ca", "tls.insecure", "health.port"];

const RETRY_DELAY: Duration = Duration::from_secs(5);

/// By JSON pointer, so that a later release may recognise other names and still read them.
pub(super) type Credentials = BTreeMap<String, String>;

/// Replaces each credential of a document with a placeholder, and returns the credentials.
pub(super) fn redact(document: &mut Value) -> Credentials {
    let mut credentials = Credentials::new();
    visit_credentials(document, |pointer, text| {
        credentials.insert(pointer, std::mem::replace(text, REDACTED.to_owned()));
    });
    credentials
}

/// The inverse of [`redact`].
pub(super) fn restore(document: &mut Value, credentials: Credentials) {
    for (pointer, credential) in credentials {
        if let Some(value) = document.pointer_mut(&pointer) {
            *value = credential.into();
        }
    }
}

pub(crate) fn are_in(route: &Route) -> bool {
    !redact(&mut value::document(route)).is_empty()
}

/// Whether the document of a stored value has a credential that is not encrypted.
pub(super) fn are_readable(value: &[u8]) -> bool {
    let document = envelope::split(value).map(|(document, _)| document);
    let document = document.or_else(|| Route::unchecked_json(value).ok());
    document.is_some_and(|mut document| redact(&mut document).values().any(|text| text != REDACTED))
}

/// The pointers of the placeholders in `document`.
pub(super) fn placeholders(document: &mut Value) -> Vec<String> {
    let mut pointers = Vec::new();
    visit_credentials(document, |pointer, text| pointers.extend((text == REDACTED).then_some(pointer)));
    pointers
}

/// Replaces the placeholders in `document` with the credentials that `stored` has under the same names.
///
/// A writer who may not read a credential must not have it sent elsewhere, so it `may_move` only for an administrator.
pub(super) fn fill(document: &mut Value, mut stored: Value, may_move: bool) -> Result<(), Invalid> {
    let is_changed = |path: &&str| !is_same_recipient(path, document, &stored);
    let moved_by = RECIPIENTS.into_iter().find(is_changed).filter(|_| !may_move);
    // The stored names of headers are in lower case.
    let known = redact(&mut stored);

    for pointer in placeholders(document) {
        let field = pointer[1..].replace('/', ".");
        let message = match (known.get(&pointer).or_else(|| known.get(&pointer.to_ascii_lowercase())), moved_by) {
            (Some(credential), None) => {
                restore(document, Credentials::from([(pointer, credential.clone())]));
                continue;
            }
            (Some(_), Some(recipient)) => {
                format!("the stored {field} is not kept when {recipient} changes; write its value too")
            }
            (None, _) => format!("`{REDACTED}` stands for a stored {field}, but there is none; write its value"),
        };
        return Err(Invalid { field: None, message, hint: None });
    }
    Ok(())
}

/// `stored` is canonical, but `document` may have another spelling, such as `localhost:3000` for its URL.
fn is_same_recipient(path: &str, document: &Value, stored: &Value) -> bool {
    let (new, old) = (value::at(document, path), value::at(stored, path));
    let canonical = |to: &Value| Route::parse_new(serde_json::json!({ "to": to }).to_string().as_bytes()).ok();
    new == old || matches!(path, "to" | "standby") && canonical(new).is_some_and(|new| Some(new) == canonical(old))
}

/// Has the leader encrypt the credentials that an earlier release has stored, or that a restore brings back.
pub(super) fn start_encrypting(context: &Context<'_>) {
    let (store, vault) = (context.store.clone(), context.vault.clone());
    let job = singleton::on_leader(store.clone(), move || encrypt_stored(store.clone(), vault.clone()));
    task::spawn(context.shutdown.clone().run_until_cancelled_owned(job));
}

/// Returns after an error, and is then started again.
async fn encrypt_stored(store: Store, vault: Arc<Vault>) {
    let mut changes = store.watch(keys::ROUTE_PREFIX);
    'watch: while let Ok(batch) = changes.next().await {
        for event in batch.events {
            let Event::Put { key, entry, .. } = event else { continue };
            if let Err(error) = encrypt(&store, &vault, &key, entry).await {
                tracing::warn!(%key, %error, "cannot encrypt the credentials of a route; retrying");
                break 'watch;
            }
        }
        tokio::task::yield_now().await;
    }
    tokio::time::sleep(RETRY_DELAY).await;
}

async fn encrypt(store: &Store, vault: &Vault, key: &Key, entry: Entry) -> Result<(), String> {
    if !are_readable(&entry.value) {
        return Ok(());
    }
    // A route that cannot be decoded is closed, and must stay as it was written.
    let Ok(route) = value::decode(vault, key, &entry.value) else { return Ok(()) };
    if !are_in(&route) {
        return Ok(());
    }

    let value = value::encode(vault, key, &route).map_err(|error| error.to_string())?;
    let options = PutOptions { expect: Some(Expect::Revision(entry.mod_revision)), lease: entry.lease };
    match store.put(key.clone(), value, options).await {
        // After a conflict, the watch brings the newer value.
        Ok(_) | Err(roo_kv::Error::Conflict { .. }) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn route(to: &str, authorization: &str) -> Value {
        json!({ "to": to, "headers": { "request": { "set": { "authorization": authorization } } } })
    }

    #[test]
    fn only_fixed_values_with_telling_names_or_passwords_are_credentials() {
        let set = json!({
            "authorization": "Bearer hunter2", "x-api-key": "k", "cookie": "key=0123456789; {header.cookie}",
            "host": "app", "x-env": "prod", "x-token": "Bearer {header.x-key}", "x-auth-user": "{user}", "x-secret": "",
        });
        let original = json!({
            "headers": { "request": { "set": set, "add": { "x-token": ["a", "{user}"] } } },
            "health": { "headers": { "x-probe": "1", "authorization": "Basic YQ==" } },
            "fastcgi": { "params": { "DB_PASS": "p", "DATABASE_URL": "mysql://a:b@db/c", "APP_URL": "https://a/b:c@d" } },
        });

        let mut document = original.clone();
        let credentials = redact(&mut document);
        let expected = [
            "/fastcgi/params/DATABASE_URL",
            "/fastcgi/params/DB_PASS",
            "/headers/request/add/x-token/0",
            "/headers/request/set/authorization",
            "/headers/request/set/cookie",
            "/headers/request/set/x-api-key",
            "/health/headers/authorization",
        ];
        assert_eq!(Vec::from_iter(credentials.keys()), expected);
        assert_eq!(placeholders(&mut document).len(), expected.len());

        let mut filled = document.clone();
        fill(&mut filled, original.clone(), false).expect("all are stored");
        restore(&mut document, credentials);
        assert_eq!([document, filled], [original.clone(), original]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_credential_that_was_stored_in_plain_text_is_encrypted() {
        let dir = tempfile::tempdir().expect("a directory");
        let secret = roo_kv::Secret::from_text("a secret that tests share").expect("a secret");
        let store = crate::store::testing::start(dir.path(), secret).await;
        let vault = Vault::new(store.clone(), None, false);

        let key: Key = "com.roo.host:a.test:http".parse().expect("a key");
        let plain = route("http://app", "Bearer hunter2").to_string();
        store.put(key.clone(), plain.into(), PutOptions::default()).await.expect("a write");
        let read = async || store.get(&key, roo_kv::ReadLevel::Linearizable).await.expect("a read").expect("a route");

        encrypt(&store, &vault, &key, read().await).await.expect("a write");
        let stored = read().await.value;
        assert!(!String::from_utf8_lossy(&stored).contains("hunter2"));
        assert!(value::decode(&vault, &key, &stored).expect("a route").to_json().contains("hunter2"));
        store.shutdown().await;
    }

    #[test]
    fn only_an_administrator_keeps_a_credential_for_another_server() {
        for (to, may_move, is_kept) in
            [("app:80", false, true), ("http://other", false, false), ("http://other", true, true)]
        {
            let filled = fill(&mut route(to, REDACTED), route("http://app:80", "Bearer hunter2"), may_move);
            assert_eq!(filled.is_ok(), is_kept, "{to}");
        }
        assert!(fill(&mut route("http://app", REDACTED), Value::Null, true).is_err());
    }
}

//! The HMAC key of sticky session cookies: random, created once per cluster, and encrypted in the store.
//!
//! It is not derived from the cluster secret, so sessions survive a secret rotation. Each node derives its QUIC stateless
//! reset key and the key of single sign-on sessions from it.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use roo_kv::{Entry, Expect, NodeId, PutOptions, Store};
use roo_proxy::Control;

use crate::process::essential;
use crate::store::keys;
use crate::store::loading::Loading;
use crate::store::mirror::Mirror;
use crate::store::vault::Vault;

const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Gives the stored key to the proxy, and creates it if there is none.
pub(super) fn publish(store: &Store, loading: &Loading, vault: Arc<Vault>, control: Control) {
    let mut mirror =
        Mirror::tracked(loading, "sessions", keys::STICKY, |name, _, entry| name.is_empty().then_some(entry));
    let store = store.clone();

    essential::spawn(async move {
        let mut is_running = mirror.update().await;
        let mut last_error = None;
        while is_running {
            let stored = mirror.values().next().map(|entry| open(&vault, entry));
            match &stored {
                Some(Ok(key)) => {
                    control.set_sticky_key(key);
                    control.set_session_secret(key);
                    control.set_stateless_reset_key(reset_key(key, store.status().node_id).as_ref());
                }
                Some(Err(error)) if last_error.replace(error.clone()).as_ref() != Some(error) => {
                    tracing::error!(
                        error,
                        "cannot use the stored key of sticky sessions; this node keeps its current one"
                    );
                }
                _ => {}
            }

            let retry = async {
                match stored {
                    Some(Ok(_)) => std::future::pending().await,
                    Some(Err(_)) => {}
                    None => create(&store, &vault).await,
                }
                tokio::time::sleep(RETRY_AFTER).await;
            };
            tokio::select! {
                updated = mirror.update() => is_running = updated,
                () = retry => {}
            }
        }
    });
}

/// With one key for all nodes, any node would reveal the reset tokens of the others' connections.
fn reset_key(key: &[u8; 32], node: NodeId) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), format!("stateless reset\0{node}").as_bytes())
}

fn open(vault: &Vault, entry: &Entry) -> Result<[u8; 32], String> {
    let plain = vault.open(&keys::sticky(), &entry.value).map_err(|error| error.to_string())?;
    plain.try_into().map_err(|_| "it does not have 32 bytes".to_owned())
}

/// Stores a new key, unless another node is first.
async fn create(store: &Store, vault: &Vault) {
    // Until it is in a cluster, a node may use a secret that no other node will have.
    if store.status_changes().wait_for(roo_kv::Status::is_ready).await.is_err() {
        return;
    }

    let mut key = [0; 32];
    let sealed = aws_lc_rs::rand::fill(&mut key).ok().and_then(|()| vault.seal(&keys::sticky(), &key).ok());
    let Some(sealed) = sealed else { return tracing::warn!("cannot create the key of sticky sessions") };
    if let Err(error) =
        store.put(keys::sticky(), sealed, PutOptions { expect: Some(Expect::Absent), lease: None }).await
    {
        tracing::debug!(%error, "did not store a new key of sticky sessions");
    }
}

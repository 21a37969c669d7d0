//! Keeps a node from serving, and from ordering certificates, with outdated settings.
//!
//! A node starts with the settings in its own copy of the store. A new node has none, and a node that was away has old ones. A
//! restore brings others too. The gate is one of the caches that the proxy waits for. If it finds other settings, it never finishes
//! loading, and the process executes itself again with them.

use std::future::pending;

use roo_kv::ReadLevel;

use super::record::Record;
use super::{Request, StoredSettings};
use crate::context::Context;
use crate::store::keys;

pub(super) fn start(context: &mut Context<'_>, settings: &StoredSettings, is_successor: bool) {
    let mut changes = context.loading.watch("settings", keys::SETTINGS);
    let store = context.store.clone();
    let vault = context.vault.clone();
    let loading = context.loading.clone();
    let running = settings.running.clone();
    let requests = settings.requests.clone();
    let is_open = settings.is_open.clone();

    context.spawn(async move {
        while changes.next_all().await.is_ok() {
            // A restart would make a handover fail. Once the proxy is open, the rollout applies the changes.
            if is_open.is_cancelled() || (is_successor && !loading.has_loaded()) {
                continue;
            }
            // The rollout reports a record that cannot be read.
            let Ok(record) = Record::load(&store, &vault, ReadLevel::Stale).await else { continue };

            if running.is_outdated_by(&record.values) && running.is_outdated_by(&record.target()) {
                // The receiver is gone only if the node stops.
                let _ = requests.send(Request::Restart(record.values)).await;
                pending::<()>().await;
            }
        }
    });
}

//! The rate limits and outages of the CAs, as the issuer stores them. Every node follows them to explain a delay.

use std::collections::BTreeMap;
use std::sync::Arc;

use roo_acme::Ledger;
use roo_kv::{Entry, Key, Store};
use tokio::sync::watch;

use crate::store::keys;
use crate::store::mirror::Mirror;
use crate::store::vault::Vault;

/// By directory.
pub(super) type Ledgers = BTreeMap<String, Ledger>;

/// The ledgers as the store has them, until it ends. The issuer reports one that cannot be read.
pub(super) fn follow(store: &Store, vault: Arc<Vault>) -> watch::Receiver<Ledgers> {
    let (sender, ledgers) = watch::channel(Ledgers::new());
    let decode = move |_: &str, key: &Key, entry: Entry| Ledger::decode(&vault.open(key, &entry.value).ok()?).ok();
    Mirror::new(store, keys::LEDGER_PREFIX, decode).spawn(move |all| {
        sender.send_replace(all.iter().map(|(directory, it)| (directory.to_owned(), Ledger::clone(it))).collect());
    });
    ledgers
}

//! Chooses the stored settings that a process starts with.

use std::fs::File;
use std::io::BufReader;
use std::time::Duration;

use roo_kv::{ReadLevel, Store};

use crate::config::Mode;
use crate::config::stored::Values;
use crate::features::settings::record::Record;
use crate::store::vault::Vault;

const DEV_LEADER_WAIT: Duration = Duration::from_secs(10);

/// Those that the previous process has `handed` over, or else those in this node's copy of the store. That copy may be outdated,
/// which `features::settings::gate` finds out before the node serves.
pub(super) async fn at_start(handed: Option<File>, store: &Store, vault: &Vault, mode: Mode) -> Values {
    if let Some(Ok(values)) = handed.map(|file| serde_json::from_reader(BufReader::new(file))) {
        return values;
    }

    // `roo dev` cannot restart until it has a certificate, for which it must have passed the gate.
    if mode == Mode::Dev {
        let mut serving = store.serving_revision();
        drop(tokio::time::timeout(DEV_LEADER_WAIT, serving.wait_for(Option::is_some)).await);
    }
    // The rollout reports a record that cannot be read.
    Record::load(store, vault, ReadLevel::Stale).await.unwrap_or_default().values
}

//! Refuses a start with a secret that cannot decrypt the node's data.
//!
//! Such a node would serve no certificates and no passwords, and what it encrypts would break once the secret is right.
//! The check runs before anything writes to the store.

use std::time::Duration;

use roo_kv::{Key, ReadLevel, Scan, SealError, Secret, Status, Store};
use tokio::time::{Instant, sleep};

use crate::config::Config;
use crate::error::Failure;
use crate::store::vault::Vault;
use crate::store::{keys, rotation};

/// The operator creates this file to start without the secret. It counts for one start.
const ACCEPT_LOSS: &str = "accept-secret-loss";

/// How many values of each kind are tried.
const SAMPLE_SIZE: usize = 16;

/// How long a member that may have missed a rotation waits for a leader.
const LEADER_WAIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// `replaces_generated`: the data directory has a generated secret, which the given one replaces.
pub(super) async fn check(
    config: &Config,
    store: &Store,
    vault: &Vault,
    replaces_generated: bool,
) -> Result<(), Failure> {
    let accept_loss = config.data_dir.join(ACCEPT_LOSS);
    if std::fs::remove_file(&accept_loss).is_ok() {
        tracing::warn!("{ACCEPT_LOSS} exists, so this node starts even if its secret cannot decrypt its data");
        return Ok(());
    }

    // A member that missed a rotation has data under the old secret, until it has caught up with the others.
    let mut deadline = Instant::now() + LEADER_WAIT;
    loop {
        let status = store.status();
        if can_decrypt(store, vault, replaces_generated).await {
            return Ok(());
        }
        if status.leader.is_some() {
            deadline = Instant::now() + LEADER_WAIT;
        }
        if status.is_ready() || is_alone(&status) || Instant::now() >= deadline {
            break;
        }
        sleep(POLL_INTERVAL).await;
    }

    let status = store.status();
    store.shutdown().await;
    let missed_rotation = if status.members.iter().any(|member| member.id != status.node_id) {
        " If the secret was rotated while this node was off, start the other nodes first, with the new secret."
    } else {
        ""
    };
    Err(Failure::Failed(format!(
        "the secret cannot decrypt the data in {}. Set the secret that this cluster last ran with (--secret, ROO_SECRET or \
         ROO_SECRET_FILE), and check it for typos and quotes. To change a secret, start with the old one and run `roo \
         secret rotate`.{missed_rotation} If the secret is lost, restore a backup into an empty data directory with `roo \
         restore --without-sealed`; to take that backup from this node, create the empty file {} and start it",
        config.data_dir.display(),
        accept_loss.display()
    )))
}

/// A node that was removed from a cluster of two also knows a single member, which is the other node.
fn is_alone(status: &Status) -> bool {
    matches!(&status.members[..], [only] if only.id == status.node_id)
}

/// Whether the store has no encrypted values, or the node's secret decrypts at least one.
async fn can_decrypt(store: &Store, vault: &Vault, replaces_generated: bool) -> bool {
    // The keyring also opens values under an earlier secret. That counts only while they are being encrypted again.
    let is_changing = replaces_generated || rotation::concerns_current_secret(store).await;
    let spellings = store.keyring().secrets().current().spellings();
    let has_other_secret = |key: &Key, record: &[u8]| {
        let is_other = |secret: &Secret| secret.sealer().open(key.as_str(), record) == Err(SealError::OtherKey);
        if is_changing { vault.open(key, record) == Err(SealError::OtherKey) } else { spellings.iter().all(is_other) }
    };

    let mut has_values = false;
    for prefix in keys::prefixes(|row| row.value == keys::Value::Sealed) {
        // A store that has failed reports that by itself.
        let Ok(page) = store.scan(Scan { limit: SAMPLE_SIZE, ..Scan::prefix(prefix) }, ReadLevel::Stale).await else {
            return true;
        };
        if page.entries.iter().any(|(key, entry)| !has_other_secret(key, &entry.value)) {
            return true;
        }
        has_values |= !page.entries.is_empty();
    }
    !has_values
}

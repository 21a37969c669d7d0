//! Restoring a backup into a cluster in which Roo has already written routes and certificates by itself.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use roo_discovery::Instance;
use roo_kv::{Existing, Key, ReadLevel, RestorePolicy, Scan, Store};
use tokio_util::sync::CancellationToken;

use crate::api::auth::lock;
use crate::context::problems::{Problems, TaskProblem};
use crate::features::certs::status::{CertificateBook, is_imported};
use crate::features::discovery::docker::{
    self, BackupLabels, PLAIN_SOURCE_PREFIX, SOURCE_PREFIX as SWARM_SOURCE_PREFIX,
};
use crate::features::routes::domains::Record;
use crate::features::routes::{self};
use crate::model::check::Check;
use crate::model::domains::Source;
use crate::store::keys;
use crate::store::vault::Vault;

/// Between checks whether the awaited restore has happened.
const POLL: Duration = Duration::from_millis(200);

/// Whether this process holds certificate orders back for a restore.
static IS_AWAITED: AtomicBool = AtomicBool::new(false);

/// What a restore leaves out, replaces and keeps.
pub(crate) struct Policy {
    pub(crate) vault: Arc<Vault>,
    /// Certificates come from the internal CA, which the backup replaces.
    pub(crate) is_internal: bool,
    /// `--store-bytes`.
    pub(crate) store_bytes: usize,
    pub(crate) labels: Mutex<BackupLabels>,
}

impl RestorePolicy for Policy {
    /// A cluster may have exceeded its quota, so a restore may too.
    fn bytes_max(&self) -> usize {
        self.store_bytes.saturating_mul(2)
    }

    fn inspect(&self, key: &Key, value: &[u8]) {
        self.labels.lock().add(&self.vault, key, value);
    }

    /// Addresses of tasks and containers are left out: in the new cluster they may belong to other services.
    fn is_stale(&self, key: &Key, value: &[u8]) -> bool {
        match key.as_str() {
            key if key.starts_with(keys::INSTANCE_PREFIX) => {
                Instance::parse(value).is_ok_and(|instance| docker::writes(instance.source.as_str()))
            }
            key if key.starts_with(keys::ROUTE_PREFIX) => has_source(value, PLAIN_SOURCE_PREFIX),
            key => keys::row(key).restore == keys::Restore::Skipped,
        }
    }

    fn existing(&self, key: &Key, value: &[u8], in_backup: bool) -> Existing {
        // A backup's `roo api lock` replaces the default, but a restore never unlocks the API.
        if key.as_str() == keys::API_LOCK {
            return if in_backup && value == lock::BY_DEFAULT { Existing::Replace } else { Existing::Keep };
        }
        // What the backup lacks stays, so that those sites are not interrupted.
        let unless_in_backup = if in_backup { Existing::Replace } else { Existing::Keep };
        if let Some(name) = key.as_str().strip_prefix(keys::CERTIFICATE_PREFIX) {
            return match self.vault.open_certificate(name, value) {
                Ok(certificate) if is_imported(&certificate.facts()) => Existing::Keep,
                Ok(_) if self.is_internal => Existing::Replace,
                Ok(_) => unless_in_backup,
                Err(_) => Existing::Refuse,
            };
        }
        let is_from_labels = key.as_str().starts_with(keys::ROUTE_PREFIX) && is_label_route(value);
        // A handshake may add it before the restore has run.
        let is_asked_domain = key.as_str().starts_with(keys::DOMAIN_PREFIX)
            && serde_json::from_slice::<Record>(value).is_ok_and(|record| record.source == Source::Ask);
        if is_from_labels || is_asked_domain { unless_in_backup } else { Existing::Refuse }
    }
}

fn has_source(route: &[u8], prefix: &str) -> bool {
    routes::value::source(route).is_some_and(|source| source.starts_with(prefix))
}

fn is_label_route(route: &[u8]) -> bool {
    has_source(route, SWARM_SOURCE_PREFIX) || has_source(route, PLAIN_SOURCE_PREFIX)
}

/// Whether the store has a policy, or a route that is not from labels. A restore refuses such a cluster.
async fn is_configured(store: &Store) -> bool {
    let policies = store.scan(Scan::prefix(keys::POLICY_PREFIX), ReadLevel::Stale).await;
    if policies.is_ok_and(|page| !page.entries.is_empty()) {
        return true;
    }
    let mut scan = Scan::prefix(keys::ROUTE_PREFIX);
    while let Ok(page) = store.scan(scan.clone(), ReadLevel::Stale).await {
        if page.entries.iter().any(|(_, entry)| !is_label_route(&entry.value)) {
            return true;
        }
        if !page.more {
            break;
        }
        scan.after = page.entries.last().map(|(key, _)| key.clone());
    }
    false
}

/// Why a new cluster waits for a restore.
pub(crate) struct Wait {
    /// Continues a sentence after "because".
    pub(crate) cause: String,
    pub(crate) fix: &'static str,
    /// Cancelled if the cluster is to start without a restore after all.
    pub(crate) is_waived: CancellationToken,
}

impl Wait {
    pub(super) fn new(cause: String, fix: &'static str) -> Self {
        Self { cause, fix, is_waived: CancellationToken::new() }
    }
}

/// The wait of this node, if it has one. A new node may learn of it from its peers, but always before it is loaded.
#[derive(Clone, Default)]
pub(crate) struct PendingWait(Arc<OnceLock<Wait>>);

impl PendingWait {
    pub(crate) fn of_setting(await_restore: bool) -> Self {
        let pending = Self::default();
        if await_restore {
            let cause = "--await-restore is set and no backup was restored".to_owned();
            let fix = "run `roo restore FILE`, or remove --await-restore (ROO_AWAIT_RESTORE) and restart the node";
            pending.begin(Wait::new(cause, fix));
        }
        pending
    }

    /// [`hold_orders`] ends it.
    pub(super) fn begin(&self, wait: Wait) {
        if self.0.set(wait).is_ok() {
            IS_AWAITED.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn get(&self) -> Option<&Wait> {
        self.0.get()
    }
}

/// Whether requests and certificate orders are on hold until `roo restore` has run.
pub(crate) fn is_awaited() -> bool {
    IS_AWAITED.load(Ordering::Relaxed)
}

/// Reports orders as on hold, and returns once a backup was restored. It is to be called after the
/// certificates were loaded: a cluster that already has issued ones does not wait, since they need renewal.
/// Nor does one that is already configured when this node starts, since it has sites to serve.
pub(crate) async fn hold_orders(store: &Store, certificates: &CertificateBook, problems: &Problems, wait: &Wait) {
    let was_configured = is_configured(store).await;
    let inventory = certificates.inventory();
    let is_in_use =
        || was_configured || store.was_recovered() || inventory.borrow().iter().any(|(_, facts)| !is_imported(facts));
    if !is_in_use() {
        let message = format!("orders no certificates, because {}", wait.cause);
        let fix = wait.fix;
        tracing::warn!("this node {message}; {fix}");
        problems.set(Check::Certificate, "", TaskProblem { is_error: true, message, fix, ..TaskProblem::default() });
    }
    while !is_in_use() && !wait.is_waived.is_cancelled() {
        tokio::time::sleep(POLL).await;
    }
    problems.clear(Check::Certificate, "");
    IS_AWAITED.store(false, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use roo_kv::Secret;
    use serde_json::json;

    use super::*;
    use crate::store::testing;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn only_what_people_wrote_blocks_a_restore_and_task_addresses_are_left_out() {
        let dir = tempfile::tempdir().unwrap();
        let store = testing::start(dir.path(), Secret::from_text("a secret that tests share").unwrap()).await;
        let policy = Policy {
            vault: Arc::new(Vault::new(store.clone(), None, false)),
            is_internal: false,
            store_bytes: 1 << 20,
            labels: Mutex::default(),
        };

        let key: Key = "com.roo.host:shop.test:https".parse().unwrap();
        let route = |source: &str| json!({ "to": ["http://shop"], "source": source }).to_string().into_bytes();
        for (value, is_stale, in_backup, otherwise) in [
            (route("docker:shop"), false, Existing::Replace, Existing::Keep),
            (route("container:shop"), true, Existing::Replace, Existing::Keep),
            (route("ansible"), false, Existing::Refuse, Existing::Refuse),
            (b"http://shop".to_vec(), false, Existing::Refuse, Existing::Refuse),
        ] {
            let found =
                (policy.is_stale(&key, &value), [true, false].map(|is_in| policy.existing(&key, &value, is_in)));
            assert_eq!(found, (is_stale, [in_backup, otherwise]), "{}", String::from_utf8_lossy(&value));
        }

        let lock_key = keys::api_lock();
        assert_eq!(policy.existing(&lock_key, lock::BY_DEFAULT, true), Existing::Replace);
        assert_eq!(policy.existing(&lock_key, b"true", true), Existing::Keep);

        let key: Key = "com.roo.domain:customer.test".parse().unwrap();
        for (source, expected) in
            [("ask", [Existing::Replace, Existing::Keep]), ("api", [Existing::Refuse, Existing::Refuse])]
        {
            let value = json!({ "route": "shop.test", "source": source }).to_string();
            assert_eq!([true, false].map(|is_in| policy.existing(&key, value.as_bytes(), is_in)), expected);
        }

        let key: Key = "com.roo.service:shop:a".parse().unwrap();
        for (source, is_stale) in [("docker", true), ("container", true), ("api", false)] {
            let value =
                json!({ "version": 1, "service": "shop", "id": "a", "address": "10.0.1.7:80", "source": source })
                    .to_string();
            Instance::parse(value.as_bytes()).unwrap();
            assert_eq!(policy.is_stale(&key, value.as_bytes()), is_stale, "{source}");
        }
        assert!(policy.is_stale(&keys::lock("issuer"), b"") && !policy.is_stale(&keys::internal_ca(), b""));
        store.shutdown().await;
    }
}

//! `--certs-dir` and Docker secrets: certificates in files are imported at the start and whenever they change.
//!
//! Of two certificates for a name the newer one stays, so that nodes with different files do not take turns.
//!
//! The first scan happens before the node reports itself ready.

mod files;
mod notice;
mod pairs;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use roo_acme::{Certificate, Inventory, Managed};
use roo_kv::{ReadLevel, Store};
use roo_route::ShellWord;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::import::{self, Checked, Import, read_pem};
use super::status::CertificateBook;
use crate::store::loading::Token;
use crate::store::vault::Vault;
use crate::store::{as_seen, clock, keys};
use crate::task::{self, spawn_blocking};
use files::Files;
use notice::Notice;
use pairs::Pair;

/// Imports the certificates in `dirs` and in Docker's secrets until `shutdown`. Holds `loading` during the first import.
pub(super) fn start(
    dirs: Vec<PathBuf>,
    store: Store,
    vault: Arc<Vault>,
    certificates: &CertificateBook,
    loading: Token,
    shutdown: CancellationToken,
) -> impl Future<Output = ()> + use<> {
    let first = CancellationToken::new();
    task::spawn(first.clone().run_until_cancelled_owned(hold_while_writable(store.clone(), loading)));
    let (files, inventory) = (Files::new(dirs, PathBuf::from(SECRETS)), certificates.inventory());
    let importer = Importer { store, vault, inventory, first, done: HashSet::new() };
    async move { shutdown.run_until_cancelled(importer.run(files)).await.unwrap_or_default() }
}

/// A node without a quorum cannot import, and must serve the certificates it has.
async fn hold_while_writable(store: Store, _loading: Token) {
    sleep(QUORUM_WAIT).await;
    drop(store.serving_revision().wait_for(Option::is_some).await);
    drop(store.status_changes().wait_for(|status| status.leader.is_none()).await);
}

struct Importer {
    store: Store,
    vault: Arc<Vault>,
    inventory: watch::Receiver<Inventory>,
    /// Cancelled when the first import has ended.
    first: CancellationToken,
    /// Pairs that were imported, were not needed, or cannot be used.
    done: HashSet<Pair>,
}

enum NotImported {
    /// Retried at the next scan.
    Store(String),
    Unusable(String),
}

impl Importer {
    async fn run(mut self, mut files: Files) {
        let (mut logged, mut quick_retries) = (BTreeSet::new(), QUICK_RETRIES);
        let mut set_back = clock::set_back();
        loop {
            // Files that seemed to have expired may be valid.
            if set_back.borrow_and_update().has_changed() {
                self.done.clear();
            }
            let scanned = spawn_blocking(move || {
                let skipped = files.refresh();
                let (pairs, unused) = pairs::find(&files.by_path);
                (files, pairs, skipped.into_iter().chain(unused).collect::<BTreeSet<Notice>>())
            });
            let Ok((scanned, pairs, notices)) = scanned.await else { return self.first.cancel() };
            notices.difference(&logged).for_each(Notice::log);
            (files, logged) = (scanned, notices);
            if self.import_all(pairs).await || quick_retries == 0 {
                self.first.cancel();
                task::tick(SCAN_INTERVAL).await;
            } else {
                quick_retries -= 1;
            }
        }
    }

    /// Imports the pairs that are new and waits until they are served. Returns whether none is left to retry.
    async fn import_all(&mut self, pairs: Vec<Pair>) -> bool {
        let before = std::mem::take(&mut self.done);
        let mut serials = BTreeMap::new();
        let mut is_complete = true;
        for pair in pairs {
            let file = pair.certificate.display().to_string();
            let outcome = if before.contains(&pair) { Ok(None) } else { self.import(&pair).await };
            match outcome {
                Ok(None) => {}
                Ok(Some(Checked { certificate, names })) => {
                    tracing::info!(file, ?names, "imported a certificate from a file");
                    if let Some(problem) = import::incomplete_chain(&certificate) {
                        tracing::warn!(
                            file,
                            problem,
                            "the chain may be incomplete; unless the issuer is a root, append its certificate to the file"
                        );
                    }
                    serials.extend(names.into_iter().map(|name| (name, certificate.serial.clone())));
                }
                Err(NotImported::Store(error)) => {
                    tracing::debug!(file, error, "cannot store a certificate yet; retrying");
                    is_complete = false;
                    continue;
                }
                Err(NotImported::Unusable(error)) => {
                    let key = pair.key.display().to_string();
                    tracing::warn!(file, key, error, "cannot use this certificate; correct its files");
                }
            }
            self.done.insert(pair);
        }

        let are_served = |have: &Inventory| {
            serials.iter().all(|(name, serial)| have.get(name).is_some_and(|facts| facts.serial == *serial))
        };
        // Another node may have stored a newer one meanwhile.
        let _ = timeout(SERVED_WAIT, self.inventory.wait_for(are_served)).await;
        is_complete
    }

    /// Stores a pair under each of its names for which it is better than what is there; `None` if there is no such name.
    async fn import(&self, pair: &Pair) -> Result<Option<Checked>, NotImported> {
        let to_read = pair.clone();
        let checked = spawn_blocking(move || read(&to_read)).await.map_err(NotImported::store)?;
        let Checked { certificate, names } = checked.map_err(NotImported::Unusable)?;

        // If the store has stopped, the next call fails.
        let _ = self.store.status_changes().wait_for(roo_kv::Status::is_ready).await;
        let mut better = Vec::new();
        let mut compare = Vec::new();
        for name in names {
            let key = keys::certificate(&name);
            let entry = self.store.get(&key, ReadLevel::Linearizable).await.map_err(NotImported::store)?;
            let stored = entry.as_ref().map(|entry| self.vault.open_certificate(&name, &entry.value)).transpose();
            let stored = stored.map_err(|error| {
                NotImported::store(format!(
                    "cannot read the stored certificate ({error}); `roo cert rm {}` removes it",
                    ShellWord(&name)
                ))
            })?;
            if stored.is_none_or(|stored| is_better(&name, &certificate, &stored)) {
                compare.push(as_seen(&key, entry.map(|entry| entry.mod_revision)));
                better.push(name);
            }
        }
        if better.is_empty() {
            return Ok(None);
        }

        let checked = Checked { certificate, names: better };
        let outcome = import::store_where(&self.store, &self.vault, &checked, compare).await;
        match outcome.map_err(NotImported::store)?.succeeded {
            true => Ok(Some(checked)),
            false => Err(NotImported::store("another node wrote it first")),
        }
    }
}

impl NotImported {
    fn store(error: impl std::fmt::Display) -> Self {
        Self::Store(error.to_string())
    }
}

fn read(pair: &Pair) -> Result<Checked, String> {
    let mut chain_pem = read_pem(&pair.certificate)?.certificates_pem();
    if let Some(path) = &pair.intermediates {
        chain_pem += &read_pem(path)?.certificates_pem();
    }
    let key_pem = import::private_key(&read_pem(&pair.key)?).map_err(|error| error.to_string())?;
    let import = Import { chain_pem, key_pem, force: false, managed: Managed::Import, authority: None };
    import::check(import).map_err(|error| error.to_string())
}

/// Whether `ours` is to take the place of the `stored` certificate.
fn is_better(name: &str, ours: &Certificate, stored: &Certificate) -> bool {
    match stored.managed {
        // The same certificate, with intermediates that were missing.
        Managed::Import if ours.chain_pem.starts_with(&stored.chain_pem) => ours.chain_pem != stored.chain_pem,
        Managed::Import => stored.not_before < ours.not_before,
        // What was ordered in place of one that was about to end stays.
        Managed::Automatic => roo_acme::renew_at(name, &ours.facts(), None) > clock::now(),
    }
}

const SECRETS: &str = "/run/secrets";
const SCAN_INTERVAL: Duration = Duration::from_secs(5);

/// How long after the start a node without a quorum waits for the first import.
const QUORUM_WAIT: Duration = Duration::from_secs(3);

/// How long imported certificates may take from the store to the proxy.
const SERVED_WAIT: Duration = Duration::from_secs(2);

/// Nodes that start together with the same files race to store them.
const QUICK_RETRIES: u32 = 3;

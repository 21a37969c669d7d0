//! Looks at names beside their orders: a few at once, one after the other for each, and none that would have to wait.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use roo_util::with_sources;
use tokio::sync::{OnceCell, watch};

use crate::config::authority::{AcmeConfig, Authority};
use crate::config::eligibility::is_address;
use crate::dns::addresses_of;
use crate::issuer::account::account_url;
use crate::issuer::store::FencedStore;
use crate::probe::reachability::{Reachability, SelfCheck};
use crate::probe::{self, Probe};
use crate::schedule::attempts::Attempts;
use crate::storage::{Answer, Claim, Item, Vault};

/// Runs probes in the background and stores their findings.
pub(crate) struct Prober<V> {
    store: Arc<FencedStore<V>>,
    authority: Arc<Authority>,
    /// The names being looked at, and whether they are to be looked at once more.
    busy: watch::Sender<BTreeMap<String, bool>>,
    /// What any node answers, published by the first probe that needs it; it ends with the claim.
    check: Arc<OnceCell<SelfCheck>>,
}

impl<V: Vault> Prober<V> {
    pub(crate) fn new(store: Arc<FencedStore<V>>, authority: Arc<Authority>) -> Self {
        Self { store, authority, busy: watch::Sender::default(), check: Arc::default() }
    }

    /// Whether no name is looked at: what is found can be stored only as long as the claim is held.
    pub(crate) fn is_idle(&self) -> bool {
        self.busy.borrow().is_empty()
    }

    /// Returns when no name is looked at, soon in any case. May be dropped.
    pub(crate) async fn idle(&self) {
        let _ = self.busy.subscribe().wait_for(BTreeMap::is_empty).await;
    }

    /// The text by which a request recognizes this cluster.
    pub(crate) async fn self_check(&self) -> Option<&SelfCheck> {
        self.check.get_or_try_init(|| published(self.store.vault.as_ref(), &self.store.claim)).await.ok()
    }

    /// Whether the CA should reach this cluster at port 80 of `name`. `false` if the probe is off or cannot tell at once.
    pub(crate) async fn reaches(&self, config: &AcmeConfig, name: &str) -> bool {
        let Some(probe) = config.challenges.probe() else { return false };
        let Some(check) = self.self_check().await else { return false };
        let reaches = async {
            let addresses = addresses_of(probe.resolver, name).await.unwrap_or_default();
            !(config.is_public() && addresses.iter().all(is_private))
                && matches!(Reachability::of(name, &addresses, probe.http_port, check).await, Reachability::Cluster)
        };
        tokio::time::timeout(REACH_TIMEOUT, reaches).await.unwrap_or(false)
    }

    /// Begins to look at `name`, unless too many are looked at; what is found is stored. Who is being looked at is looked at
    /// once more afterwards. Never waits, never fails.
    pub(crate) fn start(&self, name: &str) {
        let Authority::Acme(cas) = self.authority.for_name(name) else { return };
        let Some(probe) = cas.challenges().probe().filter(|_| !is_address(name)).cloned() else { return };
        let Some(place) = Place::take(&self.busy, name) else { return };
        let (vault, claim, check) = (self.store.vault.clone(), self.store.claim.clone(), self.check.clone());
        let (config, name, clock) = (cas.first().clone(), name.to_owned(), self.store.clock.clone());
        tokio::spawn(async move {
            let check = check.get_or_try_init(|| published(vault.as_ref(), &claim)).await.ok();
            loop {
                let attempts = vault.load(&Item::Attempts { name: name.clone() }).await.ok().flatten();
                let has_failed = attempts.and_then(|it| Attempts::decode(&it).ok()?.challenge).is_some();
                let account = vault.load(&Item::Account { directory: config.directory.clone() }).await;
                let account = account.ok().flatten().and_then(|stored| account_url(&stored));
                let found =
                    probe::look(&config, &probe, &name, check, has_failed, account.as_deref(), clock.now()).await;
                if let Err(error) = kept(vault.as_ref(), &claim, &name, &found).await {
                    tracing::debug!(name, error = with_sources(&error), "cannot store the probe findings");
                }
                if !place.is_wanted_again() {
                    return;
                }
            }
        });
    }
}

/// Whether a public CA cannot connect to `address`. Overlay networks use 100.64.0.0/10.
fn is_private(address: &IpAddr) -> bool {
    match address {
        IpAddr::V4(ip) => ip.is_private() || ip.is_loopback() || matches!(ip.octets(), [100, 64..128, ..]),
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_loopback(),
    }
}

/// Stores what was found; nothing, if there was nothing and is nothing.
async fn kept<V: Vault>(vault: &V, claim: &Claim, name: &str, found: &Probe) -> Result<(), crate::storage::VaultError> {
    let item = Item::Probe { name: name.to_owned() };
    if !found.findings.is_empty() {
        tracing::warn!(name, findings = ?found.findings, "the probe found problems that may prevent issuance");
        return vault.save(&item, found.encode(), claim).await;
    }
    match vault.load(&item).await? {
        Some(_) => vault.remove(&item, claim).await,
        None => Ok(()),
    }
}

async fn published<V: Vault>(vault: &V, claim: &Claim) -> Result<SelfCheck, crate::storage::VaultError> {
    let random = |count: usize| -> String { (0..count).map(|_| fastrand::alphanumeric()).collect() };
    let check = SelfCheck { token: format!("roo-probe-{}", random(16)), text: random(32) };
    let answer = Answer::Http { token: check.token.clone(), key_authorization: check.text.clone() };
    vault.publish_probe(&answer, claim).await?;
    Ok(check)
}

/// A name's place among those being looked at, free again when dropped.
struct Place {
    busy: watch::Sender<BTreeMap<String, bool>>,
    name: String,
}

impl Place {
    fn take(busy: &watch::Sender<BTreeMap<String, bool>>, name: &str) -> Option<Self> {
        let is_free = busy.send_if_modified(|names| match names.get_mut(name) {
            Some(again) => {
                *again = true;
                false
            }
            None => names.len() < PROBES_MAX && names.insert(name.to_owned(), false).is_none(),
        });
        is_free.then(|| Self { busy: busy.clone(), name: name.to_owned() })
    }

    /// Whether somebody has asked for another look since the last one began.
    fn is_wanted_again(&self) -> bool {
        let mut again = false;
        self.busy.send_modify(|names| again = names.insert(self.name.clone(), false) == Some(true));
        again
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.busy.send_modify(|names| {
            names.remove(&self.name);
        });
    }
}

/// At the same time.
const PROBES_MAX: usize = 8;
/// An order waits for this check.
const REACH_TIMEOUT: Duration = Duration::from_secs(2);

//! Decides whose labels the watchers read: the node's own settings, or else those that the cluster has stored.
//!
//! A node stores its settings once after its start. So a later deployment that forgets them neither removes the sites of Traefik
//! or nginx-proxy, nor serves them without the middlewares of their entry points.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use roo_docker::{Consent, LabelFeed, LabelSources, OtherProxy, Snapshot};
use roo_kv::{Entry, Error, Key, Op, ReadLevel, Revision, Store, Txn};
use roo_route::RuleKey;
use roo_util::Backoff;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::watch;

use super::{PLAIN_SOURCE_PREFIX, SOURCE_PREFIX};
use crate::config::{Config, LabelSettings, SettingsWatch};
use crate::features::routes::value;
use crate::features::settings::record::SettingsRecord;
use crate::store::vault::{ReadError, Vault};
use crate::store::{as_seen, keys, scan_all};

/// When a write is tried again while the cluster has no quorum. A new cluster has one within moments, and a node that is stopped
/// right after that must have stored its settings.
const RETRY: Backoff = Backoff { first: Duration::from_millis(5), factor: 2, longest: Duration::from_secs(1) };
const REPLAY_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The value of [`keys::LABEL_SETTINGS`].
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    /// Written to the cluster's [`SettingsRecord`]. Only data of format 9 has them under this key.
    #[serde(flatten)]
    settings: LabelSettings,
    /// The proxies whose sites are published without a setting, since an earlier release had published them.
    published: BTreeSet<OtherProxy>,
    /// See [`BackupLabels::open_routes`]. It is kept until the watchers have shown which proxies those routes come from.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    restored: BTreeMap<String, String>,
}

impl Stored {
    fn parse(entry: Option<&Entry>) -> Result<Self, String> {
        entry.map_or_else(
            || Ok(Self::default()),
            |it| serde_json::from_slice(&it.value).map_err(|error| error.to_string()),
        )
    }
}

/// What a backup says about labels.
///
/// A backup of 0.11.0 or earlier has no [`Stored`]. Its open routes then count as the user's consent, as in an upgrade. The nodes
/// cannot find that out afterwards: a restore leaves out the routes of containers, and the watchers close those of services.
#[derive(Default)]
pub(crate) struct BackupLabels {
    has_settings: bool,
    /// The key of each open route from labels, with its service.
    open_routes: BTreeMap<String, String>,
}

impl BackupLabels {
    /// Takes one entry of the backup.
    pub(crate) fn add(&mut self, vault: &Vault, key: &Key, value: &[u8]) {
        self.has_settings |= key.as_str() == keys::LABEL_SETTINGS;
        if key.as_str().starts_with(keys::ROUTE_PREFIX)
            && let Some(service) = service_of_open_route(vault, key, value)
        {
            self.open_routes.insert(key.as_str().to_owned(), service);
        }
    }

    /// Passes the open routes on to all nodes. Call it after the restore.
    pub(crate) async fn store_consent(self, store: &Store) -> Result<(), String> {
        if self.has_settings || self.open_routes.is_empty() {
            return Ok(());
        }

        // Each node stores its own settings under the same key after a restore, so the write may need several attempts.
        let key = keys::label_settings();
        loop {
            let entry = store.get(&key, ReadLevel::Linearizable).await.map_err(|error| error.to_string())?;
            let stored = Stored { restored: self.open_routes.clone(), ..Stored::parse(entry.as_ref())? };

            let compare = vec![as_seen(&key, entry.map(|entry| entry.mod_revision))];
            let success = vec![Op::Put { key: key.clone(), value: json!(stored).to_string().into(), lease: None }];
            let txn = Txn { compare, success, ..Txn::default() };
            if store.txn(txn).await.map_err(|error| error.to_string())?.succeeded {
                return Ok(());
            }
        }
    }
}

/// The service or container whose labels a stored route comes from. `None` also if the route is closed.
fn service_of_open_route(vault: &Vault, key: &Key, stored: &[u8]) -> Option<String> {
    let source = value::source(stored)?;
    let service = source.strip_prefix(SOURCE_PREFIX).or_else(|| source.strip_prefix(PLAIN_SOURCE_PREFIX))?;
    let is_open = value::decode(vault, key, stored).ok()?.settings().closed.is_none();
    is_open.then(|| service.to_owned())
}

/// Feeds the watchers, and stores the settings.
pub(super) struct SourceSettings {
    store: Store,
    vault: Arc<Vault>,
    own: LabelSettings,
    node_settings: SettingsWatch,
    sources: watch::Sender<Option<LabelSources>>,
    /// Whether this process has stored its own settings. Nodes with different ones must not overwrite each other for ever.
    has_stored_own: bool,
    /// See [`Consent::published`].
    published_rules: BTreeSet<(String, RuleKey)>,
    /// The proxies that those rules come from, as far as the watchers have shown.
    published: BTreeSet<OtherProxy>,
}

impl SourceSettings {
    pub(super) fn new(config: &Config, node_settings: SettingsWatch, store: Store, vault: Arc<Vault>) -> Self {
        Self {
            store,
            vault,
            own: config.label_settings.clone(),
            node_settings,
            sources: watch::Sender::new(None),
            has_stored_own: false,
            published_rules: BTreeSet::new(),
            published: BTreeSet::new(),
        }
    }

    pub(super) fn feed(&self) -> LabelFeed {
        LabelFeed::new(self.sources.subscribe())
    }

    /// Runs until the store stops. `snapshots` are those of the services and of the containers.
    pub(super) async fn run(mut self, mut snapshots: [watch::Receiver<Arc<Snapshot>>; 2]) -> Result<(), Error> {
        self.wait_for_replay().await;
        let mut changes = self.store.watch(keys::LABEL_SETTINGS);
        let mut record_changes = self.store.watch(keys::SETTINGS);
        let mut node_settings = self.node_settings.follow_in_background();
        self.published_rules = self.rules_of_earlier_release().await?;

        let mut failures: u32 = 0;
        loop {
            let consent = self.sources.borrow().as_ref().map(|sources| sources.consent.clone()).unwrap_or_default();
            for snapshots in &mut snapshots {
                self.published.extend(consent.implied_by(&snapshots.borrow_and_update().services));
            }
            let is_settled = self.settle().await?;
            failures = if is_settled { 0 } else { failures.saturating_add(1) };

            let [services, containers] = &mut snapshots;
            let has_unknown_rules =
                self.sources.borrow().as_ref().is_some_and(|sources| !sources.consent.published.is_empty());
            tokio::select! {
                batch = changes.next() => match batch {
                    // A restore has replaced what this node stored.
                    Ok(batch) => self.has_stored_own &= !batch.reset,
                    Err(_) => return Ok(()),
                },
                batch = record_changes.next() => match batch {
                    Ok(batch) => self.has_stored_own &= !batch.reset,
                    Err(_) => return Ok(()),
                },
                _ = node_settings.next() => {}
                Ok(()) = services.changed(), if has_unknown_rules => {}
                Ok(()) = containers.changed(), if has_unknown_rules => {}
                () = tokio::time::sleep(RETRY.delay(failures, 0.0)), if !is_settled => {}
            }
        }
    }

    /// A node that replays its log passes through states in which the settings are missing.
    async fn wait_for_replay(&self) {
        let serving = self.store.serving_revision().wait_for(Option::is_some).await.ok().and_then(|revision| *revision);
        while serving.is_some_and(|revision| self.store.revision() < revision) {
            tokio::time::sleep(REPLAY_POLL_INTERVAL).await;
        }
    }

    /// The open routes from labels that are older than the stored settings, each with its service.
    async fn rules_of_earlier_release(&self) -> Result<BTreeSet<(String, RuleKey)>, Error> {
        let settings = self.store.get(&keys::label_settings(), ReadLevel::Stale).await?;
        let since = settings.map_or(Revision(u64::MAX), |entry| entry.create_revision);

        let routes = scan_all(&self.store, keys::ROUTE_PREFIX, ReadLevel::Stale).await?;
        let published = routes.iter().filter(|(_, entry)| entry.mod_revision < since).filter_map(|(key, entry)| {
            Some((service_of_open_route(&self.vault, key, &entry.value)?, keys::rule_of(key.as_str())?))
        });
        Ok(published.collect())
    }

    /// Feeds the watchers, and writes what the store lacks. `false`: the write must be tried again.
    async fn settle(&mut self) -> Result<bool, Error> {
        let entry = self.store.get(&keys::label_settings(), ReadLevel::Stale).await?;
        let record = match SettingsRecord::load(&self.store, &self.vault, ReadLevel::Stale).await {
            Ok(record) => record,
            Err(ReadError::Store(error)) => return Err(error),
            // The node reports that as a problem, and may still receive a rotated secret.
            Err(ReadError::Unreadable { .. }) => return Ok(false),
        };

        let changed = Stored::parse(entry.as_ref()).and_then(|stored| {
            let stored = Stored { settings: LabelSettings::of_stored(&record.values), ..stored };
            self.publish(&stored)?;
            let wanted = self.to_store(&stored)?;
            // The key's age tells which routes an earlier release has published, so it must exist once labels are read.
            let lacks_key = entry.is_none() && wanted != Stored::default();
            Ok((wanted != stored || lacks_key).then_some(wanted))
        });

        match changed {
            Ok(Some(wanted)) => {
                if !self.write(wanted, entry.map(|entry| entry.mod_revision), record).await {
                    return Ok(false);
                }
            }
            Ok(None) => {}
            Err(error) => tracing::error!(
                error,
                "cannot read the stored --labels-from, so this node does not apply it; upgrade this node"
            ),
        }
        self.has_stored_own = true;
        Ok(true)
    }

    /// Writes `wanted`, if the key still has the revision `seen` and the record is unchanged. Returns whether it has.
    async fn write(&self, mut wanted: Stored, seen: Option<Revision>, mut record: SettingsRecord) -> bool {
        std::mem::take(&mut wanted.settings).write_to(&mut record.values);
        let Ok(mut txn) = record.to_txn(&self.vault) else { return false };

        let key = keys::label_settings();
        txn.compare.push(as_seen(&key, seen));
        txn.success.push(Op::Put { key, value: json!(wanted).to_string().into(), lease: None });
        self.store.txn(txn).await.is_ok_and(|outcome| outcome.succeeded)
    }

    fn publish(&self, stored: &Stored) -> Result<(), String> {
        let settings = self.own.or(&stored.settings);
        let mut sources = settings.sources()?;

        let is_told = |proxy: &OtherProxy| match proxy {
            _ if stored.published.contains(proxy) || self.published.contains(proxy) => true,
            OtherProxy::Traefik => settings.traefik_entrypoints.is_some(),
            OtherProxy::NginxProxy => sources.is_nginx_proxy_public,
        };
        let awaited = proxies(&sources).into_iter().filter(|proxy| !is_told(proxy)).collect();
        let restored = stored.restored.iter().filter_map(|(key, service)| Some((service.clone(), keys::rule_of(key)?)));
        let published = self.published_rules.iter().cloned().chain(restored).collect();
        sources.consent = Consent { awaited, published: Arc::new(published) };
        let node_settings = self.node_settings.get();
        sources.has_dns_01 = node_settings.has_dns_01;

        let before = self.sources.borrow().clone();
        if sources.traefik
            && !node_settings.trusted_proxies.is_empty()
            && !before.as_ref().is_some_and(|before| before.traefik)
        {
            tracing::warn!("{}", roo_docker::TRAEFIK_CLIENT_ADDRESS);
        }
        if before.as_ref() != Some(&sources) {
            self.sources.send_replace(Some(sources));
        }
        Ok(())
    }

    fn to_store(&self, stored: &Stored) -> Result<Stored, String> {
        let settings = if self.has_stored_own { stored.settings.clone() } else { self.own.or(&stored.settings) };
        // After `--labels-from none`, a proxy that is turned on again needs the user's consent again.
        let read = proxies(&settings.sources()?);
        let published = &(&stored.published | &self.published) & &read;

        // Without `--labels-from`, another node may be about to store it.
        let is_decided = settings.labels_from.is_some() && published == read;
        let restored = if is_decided { BTreeMap::new() } else { stored.restored.clone() };
        Ok(Stored { settings, published, restored })
    }
}

fn proxies(sources: &LabelSources) -> BTreeSet<OtherProxy> {
    let all = [sources.traefik.then_some(OtherProxy::Traefik), sources.nginx_proxy.then_some(OtherProxy::NginxProxy)];
    all.into_iter().flatten().collect()
}

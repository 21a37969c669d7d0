//! The records of an order in the DNS: stored, written and removed.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::AbortHandle;

use crate::acme::Proof;
use crate::config::authority::AcmeConfig;
use crate::dns::{AcmeDnsAccount, DnsConfig, DnsError, DnsRecord, DnsWriter, TxtSet, challenge_name};
use crate::issuer::error::IssueError;
use crate::issuer::ledger_cache::LedgerCache;
use crate::issuer::order::dns_wait::{propagation_time, turn_of};
use crate::issuer::order::stored::{ActiveOrder, StoredOrder};
use crate::issuer::store::FencedStore;
use crate::schedule::dns_retry::AUTOMATIC_DELAY_MAX;
use crate::schedule::txt_usage::TxtUsage;
use crate::storage::{Item, Vault, record};

/// Publishes and removes the TXT records of dns-01 challenges.
pub(crate) struct Dns01Solver<V> {
    pub(crate) store: Arc<FencedStore<V>>,
    pub(crate) ledgers: Arc<LedgerCache<V>>,
}

impl<V: Vault> Dns01Solver<V> {
    /// Writes the record of the awaited proof, unless an earlier attempt has written it.
    pub(crate) async fn write_records(
        &self,
        config: &AcmeConfig,
        name: &str,
        proofs: &[Proof],
        work: &mut ActiveOrder,
    ) -> Result<(), IssueError> {
        let failed = IssueError::Dns;
        let dns = config.challenges.dns().ok_or_else(|| failed(DnsError::NotConfigured))?;
        let place = dns.place(name).await.map_err(failed)?;
        let account = self.account(dns, name).await?;
        if let Some(account) = account.as_ref().filter(|account| account.fulldomain != place) {
            let challenge = challenge_name(name);
            let target = account.fulldomain.clone();
            return Err(failed(DnsError::NotDelegated { challenge, target }));
        }

        let Some(proof) = proofs.iter().find(|proof| proof.awaited) else { return Ok(()) };
        let record = DnsRecord { name: place, value: proof.dns_value.clone() };
        let stored = &mut work.stored;
        if stored.written().is_some_and(|(written, _)| *written == record) && !stored.has_other_provider(dns) {
            return Ok(());
        }

        let now = self.store.now();
        let time = propagation_time(config).saturating_add(AUTOMATIC_DELAY_MAX);
        if dns.keeps_one_value()
            && let Some(other) = self.ledgers.txt_usage(|usage| usage.take_turn(name, now, time)).await?
        {
            return Err(IssueError::Suspended(self.suspend(name, stored, turn_of(&other)).await?));
        }

        self.ledgers.txt_usage(|usage| usage.removed.forget(&record)).await?;

        // Stored first, so that the next issuer removes it after a crash.
        stored.records.retain(|known| *known != record);
        stored.records.push(record.clone());
        stored.written_at = None;
        stored.seen_at = None;
        let destination = dns.writer.destination();
        if !stored.written_to.contains(&destination) {
            stored.written_to.push(destination);
        }
        self.store.save_order(name, stored).await?;

        dns.present(name, &record, account.as_ref()).await.map_err(failed)?;
        stored.written_at = Some(self.store.now());
        Ok(self.store.save_order(name, stored).await?)
    }

    /// The account for `name`, where the writer needs one: from the file, or else the cluster's, registered if there
    /// is none yet.
    async fn account(&self, dns: &DnsConfig, name: &str) -> Result<Option<AcmeDnsAccount>, IssueError> {
        let DnsWriter::AcmeDns(api) = &dns.writer else { return Ok(None) };
        if let Some(account) = api.account(name) {
            return Ok(Some(account.clone()));
        }
        let item =
            Item::DnsAccount { name: name.strip_prefix("*.").unwrap_or(name).to_owned(), server: api.url.clone() };
        if let Some(account) = self.store.read(item.clone(), record::decode).await? {
            return Ok(Some(account));
        }
        let account = api.register().await.map_err(IssueError::Dns)?;
        self.store.vault.create(&item, record::encode(&account)).await?;
        // If another job was first, its account counts.
        self.store.read(item, record::decode).await
    }

    /// Removes the records of an order that stays stored. Its next attempt writes them again.
    pub(crate) async fn withdraw(
        &self,
        config: &AcmeConfig,
        name: &str,
        stored: &mut StoredOrder,
    ) -> Result<(), IssueError> {
        if stored.records.is_empty() {
            return Ok(());
        }
        (stored.written_at, stored.records_visible, stored.waits_for) = (None, false, None);
        self.store.save_order(name, stored).await?;
        // A removal that went on could delete the same value after it is written again.
        if let Some(unfinished) = self.start_removal(config, name, &stored.records).await {
            unfinished.abort();
        }
        Ok(())
    }

    /// Forgets a record whose write has failed. It may have been written all the same, so one removal is tried in the background.
    pub(crate) async fn abandon(&self, config: &AcmeConfig, name: &str, stored: &mut StoredOrder) {
        let records = std::mem::take(&mut stored.records);
        match config.challenges.dns().filter(|dns| !dns.keeps_one_value()).cloned() {
            Some(dns) => {
                self.remember_removed(config, &records).await;
                let name = name.to_owned();
                tokio::spawn(async move {
                    for record in &records {
                        dns.clean_up(&name, record).await.ok();
                    }
                });
            }
            None => self.clean_up(config, name, &records).await,
        }
    }

    /// Removes the records of an order that no longer needs them. A slow removal continues in the background.
    pub(crate) async fn clean_up(&self, config: &AcmeConfig, name: &str, records: &[DnsRecord]) {
        self.start_removal(config, name, records).await;
        self.remember_removed(config, records).await;
    }

    /// Lets doctor and the next order notice if the provider keeps these values.
    async fn remember_removed(&self, config: &AcmeConfig, records: &[DnsRecord]) {
        if config.challenges.dns().is_some_and(DnsConfig::can_check_removal) {
            let now = self.store.now();
            let remember = |usage: &mut TxtUsage| records.iter().for_each(|record| usage.removed.add(record, now));
            // If the lock is lost, these values are only not checked.
            self.ledgers.txt_usage(remember).await.ok();
        }
    }

    /// Removes Roo's earlier values that the name servers still have in `set`, beside the current `record`.
    pub(crate) async fn remove_left_over(
        &self,
        dns: &DnsConfig,
        name: &str,
        record: &DnsRecord,
        set: &TxtSet,
    ) -> Result<(), IssueError> {
        let now = self.store.now();
        let left_over =
            self.ledgers.txt_usage(|usage| usage.removed.take_left_over(&record.name, set, now, dns.wait)).await?;
        if !left_over.is_empty() && dns.can_check_removal() {
            tracing::warn!(
                record = record.name,
                values = left_over.len(),
                "earlier TXT values are still in the DNS; removing them again"
            );
            tokio::spawn(remove(dns.clone(), name.to_owned(), left_over));
        }
        Ok(())
    }

    /// Returns the task if it has not finished within [`REMOVAL_WAIT`].
    async fn start_removal(&self, config: &AcmeConfig, name: &str, records: &[DnsRecord]) -> Option<AbortHandle> {
        let (dns, now) = (config.challenges.dns().filter(|_| !records.is_empty())?, self.store.now());
        // The single value is another order's by now.
        if self.ledgers.txt_usage(|usage| usage.other_turn(name, now)).await.ok()?.is_some() {
            return None;
        }
        let mut task = tokio::spawn(remove(dns.clone(), name.to_owned(), records.to_vec()));
        let is_finished = tokio::time::timeout(REMOVAL_WAIT, &mut task).await.is_ok();
        if dns.keeps_one_value() {
            task.abort();
            self.ledgers.txt_usage(|usage| usage.end_turn(name)).await.ok()?;
        }
        (!is_finished).then(|| task.abort_handle())
    }
}

/// Best effort, a few times: a record left behind proves nothing to anybody else.
async fn remove(dns: DnsConfig, name: String, records: Vec<DnsRecord>) {
    for record in &records {
        for last in [false, false, true] {
            match dns.clean_up(&name, record).await {
                Ok(()) => break,
                Err(error) if last => {
                    tracing::warn!(record = record.name, value = record.value, %error, "cannot remove the TXT record from the DNS");
                }
                Err(_) => tokio::time::sleep(CLEAN_UP_PAUSE).await,
            }
        }
    }
}

/// How long an order waits for a removal. Meanwhile it is still stored, so a crash leaves no record behind.
const REMOVAL_WAIT: Duration = Duration::from_secs(8);
const CLEAN_UP_PAUSE: Duration = Duration::from_millis(500);

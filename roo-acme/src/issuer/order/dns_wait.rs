//! The wait between writing a TXT record and its validation.
//!
//! After a few seconds the order is suspended: its job ends, which frees the order slot and the issuer lock. Later jobs,
//! on any node, check the DNS once each and contact the CA only when the wait is over.
//!
//! If no name server responds, Roo lets the CA validate as soon as its own resolver has the record. Otherwise it does
//! so after `--acme-dns-delay` if that is set, or else after `--acme-dns-wait`.
//!
//! If the record does not appear in time, the error names the name server. That failure does not count against the CA's
//! limits. Roo leaves the record in place for the next attempt, unless the provider holds only a single value.

use std::time::Duration;

use jiff::Timestamp;
use tokio::time::{Instant, sleep};

use crate::config::authority::AcmeConfig;
use crate::config::challenge::Challenge;
use crate::config::rate_limits::later;
use crate::dns::{DnsError, DnsRecord, Propagation, TxtSet};
use crate::issuer::error::IssueError;
use crate::issuer::order::dns_records::Dns01Solver;
use crate::issuer::order::stored::{ActiveOrder, StoredOrder};
use crate::schedule::ca_selection::{Held, Scope};
use crate::schedule::dns_retry::automatic_delay;
use crate::storage::Vault;

const SUSPEND_AFTER: Duration = Duration::from_secs(2);
const POLL_MIN: Duration = Duration::from_millis(400);
const POLL_MAX: Duration = Duration::from_secs(30);
/// How long a name waits for the order of its wildcard to write a value, and the reverse.
const SIBLING_WAIT: Duration = Duration::from_secs(30);

enum Progress {
    Visible(TxtSet),
    WaitsFor(String),
}

impl<V: Vault> Dns01Solver<V> {
    /// Returns when the CA may validate; [`IssueError::Suspended`] if that takes long.
    pub(crate) async fn await_propagation(
        &self,
        config: &AcmeConfig,
        name: &str,
        work: &mut ActiveOrder,
    ) -> Result<(), IssueError> {
        let began = Instant::now();
        while let Some(what) = self.waits_for(config, name, &mut work.stored).await? {
            if began.elapsed() > SUSPEND_AFTER {
                return Err(IssueError::Suspended(self.suspend(name, &mut work.stored, what).await?));
            }
            sleep(POLL_MIN).await;
        }
        Ok(())
    }

    /// Checks a suspended order without contacting the CA. `None` if there is none, or its wait is over.
    pub(crate) async fn still_suspended(&self, config: &AcmeConfig, name: &str) -> Result<Option<Held>, IssueError> {
        let Some(dns) = config.challenges.dns() else { return Ok(None) };
        let Some(mut stored) = self.store.order(name).await?.filter(|stored| stored.waits_for.is_some()) else {
            return Ok(None);
        };
        // The attempt that follows reports an error.
        if !stored.has_other_provider(dns)
            && let Ok(Some(what)) = self.waits_for(config, name, &mut stored).await
        {
            return self.suspend(name, &mut stored, what).await.map(Some);
        }
        self.store.note_wait(name, &mut stored, None).await?;
        Ok(None)
    }

    pub(super) async fn suspend(&self, name: &str, stored: &mut StoredOrder, what: String) -> Result<Held, IssueError> {
        if stored.waits_for.is_none() {
            tracing::info!(name, waits_for = what, "the order waits for the DNS");
        }
        self.store.note_wait(name, stored, Some(what.clone())).await?;
        let pause = (self.elapsed(stored.written_at.unwrap_or(stored.created_at)) / 4).clamp(POLL_MIN, POLL_MAX);
        Ok(Held { until: later(self.store.now(), pause), scope: Scope::Name, why: what })
    }

    /// What must happen before the CA validates, if anything.
    async fn waits_for(
        &self,
        config: &AcmeConfig,
        name: &str,
        stored: &mut StoredOrder,
    ) -> Result<Option<String>, IssueError> {
        let Some((record, written_at)) = stored.written() else {
            let other = self.ledgers.txt_usage(|usage| usage.other_turn(name, self.store.now())).await?;
            return Ok(other.as_deref().map(turn_of));
        };
        let record = &record.clone();
        let progress = self.progress(config, record, written_at).await;
        let mut set = match progress.map_err(IssueError::Dns)? {
            Progress::Visible(set) => set,
            Progress::WaitsFor(what) => return Ok(Some(what)),
        };
        if let Some((sibling, order)) = self.sibling(config, name).await? {
            let waits = Ok(Some(format!("the TXT value of {sibling}, which has the same record name")));
            match order.written() {
                Some((record, written_at)) => match self.progress(config, record, written_at).await {
                    Ok(Progress::Visible(other)) => set.values.extend(other.values),
                    Ok(Progress::WaitsFor(_)) => return waits,
                    Err(_) => {}
                },
                None if self.elapsed(order.created_at) < SIBLING_WAIT => return waits,
                None => {}
            }
        }
        if let Some(end) = self.end_of_automatic_delay(config, name, stored).await? {
            return Ok(Some(format!(
                "the TXT record at {} to reach all locations of the DNS provider, until {end:.0}",
                record.name
            )));
        }
        if let Some(dns) = config.challenges.dns() {
            self.remove_left_over(dns, name, record, &set).await?;
        }
        let is_fresh = self.ledgers.txt_usage(|usage| usage.try_validate(name, record, set, self.store.now())).await?;
        Ok((!is_fresh).then(|| format!("the previous TXT record at {} to expire from the CA's cache", record.name)))
    }

    /// Starts the automatic delay for a record that has become visible. `None` once the delay is over.
    async fn end_of_automatic_delay(
        &self,
        config: &AcmeConfig,
        name: &str,
        stored: &mut StoredOrder,
    ) -> Result<Option<Timestamp>, IssueError> {
        let txt_misses = self.store.attempts(name).await?.map_or(0, |attempts| attempts.txt_misses);
        let delay = automatic_delay(&config.challenges, txt_misses);

        if stored.seen_at.is_none() && !delay.is_zero() {
            stored.seen_at = Some(self.store.now());
            self.store.save_order(name, stored).await?;
        }
        Ok(stored.seen_at.filter(|seen_at| self.elapsed(*seen_at) < delay).map(|seen_at| later(seen_at, delay)))
    }

    /// The dns-01 order of the wildcard of `name`, or the reverse, if both values can be written before either is validated.
    async fn sibling(&self, config: &AcmeConfig, name: &str) -> Result<Option<(String, StoredOrder)>, IssueError> {
        if config.challenges.dns().is_none_or(|dns| dns.keeps_one_value()) {
            return Ok(None);
        }
        let sibling = name.strip_prefix("*.").map_or_else(|| format!("*.{name}"), str::to_owned);
        let order = self.store.order(&sibling).await?;
        let order = order.filter(|order| order.challenge() == Challenge::Dns01 && !order.records_visible);
        Ok(order.map(|order| (sibling, order)))
    }

    async fn progress(
        &self,
        config: &AcmeConfig,
        record: &DnsRecord,
        written_at: Timestamp,
    ) -> Result<Progress, DnsError> {
        let dns = config.challenges.dns().ok_or(DnsError::NotConfigured)?;
        let waited = self.elapsed(written_at);
        let delay = config.challenges.dns_delay.unwrap_or_default();
        let name = record.name.clone();
        let waits = |to: &str, time: Duration| {
            let end = later(written_at, time);
            Progress::WaitsFor(format!("the TXT record at {} to {to} until {end:.0}", record.name))
        };
        if waited < delay {
            return Ok(waits("propagate (--acme-dns-delay),", delay));
        }
        let timeout = propagation_time(config);
        let propagation = if dns.wait.is_zero() { Propagation::Unknown } else { dns.propagation(record).await? };
        match propagation {
            Propagation::Complete(set) => Ok(Progress::Visible(set)),
            Propagation::Missing(missing) if waited >= timeout => Err(DnsError::NotVisible { name, missing, waited }),
            Propagation::Missing(missing) => Ok(waits(&format!("reach {missing}, at most"), timeout)),
            Propagation::Unknown if delay.is_zero() && waited < timeout => {
                Ok(waits("propagate (no name server responds to this node), at most", timeout))
            }
            Propagation::Unknown => Ok(Progress::Visible(TxtSet::assumed(record))),
        }
    }

    /// A time from a clock that was far ahead counts as long ago.
    fn elapsed(&self, since: Timestamp) -> Duration {
        self.store.now().duration_since(since).unsigned_abs()
    }
}

/// The fixed delay and the propagation timeout together.
pub(super) fn propagation_time(config: &AcmeConfig) -> Duration {
    let delay = config.challenges.dns_delay.unwrap_or_default();
    config.challenges.dns().map_or(Duration::ZERO, |dns| dns.wait.saturating_add(delay))
}

pub(super) fn turn_of(other: &str) -> String {
    format!("the order of {other}, because the DNS provider keeps one TXT value")
}

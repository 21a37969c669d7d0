//! Writes the records of one name.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use roo_acme::PublishedAddresses;
use roo_kv::{ReadLevel, Role};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::Failover;
use super::plan::{Health, Plan};
use crate::features::cluster::model::status::DnsFailover;
use crate::store::keys;

/// Finds changes that others have made to the records.
const READ_INTERVAL: Duration = Duration::from_mins(5);
const PROVIDER_TIMEOUT: Duration = Duration::from_mins(1);
const BACKOFF_MIN: Duration = Duration::from_secs(2);
const BACKOFF_MAX: Duration = Duration::from_mins(2);

/// Compares the records with the plan after each round of checks. Calls the provider only if they differ.
pub(super) async fn keep(failover: &Failover, name: &str, own: &[SocketAddr], health: watch::Receiver<Health>) {
    let mut writer = Writer { failover, name, own, health };
    let (mut known, mut read_due, mut backoff) = (None, Instant::now(), BACKOFF_MIN);
    while writer.health.changed().await.is_ok() {
        if Instant::now() >= read_due || known.as_ref().is_none_or(|known| !is_applied(&writer.plan(known), known)) {
            let timed_out = |_| Err(format!("the provider did not respond within {} s", PROVIDER_TIMEOUT.as_secs()));
            match timeout(PROVIDER_TIMEOUT, writer.update()).await.unwrap_or_else(timed_out) {
                Ok(published) => {
                    (known, read_due, backoff) = (Some(published), Instant::now() + READ_INTERVAL, BACKOFF_MIN)
                }
                Err(error) => {
                    tracing::warn!(name, error, retry_seconds = backoff.as_secs(), "cannot update the DNS records");
                    writer.report(known.as_ref(), Some(&error));
                    sleep(backoff).await;
                    (read_due, backoff) = (Instant::now(), (backoff * 2).min(BACKOFF_MAX));
                    continue;
                }
            }
        }
        writer.report(known.as_ref(), None);
    }
}

struct Writer<'a> {
    failover: &'a Failover,
    name: &'a str,
    own: &'a [SocketAddr],
    health: watch::Receiver<Health>,
}

impl Writer<'_> {
    fn plan(&self, published: &PublishedAddresses) -> Plan {
        self.health.borrow().plan(self.own, &published.addresses(), Instant::now())
    }

    /// Returns the records as they are afterwards.
    async fn update(&self) -> Result<PublishedAddresses, String> {
        let (name, records, store) = (self.name, &self.failover.config.records, &self.failover.store);
        let published = records.read(name).await?;
        let plan = self.plan(&published);
        // A long TTL alone is no error afterwards: the backoff would delay a withdrawal.
        if is_applied(&plan, &published) && plan.wanted.iter().all(|address| published.is_current(*address)) {
            return Ok(published);
        }
        // Any linearizable read proves the quorum.
        if store.get(&keys::notify(), ReadLevel::Linearizable).await.is_err() || store.status().role != Role::Leader {
            return Err("this node has no quorum".to_owned());
        }
        records.change(name, &published, &plan.wanted, &plan.unwanted).await?;
        let published = records.read(name).await?;
        if !is_applied(&plan, &published) {
            return Err("the provider does not show the change; check that the name is not a CNAME".to_owned());
        }
        tracing::info!(name, published = ?plan.wanted, withdrawn = ?plan.unwanted, "updated the DNS records");
        Ok(published)
    }

    fn report(&self, published: Option<&PublishedAddresses>, error: Option<&str>) {
        let name = self.name;
        let finding = |address: Option<IpAddr>, withdrawn, message| DnsFailover {
            name: name.to_owned(),
            address,
            withdrawn,
            message,
        };
        self.failover.edit_report(|report| {
            // Until the records are read, the previous leader's findings about addresses hold.
            report.retain(|it| it.name != name || (published.is_none() && it.address.is_some()));
            report.extend(error.map(|error| finding(None, false, format!("{name} cannot be updated: {error}"))));
            let Some(published) = published else { return };
            for (address, cause) in self.plan(published).problems {
                let is_withdrawn = !published.addresses().contains(&address);
                let state = if is_withdrawn { "is withdrawn from" } else { "is still in" };
                report.push(finding(Some(address), is_withdrawn, format!("{address} {state} {name}: {cause}")));
            }
        });
    }
}

fn is_applied(plan: &Plan, published: &PublishedAddresses) -> bool {
    let published = published.addresses();
    plan.wanted.iter().all(|address| published.contains(address))
        && !published.iter().any(|address| plan.unwanted.contains(address))
}

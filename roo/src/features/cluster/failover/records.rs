//! Keeps the records of one name as the plan has them.
//!
//! The zone's name servers are polled, and the provider is called only if their responses differ from the plan. Name servers
//! may also differ for good, behind a CDN or with split-horizon DNS, so those calls back off.
//!
//! An address is reported as withdrawn once no name server returns it. `--acme-dns-servers` replaces the zone's name
//! servers.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use roo_acme::{PublishedAddresses, ServedAddresses};
use roo_kv::{ReadLevel, Role};
use roo_util::Backoff;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::Failover;
use super::plan::{Health, Plan};
use crate::features::cluster::model::status::DnsFailover;
use crate::store::keys;

const QUERY_INTERVAL_MAX: Duration = Duration::from_mins(1);
/// A new leader waits no longer for the name servers, since an address may have failed.
const FIRST_QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two reads from the provider while a name server differs. While none responds, it is the longest.
const READ_INTERVAL: Backoff = Backoff { first: Duration::from_secs(30), factor: 2, longest: Duration::from_hours(1) };
const PROVIDER_TIMEOUT: Duration = Duration::from_mins(1);
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(2), factor: 2, longest: Duration::from_mins(2) };

/// Compares the records with the plan after each round of checks.
pub(super) async fn keep(failover: &Failover, name: &str, own: &[SocketAddr], health: watch::Receiver<Health>) {
    let served = timeout(FIRST_QUERY_TIMEOUT, failover.config.records.served(name)).await.unwrap_or_default();
    let mut writer = Writer { failover, name, own, health, served };
    let mut known = writer.assumed();
    let mut read_at = Instant::now();
    let mut reads: u32 = 1;
    let mut changed_at = Instant::now();
    let mut query_due = Instant::now();
    let mut failures = 0;

    while writer.health.changed().await.is_ok() {
        let has_failed = failures > 0;
        let plan = known.as_ref().map(|known| writer.plan(known));
        let needs_change = known.as_ref().is_none_or(|known| writer.needs_change(known));
        let differs = plan.is_some_and(|plan| writer.differs(&plan));
        let is_read_due = if writer.served.is_empty() {
            read_at.elapsed() >= READ_INTERVAL.longest
        } else {
            differs && read_at.elapsed() >= READ_INTERVAL.delay(reads, 0.0)
        };

        if needs_change || has_failed || is_read_due {
            let timed_out = |_| Err(format!("the provider did not respond within {} s", PROVIDER_TIMEOUT.as_secs()));
            match timeout(PROVIDER_TIMEOUT, writer.update(has_failed)).await.unwrap_or_else(timed_out) {
                Ok(published) => known = Some(published),
                Err(error) => {
                    failures += 1;
                    let delay = BACKOFF.delay(failures, 0.0);
                    tracing::warn!(name, error, retry_seconds = delay.as_secs(), "cannot update the DNS records");
                    writer.report(known.as_ref(), Some(&error));
                    sleep(delay).await;
                    continue;
                }
            }

            read_at = Instant::now();
            query_due = Instant::now();
            failures = 0;
            reads += 1;
            if needs_change {
                changed_at = Instant::now();
                reads = 1;
            }
        } else if !differs {
            changed_at = Instant::now();
            reads = 1;
        }

        if let Some(known) = known.as_ref().filter(|_| Instant::now() >= query_due) {
            let Some(served) = writer.query(known).await else { continue };
            writer.served = served;
            // Most name servers follow within seconds, and some take twenty minutes.
            let pause = if writer.differs(&writer.plan(known)) { changed_at.elapsed() / 4 } else { QUERY_INTERVAL_MAX };
            query_due = Instant::now() + pause.min(QUERY_INTERVAL_MAX);
        }
        writer.report(known.as_ref(), None);
    }
}

struct Writer<'a> {
    failover: &'a Failover,
    name: &'a str,
    own: &'a [SocketAddr],
    health: watch::Receiver<Health>,
    /// The latest responses of the zone's name servers.
    served: Vec<ServedAddresses>,
}

impl Writer<'_> {
    fn plan(&self, published: &PublishedAddresses) -> Plan {
        self.health.borrow().plan(self.own, &published.addresses(), Instant::now())
    }

    fn needs_change(&self, published: &PublishedAddresses) -> bool {
        !is_applied(&self.plan(published), published)
    }

    /// Whether a name server lacks a wanted address, or has one of the others.
    fn differs(&self, plan: &Plan) -> bool {
        self.served.iter().any(|served| {
            self.own.iter().any(|own| served.addresses.contains(&own.ip()) != plan.wanted.contains(&own.ip()))
        })
    }

    /// The records according to the name servers, if all of them return every address with a short TTL.
    fn assumed(&self) -> Option<PublishedAddresses> {
        let published = self.failover.config.records.assume(self.served.first()?)?;
        let is_served = |address: IpAddr| self.served.iter().all(|served| served.addresses.contains(&address));
        self.own.iter().all(|own| published.is_current(own.ip()) && is_served(own.ip())).then_some(published)
    }

    /// `None` if the plan changes first: a slow name server must not delay a withdrawal.
    async fn query(&self, known: &PublishedAddresses) -> Option<Vec<ServedAddresses>> {
        let mut health = self.health.clone();
        let change = async { while health.changed().await.is_ok() && !self.needs_change(known) {} };
        tokio::select! {
            served = self.failover.config.records.served(self.name) => Some(served),
            () = change => None,
        }
    }

    /// Returns the provider's records as they are afterwards. After a failure, it may not have published an earlier change.
    async fn update(&self, has_failed: bool) -> Result<PublishedAddresses, String> {
        let (name, records, store) = (self.name, &self.failover.config.records, &self.failover.store);
        let mut published = records.read(name).await?;
        for served in &self.served {
            published.keep_ttl_of(served);
        }
        let plan = self.plan(&published);
        // A long TTL alone is no error afterwards: the backoff would delay a withdrawal.
        if is_applied(&plan, &published) && plan.wanted.iter().all(|address| published.is_current(*address)) {
            if has_failed || self.differs(&plan) {
                records.publish(name).await?;
            }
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
                let lagging = self.served.iter().find(|served| served.addresses.contains(&address));
                let (is_withdrawn, state) = match lagging {
                    _ if published.addresses().contains(&address) => (false, format!("is still in {name}")),
                    Some(served) => (false, format!("is still in {name} at the name server {}", served.server)),
                    None => (true, format!("is withdrawn from {name}")),
                };
                report.push(finding(Some(address), is_withdrawn, format!("{address} {state}: {cause}")));
            }
        });
        // A CDN returns its own addresses, whose TTL does not delay a failover.
        let has_own = |served: &&ServedAddresses| self.own.iter().any(|own| served.addresses.contains(&own.ip()));
        self.failover.report_ttl(name, self.served.iter().filter(has_own).filter_map(|served| served.ttl).max());
    }
}

fn is_applied(plan: &Plan, published: &PublishedAddresses) -> bool {
    let published = published.addresses();
    plan.wanted.iter().all(|address| published.contains(address))
        && !published.iter().any(|address| plan.unwanted.contains(address))
}

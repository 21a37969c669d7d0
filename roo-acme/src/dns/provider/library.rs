//! Changes one value through the clients of `dns-update` 0.6, and works around their faults.

use std::net::IpAddr;
use std::time::Duration;

use dns_update::{DnsRecord as Value, DnsRecordType, DnsUpdater, Result};

use super::Change;
use crate::dns::DnsRecord;
use crate::dns::addresses::Listing;

/// The pauses between the attempts to restore values.
const RESTORE_PAUSES: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(3), Duration::from_secs(9)];

/// The records of one type at one name.
struct RecordSet<'a> {
    updater: &'a DnsUpdater,
    zone: &'a str,
    name: &'a str,
    kind: DnsRecordType,
    ttl: u32,
}

pub(super) async fn addresses(updater: &DnsUpdater, zone: &str, name: &str, kind: DnsRecordType) -> Result<Listing> {
    let address = |value| match value {
        Value::A(address) => Some((IpAddr::V4(address), None)),
        Value::AAAA(address) => Some((IpAddr::V6(address), None)),
        _ => None,
    };
    Ok(updater.list_rrset(name, kind, zone).await?.into_iter().filter_map(address).collect())
}

/// Adds or removes the value of `record`, and keeps the other values at its name.
pub(super) async fn apply(
    updater: &DnsUpdater,
    zone: &str,
    record: &DnsRecord,
    ttl: u32,
    change: Change,
) -> Result<()> {
    let own = match record.address() {
        Some(IpAddr::V4(address)) => Value::A(address),
        Some(IpAddr::V6(address)) => Value::AAAA(address),
        None => Value::TXT(record.value.clone()),
    };
    let set = RecordSet { updater, zone, name: &record.name, kind: own.as_type(), ttl };

    let mut others = if may_overwrite_set(updater) { set.list_confirmed().await? } else { Vec::new() };
    others.retain(|value| *value != own);

    let changed = match change {
        Change::Add => set.add(vec![own]).await,
        Change::Remove => set.remove(own).await,
    };
    // A write that has failed may still have been applied.
    if !others.is_empty() {
        set.restore(&others).await?;
    }
    changed
}

/// These clients read a record set, and write it back whole. They take a gateway's 404, or an empty response, for an empty
/// set, and then overwrite the user's values.
fn may_overwrite_set(updater: &DnsUpdater) -> bool {
    matches!(
        updater,
        DnsUpdater::AzureDns(_)
            | DnsUpdater::GandiV5(_)
            | DnsUpdater::Gcore(_)
            | DnsUpdater::Godaddy(_)
            | DnsUpdater::Hostinger(_)
            | DnsUpdater::MythicBeasts(_)
            | DnsUpdater::Ns1(_)
    )
}

impl RecordSet<'_> {
    async fn list(&self) -> Result<Vec<Value>> {
        self.updater.list_rrset(self.name, self.kind, self.zone).await
    }

    /// An empty set may be a gateway's error, so it is read a second time.
    async fn list_confirmed(&self) -> Result<Vec<Value>> {
        let values = self.list().await?;
        if values.is_empty() { self.list().await } else { Ok(values) }
    }

    async fn add(&self, values: Vec<Value>) -> Result<()> {
        self.updater.add_to_rrset(self.name, self.kind, self.ttl, values, self.zone).await
    }

    /// A client removes a value only if the provider lists it exactly as it was sent. Otherwise it reports success.
    async fn remove(&self, own: Value) -> Result<()> {
        match (self.updater, &own) {
            // These providers list a text in quotes.
            (DnsUpdater::DNSimple(_) | DnsUpdater::DnsMadeEasy(_) | DnsUpdater::Hostinger(_), Value::TXT(text)) => {
                let quoted = Value::TXT(format!("\"{text}\""));
                self.remove_at(self.name, vec![own, quoted]).await
            }
            // It lists full names, and the client compares them with the name without its zone.
            (DnsUpdater::WebSupport(_), _) => {
                self.remove_at(self.name, vec![own.clone()]).await?;
                self.remove_at(&format!("{}.{}", self.name, self.zone), vec![own]).await
            }
            // The client also compares the priority, which the provider fills in itself. It replaces a set in one call.
            (DnsUpdater::Netcup(_), _) => {
                self.remove_at(self.name, vec![own.clone()]).await?;
                self.replace_without(&own).await
            }
            _ => self.remove_at(self.name, vec![own]).await,
        }
    }

    async fn remove_at(&self, name: &str, values: Vec<Value>) -> Result<()> {
        self.updater.remove_from_rrset(name, self.kind, values, self.zone).await
    }

    /// Writes the set again without `own`, if it still has that.
    async fn replace_without(&self, own: &Value) -> Result<()> {
        let (found, others): (Vec<_>, Vec<_>) = self.list().await?.into_iter().partition(|value| value == own);
        if found.is_empty() {
            return Ok(());
        }
        self.updater.set_rrset(self.name, self.kind, self.ttl, others, self.zone).await
    }

    /// Adds those of `values` that the set no longer has. Only Roo still knows them, so it tries several times.
    async fn restore(&self, values: &[Value]) -> Result<()> {
        for pause in RESTORE_PAUSES {
            if self.add_missing(values.to_vec()).await.is_ok() {
                return Ok(());
            }
            tokio::time::sleep(pause).await;
        }

        let restored = self.add_missing(values.to_vec()).await;
        if restored.is_err() {
            tracing::error!(
                name = self.name,
                ?values,
                "the provider does not respond; check that it still has these values"
            );
        }
        restored
    }

    async fn add_missing(&self, mut values: Vec<Value>) -> Result<()> {
        let present = self.list().await?;
        values.retain(|value| !present.contains(value));
        if values.is_empty() {
            return Ok(());
        }
        tracing::warn!(name = self.name, ?values, "a change has dropped other values of this name; adding them again");
        self.add(values).await
    }
}

//! Dynamic DNS services that keep a single TXT value. The issuer has their orders take turns.

use dns_update::{DnsRecordType, DnsUpdater, Result};

use super::Change;
use crate::dns::DnsRecord;

pub(super) async fn apply(updater: &DnsUpdater, record: &DnsRecord, ttl: u32, change: Change) -> Result<()> {
    let values = Vec::from_iter((change == Change::Add).then(|| dns_update::DnsRecord::TXT(record.value.clone())));
    // Only Hurricane Electric's client reads the origin: it selects the token.
    let origin = record.name.strip_prefix("_acme-challenge.").unwrap_or(&record.name);
    updater.set_rrset(record.name.as_str(), DnsRecordType::TXT, ttl, values, origin).await
}

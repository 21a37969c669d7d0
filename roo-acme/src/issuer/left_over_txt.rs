//! Finds the TXT values that Roo has asked to remove, and that the name servers still have.

use std::time::Duration;

use futures_util::future::join_all;
use jiff::Timestamp;
use tokio::time::timeout;

use crate::config::authority::AcmeConfig;
use crate::dns::{DnsRecord, Propagation};
use crate::schedule::ledger::Ledger;

/// A value whose name servers take longer is not reported.
const TIMEOUT: Duration = Duration::from_secs(4);

/// The name and the value of each such record. `config` and `ledger` are those of the first CA.
pub async fn left_over_txt(config: &AcmeConfig, ledger: &Ledger, now: Timestamp) -> Vec<(String, String)> {
    let Some(dns) = config.challenges.dns().filter(|dns| dns.can_check_removal()) else { return Vec::new() };
    let if_served = |record: DnsRecord| async move {
        let checked = timeout(TIMEOUT, dns.propagation(&record)).await;
        matches!(checked, Ok(Ok(Propagation::Complete(_)))).then_some((record.name, record.value))
    };

    let checks: Vec<_> = ledger.txt.removed.settled(now, dns.wait).cloned().map(if_served).collect();
    join_all(checks).await.into_iter().flatten().collect()
}

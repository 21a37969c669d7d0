//! The stored state of an order in flight.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::acme::Order;
use crate::cert::Certificate;
use crate::config::challenge::Challenge;
use crate::dns::{DnsConfig, DnsRecord};
use crate::issuer::error::IssueError;
use crate::issuer::store::FencedStore;
use crate::storage::{Item, Vault, VaultError, record, timestamp};

/// What is stored of an order in flight. No `Debug`: it holds the key of the certificate to be.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredOrder {
    pub(crate) directory: String,
    /// `None` = an intent: the CA was asked, or was about to be, and what it answered is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) url: Option<String>,
    pub(crate) key_pem: String,
    #[serde(with = "timestamp")]
    pub(crate) created_at: Timestamp,
    /// The claim under which it was intended: [`crate::Claim::fence`].
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) intended_under: u64,
    /// How the name is proven; http-01 where nothing is said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) challenge: Option<Challenge>,
    /// The certificate beside which this one is ordered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first: Option<Certificate>,
    /// Records that were, or were about to be, written to the DNS for it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) records: Vec<DnsRecord>,
    /// The name servers have shown the records, so the CA may be validating and they are not written again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) records_visible: bool,
    /// When the last of the records was written. It is not written again, so propagation continues across attempts.
    #[serde(with = "timestamp::optional", default, skip_serializing_if = "Option::is_none")]
    pub(crate) written_at: Option<Timestamp>,
    /// The DNS providers that were asked to write the record. Empty in an order of an older release.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) written_to: Vec<String>,
    /// When Roo first saw the record. The automatic delay starts then.
    #[serde(with = "timestamp::optional", default, skip_serializing_if = "Option::is_none")]
    pub(crate) seen_at: Option<Timestamp>,
    /// Set while the order is suspended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) waits_for: Option<String>,
    /// The manual request that was pending when the order was created: [`crate::Wish::at`].
    #[serde(with = "timestamp::optional", default, skip_serializing_if = "Option::is_none")]
    pub(crate) requested_at: Option<Timestamp>,
}

/// What the order in a stored [`Item::Order`] waits for, as a phrase that follows "waiting for".
pub fn order_waits_for(stored: &[u8]) -> Option<String> {
    record::decode::<StoredOrder>(stored).ok()?.waits_for
}

/// An order in progress: its state at the CA and its stored record.
pub(crate) struct ActiveOrder {
    pub(crate) order: Order,
    pub(crate) stored: StoredOrder,
    /// How the name may be proven, the preferred kind first.
    pub(crate) kinds: Vec<Challenge>,
}

impl StoredOrder {
    /// Whether `certificate` came from this order. Every order has a new key.
    pub(crate) fn has_produced(&self, certificate: &Certificate) -> bool {
        let first_key = self.first.as_ref().map_or(&self.key_pem, |first| &first.key_pem);
        *first_key == certificate.key_pem
    }

    /// The record that is in the DNS, and since when. An order has one name, so it needs one record.
    pub(crate) fn written(&self) -> Option<(&DnsRecord, Timestamp)> {
        self.records.last().zip(self.written_at)
    }

    /// Whether the record has not appeared yet, and was only written to other DNS providers than that of `dns`.
    pub(crate) fn has_other_provider(&self, dns: &DnsConfig) -> bool {
        self.seen_at.is_none() && !self.written_to.is_empty() && !self.written_to.contains(&dns.writer.destination())
    }

    pub(crate) fn challenge(&self) -> Challenge {
        self.challenge.unwrap_or(Challenge::Http01)
    }
}

/// The record of the order in flight for each name.
impl<V: Vault> FencedStore<V> {
    pub(crate) async fn order(&self, name: &str) -> Result<Option<StoredOrder>, IssueError> {
        self.read(order_of(name), record::decode).await
    }

    pub(crate) async fn save_order(&self, name: &str, stored: &StoredOrder) -> Result<(), VaultError> {
        self.save(&order_of(name), record::encode(stored)).await
    }

    /// Stores what the order waits for, if that has changed.
    pub(crate) async fn note_wait(
        &self,
        name: &str,
        stored: &mut StoredOrder,
        what: Option<String>,
    ) -> Result<(), VaultError> {
        if stored.waits_for == what {
            return Ok(());
        }
        stored.waits_for = what;
        self.save_order(name, stored).await
    }

    /// At which CA there is an order for `name` that was counted against its limits and still counts: one that was intended
    /// long ago and perhaps never made is made anew.
    pub(crate) async fn counted_at(&self, name: &str) -> Result<Option<String>, IssueError> {
        let stored = self.order(name).await?;
        let now = self.now();
        let counts = |stored: &StoredOrder| {
            let age = now.duration_since(stored.created_at);
            age < if stored.url.is_some() { ORDER_AGE_MAX } else { INTENT_COUNTS }
        };
        Ok(stored.filter(counts).map(|stored| stored.directory))
    }
}

/// CAs forget pending orders after about a week; what was found valid is good for less.
pub(crate) const ORDER_AGE_MAX: jiff::SignedDuration = jiff::SignedDuration::from_hours(3 * 24);

/// What was counted for an intent comes back at the CA while it waits.
const INTENT_COUNTS: jiff::SignedDuration = jiff::SignedDuration::from_mins(10);

fn is_zero(number: &u64) -> bool {
    *number == 0
}

pub(crate) fn order_of(name: &str) -> Item {
    let name = name.to_owned();
    Item::Order { name }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn decodes_the_first_released_format() {
        let stored = b"\x01{\"directory\":\"https://ca.example/dir\",\"url\":\"https://ca.example/order/1\",\
            \"key_pem\":\"key\",\"created_at\":\"2026-01-02T03:04:05Z\"}";
        let order: StoredOrder = record::decode(stored).unwrap();
        assert_eq!((order.url.as_deref(), order.key_pem.as_str()), (Some("https://ca.example/order/1"), "key"));
        assert_eq!(record::encode(&order), stored);
        assert_eq!((order.challenge(), order.records), (Challenge::Http01, Vec::new()));
    }
}

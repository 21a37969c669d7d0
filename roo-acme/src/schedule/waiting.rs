//! What a name waits for, for people who ask.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::Serialize;

use crate::cert::renewal::Renewal;
use crate::cert::{Certificate, Facts};
use crate::config::authority::Authority;
use crate::schedule::attempts::Attempts;
use crate::schedule::ca_selection::{Choice, Seeker, choose};
use crate::schedule::ledger::{Ledger, Ledgers};
use crate::schedule::request::Wish;
use crate::schedule::{self, Need};
use crate::storage::record::RecordError;
use crate::storage::{Item, Vault, VaultError, timestamp};

/// Why no CA is asked for a name that needs a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Waiting {
    /// Not before this time.
    #[serde(with = "timestamp")]
    pub until: Timestamp,
    /// One sentence: which CA it is, and what it does or allows.
    pub why: String,
}

/// What is stored for one name.
#[derive(Debug, Clone, Default)]
pub struct NameRecords {
    /// Its certificate.
    pub facts: Option<Facts>,
    /// Its failures since the last success.
    pub attempts: Option<Attempts>,
    /// The CA's renewal window.
    pub renewal: Option<Renewal>,
    /// A pending renewal or revocation request.
    pub wish: Option<Wish>,
}

impl NameRecords {
    /// The rate limit or outage that delays the next order for `name` beyond its backoff; `None` if there is none, or if it
    /// needs no certificate now. `ledgers` are by directory.
    pub fn waiting(
        &self,
        authority: &Authority,
        name: &str,
        ledgers: &BTreeMap<String, Ledger>,
        now: Timestamp,
    ) -> Option<Waiting> {
        let Authority::Acme(cas) = authority.for_name(name) else { return None };
        let (facts, wish) = (self.facts.as_ref(), self.wish.as_ref());
        let Need::Now(_) = schedule::need(now, authority, name, facts, None, wish, self.renewal.as_ref()) else {
            return None;
        };
        let attempts = self.attempts.as_ref().filter(|attempts| attempts.count_for(wish));
        let (is_manual, is_rationed) = (wish.is_some(), cas.choices.is_rationed(name));
        let seeker = Seeker { name, facts, attempts, begun: None, is_manual, is_rationed };
        match choose(cas, &seeker, ledgers, attempts.map_or(now, |attempts| attempts.next_at.max(now))) {
            Choice::Ask(..) => None,
            Choice::Wait(held) => Some(Waiting { until: held.until, why: held.why }),
        }
    }
}

/// [`NameRecords::waiting`], read from the vault. Changes nothing, so any node may ask. The future may be dropped.
///
/// # Errors
/// If the vault can't be read.
pub async fn waiting<V: Vault>(
    vault: &V,
    authority: &Authority,
    name: &str,
    now: Timestamp,
) -> Result<Option<Waiting>, VaultError> {
    let Authority::Acme(cas) = authority.for_name(name) else { return Ok(None) };
    let item = |item: fn(String) -> Item| item(name.to_owned());
    let certificate = read(vault, item(|name| Item::Certificate { name }), Certificate::decode).await?;
    let facts: Option<Facts> = certificate.as_ref().map(Certificate::facts);
    let attempts = read(vault, item(|name| Item::Attempts { name }), Attempts::decode).await?;
    let attempts = attempts.map(|attempts| attempts.corrected(now));
    let renewal = read(vault, item(|name| Item::Renewal { name }), Renewal::decode).await?;
    let wish = read(vault, item(|name| Item::Wish { name }), Wish::decode).await?;
    let mut ledgers = Ledgers::new();
    for config in cas.iter() {
        let directory = config.directory.clone();
        let ledger = read(vault, Item::Ledger { directory: directory.clone() }, Ledger::decode).await?;
        let mut ledger = ledger.unwrap_or_default();
        ledger.correct(&config.limits, now);
        ledgers.insert(directory, ledger);
    }
    Ok(NameRecords { facts, attempts, renewal, wish }.waiting(authority, name, &ledgers, now))
}

/// Why no certificate will ever be ordered for `name` as things are set up, in one sentence; `None` if one can be.
pub fn unprovable(authority: &Authority, name: &str) -> Option<String> {
    let Authority::Acme(cas) = authority.for_name(name) else { return None };
    cas.challenges().for_name(name, None).err().map(|why| why.to_string())
}

/// What can't be decoded is reported by whoever has to go by it.
async fn read<V: Vault, T>(
    vault: &V,
    item: Item,
    decode: impl Fn(&[u8]) -> Result<T, RecordError>,
) -> Result<Option<T>, VaultError> {
    Ok(vault.load(&item).await?.and_then(|bytes| decode(&bytes).ok()))
}

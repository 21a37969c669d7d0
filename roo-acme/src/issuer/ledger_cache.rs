//! The ledgers under one claim: read once, kept in memory, written before anything follows from them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use jiff::Timestamp;
use roo_util::with_sources;

use crate::acme::Fault;
use crate::cert::Facts;
use crate::config::authority::{AcmeConfig, Authority};
use crate::config::ca_list::Cas;
use crate::config::customers::Customers;
use crate::config::fingerprint::Fingerprint;
use crate::issuer::error::{ClaimLost, IssueError};
use crate::issuer::store::FencedStore;
use crate::schedule::attempts::Attempts;
use crate::schedule::ca_selection::{Choice, Scope, Seeker, choose};
use crate::schedule::failure::one_line;
use crate::schedule::ledger::{Ledger, Ledgers, Purpose};
use crate::schedule::txt_usage::TxtUsage;
use crate::storage::{Item, Vault, VaultError};

/// The rate-limit ledgers of all CAs. Only the holder of the issuer lock changes them.
pub(crate) struct LedgerCache<V> {
    store: Arc<FencedStore<V>>,
    authority: Arc<Authority>,
    customers: Option<Arc<dyn Customers>>,
    ledgers: Mutex<Ledgers>,
    /// Serializes writes, so that the newest ledger is written last.
    writing: tokio::sync::Mutex<()>,
}

impl<V: Vault> LedgerCache<V> {
    pub(crate) fn new(
        store: Arc<FencedStore<V>>,
        authority: Arc<Authority>,
        customers: Option<Arc<dyn Customers>>,
    ) -> Self {
        Self { store, authority, customers, ledgers: Mutex::default(), writing: tokio::sync::Mutex::default() }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Ledgers> {
        self.ledgers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Until when none of the CAs is to be bothered, if there is such a time.
    pub(crate) fn all_paused_until(&self, cas: &Cas, now: Timestamp) -> Option<Timestamp> {
        let ledgers = self.lock();
        let until = |config: &AcmeConfig| ledgers.get(&config.directory).map_or(now, |ledger| ledger.paused_until);
        cas.iter().map(until).min().filter(|until| *until > now)
    }

    /// Reads the ledgers of all CAs.
    pub(crate) async fn load(&self) -> Result<(), IssueError> {
        let Authority::Acme(cas) = &*self.authority else { return Ok(()) };
        for config in cas.iter() {
            let mut ledger = match self.store.read(ledger_of(config), Ledger::decode).await {
                Ok(stored) => stored.unwrap_or_default(),
                // What it said is lost; the CA says itself when it is asked too much.
                Err(error @ IssueError::Record { .. }) => {
                    tracing::error!(
                        directory = config.directory,
                        error = with_sources(&error),
                        "cannot read the CA's rate-limit ledger; starting an empty one"
                    );
                    Ledger::default()
                }
                Err(error) => return Err(error),
            };
            ledger.correct(&config.limits, self.store.now());
            if ledger.paused_for.is_some_and(|settings| settings != Fingerprint::of(&self.authority)) {
                ledger.paused_until = Timestamp::UNIX_EPOCH;
            }
            self.lock().insert(config.directory.clone(), ledger);
        }
        Ok(())
    }

    /// Whether `name` is an on-demand name or a customer's.
    pub(crate) fn is_rationed(&self, name: &str) -> bool {
        matches!(&*self.authority, Authority::Acme(cas) if cas.choices.is_rationed(name))
            || self.customers.as_ref().is_some_and(|customers| customers.contains(name))
    }

    /// The CA to ask for `name`. The order is counted, and that is stored, before anybody is asked.
    pub(crate) async fn reserve<'a>(
        &self,
        cas: &'a Cas,
        name: &str,
        facts: Option<&Facts>,
        attempts: Option<&Attempts>,
        is_manual: bool,
    ) -> Result<Choice<'a>, IssueError> {
        let begun = self.store.counted_at(name).await?;
        let seeker =
            Seeker { name, facts, attempts, begun: begun.as_deref(), is_manual, is_rationed: self.is_rationed(name) };
        let now = self.store.now();
        let (choice, counted) = {
            let mut ledgers = self.lock();
            let choice = choose(cas, &seeker, &ledgers, now);
            let counted = match &choice {
                Choice::Ask(config, purpose) if begun.as_deref() != Some(config.directory.as_str()) => {
                    let ledger = ledgers.entry(config.directory.clone()).or_default();
                    ledger.order(&config.limits, name, *purpose, now).then_some(*config)
                }
                _ => None,
            };
            (choice, counted)
        };
        if let Some(config) = counted {
            self.write_ledger(config).await?;
        }
        Ok(choice)
    }

    /// Gives back what was counted for an order that failed with `error`, as far as the CA does not count it.
    pub(crate) async fn refund_order(
        &self,
        config: &AcmeConfig,
        name: &str,
        purpose: Purpose,
        error: &IssueError,
    ) -> Result<(), ClaimLost> {
        let made = !matches!(
            error,
            IssueError::Account(_) | IssueError::Acme(Fault::Profile { .. } | Fault::NeedsContact | Fault::Setup(_))
        );
        // What goes on may still bring a certificate.
        if purpose != Purpose::New || (made && !error.ends_order()) {
            return Ok(());
        }
        let ledger = |ledgers: &mut Ledgers| {
            ledgers.entry(config.directory.clone()).or_default().fruitless(&config.limits, name, made)
        };
        let changed = ledger(&mut self.lock());
        if changed { self.write_ledger(config).await } else { Ok(()) }
    }

    /// Reads or changes what dns-01 orders share. A change is stored.
    pub(crate) async fn txt_usage<T>(&self, access: impl FnOnce(&mut TxtUsage) -> T) -> Result<T, ClaimLost> {
        let Authority::Acme(cas) = &*self.authority else { return Ok(access(&mut TxtUsage::default())) };
        let (result, has_changed) = {
            let mut ledgers = self.lock();
            let usage = &mut ledgers.entry(cas.first().directory.clone()).or_default().txt;
            let before = usage.clone();
            (access(usage), *usage != before)
        };
        if has_changed {
            self.write_ledger(cas.first()).await?;
        }
        Ok(result)
    }

    /// Tells the metrics what is left.
    fn show_budget(&self, config: &AcmeConfig) {
        let now = self.store.now();
        for (limit, left) in self.lock().entry(config.directory.clone()).or_default().remaining(&config.limits, now) {
            let gauge =
                metrics::gauge!("roo_acme_budget_remaining", "ca" => config.directory.clone(), "limit" => limit);
            gauge.set(f64::from(left));
        }
    }

    /// Takes note that the CA fails whatever is asked; nobody waits longer than `latest` for that.
    pub(crate) async fn note_outage(
        &self,
        config: &AcmeConfig,
        now: Timestamp,
        latest: Timestamp,
        is_asked_by_ca: bool,
    ) -> Result<(), ClaimLost> {
        {
            let mut ledgers = self.lock();
            let ledger = ledgers.entry(config.directory.clone()).or_default();
            if is_asked_by_ca {
                ledger.paused_for = None;
            } else if ledger.paused_until <= now {
                ledger.paused_for = Some(Fingerprint::of(&self.authority));
            }
            ledger.failed(now, latest, fastrand::f64());
        }
        self.write_ledger(config).await
    }

    /// Records the result of a registration with EAB credentials.
    pub(crate) async fn note_registration(&self, config: &AcmeConfig, error: Option<&str>) -> Result<(), ClaimLost> {
        let error = error.map(one_line);
        let before = {
            let mut ledgers = self.lock();
            let ledger = ledgers.entry(config.directory.clone()).or_default();
            std::mem::replace(&mut ledger.registration_error, error.clone())
        };
        if before == error { Ok(()) } else { self.write_ledger(config).await }
    }

    /// Records that the CA has refused `name` for a rate limit which applies to the names in `scope` until then.
    pub(crate) async fn note_rate_limit(
        &self,
        config: &AcmeConfig,
        name: &str,
        scope: Scope,
        until: Timestamp,
    ) -> Result<(), ClaimLost> {
        let now = self.store.now();
        let changed = self.lock().entry(config.directory.clone()).or_default().rate_limited(name, scope, until, now);
        if changed { self.write_ledger(config).await } else { Ok(()) }
    }

    /// Takes note that the CA does not tell when to renew.
    pub(crate) async fn note_silent(&self, config: &AcmeConfig) -> Result<(), ClaimLost> {
        let now = self.store.now();
        let news = {
            let mut ledgers = self.lock();
            let ledger = ledgers.entry(config.directory.clone()).or_default();
            let news = ledger.silent_until <= now;
            if news {
                ledger.silent_until = now.saturating_add(SILENT_FOR).unwrap_or(Timestamp::MAX);
            }
            news
        };
        if news { self.write_ledger(config).await } else { Ok(()) }
    }

    /// CAs that do not tell when to renew, and until when they are not asked.
    pub(crate) fn silent(&self) -> BTreeMap<String, Timestamp> {
        let now = self.store.now();
        let silent = |ledger: &Ledger| Some(ledger.silent_until).filter(|until| *until > now);
        let ledgers = self.lock();
        ledgers.iter().filter_map(|(directory, ledger)| Some((directory.clone(), silent(ledger)?))).collect()
    }

    /// Takes note that the CA does its work.
    pub(crate) async fn note_success(&self, config: &AcmeConfig) -> Result<(), ClaimLost> {
        let news = self.lock().get_mut(&config.directory).is_some_and(Ledger::answered);
        if news { self.write_ledger(config).await } else { Ok(()) }
    }

    /// Stores the ledger; if the store cannot, this node alone goes by it.
    async fn write_ledger(&self, config: &AcmeConfig) -> Result<(), ClaimLost> {
        self.show_budget(config);
        let _turn = self.writing.lock().await;
        let bytes = self.lock().get(&config.directory).cloned().unwrap_or_default().encode();
        match self.store.save(&ledger_of(config), bytes).await {
            Ok(()) => Ok(()),
            Err(VaultError::ClaimLost { .. }) => Err(ClaimLost),
            Err(error) => {
                let error = with_sources(&error);
                tracing::warn!(directory = config.directory, error, "cannot store the CA's rate-limit ledger");
                Ok(())
            }
        }
    }
}

/// How long a CA that does not tell when to renew is not asked again, for any certificate.
const SILENT_FOR: jiff::SignedDuration = jiff::SignedDuration::from_hours(7 * 24);

fn ledger_of(config: &AcmeConfig) -> Item {
    let directory = config.directory.clone();
    Item::Ledger { directory }
}

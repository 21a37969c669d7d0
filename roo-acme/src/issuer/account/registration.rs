//! Registering accounts: the first one at a CA, at the start where EAB credentials are given, and in place of one that the CA
//! no longer accepts.
//!
//! The key is stored before the CA is asked. EAB credentials may work only once, so an account whose key was lost with a
//! response or a node could not be registered again.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::acme::{Session, StoredAccount};
use crate::cert::keys::{self, KeyKind};
use crate::config::authority::{AcmeConfig, Authority};
use crate::issuer::account::Accounts;
use crate::issuer::error::IssueError;
use crate::schedule::backoff;
use crate::storage::{Item, Vault, record};

/// The key of an account that is being registered. No `Debug`: it holds the key.
#[derive(Serialize, Deserialize)]
struct PendingKey {
    key_pem: String,
    /// The URL of the account that the new one replaces. Tells a key in use from one that an earlier registration left.
    replaces: Option<String>,
}

impl<V: Vault> Accounts<V> {
    /// Registers an account and stores it. The account that it `replaces` stays stored until that has succeeded.
    pub(super) async fn register(&self, config: &AcmeConfig, replaces: Option<&str>) -> Result<Session, IssueError> {
        // A record of its own: older nodes would take a key without a URL for an account.
        let item = Item::Account { directory: format!("{}#pending", config.directory) };
        let stored = self.store.read(item.clone(), record::decode::<PendingKey>).await?;
        let (pending, is_retry) = match stored.filter(|stored| stored.replaces.as_deref() == replaces) {
            Some(stored) => (stored, true),
            None => {
                let new = PendingKey { key_pem: keys::generate(KeyKind::P256)?, replaces: replaces.map(str::to_owned) };
                self.store.save(&item, record::encode(&new)).await?;
                (new, false)
            }
        };
        let account = Session::register(config, &self.settings, pending.key_pem, is_retry).await;
        let account = StoredAccount { replaces: pending.replaces, ..account.map_err(IssueError::Account)? };
        self.store.save_account(config, &account).await?;
        tracing::info!(directory = config.directory, account = account.url, "registered an ACME account");
        self.store.discard(item).await;
        Session::restore(config, &self.settings, &account).await.map_err(IssueError::Account)
    }
}

/// When this node next runs [`Accounts::register_with_eab`].
#[derive(Default)]
pub(crate) struct EabSchedule {
    /// `None`: never.
    next_at: Option<Instant>,
    failures: u32,
}

impl EabSchedule {
    /// Due at once if any CA has EAB credentials.
    pub(crate) fn new(authority: &Authority) -> Self {
        Self { next_at: cas_with_eab(authority).next().map(|_| Instant::now()), failures: 0 }
    }

    pub(crate) fn is_due(&self) -> bool {
        self.next_at.is_some_and(|at| at <= Instant::now())
    }

    /// The time until it becomes due, unless it is due already or never will be.
    pub(crate) fn due_in(&self) -> Option<Duration> {
        self.next_at.map(|at| at.saturating_duration_since(Instant::now())).filter(|left| !left.is_zero())
    }

    /// Records the outcome of a run.
    pub(crate) fn ran(&mut self, all_exist: bool) {
        self.failures = self.failures.saturating_add(u32::from(!all_exist));
        self.next_at =
            (!all_exist).then(|| Instant::now() + backoff::UNREACHABLE.delay(self.failures, fastrand::f64()));
    }
}

pub(crate) fn cas_with_eab(authority: &Authority) -> impl Iterator<Item = &AcmeConfig> {
    let cas = match authority {
        Authority::Acme(cas) => cas.iter(),
        Authority::Internal | Authority::Off => [].iter(),
    };
    cas.filter(|config| config.external_account.is_some())
}

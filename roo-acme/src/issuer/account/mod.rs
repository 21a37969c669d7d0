//! The cluster's account at each CA: registered once, with the contact and the key that are wanted.
//!
//! ```text
//! next key stored beside the present one ─► CA asked to take it ─► next key stored as the present one
//!                                     ▲
//!        whoever finds a next key starts here, and asks first which of the two the CA knows
//! ```
//!
//! If the CA refuses the contact address, Roo logs a warning and continues without an address. With EAB, an address is
//! required, so the registration fails instead.

pub(crate) mod registration;
pub(crate) mod rollover;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use roo_util::with_sources;

use crate::acme::{Fault, Session, StoredAccount};
use crate::cert::keys::{self, KeyKind};
use crate::config::authority::{AcmeConfig, Authority};
use crate::config::settings::Settings;
use crate::issuer::account::registration::cas_with_eab;
use crate::issuer::error::IssueError;
use crate::issuer::ledger_cache::LedgerCache;
use crate::issuer::store::FencedStore;
use crate::storage::{Vault, record};

/// The URL of the account in a stored [`crate::Item::Account`].
pub fn account_url(stored: &[u8]) -> Option<String> {
    Some(record::decode::<StoredAccount>(stored).ok()?.url)
}

/// The session at one CA. It stays locked while the account is opened, registered or replaced.
type Slot = Arc<tokio::sync::Mutex<Option<Arc<Session>>>>;

/// Opens, updates and replaces the ACME account at each CA.
pub(crate) struct Accounts<V> {
    store: Arc<FencedStore<V>>,
    settings: Settings,
    /// By directory.
    sessions: Mutex<BTreeMap<String, Slot>>,
}

impl<V: Vault> Accounts<V> {
    pub(crate) fn new(store: Arc<FencedStore<V>>, settings: Settings) -> Self {
        Self { store, settings, sessions: Mutex::default() }
    }

    fn slot(&self, config: &AcmeConfig) -> Slot {
        self.sessions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(config.directory.clone())
            .or_default()
            .clone()
    }

    /// The cluster's account there, opened once under one claim, and registered if there is none yet.
    pub(crate) async fn session(&self, config: &AcmeConfig) -> Result<Arc<Session>, IssueError> {
        let mut slot = self.slot(config).lock_owned().await;
        if let Some(session) = &*slot {
            return Ok(session.clone());
        }
        let session = match self.restored(config).await? {
            Some(session) => session,
            None => self.register(config, None).await?,
        };
        Ok(slot.insert(Arc::new(session)).clone())
    }

    async fn restored(&self, config: &AcmeConfig) -> Result<Option<Session>, IssueError> {
        let Some(mut stored) = self.store.stored_account(config).await? else { return Ok(None) };
        if let Some(fault) = self.end_key_change(config, &mut stored).await? {
            tracing::warn!(directory = config.directory, %fault, "the CA refused the account key rollover; keeping the old key");
        }
        let session = Session::restore(config, &self.settings, &stored).await.map_err(IssueError::Account)?;
        if !stored.has_contact_of(config) {
            self.tell_contact(config, &session, stored).await?;
        }
        Ok(Some(session))
    }

    /// Certificates are issued although the CA does not take the contact.
    async fn tell_contact(
        &self,
        config: &AcmeConfig,
        session: &Session,
        mut stored: StoredAccount,
    ) -> Result<(), IssueError> {
        match session.tell_contact(config).await {
            Ok(told) => {
                tracing::info!(directory = config.directory, contact = told, "updated the ACME account contact");
                stored.contact = Some(told);
                self.store.save_account(config, &stored).await?;
            }
            Err(fault) => {
                tracing::warn!(directory = config.directory, %fault, "cannot update the ACME account contact; check --acme-email")
            }
        }
        Ok(())
    }

    /// Changes the key of the account at this CA, if there is one; gives its URL.
    async fn roll_over(&self, config: &AcmeConfig) -> Result<Option<String>, IssueError> {
        let Some(mut stored) = self.store.stored_account(config).await? else { return Ok(None) };
        if stored.next_key_pem.is_none() {
            stored.next_key_pem = Some(keys::generate(KeyKind::P256)?);
            self.store.save_account(config, &stored).await?;
        }
        match self.end_key_change(config, &mut stored).await? {
            None => Ok(Some(stored.url)),
            Some(fault) => {
                // A key that the CA does not know cannot be rolled over, but a new account has a new key too.
                let session = self.session(config).await?;
                let error = self.replace_lost_account(config, &session, fault.into()).await;
                let url = self.store.stored_account(config).await?.map(|stored| stored.url);
                url.filter(|url| *url != stored.url).map(Some).ok_or(error)
            }
        }
    }

    /// Ends a change of the account's key that was begun. A CA that says no leaves the account as it was: that is the fault
    /// returned.
    async fn end_key_change(
        &self,
        config: &AcmeConfig,
        stored: &mut StoredAccount,
    ) -> Result<Option<Fault>, IssueError> {
        let Some(next) = stored.next_key_pem.clone() else { return Ok(None) };
        let refusal = match Session::change_key(config, &self.settings, stored, &next).await {
            Ok(()) => None,
            Err(fault @ (Fault::Refused { .. } | Fault::AccountGone { .. })) => Some(fault),
            // Which key it knows is not known.
            Err(fault) => return Err(IssueError::Account(fault)),
        };
        if refusal.is_none() {
            stored.key_pem = next;
            tracing::info!(directory = config.directory, "rolled over the ACME account key");
        }
        stored.next_key_pem = None;
        self.store.save_account(config, stored).await?;
        Ok(refusal)
    }

    /// Registers a new account if `error` was caused by the CA deactivating or forgetting that of `session`. Returns the error
    /// to report.
    pub(crate) async fn replace_lost_account(
        &self,
        config: &AcmeConfig,
        session: &Session,
        mut error: IssueError,
    ) -> IssueError {
        if let IssueError::Acme(fault) | IssueError::Unproven { fault, .. } | IssueError::Invalid(fault) = &mut error
            && fault.is_of_type("caa")
            && let Fault::Unwilling { reason } = fault
            && let Ok(Some(StoredAccount { url, replaces: Some(old), .. })) = self.store.stored_account(config).await
        {
            *reason = reason.with_hint(&format!("if a CAA record pins the former account {old}, set accounturi={url}"));
        }

        let reason = match &error {
            IssueError::Acme(fault) | IssueError::Unproven { fault, .. } => match fault {
                Fault::AccountGone { reason } => reason.clone(),
                Fault::Refused { reason } if session.is_deactivated().await => reason.text.clone(),
                _ => return error,
            },
            _ => return error,
        };

        let mut slot = self.slot(config).lock_owned().await;
        // Another job may have replaced it already.
        if slot.as_ref().is_some_and(|current| current.url() == session.url()) {
            let directory = &config.directory;
            let account = session.url();
            tracing::warn!(
                directory,
                account,
                reason,
                "the CA no longer accepts the ACME account; registering a new one. A CAA record with its accounturi must be changed"
            );
            // Whatever the outcome, the next session is that of the stored account.
            *slot = None;
            match self.register(config, Some(account)).await {
                Ok(new) => *slot = Some(Arc::new(new)),
                Err(error) => return error,
            }
        }

        Fault::AccountGone { reason }.into()
    }

    /// Registers the missing accounts at CAs with EAB credentials, which expire if they stay unused. Returns whether all
    /// of them exist.
    pub(crate) async fn register_with_eab(&self, authority: &Authority, ledgers: &LedgerCache<V>) -> bool {
        let mut all_exist = true;
        for config in cas_with_eab(authority) {
            let registered = match self.store.stored_account(config).await {
                Ok(None) => self.session(config).await.map(drop),
                stored => stored.map(drop),
            };
            let error = registered.err().map(|error| with_sources(&error));
            if ledgers.note_registration(config, error.as_deref()).await.is_err() {
                return false;
            }
            if let Some(error) = error {
                tracing::warn!(directory = config.directory, error, "cannot register the ACME account; will retry");
                all_exist = false;
            }
        }
        all_exist
    }
}

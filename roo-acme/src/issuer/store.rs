//! Storage access under the issuer lock.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use roo_util::with_sources;

use crate::acme::StoredAccount;
use crate::cert::renewal::renew_at;
use crate::cert::{Certificate, Managed};
use crate::config::authority::AcmeConfig;
use crate::config::challenge::Challenge;
use crate::config::clock::Clock;
use crate::error::OrderErrorKind;
use crate::issuer::error::IssueError;
use crate::schedule::attempts::Attempts;
use crate::schedule::challenge_history::ChallengeHistory;
use crate::schedule::failure::one_line;
use crate::schedule::request::Wish;
use crate::storage::record::{self, RecordError};
use crate::storage::{Claim, Item, Vault, VaultError};

/// CAs start a certificate's validity up to a day before they sign it.
const BACKDATED_MAX: SignedDuration = SignedDuration::from_hours(48);

/// Typed access to the vault. Its writes fail once the issuer lock is lost.
pub(crate) struct FencedStore<V> {
    pub(crate) vault: Arc<V>,
    pub(crate) claim: Claim,
    pub(crate) clock: Clock,
}

impl<V: Vault> FencedStore<V> {
    pub(crate) fn new(vault: Arc<V>, claim: Claim, clock: Clock) -> Self {
        Self { vault, claim, clock }
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    pub(crate) async fn save(&self, item: &Item, bytes: Vec<u8>) -> Result<(), VaultError> {
        self.vault.save(item, bytes, &self.claim).await
    }

    pub(crate) async fn remove(&self, item: &Item) -> Result<(), VaultError> {
        self.vault.remove(item, &self.claim).await
    }

    pub(crate) async fn read<T>(
        &self,
        item: Item,
        decode: impl Fn(&[u8]) -> Result<T, RecordError>,
    ) -> Result<Option<T>, IssueError> {
        match self.vault.load(&item).await? {
            Some(bytes) => decode(&bytes).map(Some).map_err(|source| IssueError::Record { item, source }),
            None => Ok(None),
        }
    }

    pub(crate) async fn attempts(&self, name: &str) -> Result<Option<Attempts>, IssueError> {
        let stored = self.read(attempts_of(name), Attempts::decode).await?;
        Ok(stored.map(|attempts| attempts.corrected(self.clock.now())))
    }

    /// The [`Wish::at`] of the pending request for `name`.
    pub(crate) async fn requested_at(&self, name: &str) -> Result<Option<Timestamp>, IssueError> {
        Ok(self.read(wish_of(name), Wish::decode).await?.map(|wish| wish.at))
    }

    pub(crate) async fn history(&self, name: &str) -> Result<ChallengeHistory, VaultError> {
        let stored = self.vault.load(&Item::Spent { name: name.to_owned() }).await?;
        Ok(stored.and_then(|bytes| ChallengeHistory::decode(&bytes).ok()).unwrap_or_default())
    }

    /// Adds the result of a challenge to the name's history.
    pub(crate) async fn note_result(
        &self,
        name: &str,
        kind: Challenge,
        error: Option<(OrderErrorKind, &str)>,
    ) -> Result<(), VaultError> {
        let mut history = self.history(name).await?;
        history.note(kind, error.map(|(kind, text)| (kind, one_line(text))), self.clock.now());
        self.save(&Item::Spent { name: name.to_owned() }, history.encode()).await
    }

    pub(crate) async fn certificate(&self, name: &str) -> Result<Option<Certificate>, IssueError> {
        self.read(certificate_of(name), Certificate::decode).await
    }

    /// Saves `certificate` in place of `former`, unless somebody brought one in meanwhile; returns the one that counts.
    pub(crate) async fn replace(
        &self,
        name: &str,
        former: Option<&Certificate>,
        certificate: Certificate,
    ) -> Result<Certificate, IssueError> {
        // An import cannot be ordered again, so the CA's clock must confirm that it is about to expire.
        let import = former.filter(|former| former.managed == Managed::Import);
        if let Some(due) = import.map(|import| renew_at(name, &import.facts(), None))
            && due <= self.now()
            && due.duration_since(certificate.not_before) > BACKDATED_MAX
            && self.vault.load(&wish_of(name)).await?.is_none()
        {
            return Err(IssueError::ClockAhead { signed_at: certificate.not_before });
        }

        let item = certificate_of(name);
        loop {
            let (bytes, version) = self.vault.look(&item).await?;
            let present = bytes.map(|bytes| Certificate::decode(&bytes)).transpose();
            let present = present.map_err(|source| IssueError::Record { item: item.clone(), source })?;
            let imported = present.filter(|present| present.managed == Managed::Import);
            if let Some(imported) =
                imported.filter(|imported| former.is_none_or(|former| former.serial != imported.serial))
            {
                tracing::info!(
                    name,
                    serial = imported.serial,
                    "a certificate was imported during the order; keeping the imported one"
                );
                return Ok(imported);
            }

            // Bounded by people's patience: it goes round again only if somebody has written in between.
            if self.vault.swap(&item, Some(certificate.encode()), version, &self.claim).await? {
                return Ok(certificate);
            }
        }
    }

    /// Removes a wish that was fulfilled, or never can be. What was asked for meanwhile stays.
    pub(crate) async fn finish_request(&self, name: &str, wish: &Wish) -> Result<(), IssueError> {
        let item = wish_of(name);
        let (bytes, version) = self.vault.look(&item).await?;
        let present = bytes.map(|bytes| Wish::decode(&bytes)).transpose();
        let present = present.map_err(|source| IssueError::Record { item: item.clone(), source })?;
        if present.as_ref() == Some(wish) {
            // If it is not removed, another one has taken its place.
            self.vault.swap(&item, None, version, &self.claim).await?;
        }
        Ok(())
    }

    pub(crate) async fn stored_account(&self, config: &AcmeConfig) -> Result<Option<StoredAccount>, IssueError> {
        self.read(account_at(config), record::decode::<StoredAccount>).await
    }

    pub(crate) async fn save_account(&self, config: &AcmeConfig, stored: &StoredAccount) -> Result<(), VaultError> {
        self.save(&account_at(config), record::encode(stored)).await
    }

    /// Best effort: whoever finds the record later sees that it is of no use and removes it.
    pub(crate) async fn discard(&self, item: Item) {
        if let Err(error) = self.remove(&item).await {
            let error = with_sources(&error);
            tracing::debug!(%item, error, "cannot remove a stored record");
        }
    }
}

fn certificate_of(name: &str) -> Item {
    let name = name.to_owned();
    Item::Certificate { name }
}

pub(crate) fn wish_of(name: &str) -> Item {
    let name = name.to_owned();
    Item::Wish { name }
}

pub(crate) fn attempts_of(name: &str) -> Item {
    let name = name.to_owned();
    Item::Attempts { name }
}

fn account_at(config: &AcmeConfig) -> Item {
    let directory = config.directory.clone();
    Item::Account { directory }
}

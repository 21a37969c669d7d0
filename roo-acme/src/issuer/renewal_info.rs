//! ACME Renewal Information (ARI, RFC 9773).

use std::sync::Arc;

use crate::acme::Fault;
use crate::cert::Certificate;
use crate::cert::renewal::Renewal;
use crate::config::authority::Authority;
use crate::issuer::account::Accounts;
use crate::issuer::error::IssueError;
use crate::issuer::ledger_cache::LedgerCache;
use crate::issuer::store::FencedStore;
use crate::storage::{Item, Vault};

/// Fetches and stores the renewal window that the CA suggests.
pub(crate) struct RenewalInfo<V> {
    pub(crate) store: Arc<FencedStore<V>>,
    pub(crate) ledgers: Arc<LedgerCache<V>>,
    pub(crate) accounts: Arc<Accounts<V>>,
    pub(crate) authority: Arc<Authority>,
}

impl<V: Vault> RenewalInfo<V> {
    /// When the CA would like `certificate` to be renewed; asks it if that is due or not known.
    pub(crate) async fn renewal(&self, name: &str, certificate: &Certificate) -> Result<Option<Renewal>, IssueError> {
        let now = self.store.now();
        let facts = certificate.facts();
        let Some(config) = self.authority.acme(&facts.authority).filter(|_| facts.not_after > now) else {
            return Ok(None);
        };

        let known = self.store.read(renewal_of(name), Renewal::decode).await?;
        let known = known.filter(|known| known.serial == facts.serial);
        if known.as_ref().is_some_and(|known| known.ask_at > now) {
            return Ok(known);
        }

        let response = match self.accounts.session(config).await {
            Ok(session) => session.renewal(certificate).await.map_err(IssueError::from),
            Err(error) => Err(error),
        };
        match response {
            Ok(Some((window, retry_after, explanation))) => {
                if let Some(explanation) = explanation.filter(|_| known.and_then(|known| known.window) != Some(window))
                {
                    tracing::info!(name, start = %window.start, explanation, "the CA explains its renewal window (ARI)");
                }
                let renewal = Renewal::answered(&facts, window, retry_after, now);
                self.store.save(&renewal_of(name), renewal.encode()).await?;
                tracing::debug!(name, start = %window.start, end = %window.end, "fetched the renewal window (ARI)");
                Ok(Some(renewal))
            }
            Ok(None) => Ok(Some(Renewal::unsupported(&facts, now))),
            Err(IssueError::Acme(Fault::Silent)) => {
                self.ledgers.note_silent(config).await?;
                Ok(Some(Renewal::unsupported(&facts, now)))
            }
            Err(error) if error.is_claim_lost() => Err(error),
            Err(error) => {
                tracing::debug!(name, %error, "cannot fetch the renewal window (ARI)");
                Ok(Some(Renewal::unanswered(&facts, known.and_then(|known| known.window), now)))
            }
        }
    }
}

fn renewal_of(name: &str) -> Item {
    let name = name.to_owned();
    Item::Renewal { name }
}

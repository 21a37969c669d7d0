//! Account key rollover on request.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use roo_util::with_sources;
use tokio::time::{Instant, sleep};

use crate::config::authority::Authority;
use crate::config::settings::Settings;
use crate::issuer::account::Accounts;
use crate::issuer::error::IssueError;
use crate::issuer::store::FencedStore;
use crate::issuer::{CLAIM, keep_until_lost};
use crate::storage::boxed::{BoxFuture, BoxedVault};
use crate::storage::{Vault, VaultError};

/// Gives the cluster's accounts at all CAs other keys (RFC 8555 section 7.3.5); returns their URLs. Waits for the claim to
/// issue for as long as `patience` allows. If the future is dropped, or the node dies, whoever uses an account next ends what was begun.
pub async fn roll_over<V: Vault>(
    vault: &Arc<V>,
    authority: &Authority,
    settings: &Settings,
    patience: Duration,
) -> Result<Vec<String>, RollOverError> {
    roll_over_boxed(&BoxedVault::new(vault.clone()), authority, settings, patience).await
}

fn roll_over_boxed<'a>(
    vault: &'a Arc<BoxedVault>,
    authority: &'a Authority,
    settings: &'a Settings,
    wait: Duration,
) -> BoxFuture<'a, Result<Vec<String>, RollOverError>> {
    Box::pin(roll_over_accounts(vault, authority, settings, wait))
}

async fn roll_over_accounts(
    vault: &Arc<BoxedVault>,
    authority: &Authority,
    settings: &Settings,
    patience: Duration,
) -> Result<Vec<String>, RollOverError> {
    let Authority::Acme(cas) = authority else { return Ok(Vec::new()) };

    let deadline = Instant::now() + patience;
    let (claimed_at, claim) = loop {
        let asked_at = Instant::now();
        match vault.claim(CLAIM, settings.claim_ttl).await? {
            Some(claim) => break (asked_at, claim),
            None if Instant::now() > deadline => return Err(RollOverError::Busy),
            None => sleep(CLAIM_PAUSE).await,
        }
    };

    let store = Arc::new(FencedStore::new(vault.clone(), claim.clone(), settings.clock.clone()));
    let accounts = Accounts::new(store, settings.clone());
    let work = async {
        let mut changed = Vec::new();
        let mut failed = None;
        for config in cas.iter() {
            let ca_error = |error: IssueError| RollOverError::Ca {
                directory: config.directory.clone(),
                reason: with_sources(&error),
            };
            // Boxed, since futures within futures of it are too deep for the compiler.
            match Box::pin(accounts.roll_over(config)).await.map_err(ca_error) {
                Ok(url) => changed.extend(url),
                // One that can't does not keep the others from it.
                Err(error) => drop(failed.get_or_insert(error)),
            }
        }
        failed.map_or(Ok(changed), Err)
    };

    let kept = pin!(keep_until_lost(vault.as_ref(), &claim, claimed_at, settings.claim_ttl));
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = kept => Err(VaultError::ClaimLost { what: CLAIM.to_owned() }.into()),
    };

    // If this fails it runs out by itself.
    let _ = vault.release(claim.clone()).await;
    outcome
}

/// Why not all accounts have other keys.
#[derive(Debug, thiserror::Error)]
pub enum RollOverError {
    /// Certificates were issued all the time.
    #[error("cannot roll over account keys while certificates are being issued; try again later")]
    Busy,
    /// The store failed.
    #[error(transparent)]
    Vault(#[from] VaultError),
    /// The CA failed, or said no.
    #[error("cannot roll over the account key at {directory}: {reason}")]
    Ca {
        /// Which CA.
        directory: String,
        /// Why.
        reason: String,
    },
}

/// Between two tries to get the claim.
const CLAIM_PAUSE: Duration = Duration::from_millis(100);

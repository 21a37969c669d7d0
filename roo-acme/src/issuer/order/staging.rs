//! Trying a name elsewhere before a CA is asked again that has refused it often.
//!
//! Each failed validation counts against a CA's limits (Let's Encrypt: "Rate Limits", failed authorizations), and those of
//! its rehearsal stage are generous. So a name that was refused [`REFUSALS`] times in a row is first ordered there; only when
//! that works out is the CA itself asked once more. What the rehearsal brings is thrown away.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::config::authority::AcmeConfig;
use crate::issuer::error::IssueError;
use crate::issuer::order::OrderRunner;
use crate::issuer::order::stored::OrderStore;
use crate::schedule::attempts::Attempts;
use crate::storage::Vault;

/// So often a name is refused before it is rehearsed.
const REFUSALS: u32 = 3;

/// Makes staging attempts.
pub(crate) struct Staging<V> {
    pub(crate) orders: Arc<OrderStore<V>>,
    pub(crate) runner: Arc<OrderRunner<V>>,
    pub(crate) order_timeout: Duration,
}

impl<V: Vault> Staging<V> {
    /// Rehearses an order for `name`, if it was refused too often to ask `config` outright.
    ///
    /// A rehearsal that does not come about tells nothing of the name, and stands in no order's way.
    ///
    /// # Errors
    /// [`IssueError::Rehearsal`] if the name is refused there as well, or the order there is suspended.
    pub(crate) async fn try_staging(
        &self,
        config: &AcmeConfig,
        name: &str,
        attempts: Option<&Attempts>,
    ) -> Result<(), IssueError> {
        let Some(stage) = config.rehearsal.as_deref() else { return Ok(()) };
        if attempts.is_none_or(|attempts| attempts.refusals < REFUSALS) {
            return Ok(());
        }
        if self.orders.ordered_at(name).await?.is_some_and(|at| at == config.directory) {
            return Ok(());
        }
        tracing::info!(
            name,
            directory = stage.directory,
            "making a staging attempt first, because the CA refused the name repeatedly"
        );
        let within = self.order_timeout / 2;
        let tried = timeout(within, self.runner.dry_run(stage, name)).await;
        match tried.unwrap_or(Err(IssueError::TooSlow { timeout: within })) {
            Ok(()) => Ok(()),
            Err(error) if error.is_claim_lost() || error.is_of_store() => Err(error),
            Err(error) if error.is_of_name() || error.suspension().is_some() => {
                Err(IssueError::Rehearsal { directory: stage.directory.clone(), error: Box::new(error) })
            }
            Err(error) => {
                tracing::info!(name, %error, "cannot complete the staging attempt; ordering without it");
                Ok(())
            }
        }
    }
}

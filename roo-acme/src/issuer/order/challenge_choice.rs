//! Which challenge type an order starts with.
//!
//! The first of these cases that applies decides, provided that the CA offers the type. After a failed attempt, the
//! order starts with the next type. A name that has been validated before starts with the type that last worked. A new
//! name starts with the first type in `--acme-challenge` if that is set. Otherwise a new on-demand name or customer
//! domain starts with `http-01`. Any other new name starts with `dns-01` if `--acme-dns` is set and the probe is off or
//! cannot reach port 80, and else with `http-01`.
//!
//! With a public CA, a name that resolves to a private address counts as unreachable. With acme-dns or a dynamic DNS
//! service, a new name starts with `dns-01` only if the name belongs to that service, or its `_acme-challenge` record
//! is delegated there. If the DNS provider cannot write the record, the order continues at once with the next type.
//!
//! After such an error of the provider, each later attempt starts with `dns-01` again, and only the other types rotate.
//! After the CA has missed a TXT record, every second attempt uses `dns-01`, for as long as its delay grows.
//!
//! After a failure, `roo cert renew` tries every type, starting with the type that last worked. A second call before
//! all types were tried continues with the remaining types.

use std::sync::Arc;

use crate::acme::Fault;
use crate::config::authority::AcmeConfig;
use crate::config::challenge::Challenge;
use crate::issuer::error::IssueError;
use crate::issuer::ledger_cache::LedgerCache;
use crate::issuer::prober::Prober;
use crate::issuer::store::{FencedStore, wish_of};
use crate::schedule::attempts::Attempts;
use crate::schedule::challenge_history::ChallengeHistory;
use crate::schedule::request::Wish;
use crate::storage::Vault;

pub(crate) struct ChallengeChoice<V> {
    pub(crate) store: Arc<FencedStore<V>>,
    pub(crate) ledgers: Arc<LedgerCache<V>>,
    pub(crate) prober: Arc<Prober<V>>,
}

impl<V: Vault> ChallengeChoice<V> {
    /// The types for `name`. The first is the one with which the order has `begun`, unless that has failed; or else the one
    /// after the last that failed; or else the one that last worked.
    pub(crate) async fn kinds(
        &self,
        config: &AcmeConfig,
        name: &str,
        begun: Option<Challenge>,
    ) -> Result<Vec<Challenge>, IssueError> {
        let history = self.store.history(name).await?;
        let wish = self.store.read(wish_of(name), Wish::decode).await?;

        // A success ends the rotation, and so does a request by a person, who may have fixed the type that worked.
        // A request that follows an unfinished one goes on with it, or repeated requests would never reach the other types.
        let attempts = self.store.attempts(name).await?.filter(|attempts| {
            let continues = attempts.untried > 0 || attempts.count_for(wish.as_ref());
            continues && (history.worked.is_none() || !history.failures().is_empty())
        });
        let failed = attempts.as_ref().and_then(|attempts| attempts.challenge);

        // `schedule` lets no name through for which there is no type.
        let mut kinds = config.challenges.for_name(name, failed).map_err(|why| Fault::refused(why.to_string()))?;
        let retries_provider = history.provider_error().is_some() && !self.ledgers.is_rationed(name);
        if retries_provider && kinds.contains(&Challenge::Dns01) && begun.is_none_or(|begun| begun == Challenge::Dns01)
        {
            kinds.sort_by_key(|kind| *kind != Challenge::Dns01);
            return Ok(kinds);
        }

        let first = match (begun, &attempts) {
            (Some(begun), _) if Some(begun) != failed => {
                // Another node may be configured with other types.
                kinds.extend(Some(begun).filter(|begun| !kinds.contains(begun)));
                Some(begun)
            }
            (_, Some(attempts)) if attempts.settings.have_changed => {
                Some(self.after_settings_change(config, name, &history, &kinds).await)
            }
            (_, Some(attempts)) if failed.is_some() => after_txt_miss(config, attempts, &history, &kinds),
            _ if history.worked.is_some() || kinds.len() == 1 => history.worked,
            _ => self.starts_with_dns(config, name).await.then_some(Challenge::Dns01),
        };

        let position = kinds.iter().position(|kind| Some(*kind) == first);
        kinds.rotate_left(position.unwrap_or_default());
        Ok(kinds)
    }

    /// The type that changed settings have most likely fixed. The name gets only one early attempt.
    async fn after_settings_change(
        &self,
        config: &AcmeConfig,
        name: &str,
        history: &ChallengeHistory,
        kinds: &[Challenge],
    ) -> Challenge {
        if self.starts_with_dns(config, name).await {
            return Challenge::Dns01;
        }
        kinds.iter().copied().find(|kind| !history.has_failed(*kind)).unwrap_or(Challenge::Dns01)
    }

    /// Not for rationed names: a customer's zone is not the operator's, and an on-demand name has no working dns-01.
    async fn starts_with_dns(&self, config: &AcmeConfig, name: &str) -> bool {
        let Some(dns) = config.challenges.dns().filter(|_| config.challenges.may_start_with_dns()) else {
            return false;
        };
        !self.ledgers.is_rationed(name) && dns.may_serve(name).await && !self.prober.reaches(config, name).await
    }
}

/// Alternates between dns-01 and the other types while a longer delay may help. `None` leaves the rotation as it is.
fn after_txt_miss(
    config: &AcmeConfig,
    attempts: &Attempts,
    history: &ChallengeHistory,
    kinds: &[Challenge],
) -> Option<Challenge> {
    if !attempts.has_longer_delay(&config.challenges) {
        return None;
    }
    if attempts.challenge == Some(Challenge::Dns01) { history.least_recent(kinds) } else { Some(Challenge::Dns01) }
}

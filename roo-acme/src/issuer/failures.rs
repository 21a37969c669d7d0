//! Failure accounting and retry scheduling.
//!
//! An order can also fail without a failed challenge, for example if the CA cannot sign the certificate. That does not
//! count as a failed validation, and the next order uses the same challenge type.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use roo_util::with_sources;

use crate::config::authority::{AcmeConfig, Authority};
use crate::config::ca_list::Cas;
use crate::config::challenge::Challenge;
use crate::config::eligibility::is_address;
use crate::config::fingerprint::Fingerprint;
use crate::error::OrderErrorKind;
use crate::issuer::dns_watch;
use crate::issuer::error::{ClaimLost, IssueError};
use crate::issuer::ledger_cache::LedgerCache;
use crate::issuer::store::{FencedStore, attempts_of};
use crate::schedule::attempts::{Attempts, Cause};
use crate::schedule::ca_selection::{Choice, Seeker, choose};
use crate::schedule::challenge_history::ChallengeHistory;
use crate::schedule::failure::{Errors, FailedAttempt, Failure, one_line};
use crate::storage::{Vault, VaultError};

/// Records failures in the ledgers and in the attempts of the name, and schedules the retry.
pub(crate) struct FailureRecorder<V> {
    pub(crate) store: Arc<FencedStore<V>>,
    pub(crate) ledgers: Arc<LedgerCache<V>>,
    pub(crate) authority: Arc<Authority>,
}

impl<V: Vault> FailureRecorder<V> {
    /// Counts and stores a failure of `name`; if the store cannot, this node alone remembers it.
    ///
    /// `request` is the manual request that was pending when the attempt began. A later request gets its own attempt.
    pub(crate) async fn record(
        &self,
        name: &str,
        ca: Option<&AcmeConfig>,
        error: &IssueError,
        request: Option<Timestamp>,
    ) -> Result<Attempts, ClaimLost> {
        let now = self.store.now();
        let failure = self.describe(name, ca, error, now);
        let error_kind = error.kind(ca);
        let history = self.update_history(name, &failure, error_kind).await;
        metrics::counter!("roo_acme_orders_total", "result" => failure.kind.label()).increment(1);

        // An attempt that began with an error of the DNS provider covers dns-01 beside another type.
        let kinds = self.challenge_types(name);
        let may_retry_provider =
            kinds.len() > 1 && kinds.contains(&Challenge::Dns01) && !self.ledgers.is_rationed(name);
        let provider_error = history.provider_error().filter(|_| may_retry_provider && failure.challenge.is_some());

        let earlier = self.store.attempts(name).await;
        let is_unread = earlier.as_ref().is_err_and(IssueError::is_of_store);
        let earlier = earlier.unwrap_or_default();
        let attempt = FailedAttempt {
            at: now,
            jitter: fastrand::f64(),
            validity_left: self.remaining_validity(name, now).await,
            challenge_types: kinds.len() - usize::from(provider_error.is_some()),
            is_at_acme: ca.is_some() || self.authority.validates(name),
            has_missed_txt: error_kind == OrderErrorKind::TxtMissed,
            cause: cause_of(name, error, &kinds),
            errors: list_errors(earlier.as_ref(), &failure, error_kind, &history, &kinds),
            request,
            failure,
        };
        let mut attempts = Attempts::after(earlier.as_ref(), &attempt);
        let failure = attempt.failure;
        attempts.note_settings(Fingerprint::of(&self.authority));

        if let Some(config) = ca {
            // From the first failed validation on, a change of the name's addresses ends the backoff.
            if attempts.cause == Some(Cause::Validation) && attempts.dns.is_none() {
                attempts.dns = dns_watch::initial_state(config, name).await;
            }
            self.note_at_ca(config, name, error, &failure, &mut attempts).await?;
        }
        attempts.hurry_untried_types(&failure);
        if provider_error.is_some() && failure.retry_at.is_none() && !error.is_of_ca() {
            attempts.retry_provider(earlier.as_ref(), &failure, fastrand::f64());
        }

        let own_errors = provider_error.into_iter().chain([failure.error.as_str()]).map(one_line).collect();
        let ca_count = self.several_cas(name).map_or(1, |cas| cas.for_name(name).count());
        attempts.note_request_errors(&failure, own_errors, ca_count);

        if is_unread {
            // Saving would reset the stored count of failures, and with it the backoff.
            tracing::warn!(name, "cannot read the earlier attempts, so the failed attempt is not stored");
            return Ok(attempts);
        }
        self.save(name, &attempts).await?;
        Ok(attempts)
    }

    /// `None` if the name has no certificate, or an expired one.
    async fn remaining_validity(&self, name: &str, now: Timestamp) -> Option<Duration> {
        let certificate = self.store.certificate(name).await.unwrap_or_default();
        let left = certificate.and_then(|found| Duration::try_from(found.not_after.duration_since(now)).ok());
        left.filter(|left| !left.is_zero())
    }

    /// The CAs, if there is a fallback.
    fn several_cas(&self, name: &str) -> Option<&Cas> {
        match self.authority.for_name(name) {
            Authority::Acme(cas) if cas.is_choice() => Some(cas),
            _ => None,
        }
    }

    fn challenge_types(&self, name: &str) -> Vec<Challenge> {
        match self.authority.for_name(name) {
            Authority::Acme(cas) => cas.challenges().for_name(name, None).unwrap_or_default(),
            Authority::Internal | Authority::Off => Vec::new(),
        }
    }

    fn describe(&self, name: &str, ca: Option<&AcmeConfig>, error: &IssueError, now: Timestamp) -> Failure {
        let mut failure = error.failure(now);
        if error.kind(ca) == OrderErrorKind::TxtMissed {
            failure.error.push_str(" (if the DNS provider is slow to publish records, set a longer --acme-dns-delay)");
        }

        if let (Some(config), Some(_)) = (ca, self.several_cas(name)) {
            failure.error = format!("{}: {}", config.directory, failure.error);
            failure.ca = error.is_of_ca().then(|| config.directory.clone());
        }
        failure
    }

    /// Adds a failed challenge to the name's history, and returns the history. It is empty if the store fails.
    async fn update_history(&self, name: &str, failure: &Failure, kind: OrderErrorKind) -> ChallengeHistory {
        if let Some(challenge) = failure.challenge
            && self.store.note_result(name, challenge, Some((kind, &failure.error))).await.is_err()
        {
            return ChallengeHistory::default();
        }
        self.store.history(name).await.unwrap_or_default()
    }

    /// Records an outage or a rate limit of the CA, and moves the retry to another CA if one can take it.
    async fn note_at_ca(
        &self,
        config: &AcmeConfig,
        name: &str,
        error: &IssueError,
        failure: &Failure,
        attempts: &mut Attempts,
    ) -> Result<(), ClaimLost> {
        let now = attempts.last_at;
        let until = failure.retry_at.unwrap_or(attempts.next_at);
        let is_asked_by_ca = failure.retry_at.is_some() || error.kind(Some(config)) == OrderErrorKind::RateLimit;
        attempts.note_ca_wait(&config.directory, is_asked_by_ca.then_some(until));

        if error.concerns_all_names(name) {
            self.ledgers.note_outage(config, now, attempts.next_at, is_asked_by_ca).await?;
        }
        if let Some(scope) = error.limit_scope(name) {
            self.ledgers.note_rate_limit(config, name, scope, until).await?;
        }

        if let (Some(cas), Some(failed_ca)) = (self.several_cas(name), &failure.ca) {
            attempts.next_at = self.retry_time(cas, name, failed_ca, attempts, now);
        }
        Ok(())
    }

    /// The retry is immediate if a CA other than `failed_ca` can take the order.
    fn retry_time(&self, cas: &Cas, name: &str, failed_ca: &str, attempts: &Attempts, now: Timestamp) -> Timestamp {
        let is_rationed = self.ledgers.is_rationed(name);
        let seeker = Seeker { name, facts: None, attempts: Some(attempts), begun: None, is_manual: false, is_rationed };
        match choose(cas, &seeker, &self.ledgers.lock(), now) {
            Choice::Ask(other, _) if other.directory != failed_ca => now,
            Choice::Ask(..) => attempts.next_at,
            Choice::Wait(held) => attempts.next_at.min(held.until),
        }
    }

    /// Only a lost issuer lock is an error. Other errors are logged.
    async fn save(&self, name: &str, attempts: &Attempts) -> Result<(), ClaimLost> {
        match self.store.save(&attempts_of(name), attempts.encode()).await {
            Ok(()) => {}
            Err(VaultError::ClaimLost { .. }) => return Err(ClaimLost),
            Err(error) => {
                let error = with_sources(&error);
                tracing::warn!(name, error, "cannot store the failed attempt");
            }
        }
        Ok(())
    }
}

/// Lists the error of `failure` and the last error of each failing challenge type in `kinds`, with the error to fix first.
fn list_errors(
    earlier: Option<&Attempts>,
    failure: &Failure,
    error_kind: OrderErrorKind,
    history: &ChallengeHistory,
    kinds: &[Challenge],
) -> Errors {
    let has_failed_challenge =
        failure.challenge.is_some() || earlier.is_some_and(|earlier| earlier.challenge.is_some());
    let mut results = history.failures();
    results.retain(|result| has_failed_challenge && !failure.revocation && kinds.contains(&result.challenge));

    let mut messages = Vec::new();
    let mut error_kinds = Vec::new();
    if results.iter().all(|result| Some(result.challenge) != failure.challenge) {
        messages.push(one_line(&failure.error));
        error_kinds.push((failure.challenge, error_kind));
    }
    for result in results {
        messages.extend(result.error.clone());
        error_kinds.push((Some(result.challenge), result.error_kind));
    }
    Errors { text: messages.join("; "), kinds: error_kinds }
}

/// A failed validation is a cause only for a name that the CA reaches at its DNS addresses.
fn cause_of(name: &str, error: &IssueError, kinds: &[Challenge]) -> Option<Cause> {
    let uses_addresses = !is_address(name) && kinds.iter().any(|kind| *kind != Challenge::Dns01);
    error.failure_cause().filter(|cause| *cause != Cause::Validation || uses_addresses)
}

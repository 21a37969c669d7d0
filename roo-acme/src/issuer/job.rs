//! The job for one name under the issuer lock: check again, order, save, clean up.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;

use crate::cert::internal_ca::InternalCa;
use crate::cert::renewal::{self, Renewal};
use crate::cert::{Certificate, Facts, Managed};
use crate::config::authority::{AcmeConfig, Authority};
use crate::config::customers::Customers;
use crate::config::fingerprint::Fingerprint;
use crate::issuer::error::{ClaimLost, IssueError};
use crate::issuer::failures::FailureRecorder;
use crate::issuer::key_policy::KeyPolicy;
use crate::issuer::ledger_cache::LedgerCache;
use crate::issuer::order::OrderRunner;
use crate::issuer::outcome::Outcome;
use crate::issuer::prober::Prober;
use crate::issuer::renewal_info::RenewalInfo;
use crate::issuer::retire::Retirer;
use crate::issuer::revoke::Revoker;
use crate::issuer::store::{FencedStore, attempts_of, wish_of};
use crate::schedule::attempts::{Attempts, Cause};
use crate::schedule::backoff;
use crate::schedule::ca_selection::{Choice, Held, Scope};
use crate::schedule::ledger::Purpose;
use crate::schedule::request::Wish;
use crate::schedule::{self, Need, Urgency};
use crate::storage::{Item, Vault, record};

/// Decides what one name needs and has the other components do it.
pub(crate) struct Reconciler<V> {
    pub(crate) store: Arc<FencedStore<V>>,
    pub(crate) ledgers: Arc<LedgerCache<V>>,
    pub(crate) failures: Arc<FailureRecorder<V>>,
    pub(crate) runner: Arc<OrderRunner<V>>,
    pub(crate) customers: Option<Arc<dyn Customers>>,
    pub(crate) revoker: Revoker<V>,
    pub(crate) retirer: Arc<Retirer<V>>,
    pub(crate) renewal_info: RenewalInfo<V>,
    pub(crate) prober: Arc<Prober<V>>,
    pub(crate) keys: Arc<KeyPolicy>,
    pub(crate) authority: Arc<Authority>,
    pub(crate) order_timeout: Duration,
}

/// The state of a name when its job decided to get a certificate.
struct BeforeOrder {
    now: Timestamp,
    urgency: Urgency,
    facts: Option<Facts>,
    attempts: Option<Attempts>,
    wish: Option<Wish>,
}

impl<V: Vault> Reconciler<V> {
    /// Brings `name` up to date. May be dropped at any await: the order is stored and will be continued.
    pub(crate) async fn work(&self, name: &str) -> Outcome {
        let result = match self.reconcile(name).await {
            // Learning of a failure needs the store too.
            Err(error) => {
                let request = self.store.requested_at(name).await.unwrap_or_default();
                self.fail(name, None, &error, request).await
            }
            Ok(outcome) => Ok(outcome),
        };
        result.unwrap_or(Outcome::ClaimLost)
    }

    async fn reconcile(&self, name: &str) -> Result<Outcome, IssueError> {
        self.retirer.unmark(name).await?;
        let attempts = self.attempts_under_own_settings(name).await?;
        let certificate = self.store.certificate(name).await?;
        let wish = self.store.read(wish_of(name), Wish::decode).await?;
        let facts = certificate.as_ref().map(Certificate::facts);
        let renewal = match &certificate {
            Some(certificate) => self.renewal_info.renewal(name, certificate).await?,
            None => None,
        };

        let now = self.store.now();
        let known = facts.as_ref();
        let asked = wish.as_ref();
        let need = schedule::need(now, &self.authority, name, known, attempts.as_ref(), asked, renewal.as_ref());
        let Need::Now(urgency) = need else {
            return self.finish_as_current(name, facts, attempts, wish, renewal).await;
        };
        if let Some(wish) = wish.as_ref().filter(|wish| wish.revoke.is_some()) {
            let facts = self.revoker.revoke(name, certificate, wish).await?;
            if attempts.is_some() {
                self.store.remove(&attempts_of(name)).await?;
            }
            return Ok(Outcome::Current { facts, attempts: None, renewal });
        }
        if let Some(held) = self.reason_to_wait(name, facts.is_some() || attempts.is_some(), now).await? {
            return Ok(Outcome::Held(held));
        }

        // What failed before somebody asked for another try does not hold it back.
        let lately = attempts.as_ref().filter(|attempts| attempts.count_for(asked));
        let ca = match self.authority.for_name(name) {
            Authority::Acme(cas) => match self.ledgers.reserve(cas, name, known, lately, asked.is_some()).await? {
                Choice::Ask(config, purpose) => Some((config, purpose)),
                Choice::Wait(held) => {
                    tracing::info!(name, until = %held.until, reason = held.why, "the order is delayed");
                    return Ok(Outcome::Held(held));
                }
            },
            Authority::Internal | Authority::Off => None,
        };

        tracing::info!(name, ?urgency, "getting a certificate");
        if facts.is_none() && attempts.is_none() {
            self.prober.start(name);
        }
        let timeout = self.order_timeout;
        let issuing = self.issue(name, ca.map(|(config, _)| config), certificate.as_ref());
        let issued = tokio::time::timeout(timeout, issuing).await;
        let new = match issued.unwrap_or(Err(IssueError::TooSlow { timeout })) {
            Ok(new) => new.facts(),
            Err(error) => return self.finish_as_failed(name, ca, error, asked.map(|wish| wish.at)).await,
        };
        if let Some((config, _)) = ca {
            self.ledgers.note_success(config).await?;
        }

        self.finish_as_issued(name, new, BeforeOrder { now, urgency, facts, attempts, wish }).await
    }

    /// Reads the failures of `name`, and ends their backoff if this node's settings have not been tried yet.
    async fn attempts_under_own_settings(&self, name: &str) -> Result<Option<Attempts>, IssueError> {
        let Some(mut attempts) = self.store.attempts(name).await? else { return Ok(None) };
        let Authority::Acme(cas) = self.authority.for_name(name) else { return Ok(Some(attempts)) };
        if !attempts.adopt_settings(Fingerprint::of(&self.authority), self.store.now()) {
            return Ok(Some(attempts));
        }
        tracing::info!(name, "the ACME or DNS settings have changed; ending the backoff");

        // A TXT record that never appeared may have gone to the wrong account, so the next attempt writes it again.
        if attempts.cause == Some(Cause::Timeout)
            && let Some(mut order) = self.store.order(name).await?
            && !order.records_visible
        {
            self.runner.dns01.withdraw(cas.first(), name, &mut order).await?;
        }

        self.store.save(&attempts_of(name), attempts.encode()).await?;
        Ok(Some(attempts))
    }

    /// An order waits while its DNS challenge is suspended, or while a customer's name is no longer confirmed.
    async fn reason_to_wait(&self, name: &str, was_ordered: bool, now: Timestamp) -> Result<Option<Held>, IssueError> {
        if let Authority::Acme(cas) = self.authority.for_name(name)
            && let Some(held) = self.runner.dns01.still_suspended(cas.first(), name).await?
        {
            return Ok(Some(held));
        }

        if let Some(customers) = &self.customers
            && was_ordered
            && customers.contains(name)
            && !customers.confirm(name).await
        {
            let until = now.saturating_add(Duration::from_mins(1)).unwrap_or(now);
            return Ok(Some(Held { until, scope: Scope::Name, why: "the name is refused".to_owned() }));
        }
        Ok(None)
    }

    /// Ends a job whose order has failed or is suspended.
    async fn finish_as_failed(
        &self,
        name: &str,
        ca: Option<(&AcmeConfig, Purpose)>,
        error: IssueError,
        request: Option<Timestamp>,
    ) -> Result<Outcome, IssueError> {
        if let Some((config, purpose)) = ca {
            self.ledgers.refund_order(config, name, purpose, &error).await?;
        }
        if let IssueError::Suspended(held) = error {
            return Ok(Outcome::Held(held));
        }
        Ok(self.fail(name, ca.map(|(config, _)| config), &error, request).await?)
    }

    /// Ends a job whose order has returned a certificate, which may be one that was imported meanwhile.
    async fn finish_as_issued(&self, name: &str, new: Facts, before: BeforeOrder) -> Result<Outcome, IssueError> {
        let BeforeOrder { now, urgency, facts, attempts, wish } = before;
        if new.managed == Managed::Import {
            if let Some(wish) = &wish {
                self.store.finish_request(name, wish).await?;
            }
            return self.finish_as_current(name, Some(new), attempts, None, None).await;
        }

        metrics::counter!("roo_acme_orders_total", "result" => "issued").increment(1);
        tracing::info!(name, serial = new.serial, not_after = %new.not_after, "certificate issued");
        // It is served, but ordering it over and over would be ours to answer for.
        if renewal::renew_at(name, &new, None) <= now {
            return Err(IssueError::BornOld);
        }
        let is_renewal = matches!(urgency, Urgency::Renewal { .. });
        if is_renewal && facts.as_ref().is_some_and(|former| renewal::is_premature(name, former, now)) {
            return Err(IssueError::PrematureRenewal);
        }

        if attempts.is_some() || self.store.attempts(name).await?.is_some() {
            self.store.remove(&attempts_of(name)).await?;
        }
        if let Some(wish) = &wish {
            self.store.finish_request(name, wish).await?;
        }
        Ok(Outcome::Issued { facts: new })
    }

    /// Ends a job that has nothing to do. Clears the recorded failures, unless only their backoff delays the work.
    async fn finish_as_current(
        &self,
        name: &str,
        facts: Option<Facts>,
        mut attempts: Option<Attempts>,
        wish: Option<Wish>,
        renewal: Option<Renewal>,
    ) -> Result<Outcome, IssueError> {
        let now = self.store.now();
        let (known, asked) = (facts.as_ref(), wish.as_ref());
        let otherwise = schedule::need(now, &self.authority, name, known, None, asked, renewal.as_ref());
        // Why a revocation was refused is told until another certificate has come, or another wish.
        let forgets = attempts.as_ref().is_some_and(|attempts| !attempts.revocation);
        if forgets && !matches!(otherwise, Need::Now(_)) {
            self.store.remove(&attempts_of(name)).await?;
            attempts = None;
        }
        Ok(Outcome::Current { facts, attempts: attempts.map(Box::new), renewal })
    }

    /// A new certificate in place of `former`, saved; or the one that somebody brought in meanwhile.
    /// Roo's own CA signs where no other one is named.
    async fn issue(
        &self,
        name: &str,
        ca: Option<&AcmeConfig>,
        former: Option<&Certificate>,
    ) -> Result<Certificate, IssueError> {
        if let Some(config) = ca {
            return self.runner.order(config, name, former).await;
        }
        let now = self.store.now();
        let internal = self.internal_ca(now).await?;
        let keys = self.keys.for_name(name);
        let subject = name.to_owned();
        let issue = move || internal.issue_with(&subject, now, keys);
        let certificate = crate::cert::keys::generating([keys.first, keys.second.unwrap_or(keys.first)], issue).await?;
        self.store.replace(name, former, certificate).await
    }

    /// The internal CA, with an intermediate that outlives what it signs.
    async fn internal_ca(&self, now: Timestamp) -> Result<InternalCa, IssueError> {
        let ca = InternalCa::open(self.store.vault.as_ref(), now).await?;
        let Some(changed) = ca.renewed(now)? else { return Ok(ca) };
        self.store.save(&Item::InternalCa, record::encode(&changed)).await?;
        tracing::info!("renewed the certificates of the internal CA");
        Ok(changed)
    }

    /// Remembers a failure, at a CA if it was one's, and says when to try again.
    async fn fail(
        &self,
        name: &str,
        ca: Option<&AcmeConfig>,
        error: &IssueError,
        request: Option<Timestamp>,
    ) -> Result<Outcome, ClaimLost> {
        if error.is_claim_lost() {
            return Err(ClaimLost);
        }
        let attempts = self.failures.record(name, ca, error, request).await?;
        self.prober.start(name);
        let (failures, next_at) = (attempts.failures, attempts.next_at);
        tracing::warn!(name, error = attempts.last_error, failures, %next_at, "no certificate yet");
        let now = self.store.now();
        let pause_until = match self.authority.for_name(name) {
            _ if error.is_of_store() => now.saturating_add(backoff::UNREACHABLE.delay(1, fastrand::f64())).ok(),
            Authority::Acme(cas) if error.concerns_all_names(name) => self.ledgers.all_paused_until(cas, now),
            _ => None,
        };
        Ok(Outcome::Failed { attempts, pause_until })
    }
}

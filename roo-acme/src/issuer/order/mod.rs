//! The life of an ACME order as the cluster sees it.
//!
//! ```text
//! intent stored ─► new order ─► URL stored ─► answers published ─► validated ─► request sent ─► chain fetched
//!    ▲                             ▲                                                                  │
//!    └── another node starts here, or here, after a crash ──                  certificate saved, order removed
//! ```
//!
//! The order is stored before anything else happens to it, so that at most one per name is in flight: whoever
//! comes next asks the CA how far it got and goes on from there, with the same private key. It is removed when
//! the certificate is saved, or when the CA will never complete it.
//!
//! The intent to order is stored before the CA is asked, see [`crate::issuer::order::intent`].

pub(crate) mod authorize;
pub(crate) mod challenge_choice;
pub(crate) mod dns_records;
mod dns_wait;
pub(crate) mod intent;
pub(crate) mod stored;

use std::sync::Arc;
use std::time::Duration;

use crate::acme::{Fault, Order, Session, Stage};
use crate::cert::keys::{self, KeyKind};
use crate::cert::{Certificate, CertificateError};
use crate::config::authority::AcmeConfig;
use crate::config::rate_limits::later;
use crate::issuer::account::Accounts;
use crate::issuer::error::IssueError;
use crate::issuer::failures::FailureRecorder;
use crate::issuer::key_policy::KeyPolicy;
use crate::issuer::order::authorize::Authorizer;
use crate::issuer::order::challenge_choice::ChallengeChoice;
use crate::issuer::order::dns_records::Dns01Solver;
use crate::issuer::order::intent::OrderPlacer;
use crate::issuer::order::stored::{ActiveOrder, ORDER_AGE_MAX, StoredOrder, order_of};
use crate::issuer::store::FencedStore;
use crate::schedule::attempts::Cause;
use crate::storage::Vault;

/// An order that keeps timing out is replaced after this time, not counting DNS propagation.
const STUCK_AFTER: Duration = Duration::from_hours(1);

/// Drives an order from its creation to the stored certificate.
pub(crate) struct OrderRunner<V> {
    pub(crate) store: Arc<FencedStore<V>>,
    pub(crate) choice: ChallengeChoice<V>,
    pub(crate) accounts: Arc<Accounts<V>>,
    pub(crate) placer: Arc<OrderPlacer<V>>,
    pub(crate) dns01: Arc<Dns01Solver<V>>,
    pub(crate) authorizer: Authorizer<V>,
    pub(crate) failures: Arc<FailureRecorder<V>>,
    pub(crate) keys: Arc<KeyPolicy>,
    pub(crate) order_timeout: Duration,
}

impl<V: Vault> OrderRunner<V> {
    /// Gets a certificate for `name` from the ACME CA and saves it, going on with a stored order if there is one.
    /// A new order says that it replaces `former`.
    pub(crate) async fn order(
        &self,
        config: &AcmeConfig,
        name: &str,
        former: Option<&Certificate>,
    ) -> Result<Certificate, IssueError> {
        let session = &self.accounts.session(config).await?;
        let error = match self.order_inner(session, config, name, former).await {
            Ok(certificate) => return Ok(certificate),
            Err(error) => error,
        };
        if error.ends_order() {
            self.store.discard(order_of(name)).await;
        }
        // Boxed, since futures within futures of it are too deep for the compiler.
        Err(Box::pin(self.accounts.replace_lost_account(config, session, error)).await)
    }

    async fn order_inner(
        &self,
        session: &Session,
        config: &AcmeConfig,
        name: &str,
        former: Option<&Certificate>,
    ) -> Result<Certificate, IssueError> {
        let keys = self.keys.for_name(name);
        let mut work = match self.resume_stored_order(session, config, name, former).await? {
            Some(work) => work,
            None => self.create_order(session, config, name, former, (keys.first, None)).await?,
        };

        // At most two rounds: the second order carries what the first one brought.
        let certificate = loop {
            let fetched = self.fetch_certificate(config, name, &mut work).await;
            let (first, error) = match (fetched, work.stored.first.take(), keys.second) {
                (Ok(second), Some(first), _) => break first.with_second(second),
                (Ok(only), None, None) => break only,
                (Ok(first), None, Some(kind)) => {
                    let former = former.and_then(Certificate::beside);
                    let beside = (kind, Some(first.clone()));
                    match self.create_order(session, config, name, former.as_ref(), beside).await {
                        Ok(next) => {
                            work = next;
                            continue;
                        }
                        Err(error) => (first, error),
                    }
                }
                (Err(error), Some(first), _) => (first, error),
                (Err(error), None, _) => return Err(error),
            };

            // One is better than none; what may pass is waited for, but not a limit while nothing is served.
            let serves = former.is_some_and(|former| former.not_after > self.store.now());
            if !error.ends_order() && (serves || !error.is_limit()) {
                return Err(error);
            }
            tracing::warn!(name, %error, "cannot get the certificate for the second key type; will retry at the next renewal");
            break first;
        };

        let certificate = self.store.replace(name, former, certificate).await?;
        self.store.discard(order_of(name)).await;
        Ok(certificate)
    }

    /// Completes the order and returns its certificate.
    async fn fetch_certificate(
        &self,
        config: &AcmeConfig,
        name: &str,
        work: &mut ActiveOrder,
    ) -> Result<Certificate, IssueError> {
        let chain_pem = self.complete_order(config, name, work).await?;
        let certificate = Certificate::from_pem(chain_pem, work.stored.key_pem.clone(), &config.directory)?;
        match certificate.covers(name) {
            true => Ok(certificate),
            false => Err(CertificateError::Names { names: certificate.names, wanted: name.to_owned() }.into()),
        }
    }

    /// The stored order for `name`, if the CA can still complete it.
    async fn resume_stored_order(
        &self,
        session: &Session,
        config: &AcmeConfig,
        name: &str,
        former: Option<&Certificate>,
    ) -> Result<Option<ActiveOrder>, IssueError> {
        let Some(mut stored) = self.store.order(name).await? else { return Ok(None) };

        let age = self.store.now().duration_since(stored.created_at);
        // A node may have stopped between saving a certificate and removing its order. That order would return the same
        // certificate again, even as the replacement after a revocation.
        let is_finished = former.is_some_and(|former| stored.has_produced(former));
        if stored.directory == config.directory && age < ORDER_AGE_MAX && !is_finished {
            let beside = former.and_then(Certificate::beside);
            let former = if stored.first.is_some() { beside.as_ref() } else { former };
            let mut order = match stored.url.clone() {
                Some(url) => self.fetch_stored_order(session, config, name, &stored, &url).await?,
                None => Some(self.placer.recover(session, config, name, former, &mut stored).await?),
            };

            if let Some(Stage::Pending | Stage::Processing) = order.as_mut().map(Order::stage)
                && self.is_stuck(config, name, &stored).await?
            {
                tracing::info!(name, url = stored.url, "the order makes no progress; creating a new one");
                self.dns01.withdraw(config, name, &mut stored).await?;
                stored.url = None;
                stored.records = Vec::new();
                stored.created_at = self.store.now();
                stored.requested_at = self.store.requested_at(name).await?;
                order = Some(self.placer.place(session, config, name, former, &mut stored).await?);
            }

            match order {
                Some(order) => {
                    let kinds = self.choice.kinds(config, name, Some(stored.challenge())).await?;
                    return Ok(Some(ActiveOrder { order, stored, kinds }));
                }
                None => tracing::info!(name, "creating a new order"),
            }
        }

        self.dns01.clean_up(config, name, &stored.records).await;
        self.store.remove(&order_of(name)).await?;
        Ok(None)
    }

    /// Whether the order's last attempt has timed out, and it is old or a renewal was requested since its creation.
    async fn is_stuck(&self, config: &AcmeConfig, name: &str, stored: &StoredOrder) -> Result<bool, IssueError> {
        let since = stored.written_at.unwrap_or(stored.created_at);
        let attempts = self.store.attempts(name).await?;
        if !attempts.is_some_and(|attempts| attempts.cause == Some(Cause::Timeout) && attempts.last_at > since) {
            return Ok(false);
        }
        let propagation = stored.written_at.map_or(Duration::ZERO, |_| dns_wait::propagation_time(config));
        let is_old = later(since, STUCK_AFTER.saturating_add(propagation)) < self.store.now();
        Ok(is_old || self.store.requested_at(name).await?.is_some_and(|at| Some(at) != stored.requested_at))
    }

    /// The CA's view of a stored order, if it can still be completed.
    async fn fetch_stored_order(
        &self,
        session: &Session,
        config: &AcmeConfig,
        name: &str,
        stored: &StoredOrder,
        url: &str,
    ) -> Result<Option<Order>, IssueError> {
        let mut order = match session.resume(url).await {
            Ok(order) => order,
            Err(Fault::OrderGone { reason }) => {
                tracing::info!(name, url, reason, "the stored order is gone");
                return Ok(None);
            }
            Err(fault @ Fault::AccountGone { .. }) => {
                self.dns01.clean_up(config, name, &stored.records).await;
                return Err(fault.into());
            }
            Err(fault) => return Err(fault.into()),
        };

        let stage = order.stage();
        if stage == Stage::Invalid {
            // It failed while nobody looked: counted, so that issuers dying one after the other do not run
            // into the CA's limits, but not waited for.
            let refusal = match (order.refusal().await, order.has_failed_challenge().await) {
                (fault, true) => IssueError::Unproven { challenge: stored.challenge(), fault },
                (fault, false) => IssueError::Invalid(fault),
            };
            tracing::info!(name, url, %refusal, "the stored order has failed");
            let request = self.store.requested_at(name).await?;
            self.failures.record(name, Some(config), &refusal, request).await?;
            return Ok(None);
        }

        tracing::info!(name, url, ?stage, "continuing an order");
        Ok(Some(order))
    }

    /// Creates and stores an order for `name` with this key type. An order for a second key type also stores the first
    /// certificate.
    async fn create_order(
        &self,
        session: &Session,
        config: &AcmeConfig,
        name: &str,
        former: Option<&Certificate>,
        (kind, first): (KeyKind, Option<Certificate>),
    ) -> Result<ActiveOrder, IssueError> {
        let kinds = self.choice.kinds(config, name, None).await?;
        let mut stored = StoredOrder {
            directory: config.directory.clone(),
            url: None,
            key_pem: keys::generating([kind], move || keys::generate(kind)).await?,
            created_at: self.store.now(),
            intended_under: self.store.claim.fence,
            challenge: kinds.first().copied(),
            first,
            records: Vec::new(),
            records_visible: false,
            written_at: None,
            written_to: Vec::new(),
            seen_at: None,
            waits_for: None,
            requested_at: self.store.requested_at(name).await?,
        };
        let order = self.placer.place(session, config, name, former, &mut stored).await?;
        Ok(ActiveOrder { order, stored, kinds })
    }

    /// Completes the order and returns the PEM chain.
    async fn complete_order(
        &self,
        config: &AcmeConfig,
        name: &str,
        work: &mut ActiveOrder,
    ) -> Result<String, IssueError> {
        self.authorizer.authorize(config, name, work).await?;
        let signed = async {
            if work.order.stage() == Stage::Ready {
                let request = keys::signing_request(name, &work.stored.key_pem)?;
                work.order.finalize(&request).await?;
            }
            Ok(work.order.chain(self.order_timeout).await?)
        };
        match signed.await {
            Err(IssueError::Acme(fault)) if work.order.stage() == Stage::Invalid => Err(IssueError::Invalid(fault)),
            result => result,
        }
    }
}

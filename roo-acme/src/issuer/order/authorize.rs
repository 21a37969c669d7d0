//! Proving a name: the answer is shown by all nodes, or by the DNS, before the CA is asked to look, and taken back afterwards.
//!
//! It is taken back only when the order is decided or given up. After any other failure the CA may still be validating.
//!
//! A challenge response stays available if another node becomes the issuer. For HTTP-01 and TLS-ALPN-01, it stays for
//! at most an hour.

use std::sync::Arc;
use std::time::Duration;

use roo_util::with_sources;
use tokio::time::timeout;

use crate::acme::{Fault, Proof, Stage};
use crate::config::authority::AcmeConfig;
use crate::config::challenge::Challenge;
use crate::dns::{DnsConfig, DnsError};
use crate::issuer::error::IssueError;
use crate::issuer::order::dns_records::Dns01Solver;
use crate::issuer::order::stored::ActiveOrder;
use crate::issuer::store::{FencedStore, wish_of};
use crate::schedule::request::Wish;
use crate::storage::{Answer, Vault};

/// Completes the authorizations of an order.
pub(crate) struct Authorizer<V> {
    pub(crate) store: Arc<FencedStore<V>>,
    pub(crate) dns01: Arc<Dns01Solver<V>>,
    pub(crate) order_timeout: Duration,
}

impl<V: Vault> Authorizer<V> {
    /// Has the CA find `name` proven, by the first kind of challenge that it offers. Of an order that is past this,
    /// only what was left behind is taken back.
    pub(crate) async fn authorize(
        &self,
        config: &AcmeConfig,
        name: &str,
        work: &mut ActiveOrder,
    ) -> Result<(), IssueError> {
        let mut answers = Vec::new();
        let mut result = self.solve(config, name, work, &mut answers).await;

        // The DNS provider may not have the zone. The CA has not validated yet, so the same order can use another type.
        let others: Vec<Challenge> = work.kinds.iter().copied().filter(|kind| *kind != Challenge::Dns01).collect();
        if let Err(error @ IssueError::Dns(_)) = &result
            && work.stored.written_at.is_none()
            && self.allows_other_types(name).await?
            && work.order.offered(&others).await.is_ok()
        {
            tracing::info!(name, %error, "cannot write the TXT record; using another challenge type");
            self.store
                .note_result(name, Challenge::Dns01, Some((error.kind(Some(config)), &error.to_string())))
                .await?;
            self.dns01.abandon(config, name, &mut work.stored).await;
            work.kinds = others;
            result = self.solve(config, name, work, &mut answers).await;
        }

        match &result {
            // The record may still be propagating, unless another order needs its place.
            Err(IssueError::Dns(_))
                if work.stored.written_at.is_none()
                    || config.challenges.dns().is_some_and(DnsConfig::keeps_one_value) =>
            {
                self.dns01.withdraw(config, name, &mut work.stored).await?;
            }
            Err(error) if !error.ends_order() => {}
            _ => {
                self.retract(answers).await;
                self.dns01.clean_up(config, name, &work.stored.records).await;
            }
        }
        result
    }

    async fn allows_other_types(&self, name: &str) -> Result<bool, IssueError> {
        let Some(attempts) = self.store.attempts(name).await? else { return Ok(true) };
        let wish = self.store.read(wish_of(name), Wish::decode).await?;
        Ok(attempts.allows_other_types(wish.as_ref(), self.store.now()))
    }

    /// Solves the first challenge that the CA offers, and adds the responses that it publishes to `answers`.
    async fn solve(
        &self,
        config: &AcmeConfig,
        name: &str,
        work: &mut ActiveOrder,
        answers: &mut Vec<Answer>,
    ) -> Result<(), IssueError> {
        let (kind, proofs) = work.order.proofs(&work.kinds).await?;
        answers.extend(proofs.iter().filter_map(|proof| answer(name, kind, proof)));
        if work.stored.challenge.replace(kind) != Some(kind) {
            self.store.save_order(name, &work.stored).await?;
        }
        if work.order.stage() == Stage::Pending {
            self.solve_challenge(config, name, kind, &proofs, work).await?;
            self.store.note_result(name, kind, None).await?;
        }
        Ok(())
    }

    async fn solve_challenge(
        &self,
        config: &AcmeConfig,
        name: &str,
        kind: Challenge,
        proofs: &[Proof],
        work: &mut ActiveOrder,
    ) -> Result<(), IssueError> {
        if kind == Challenge::Dns01 && !work.stored.records_visible {
            let within = self.order_timeout / 6 * 5;
            let written = timeout(within, self.dns01.write_records(config, name, proofs, work)).await;
            let late = |_| Err(IssueError::Dns(DnsError::Slow { waited: within }));
            written.unwrap_or_else(late)?;
            self.dns01.await_propagation(config, name, work).await?;
            work.stored.records_visible = true;
            self.store.save_order(name, &work.stored).await?;
        }

        let awaited = proofs.iter().filter(|proof| proof.awaited);
        for answer in awaited.filter_map(|proof| answer(name, kind, proof)) {
            self.store.vault.publish_answer(&answer, &self.store.claim).await?;
        }

        let Err(fault) = work.order.validate(kind, self.order_timeout).await else { return Ok(()) };
        let is_invalid = work.order.stage() == Stage::Invalid;
        if is_invalid && !work.order.has_failed_challenge().await {
            return Err(IssueError::Invalid(fault));
        }
        if is_invalid || matches!(fault, Fault::Refused { .. } | Fault::Unwilling { .. }) {
            return Err(IssueError::Unproven { challenge: kind, fault });
        }
        Err(fault.into())
    }

    /// Best effort: an answer left behind is useless to anybody else and ends by itself.
    async fn retract(&self, answers: Vec<Answer>) {
        for answer in answers {
            if let Err(error) = self.store.vault.retract_answer(&answer, &self.store.claim).await {
                let error = with_sources(&error);
                tracing::debug!(error, "cannot remove a challenge response");
            }
        }
    }
}

/// What nodes show for `proof`, if it is theirs to show.
fn answer(name: &str, kind: Challenge, proof: &Proof) -> Option<Answer> {
    let key_authorization = proof.key_authorization.clone();
    match kind {
        Challenge::Http01 => Some(Answer::Http { token: proof.token.clone(), key_authorization }),
        Challenge::TlsAlpn01 => Some(Answer::TlsAlpn { name: name.to_owned(), key_authorization }),
        Challenge::Dns01 => None,
    }
}

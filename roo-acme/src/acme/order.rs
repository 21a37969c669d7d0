//! One order at the CA.

use std::time::Duration;

use instant_acme::{AuthorizationStatus, ChallengeStatus, ChallengeType, OrderStatus, RetryPolicy};
use serde::Deserialize;

use super::error::{Fault, NO_REASON, has_reason};
use super::nonce::with_nonces;
use super::retry::{Retries, with_retries};
use crate::config::challenge::Challenge;

/// An order as the CA told it last.
pub(crate) struct Order {
    inner: instant_acme::Order,
}

/// Where an order stands (RFC 8555 section 7.1.6): pending → ready → processing → valid, or invalid from any.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Challenges are to be answered.
    Pending,
    /// The signing request is to be sent.
    Ready,
    /// The CA is signing.
    Processing,
    /// The certificate can be fetched.
    Valid,
    /// Nothing will come of it.
    Invalid,
}

/// An order as it stands in the account's list, as far as it never changes.
#[derive(Deserialize)]
pub(crate) struct Listed {
    identifiers: Vec<Named>,
    profile: Option<String>,
}

#[derive(Deserialize)]
struct Named {
    value: String,
}

/// What the CA asks for, to be shown to it until the order is decided. No `Debug`: nobody needs it in a log.
pub(crate) struct Proof {
    pub(crate) token: String,
    pub(crate) key_authorization: String,
    /// The text of a TXT record (RFC 8555 section 8.4).
    pub(crate) dns_value: String,
    /// Whether the CA still waits for it.
    pub(crate) awaited: bool,
}

impl Listed {
    /// Whether it is for `name` alone, by this profile if the CA says by which.
    pub(crate) fn is_for(&self, name: &str, profile: Option<&str>) -> bool {
        let alone = matches!(self.identifiers.as_slice(), [only] if only.value.eq_ignore_ascii_case(name));
        alone && (self.profile.is_none() || profile.is_none() || self.profile.as_deref() == profile)
    }
}

impl Order {
    pub(super) fn new(inner: instant_acme::Order) -> Self {
        Self { inner }
    }

    pub(crate) fn url(&self) -> &str {
        self.inner.url()
    }

    pub(crate) fn stage(&mut self) -> Stage {
        let state = self.inner.state();
        match state.status {
            _ if state.error.is_some() => Stage::Invalid,
            OrderStatus::Pending => Stage::Pending,
            OrderStatus::Ready => Stage::Ready,
            OrderStatus::Processing => Stage::Processing,
            OrderStatus::Valid => Stage::Valid,
            OrderStatus::Invalid => Stage::Invalid,
        }
    }

    /// What the CA asks for by the first of `kinds` that it offers, of decided authorizations too. Asks the CA once
    /// per authorization; one that is open but offers none of them is [`Fault::NotOffered`].
    pub(crate) async fn proofs(&mut self, kinds: &[Challenge]) -> Result<(Challenge, Vec<Proof>), Fault> {
        let kind = self.offered(kinds).await?;
        let mut proofs = Vec::new();
        let mut authorizations = self.inner.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            let awaited = authorization.status == AuthorizationStatus::Pending;
            let Some(challenge) = authorization.challenge(type_of(kind)) else { continue };
            if !is_token(&challenge.token) {
                return Err(Fault::refused("its challenge has an invalid token"));
            }
            let authorization = challenge.key_authorization();
            let (key_authorization, dns_value) = (authorization.as_str().to_owned(), authorization.dns_value());
            proofs.push(Proof { token: challenge.token.clone(), key_authorization, dns_value, awaited });
        }
        Ok((kind, proofs))
    }

    /// The first of `kinds` that all open authorizations offer.
    pub(crate) async fn offered(&mut self, kinds: &[Challenge]) -> Result<Challenge, Fault> {
        self.learn_authorizations().await?;
        let mut fitting = kinds.to_vec();
        let mut offered = Vec::new();
        let mut authorizations = self.inner.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let authorization = authorization?;
            if authorization.status == AuthorizationStatus::Pending {
                offered = authorization.challenges.iter().map(|challenge| label_of(&challenge.r#type)).collect();
                fitting.retain(|kind| offered.iter().any(|offered| offered == kind.label()));
            }
        }
        let wanted = || kinds.iter().map(|kind| kind.label().to_owned()).collect();
        fitting.first().copied().ok_or_else(|| Fault::NotOffered { wanted: wanted(), offered })
    }

    /// Asks the CA for the authorizations that are not known yet. Going through them costs no exchange then.
    async fn learn_authorizations(&mut self) -> Result<(), Fault> {
        with_retries!(async { with_nonces!(learn(&mut self.inner)).map_err(Fault::from) })
    }

    /// Asks the CA to validate, and waits until the order is no longer pending. If the validation has failed, the error has
    /// the CA's reason, and the stage is [`Stage::Invalid`] unless the CA retries it. After any other error the CA may still be validating.
    pub(crate) async fn validate(&mut self, kind: Challenge, timeout: Duration) -> Result<(), Fault> {
        // A CA may refuse the request because it is validating already, so only the order tells what a failure means.
        let (mut retries, mut is_retry) = (Retries::long(), false);
        let mut last = None;
        while self.stage() == Stage::Pending {
            let Err(fault) = self.request_validation(kind, is_retry).await else { break };
            last = reason_of(&fault);
            retries.wait(fault).await?;
            with_retries!(self.refresh())?;
            is_retry = true;
        }
        let polled = tokio::time::timeout(CA_RETRIES_FOR.min(timeout / 3), self.poll_validation(timeout)).await;
        if matches!(polled, Err(_) | Ok(Err(Fault::Slow { .. })))
            && let Some(fault @ (Fault::Refused { .. } | Fault::Unwilling { .. })) =
                self.challenge_error(Some(kind)).await
        {
            return Err(fault);
        }
        match polled {
            Ok(result) => result?,
            Err(_) => self.poll_validation(timeout).await?,
        }
        if self.stage() == Stage::Invalid { Err(self.refusal_after(last).await) } else { Ok(()) }
    }

    async fn poll_validation(&mut self, timeout: Duration) -> Result<(), Fault> {
        while self.stage() == Stage::Pending {
            let polled = with_nonces!(self.inner.poll_ready(&patience(timeout))).map_err(Fault::from);
            if let Err(fault) = polled
                && self.stage() == Stage::Pending
            {
                Retries::short().wait(fault).await?;
                with_retries!(self.refresh())?;
            }
        }
        Ok(())
    }

    /// Starts the challenges of this kind that are pending (RFC 8555 section 7.5.1).
    async fn request_validation(&mut self, kind: Challenge, is_retry: bool) -> Result<(), Fault> {
        let mut authorizations = self.inner.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if is_retry {
                with_nonces!(async { authorization.refresh().await.map(drop) })?;
            }
            if authorization.status == AuthorizationStatus::Pending
                && let Some(mut challenge) = authorization.challenge(type_of(kind))
                && challenge.status == ChallengeStatus::Pending
            {
                match with_nonces!(challenge.set_ready()).map_err(Fault::from) {
                    // Boulder's response while it validates; the challenge stays `pending` there.
                    Err(fault) if is_retry && fault.is_of_type("conflict") => {}
                    outcome => outcome?,
                }
            }
        }
        Ok(())
    }

    async fn refresh(&mut self) -> Result<(), Fault> {
        Ok(with_nonces!(async { self.inner.refresh().await.map(drop) })?)
    }

    /// Sends the signing request (DER). After a failure it is sent again only if the order shows that it did not arrive.
    pub(crate) async fn finalize(&mut self, request: &[u8]) -> Result<(), Fault> {
        let mut retries = Retries::short();
        while self.stage() == Stage::Ready {
            let Err(fault) = with_nonces!(self.inner.finalize_csr(request)).map_err(Fault::from) else { break };
            let last = reason_of(&fault);
            retries.wait(fault).await?;
            with_retries!(self.refresh())?;
            if self.stage() == Stage::Invalid {
                return Err(self.refusal_after(last).await);
            }
        }
        Ok(())
    }

    /// Waits for the chain, PEM.
    pub(crate) async fn chain(&mut self, timeout: Duration) -> Result<String, Fault> {
        let chain = with_retries!(self.download(timeout));
        if chain.is_err() && self.stage() == Stage::Invalid { Err(self.refusal().await) } else { chain }
    }

    async fn download(&mut self, timeout: Duration) -> Result<String, Fault> {
        let chain = match self.stage() {
            Stage::Valid => with_nonces!(self.inner.certificate())?.unwrap_or_default(),
            _ => with_nonces!(self.inner.poll_certificate(&patience(timeout)))?,
        };
        if !chain.contains("-----BEGIN CERTIFICATE-----") {
            return Err(Fault::Unreachable { reason: "its certificate URL returned no certificate".to_owned() });
        }
        Ok(chain)
    }

    /// Why the CA gave the order up: the reason stands at the challenge that failed.
    pub(crate) async fn refusal(&mut self) -> Fault {
        self.refusal_after(None).await
    }

    /// Some CAs give the reason only in their response to the request that has failed: `last`.
    async fn refusal_after(&mut self, last: Option<Fault>) -> Fault {
        if let Some(problem) = self.inner.state().error.as_ref().filter(|problem| has_reason(problem)) {
            return Fault::from(problem);
        }
        let unknown = || Fault::refused(format!("the order became invalid, and {NO_REASON}"));
        self.challenge_error(None).await.or(last).unwrap_or_else(unknown)
    }

    /// Whether a challenge of this invalid order has failed. It may also have expired, or the CA may have failed to sign.
    pub(crate) async fn has_failed_challenge(&mut self) -> bool {
        let mut authorizations = self.inner.authorizations();
        let Some(Ok(mut authorization)) = authorizations.next().await else { return true };
        with_nonces!(async { authorization.refresh().await.map(drop) }).is_err()
            || authorization.challenges.iter().any(|challenge| match challenge.status {
                ChallengeStatus::Valid => false,
                status => status == ChallengeStatus::Invalid || challenge.error.is_some(),
            })
    }

    /// The error of a challenge that has not succeeded, of this `kind` or of any.
    async fn challenge_error(&mut self, kind: Option<Challenge>) -> Option<Fault> {
        self.learn_authorizations().await.ok();
        let mut authorizations = self.inner.authorizations();
        while let Some(Ok(mut authorization)) = authorizations.next().await {
            if with_nonces!(async { authorization.refresh().await.map(drop) }).is_err() {
                break;
            }
            let failed = authorization.challenges.iter().filter(|challenge| challenge.status != ChallengeStatus::Valid);
            let mut failed = failed.filter(|challenge| kind.is_none_or(|kind| challenge.r#type == type_of(kind)));
            if let Some(problem) = failed.find_map(|challenge| challenge.error.as_ref().filter(|it| has_reason(it))) {
                return Some(Fault::from(problem));
            }
        }
        None
    }
}

/// The CA's words in a failed request, as the reason of an order that turns out to be invalid.
fn reason_of(fault: &Fault) -> Option<Fault> {
    match fault {
        Fault::Refused { reason } => Some(Fault::Refused { reason: reason.clone() }),
        Fault::Unwilling { reason } => Some(Fault::Unwilling { reason: reason.clone() }),
        Fault::Unreachable { reason } | Fault::Unavailable { reason, .. } => {
            Some(Fault::Unwilling { reason: reason.clone().into() })
        }
        _ => None,
    }
}

async fn learn(order: &mut instant_acme::Order) -> Result<(), instant_acme::Error> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        authorization?;
    }
    Ok(())
}

/// A token has only characters of the base64url alphabet (RFC 8555, 8.3); it becomes part of a path.
fn is_token(text: &str) -> bool {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
    (1..=TOKEN_BYTES_MAX).contains(&text.len()) && text.bytes().all(allowed)
}

/// How long a CA may retry a failed challenge (RFC 8555 section 8.2) before its error ends the attempt.
const CA_RETRIES_FOR: Duration = Duration::from_mins(1);

/// CAs use a few dozen.
const TOKEN_BYTES_MAX: usize = 512;

fn type_of(kind: Challenge) -> ChallengeType {
    match kind {
        Challenge::Http01 => ChallengeType::Http01,
        Challenge::TlsAlpn01 => ChallengeType::TlsAlpn01,
        Challenge::Dns01 => ChallengeType::Dns01,
    }
}

fn label_of(kind: &ChallengeType) -> String {
    match kind {
        ChallengeType::Http01 => "http-01".to_owned(),
        ChallengeType::Dns01 => "dns-01".to_owned(),
        ChallengeType::TlsAlpn01 => "tls-alpn-01".to_owned(),
        ChallengeType::Unknown(kind) => kind.clone(),
        other => format!("{other:?}"),
    }
}

/// Asks soon, then less and less often; the CA's `Retry-After` goes before.
fn patience(timeout: Duration) -> RetryPolicy {
    RetryPolicy::new().initial_delay(Duration::from_millis(200)).backoff(1.5).timeout(timeout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_is_for_one_name_and_profile() {
        let listed = |text: &str| serde_json::from_str::<Listed>(text).expect("an order");
        let one = listed(r#"{"status":"pending","identifiers":[{"type":"dns","value":"A.example"}]}"#);
        assert!(one.is_for("a.example", None) && one.is_for("a.example", Some("short")));
        assert!(!one.is_for("b.example", None));
        let two = listed(r#"{"identifiers":[{"value":"a.example"},{"value":"b.example"}]}"#);
        assert!(!two.is_for("a.example", None));
        let short = listed(r#"{"identifiers":[{"value":"a.example"}],"profile":"short"}"#);
        assert!(short.is_for("a.example", Some("short")) && !short.is_for("a.example", Some("classic")));
    }

    #[test]
    fn a_token_is_base64url_and_short() {
        for token in ["a", "DGyRejmCefe7v4NfDGDKfA", "a-b_c"] {
            assert!(is_token(token), "{token}");
        }
        for token in ["", "a/b", "a\0b", "a b", &"x".repeat(513)] {
            assert!(!is_token(token), "{token}");
        }
    }
}

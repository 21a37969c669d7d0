//! Revoking a certificate at the CA that signed it (RFC 8555 section 7.6), because somebody asked for it.

use std::sync::Arc;

use crate::acme::{Fault, Session};
use crate::cert::{Certificate, Facts, Reason, Revoked};
use crate::config::authority::{AcmeConfig, Authority};
use crate::config::settings::Settings;
use crate::issuer::account::Accounts;
use crate::issuer::error::IssueError;
use crate::issuer::store::FencedStore;
use crate::schedule::request::{Meant, Revocation, Wish};
use crate::storage::Vault;

/// Carries out revocation requests.
pub(crate) struct Revoker<V> {
    pub(crate) store: Arc<FencedStore<V>>,
    pub(crate) accounts: Arc<Accounts<V>>,
    pub(crate) authority: Arc<Authority>,
    pub(crate) settings: Settings,
}

impl<V: Vault> Revoker<V> {
    /// Has the certificate that `wish` means revoked, and the one with another kind of key beside it; notes it if that is
    /// the present one, and ends the wish. The wish stays if the CA could not be asked or is busy, and goes if it said no.
    /// May be dropped at any await and done again: what is revoked already is no error at the CA.
    pub(crate) async fn revoke(
        &self,
        name: &str,
        certificate: Option<Certificate>,
        wish: &Wish,
    ) -> Result<Option<Facts>, IssueError> {
        let Some(revocation) = &wish.revoke else { return Ok(certificate.map(|certificate| certificate.facts())) };
        if let Err(error) = self.revoke_at_ca(certificate.as_ref(), revocation).await {
            if error.ends_revocation() {
                self.store.finish_request(name, wish).await?;
            }
            return Err(error);
        }
        let &Revocation { reason, renew, ref serial, .. } = revocation;
        let facts = match certificate {
            Some(present) if serial.as_ref().is_none_or(|serial| *serial == present.serial) => {
                let revoked = Some(Revoked { at: self.settings.clock.now(), reason, renew });
                let noted = Certificate { revoked, ..present.clone() };
                Some(self.store.replace(name, Some(&present), noted).await?.facts())
            }
            // Another one has taken its place: it is good.
            other => other.map(|other| other.facts()),
        };
        self.store.finish_request(name, wish).await?;
        metrics::counter!("roo_acme_revocations_total").increment(1);
        tracing::warn!(name, serial, ?reason, renew, "certificate revoked");
        Ok(facts)
    }

    async fn revoke_at_ca(&self, present: Option<&Certificate>, revocation: &Revocation) -> Result<(), IssueError> {
        let meant = match (&revocation.meant, present, &revocation.serial) {
            (Some(meant), _, _) => meant.clone(),
            (None, Some(present), Some(serial)) if *serial != present.serial => {
                let (serial, present) = (serial.clone(), present.serial.clone());
                return Err(IssueError::Replaced { serial, present });
            }
            (None, Some(present), _) => Meant::both(present)?,
            (None, None, _) => return Ok(()),
        };
        let Some(config) = self.authority.acme(&meant.authority) else {
            return Err(IssueError::NoAccountThere { authority: meant.authority });
        };
        let held = [present.cloned(), present.and_then(Certificate::beside)];
        for leaf in meant.leaves() {
            let own = held.iter().flatten().find(|held| held.details().is_ok_and(|details| details.leaf == leaf));
            self.revoke_leaf(config, &leaf, own.map(|own| own.key_pem.as_str()), revocation.reason).await?;
        }
        Ok(())
    }

    /// A leaked key signs its own revocation, because only that makes the CA block it. Otherwise the account signs: Let's
    /// Encrypt takes a request by the key for `keyCompromise`. Each is the fallback for the other.
    async fn revoke_leaf(
        &self,
        config: &AcmeConfig,
        leaf: &[u8],
        key_pem: Option<&str>,
        reason: Reason,
    ) -> Result<(), IssueError> {
        let with_key = |key_pem| Session::revoke_with_key(config, &self.settings, key_pem, leaf, reason);
        let is_leaked = reason == Reason::KeyCompromise;
        if let Some(key_pem) = key_pem.filter(|_| is_leaked) {
            match with_key(key_pem).await {
                Err(fault @ (Fault::Refused { .. } | Fault::Unwilling { .. } | Fault::AccountGone { .. })) => {
                    tracing::warn!(%fault, "cannot revoke with the certificate's key, so the CA may not block it; using the account");
                }
                result => return result.map_err(IssueError::NotRevoked),
            }
        }
        let session = self.accounts.session(config).await?;
        let mut result = session.revoke(leaf, reason).await;
        let is_of_account = match &result {
            Err(fault) if fault.is_of_type("malformed") => session.is_deactivated().await,
            Err(fault) => matches!(fault, Fault::AccountGone { .. }) || fault.is_of_type("unauthorized"),
            Ok(()) => false,
        };
        if let Some(key_pem) = key_pem.filter(|_| !is_leaked && is_of_account) {
            result = with_key(key_pem).await;
        }
        result.map_err(IssueError::NotRevoked)
    }
}

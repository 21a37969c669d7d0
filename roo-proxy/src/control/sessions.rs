//! The key and the revocations of OpenID Connect sessions.

use std::sync::Arc;
use std::time::SystemTime;

use tokio::sync::mpsc;

use super::Control;
use crate::worker::renewals::RenewalStore;
use crate::worker::sessions::{OidcUser, RevocationRequest, Revocations, SessionKey};

impl Control {
    /// Swaps the secret from which the key of OpenID Connect sessions is derived. Proxies with the same one accept each
    /// other's sessions. Logins get 503 until this and [`Control::set_revocations`] have been called.
    pub fn set_session_secret(&self, secret: &[u8; 32]) {
        self.0.sessions.key.store(Some(Arc::new(SessionKey::derive(secret))));
    }

    /// Swaps the revocations; the next request sees them.
    pub fn set_revocations(&self, revocations: Revocations) {
        self.0.sessions.revocations.store(Some(revocations));
    }

    /// Sets where logouts are sent to be stored. Only the first call counts.
    pub fn send_revocations_to(&self, requests: mpsc::Sender<RevocationRequest>) {
        self.0.sessions.requests.get_or_init(|| requests);
    }

    /// Sets where renewed sessions are stored. Without it, a session of `auth.oidc.refresh` ends when its renewal is due.
    /// Only the first call counts.
    pub fn store_renewals_in(&self, store: Arc<dyn RenewalStore>) {
        self.0.sessions.renewals.get_or_init(|| store);
    }

    /// Whether all of a user's sessions that started at `since` have been revoked.
    pub fn is_user_revoked(&self, issuer: &str, subject: &str, email: Option<&str>, since: SystemTime) -> bool {
        let since = since.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
        self.0.sessions.is_revoked(&OidcUser { issuer, subject, email }, None, since)
    }
}

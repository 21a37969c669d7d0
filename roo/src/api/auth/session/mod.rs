//! Sessions. A session lives in its cookie, encrypted with the cluster secret, so every node accepts it at once and a
//! login needs no quorum. It has the rights of its token for as long as the token is valid.

pub(crate) mod cookie;
mod logouts;
pub(crate) mod request;
pub(crate) mod sso;

use std::fmt;
use std::sync::Arc;

use axum::http::HeaderMap;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use roo_kv::SealError;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::api::server::Client;
use crate::api::{Api, ApiError, Rights};
use crate::store::clock;

const LIFETIME_SECONDS: i64 = 12 * 60 * 60;
/// A session that starts further in the future was dated by a wrong clock, and is invalid.
const SKEW_SECONDS_MAX: i64 = 5 * 60;

/// The content of a session cookie.
#[derive(Serialize, Deserialize)]
pub(crate) struct Session {
    /// Identifies the session in the audit log and in the list of logouts. It is not a secret.
    pub(crate) id: String,
    /// Seconds since 1970.
    pub(crate) expires: i64,
    token: String,
    /// Set in place of the token for a request with a single sign-on. Such a session has no cookie of this kind.
    #[serde(skip)]
    pub(crate) user: Option<sso::User>,
}

/// Omits the token.
impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Session {
    pub(crate) fn new(token: &str) -> Self {
        let expires = clock::now().as_second() + LIFETIME_SECONDS;
        Self { id: format!("{:016x}", fastrand::u64(..)), expires, token: token.to_owned(), user: None }
    }

    pub(crate) fn of_user(user: sso::User) -> Self {
        Self { id: "oidc".to_owned(), expires: i64::MAX, token: String::new(), user: Some(user) }
    }

    /// The header that gives the session to a browser.
    pub(crate) fn set_cookie(&self, api: &Api, client: Client) -> Result<HeaderMap, SealError> {
        let sealed = api.vault.sealer().seal(audience(client), json!(self).to_string().as_bytes())?;
        Ok(cookie::set(client, &URL_SAFE_NO_PAD.encode(sealed), LIFETIME_SECONDS))
    }

    /// The rights of the session that a request carries; `None` if it has none, or one that has ended.
    pub(crate) fn of(api: &Api, client: Client, request: &HeaderMap) -> Result<Option<Rights>, ApiError> {
        let open = |value: &[u8]| {
            let plain = api.vault.sealer().open(audience(client), &URL_SAFE_NO_PAD.decode(value).ok()?).ok()?;
            serde_json::from_slice::<Self>(&plain).ok()
        };
        cookie::value(client, request).and_then(open).map_or(Ok(None), |session| Arc::new(session).rights(api))
    }

    /// `None` after a logout, and once the session or its token has expired or the token was revoked.
    pub(crate) fn rights(self: &Arc<Self>, api: &Api) -> Result<Option<Rights>, ApiError> {
        let logouts = api.sessions.logouts.current()?;
        let is_live = |rights: &Rights| {
            (1..=LIFETIME_SECONDS + SKEW_SECONDS_MAX).contains(&self.expires.saturating_sub(clock::now().as_second()))
                && !logouts.get(rights.name()).is_some_and(|logouts| logouts.contains(self))
        };
        let rights = match &self.user {
            Some(user) => user.rights(api),
            None => api.policy.rights_of(&self.token).filter(is_live),
        };
        Ok(rights.map(|rights| Rights { session: Some(Arc::clone(self)), ..rights }))
    }
}

/// What a cookie is bound to. One from the API port may have crossed the network unencrypted, so the dashboard host
/// does not accept it.
fn audience(client: Client) -> &'static str {
    if client.at_dashboard_host { "com.roo.session:host" } else { "com.roo.session:api" }
}

//! Sessions. A session lives in its cookie, encrypted with the cluster secret, so every node accepts it at once and a
//! login needs no quorum. It has the rights of its token for as long as the token is valid.
//!
//! A browser sends a cookie to every port of its host, such as another application on `localhost`. So on the API port, a request
//! also needs the session's secret in `X-Roo-CSRF`. The dashboard keeps that secret in `localStorage`, which is separate for
//! each port.

pub(crate) mod cookie;
mod logouts;
pub(crate) mod request;
pub(crate) mod sso;

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use roo_kv::SealError;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::browser;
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
    /// Empty for a session of `--dashboard-host`, which has its host name to itself.
    #[serde(default)]
    secret: String,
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
    /// The session for a login with `token`.
    pub(crate) fn new(api: &Api, client: Client, request: &HeaderMap, token: &str) -> Result<Self, ApiError> {
        // Dashboards on two ports of `localhost` share one cookie, so a login at the second keeps the secret of the first.
        let secret = match Self::in_cookie(api, client, request).filter(|earlier| earlier.token == token) {
            _ if client.at_dashboard_host => String::new(),
            Some(earlier) => earlier.secret,
            None => new_secret()?,
        };

        let id = format!("{:016x}", fastrand::u64(..));
        let expires = clock::now().as_second() + LIFETIME_SECONDS;
        Ok(Self { id, expires, token: token.to_owned(), secret, user: None })
    }

    pub(crate) fn of_user(user: sso::User) -> Self {
        Self { id: "oidc".to_owned(), expires: i64::MAX, token: String::new(), secret: String::new(), user: Some(user) }
    }

    /// The headers that give the session to a browser.
    pub(crate) fn headers(&self, api: &Api, client: Client) -> Result<HeaderMap, SealError> {
        let sealed = api.vault.sealer().seal(audience(client), json!(self).to_string().as_bytes())?;
        let mut headers = cookie::set(client, &URL_SAFE_NO_PAD.encode(sealed), LIFETIME_SECONDS);
        let secret = HeaderValue::from_str(&self.secret).ok().filter(|secret| !secret.is_empty());
        headers.extend(secret.map(|secret| (browser::CSRF, secret)));
        Ok(headers)
    }

    /// The rights of the session that a request carries; `None` if it has none, lacks its secret, or the session has ended.
    pub(crate) fn of(api: &Api, client: Client, request: &HeaderMap) -> Result<Option<Rights>, ApiError> {
        let Some(session) = Self::in_cookie(api, client, request) else { return Ok(None) };
        let sent = request.get(browser::CSRF).map(HeaderValue::as_bytes).unwrap_or_default();
        if !client.at_dashboard_host && verify_slices_are_equal(sent, session.secret.as_bytes()).is_err() {
            return Ok(None);
        }
        Arc::new(session).rights(api)
    }

    fn in_cookie(api: &Api, client: Client, request: &HeaderMap) -> Option<Self> {
        let sealed = URL_SAFE_NO_PAD.decode(cookie::value(client, request)?).ok()?;
        let plain = api.vault.sealer().open(audience(client), &sealed).ok()?;
        serde_json::from_slice(&plain).ok()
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

fn new_secret() -> Result<String, ApiError> {
    let mut bytes = [0; 32];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", "the system provides no random numbers")
    })?;
    Ok(URL_SAFE_NO_PAD.encode(bytes))
}

/// What a cookie is bound to. One from the API port may have crossed the network unencrypted, so the dashboard host
/// does not accept it.
fn audience(client: Client) -> &'static str {
    if client.at_dashboard_host { "com.roo.session:host" } else { "com.roo.session:api/2" }
}

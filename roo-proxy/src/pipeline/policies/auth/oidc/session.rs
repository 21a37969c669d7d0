//! The cookies of a session. They are encrypted, and never change after the login.
//!
//! The key for cookies and for a login's `state` comes from a random key in the store. `state` holds the PKCE verifier
//! and the nonce. The ID token is kept in a separate cookie, which browsers send only to the logout path.

use std::borrow::Cow;

use http::HeaderValue;
use http::header::SET_COOKIE;
use roo_route::HostName;
use roo_route::policy::OidcSettings;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::LOGOUT;
use super::renewal::Renewable;
use crate::codec::Request;
use crate::message::cookie::{OIDC_PATH_PREFIX, OIDC_PREFIX, cookie};
use crate::pipeline::context::LocalReply;
use crate::worker::sessions::{SessionKey, digest};

/// Browsers accept 4096 bytes for the name and value of a cookie.
const PART_BYTES_MAX: usize = 4000;
/// Ends a part that is not the last. It is not in the alphabet of sealed values.
const CONTINUED: &str = ".";
/// Enough for 200 group IDs and a refresh token.
const SESSION_PARTS_MAX: usize = 4;
/// A longer ID token would not fit into a URL either.
const ID_TOKEN_PARTS_MAX: usize = 2;

#[derive(Serialize, Deserialize)]
pub(super) struct Session {
    /// The provider's `sid`, or else random.
    pub(super) id: String,
    /// Milliseconds since 1970.
    pub(super) started: u64,
    pub(super) expires: u64,
    pub(super) claims: Value,
    /// The start of a hash of the authorization code.
    #[serde(default)]
    pub(super) code: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) renewal: Option<Renewable>,
}

/// The rules of a host that have the same issuer and client share one cookie.
pub(super) struct SessionCookie {
    pub(super) session: SplitCookie,
    /// Browsers send it only to the logout.
    pub(super) id_token: SplitCookie,
    /// Covers the client secret, so that a new secret ends all sessions.
    client: String,
}

impl SessionCookie {
    pub(super) fn new(settings: &OidcSettings) -> SessionCookie {
        let OidcSettings { issuer, client_id, client_secret, .. } = settings;
        let name = |prefix| format!("{prefix}{:.8}", digest(&[issuer, client_id]));
        SessionCookie {
            session: SplitCookie { name: name(OIDC_PREFIX), path: "/", parts_max: SESSION_PARTS_MAX },
            id_token: SplitCookie { name: name(OIDC_PATH_PREFIX), path: LOGOUT, parts_max: ID_TOKEN_PARTS_MAX },
            client: digest(&[issuer, client_id, &client_secret.0]),
        }
    }

    /// What an encrypted value is bound to.
    pub(super) fn context(&self, purpose: &str, host: &HostName) -> String {
        format!("{purpose} {} {host}", self.client)
    }

    pub(super) fn seal(&self, key: &SessionKey, host: &HostName, session: &Session) -> String {
        key.seal(&self.context("session", host), session)
    }

    pub(super) fn open(&self, key: &SessionKey, host: &HostName, sealed: &[u8]) -> Option<Session> {
        key.open(&self.context("session", host), sealed)
    }
}

/// A sealed value in the cookies `name`, `name.1` and so on.
pub(super) struct SplitCookie {
    pub(super) name: String,
    pub(super) path: &'static str,
    pub(super) parts_max: usize,
}

impl SplitCookie {
    pub(super) fn read<'a>(&self, request: &'a Request<'_>) -> Option<Cow<'a, [u8]>> {
        let mut value = Cow::Borrowed(cookie(request, &self.name)?);
        for index in 1..self.parts_max {
            let Some(start) = value.strip_suffix(CONTINUED.as_bytes()) else { break };
            value = [start, cookie(request, &self.part_name(index))?].concat().into();
        }
        Some(value)
    }

    pub(super) fn fits(&self, sealed: &str) -> bool {
        sealed.len() <= self.parts_max * PART_BYTES_MAX
    }

    /// Sets a value that fits, and removes the request's further parts.
    pub(super) fn set(&self, request: &Request<'_>, reply: &mut LocalReply, mut sealed: &str, seconds: u64) {
        for name in (0..self.parts_max).map(|index| self.part_name(index)) {
            let (part, rest) = sealed.split_at_checked(PART_BYTES_MAX).unwrap_or((sealed, ""));
            if !part.is_empty() {
                let value = [part, if rest.is_empty() { "" } else { CONTINUED }].concat();
                set_cookie(reply, &name, &value, self.path, seconds);
            } else if cookie(request, &name).is_some() {
                set_cookie(reply, &name, "", self.path, 0);
            }
            sealed = rest;
        }
    }

    pub(super) fn remove(&self, request: &Request<'_>, reply: &mut LocalReply) {
        self.set(request, reply, "", 0);
    }

    fn part_name(&self, index: usize) -> String {
        if index == 0 { self.name.clone() } else { format!("{}.{index}", self.name) }
    }
}

/// With 0 seconds it removes the cookie. `Lax` lets the browser send it when it returns from the provider.
pub(super) fn set_cookie(reply: &mut LocalReply, name: &str, value: &str, path: &str, seconds: u64) {
    let cookie = format!("{name}={value}; Max-Age={seconds}; Path={path}; Secure; HttpOnly; SameSite=Lax");
    reply.response.headers_mut().extend(HeaderValue::from_bytes(cookie.as_bytes()).map(|cookie| (SET_COOKIE, cookie)));
}

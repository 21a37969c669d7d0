//! Holds API requests while a node that has just started may have old or no data.

use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use roo_kv::Phase;

use super::auth::{bearer, token_cache};
use super::{Api, ApiError};

/// As long as a call to the store waits for a leader.
const HOLD_MAX: Duration = Duration::from_secs(5);

/// What does not apply to a path and those below it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exempt {
    /// It is never held: it diagnoses or repairs a node, or uses no stored data.
    Always,
    /// It is held only until the caller's token can be checked.
    FromHold,
    /// Its writes do not go through the leader, and must work without a quorum.
    FromLeader,
    /// `--dashboard-host` serves it without a session.
    FromLogin,
    /// `--dashboard-host` serves it although it is not below `/roo/v1/`.
    FromPrefix,
    /// On the API port, the token may also be the password of basic authentication.
    FromBearer,
}

pub(crate) type Exemptions = &'static [(Exempt, &'static [&'static str])];

impl Api {
    pub(super) fn is_exempt(&self, path: &str, kind: Exempt) -> bool {
        let lists = self.exemptions.iter().copied().flatten().filter(|(own, _)| *own == kind);
        let mut rests = lists.flat_map(|(_, paths)| *paths).filter_map(|own| path.strip_prefix(own));
        rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// Waits for the caches that a request needs. Fails if the store has no state that may be served.
pub(crate) async fn wait(api: &Api, path: &str, headers: &HeaderMap) -> Result<(), ApiError> {
    let needs_tokens = bearer(headers).is_some_and(token_cache::looks_issued);
    let is_anonymous = bearer(headers).is_none() && !headers.contains_key(COOKIE);
    // Authentication answers these with 401.
    let is_locked_out = is_anonymous && !api.lock.may_be_unlocked();
    if is_locked_out || api.is_exempt(path, Exempt::Always) {
        return Ok(());
    }
    if api.is_exempt(path, Exempt::FromHold) && !needs_tokens {
        if is_anonymous {
            api.lock.wait_until_known().await;
        }
        return Ok(());
    }

    // Many certificates may take longer to load, and most requests do not need them.
    let _ = tokio::time::timeout(HOLD_MAX, api.loading.wait()).await;
    if api.store.serving_revision().borrow().is_some() {
        return Ok(());
    }
    Err(ApiError::from(match api.store.status().phase {
        Phase::Forming { waiting_for } => roo_kv::Error::NotReady { reason: format!("waiting for {waiting_for}") },
        Phase::Failed { reason } => roo_kv::Error::Failed { reason },
        _ => roo_kv::Error::NoLeader { waited: HOLD_MAX },
    }))
}

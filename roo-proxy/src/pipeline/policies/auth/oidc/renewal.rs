//! Renews a session at the provider, on one node at a time.
//!
//! The cookie has the claims and the refresh token of the login, which therefore needs no quorum. From the first renewal on,
//! a record in the store replaces them. A refresh token may work only once, so the record is locked by compare-and-swap first.
//!
//! Requests wait up to 0.8 s for a renewal, and an open stream alone causes none. A refresh token is sent only while
//! discovery works, and its response may take 45 s. If a node stops during a renewal, the next renewal follows about
//! three minutes later. A status of 404 or higher counts as an outage of the provider, except 500 with the OAuth error
//! `invalid_request`, `invalid_grant` or `access_denied`.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use roo_route::policy::OidcSettings;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::claims::is_allowed;
use super::grant::{Grant, Token, UserInfoClaims};
use super::provider::{Fault, Provider};
use super::random;
use super::session::Session;
use crate::worker::Worker;
use crate::worker::renewals::RenewalStoreError;
use crate::worker::sessions::{Revocation, SessionKey, now};

/// How long requests wait for a renewal before they go on with the last claims. The whole delay stays below a second.
const WAIT_MAX: Duration = Duration::from_millis(800);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// For all calls of one renewal.
const PROVIDER_TIMEOUT: Duration = Duration::from_mins(1);
const LOCK_TIMEOUT: Duration = Duration::from_secs(90);
/// After a failure of the provider, unless `refresh` is shorter.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);
/// Less than the shortest `refresh`: see [`Renewal::attempt`].
const STORE_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The part of the cookie that renewals need.
#[derive(Serialize, Deserialize)]
pub(super) struct Renewable {
    /// The name of the record.
    name: String,
    token: Token,
    #[serde(default)]
    userinfo: UserInfoClaims,
}

impl Renewable {
    pub(super) fn new(token: Token, userinfo: UserInfoClaims, expires: u64) -> Renewable {
        Renewable { name: format!("{expires:013}-{}", random::<12>()), token, userinfo }
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Record {
    /// `None` once the provider has refused it.
    token: Option<Token>,
    claims: Value,
    state: State,
    /// When `state` began.
    since: u64,
    /// Counts the renewals at which the user lost access to a rule.
    generation: u32,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum State {
    Renewed,
    Locked,
    Failed,
}

/// The claims of a session as of now.
pub(super) struct Current {
    pub(super) claims: Value,
    /// When to look again.
    pub(super) until: u64,
    /// It is revoked when the user loses access, which closes open streams.
    pub(super) id: String,
}

pub(super) struct Renewal {
    pub(super) worker: Rc<Worker>,
    pub(super) key: Arc<SessionKey>,
    pub(super) provider: Arc<Provider>,
    pub(super) settings: Arc<OidcSettings>,
    /// All rules that share the session.
    pub(super) rules: Vec<Arc<OidcSettings>>,
    pub(super) session: Session,
    pub(super) renewable: Renewable,
}

impl Renewal {
    /// Renews the session if that is due. `None` if it has ended. A renewal goes on if the future is dropped.
    pub(super) async fn current(self: &Rc<Self>) -> Option<Current> {
        let began = now();
        loop {
            let (record, revision) = self.read().await?;
            record.token.as_ref()?;
            let (due, wait) = (self.due(&record), Duration::from_millis(after(began, WAIT_MAX).saturating_sub(now())));
            // Anybody may have an account at the provider, so only a user who is admitted gets a record.
            let is_refused = revision.is_none() && !is_allowed(&self.settings, &record.claims);
            if is_refused || record.state != State::Locked && now() < due {
                return Some(self.holding_until(record, due));
            }
            let keeps_waiting = if wait.is_zero() {
                false
            } else if now() < due {
                now() < after(record.since, WAIT_MAX)
            } else {
                let attempt = tokio::task::spawn_local(self.clone().attempt(record.clone(), revision));
                match timeout(wait, attempt).await {
                    Ok(Ok(Err(RenewalStoreError::Full))) => return None,
                    Ok(Ok(Err(RenewalStoreError::Unavailable)) | Err(_)) => false,
                    _ => true,
                }
            };
            if !keeps_waiting {
                return Some(self.holding_until(record, after(now(), STORE_RETRY_INTERVAL)));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn holding_until(&self, record: Record, until: u64) -> Current {
        Current { id: self.id(&record), claims: record.claims, until }
    }

    fn id(&self, record: &Record) -> String {
        format!("{} {}", self.renewable.name, record.generation)
    }

    fn due(&self, record: &Record) -> u64 {
        let Some(refresh) = self.rules.iter().filter_map(|rule| rule.refresh).min() else { return u64::MAX };
        match record.state {
            State::Renewed => after(record.since, refresh),
            State::Locked => after(record.since, LOCK_TIMEOUT),
            State::Failed => after(record.since, refresh.min(RETRY_INTERVAL)),
        }
    }

    async fn attempt(self: Rc<Self>, old: Record, revision: Option<u64>) -> Result<(), RenewalStoreError> {
        // The holder of an expired lock may have a rotated token that it could not store without a quorum. So the lock is
        // only released, which gives the holder time until the retry.
        let state = if old.state == State::Locked { State::Failed } else { State::Locked };
        let locked = Record { state, since: now(), ..old };
        self.write(&locked, revision).await?;
        if state == State::Failed {
            return Ok(());
        }
        let mut new = self.ask_provider(&locked).await;
        let loses = |rule: &Arc<OidcSettings>| is_allowed(rule, &locked.claims) && !is_allowed(rule, &new.claims);
        let has_lost_access = new.token.is_none() || self.rules.iter().any(loses);
        new.generation += u32::from(has_lost_access);
        if self.store_result(&locked, &new).await && has_lost_access {
            let (subject, id) = (locked.claims["sub"].as_str(), self.id(&locked));
            if let Some(revocation) =
                Revocation::of_logout(&self.settings.issuer, subject, Some(&id), self.session.started)
            {
                self.worker.shared.sessions.revoke(revocation).await;
            }
        }
        Ok(())
    }

    async fn ask_provider(&self, old: &Record) -> Record {
        let (worker, settings, mut new) = (&self.worker, &*self.settings, old.clone());
        let Some(token) = &mut new.token else { return new };
        let refresh = async {
            // A provider that hangs must not get the token: it would rotate it later, when nobody reads the response.
            let endpoints = self.provider.discover(worker).await?;
            Grant { worker, endpoints: &endpoints, settings, rules: &self.rules }
                .refresh(token, &old.claims, &self.renewable.userinfo)
                .await
        };
        let result = timeout(PROVIDER_TIMEOUT, refresh).await;
        let (issuer, user) = (&settings.issuer, old.claims["sub"].as_str());
        (new.state, new.since) = (State::Failed, now());
        match result.unwrap_or_else(|_| Err(Fault::Unavailable("The provider is too slow.".to_owned()))) {
            Ok(claims) => (new.claims, new.state) = (claims, State::Renewed),
            Err(Fault::Unavailable(cause)) => {
                tracing::warn!(issuer, user, cause, "cannot renew a session; it stays valid")
            }
            Err(Fault::Refused(cause)) => {
                tracing::info!(issuer, user, cause, "the provider refused a renewal; the session has ended");
                new.token = None;
            }
        }
        new
    }

    /// Retries until there is a quorum, since `new` may have the only valid token. `false` if a later renewal was first.
    async fn store_result(&self, locked: &Record, new: &Record) -> bool {
        while now() < self.session.expires
            && let Some((stored, revision)) = self.read().await
        {
            if (stored.since, stored.state) == (new.since, new.state) {
                return true;
            }
            if stored.token != locked.token || stored.state == State::Renewed && stored.since > locked.since {
                break;
            }
            match self.write(new, revision).await {
                Ok(()) => return true,
                Err(RenewalStoreError::Conflict) => sleep(POLL_INTERVAL).await,
                Err(_) => sleep(STORE_RETRY_INTERVAL).await,
            }
        }
        false
    }

    /// The stored record and its revision, or else the state of the login. `None` if it cannot be read.
    async fn read(&self) -> Option<(Record, Option<u64>)> {
        if let Some(store) = self.worker.shared.sessions.renewals.get()
            && let Some((sealed, revision)) = store.read(&self.renewable.name).await.ok()?
        {
            return Some((self.key.open(&self.context(), &sealed)?, Some(revision)));
        }
        let (token, claims) = (Some(self.renewable.token.clone()), self.session.claims.clone());
        Some((Record { token, claims, state: State::Renewed, since: self.session.started, generation: 0 }, None))
    }

    async fn write(&self, record: &Record, expected: Option<u64>) -> Result<(), RenewalStoreError> {
        let store = self.worker.shared.sessions.renewals.get().ok_or(RenewalStoreError::Full)?;
        store.write(&self.renewable.name, self.key.seal(&self.context(), record).into(), expected).await
    }

    fn context(&self) -> String {
        format!("renewal {}", self.renewable.name)
    }
}

fn after(time: u64, duration: Duration) -> u64 {
    time + duration.as_millis() as u64
}

//! What all nodes share about OpenID Connect sessions: the key of their cookies, and which of them were revoked.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::digest::{Context, SHA256};
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use roo_route::fields::OIDC_SESSION_MAX;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use super::renewals::RenewalStore;
use super::versioned::Snapshot;
use crate::map::Map;

/// Single sessions in one record. One more ends the user's older sessions too.
const LISTED_MAX: usize = 32;
/// A session or revocation that is dated more milliseconds ahead comes from a wrong clock.
const SKEW_MAX: u64 = 5 * 60 * 1000;
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// A revocation to store, and where to report that it is stored.
pub type RevocationRequest = (Revocation, oneshot::Sender<()>);

#[derive(Default)]
pub(crate) struct Sessions {
    pub(crate) key: Snapshot<Option<Arc<SessionKey>>>,
    pub(crate) revocations: Snapshot<Option<Revocations>>,
    pub(crate) requests: OnceLock<mpsc::Sender<RevocationRequest>>,
    pub(crate) renewals: OnceLock<Arc<dyn RenewalStore>>,
}

impl Sessions {
    /// Changes when a session that was valid may have ended before its time.
    pub(crate) fn version(&self) -> u64 {
        self.key.version() + self.revocations.version()
    }

    /// `None` until the revocations are known too, so that no revoked session is accepted.
    pub(crate) fn key(&self) -> Option<Arc<SessionKey>> {
        Option::clone(&self.key.load()).filter(|_| self.revocations.load().is_some())
    }

    /// Whether the cluster has stored the revocation.
    pub(crate) async fn revoke(&self, revocation: Revocation) -> bool {
        let (stored, is_stored) = oneshot::channel();
        let store = async {
            self.requests.get()?.send((revocation, stored)).await.ok()?;
            is_stored.await.ok()
        };
        matches!(tokio::time::timeout(STORE_TIMEOUT, store).await, Ok(Some(())))
    }

    pub(crate) fn is_revoked(&self, user: &OidcUser<'_>, session: Option<&str>, started: u64) -> bool {
        let revocations = self.revocations.load();
        let Some(Revocations(records)) = &**revocations else { return true };
        // No revocation would cover it.
        if started > now() + SKEW_MAX {
            return true;
        }
        let names = [Some(user.subject), user.email].into_iter().flatten().map(user_key);
        let keys = names.chain([subject_key(user.issuer, user.subject)]);
        let mut keys = keys.chain(session.map(|session| session_key(user.issuer, session)));
        let session = session.map(|session| digest(&[session]));
        keys.any(|key| records.get(&key).is_some_and(|record| record.covers(session.as_deref(), started)))
    }
}

/// Encrypts cookies and login states. Anybody can start a login, so it uses a mode that tolerates a repeated nonce.
pub(crate) struct SessionKey(LessSafeKey);

impl SessionKey {
    pub(crate) fn derive(secret: &[u8; 32]) -> SessionKey {
        let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), b"oidc\0");
        SessionKey(LessSafeKey::new(UnboundKey::new(&AES_256_GCM_SIV, key.as_ref()).expect("SHA-256 has 32 bytes")))
    }

    /// Text that opens only with the same `context`.
    pub(crate) fn seal(&self, context: &str, value: &impl Serialize) -> String {
        let (nonce, mut bytes) = (random_bytes(), serde_json::to_vec(value).expect("strings and numbers serialize"));
        let sealed =
            self.0.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(context), &mut bytes);
        sealed.expect("the value is far below the cipher's limit");
        URL_SAFE_NO_PAD.encode([&nonce[..], &bytes].concat())
    }

    pub(crate) fn open<T: DeserializeOwned>(&self, context: &str, text: &[u8]) -> Option<T> {
        let mut bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let plain = self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(context), sealed).ok()?;
        serde_json::from_slice(plain).ok()
    }
}

pub(crate) fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("AWS-LC aborts instead of failing to return random bytes");
    bytes
}

/// 128 bits of a hash of the texts, in 22 characters.
pub(crate) fn digest(parts: &[&str]) -> String {
    let mut hash = Context::new(&SHA256);
    for part in parts {
        hash.update(&(part.len() as u64).to_be_bytes());
        hash.update(part.as_bytes());
    }
    URL_SAFE_NO_PAD.encode(&hash.finish().as_ref()[..16])
}

static CLOCK: OnceLock<fn() -> Duration> = OnceLock::new();

/// Sets the clock of single sign-on sessions for the process, in place of the machine's. It returns the time since 1970 and must
/// not block. Only the first call has an effect.
pub fn set_session_clock(clock: fn() -> Duration) {
    CLOCK.get_or_init(|| clock);
}

/// Milliseconds since 1970, the unit of all times of sessions.
pub(crate) fn now() -> u64 {
    CLOCK.get().map_or_else(|| SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default(), |clock| clock()).as_millis() as u64
}

pub(crate) struct OidcUser<'a> {
    pub(crate) issuer: &'a str,
    pub(crate) subject: &'a str,
    pub(crate) email: Option<&'a str>,
}

// Records are stored under these keys, so they must not change.
fn user_key(name: &str) -> String {
    digest(&["user", &name.to_ascii_lowercase()])
}

fn subject_key(issuer: &str, subject: &str) -> String {
    digest(&["sub", issuer, subject])
}

fn session_key(issuer: &str, session: &str) -> String {
    digest(&["sid", issuer, session])
}

/// Ends sessions that have started up to now.
#[derive(Clone, Debug)]
pub struct Revocation {
    key: String,
    session: Option<String>,
    at: u64,
}

impl Revocation {
    /// All sessions with this e-mail address or subject, at any provider.
    pub fn of_user(name: &str) -> Revocation {
        Revocation { key: user_key(name), session: None, at: now() }
    }

    /// The sessions that have this subject and this session ID; `None` without either.
    pub(crate) fn of_logout(issuer: &str, subject: Option<&str>, session: Option<&str>, at: u64) -> Option<Revocation> {
        Some(match subject {
            Some(subject) => {
                Revocation { key: subject_key(issuer, subject), session: session.map(|id| digest(&[id])), at }
            }
            None => Revocation { key: session_key(issuer, session?), session: None, at },
        })
    }

    /// The name of the record that it is added to: 22 letters, digits, `-` and `_`.
    pub fn key(&self) -> &str {
        &self.key
    }
}

/// The revocations under one key, as they are stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RevocationRecord {
    /// All sessions that started at or before this time have ended.
    until: u64,
    /// The same for single sessions, by the hash of their ID.
    sessions: BTreeSet<(u64, String)>,
    #[serde(skip)]
    loaded: Instant,
}

impl Default for RevocationRecord {
    fn default() -> Self {
        Self { until: 0, sessions: BTreeSet::new(), loaded: Instant::now() }
    }
}

impl RevocationRecord {
    /// Adds a revocation. The record stays bounded.
    pub fn add(&mut self, revocation: &Revocation) {
        match &revocation.session {
            Some(session) => drop(self.sessions.insert((revocation.at, session.clone()))),
            None => self.until = self.until.max(revocation.at),
        }
        while let Some(&(at, _)) = self.sessions.first()
            && (at <= self.until || has_expired(at) || self.sessions.len() > LISTED_MAX)
        {
            self.until = self.until.max(at);
            self.sessions.pop_first();
        }
    }

    /// Whether every session that it ends has expired anyway.
    pub fn has_expired(&self) -> bool {
        has_expired(self.until) && self.sessions.iter().all(|(at, _)| has_expired(*at))
    }

    fn covers(&self, session: Option<&str>, started: u64) -> bool {
        // A revocation that a wrong clock has dated spares the sessions that started after this node loaded it.
        let ends = |at: u64| {
            started <= at && (at <= now() + SKEW_MAX || started + self.loaded.elapsed().as_millis() as u64 <= now())
        };
        ends(self.until) || self.sessions.iter().any(|(at, id)| Some(id.as_str()) == session && ends(*at))
    }
}

fn has_expired(started: u64) -> bool {
    Duration::from_millis(now().saturating_sub(started)) > OIDC_SESSION_MAX
}

/// All records, by [key](Revocation::key).
#[derive(Clone, Debug, Default)]
pub struct Revocations(Map<String, RevocationRecord>);

impl FromIterator<(String, RevocationRecord)> for Revocations {
    fn from_iter<I: IntoIterator<Item = (String, RevocationRecord)>>(records: I) -> Revocations {
        Revocations(records.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_bounded_and_never_revives_a_session() {
        let (mut record, start) = (RevocationRecord::default(), now());
        assert!(record.has_expired());
        for n in 0..1000 {
            record.add(&Revocation { key: String::new(), session: Some(n.to_string()), at: start + n });
        }
        assert_eq!(record.sessions.len(), LISTED_MAX);
        assert!((0..1000).all(|n| record.covers(Some(&n.to_string()), start + n)));
        assert!(!record.covers(Some("another"), start + 999) && !record.covers(Some("999"), start + 1000));
        assert!(!record.has_expired());
    }

    #[test]
    fn dates_from_a_clock_that_was_ahead_neither_lock_out_nor_admit() {
        let (start, year) = (now(), 365 * 86_400_000);
        let mut record = RevocationRecord::default();
        record.add(&Revocation { key: String::new(), session: None, at: start + year });
        let sessions = Sessions::default();
        sessions.revocations.store(Some([(user_key("revoked"), record)].into_iter().collect()));
        let is_revoked =
            |subject, started| sessions.is_revoked(&OidcUser { issuer: "", subject, email: None }, None, started);
        assert!(is_revoked("revoked", start - 1000) && !is_revoked("revoked", start + 60_000));
        assert!(is_revoked("other", start + year) && !is_revoked("other", start));
    }
}

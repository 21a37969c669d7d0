//! The sessions that were ended by a logout: one bounded list per token in the store, mirrored on every node.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use roo_kv::{Entry, Expect, Key, PutOptions, ReadLevel, Store};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::watch;

use super::Session;
use crate::api::ApiError;
use crate::store::keys;
use crate::store::loading::Loading;
use crate::store::mirror::Mirror;

/// Sessions in one list. One more logout ends the token's oldest sessions too.
const LISTED_MAX: usize = 256;
/// How long a logout waits for this node to apply it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The ended sessions of one token.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Ended {
    /// All sessions that expire at or before this time have ended.
    until: i64,
    /// The expiry time and ID of later ones.
    sessions: BTreeSet<(i64, String)>,
}

impl Ended {
    pub(crate) fn contains(&self, session: &Session) -> bool {
        session.expires <= self.until || self.sessions.iter().any(|(_, id)| *id == session.id)
    }

    /// Expired sessions stay listed: a wrong clock could otherwise move `until` into the future, and end all later sessions.
    fn add(&mut self, session: &Session) {
        self.sessions.insert((session.expires, session.id.clone()));
        while self.sessions.len() > LISTED_MAX
            && let Some((expires, _)) = self.sessions.pop_first()
        {
            self.until = self.until.max(expires);
        }
    }

    fn decode(entry: &Entry) -> Self {
        serde_json::from_slice(&entry.value).unwrap_or_default()
    }
}

/// By token name.
type Lists = Arc<HashMap<String, Ended>>;

/// The logouts as this node knows them; `None` until they are loaded.
pub(crate) struct Logouts(watch::Receiver<Option<Lists>>);

impl Logouts {
    pub(crate) fn follow(loading: &Loading) -> Self {
        let (sender, lists) = watch::channel(None);
        let decode = |_: &str, _: &Key, entry: Entry| Some(Ended::decode(&entry));
        Mirror::tracked(loading, "sessions", keys::LOGOUT_PREFIX, decode).spawn(move |stored| {
            let lists = stored.iter().map(|(name, ended)| (name.to_owned(), ended.clone()));
            sender.send_replace(Some(Arc::new(lists.collect())));
        });
        Self(lists)
    }

    pub(crate) fn current(&self) -> Result<Lists, ApiError> {
        let not_loaded = || ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "store-not-ready", "this node is starting");
        self.0.borrow().clone().ok_or_else(not_loaded)
    }

    /// Ends a session of the token `name` on all nodes.
    pub(crate) async fn add(&self, store: &Store, name: &str, session: &Session) -> Result<(), roo_kv::Error> {
        let key = keys::logout(name);
        loop {
            let entry = store.get(&key, ReadLevel::Linearizable).await?;
            let mut ended = entry.as_ref().map(Ended::decode).unwrap_or_default();
            ended.add(session);
            let expect = entry.map_or(Expect::Absent, |entry| Expect::Revision(entry.mod_revision));
            let options = PutOptions { expect: Some(expect), ..PutOptions::default() };
            match store.put(key.clone(), Bytes::from(json!(ended).to_string()), options).await {
                Ok(_) => break,
                Err(roo_kv::Error::Conflict { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let is_applied = |lists: &Option<Lists>| {
            lists.as_ref().and_then(|lists| lists.get(name)).is_some_and(|ended| ended.contains(session))
        };
        let mut lists = self.0.clone();
        let _ = tokio::time::timeout(APPLY_TIMEOUT, async { lists.wait_for(is_applied).await.is_ok() }).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expiring(expires: i64) -> Session {
        let id = format!("{:016x}", fastrand::u64(..));
        Session { id, expires, token: "token".to_owned(), secret: String::new(), user: None }
    }

    #[test]
    fn the_list_is_bounded_and_never_revives_a_session() {
        let mut ended = Ended::default();
        let sessions: Vec<Session> = (1..=1000).map(expiring).collect();
        sessions.iter().for_each(|session| ended.add(session));
        assert_eq!(ended.sessions.len(), LISTED_MAX);
        assert!(sessions.iter().all(|session| ended.contains(session)));
        assert!(!ended.contains(&expiring(1000)), "a recent session that was not logged out");
    }
}

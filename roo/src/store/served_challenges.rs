//! Tells the issuer when the nodes serve a challenge response.
//!
//! A node applies a write to its store first, and a separate task then gives the response to the proxy. If the CA's request
//! arrived between these two steps, the validation would fail.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use roo_kv::{Entry, Revision, Store};
use tokio::sync::watch;

use super::mirror::Mirror;

/// The request is the revision that wrote a challenge response. A node responds as soon as its proxy has that response.
const TOPIC: &str = "challenge-served/1";

/// The longest that a node which is down or has stalled may delay a challenge.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);

/// The challenge responses that this node's proxy has.
pub(crate) struct ServedChallenges {
    store: Store,
    /// The revisions that wrote the responses, by key prefix.
    revisions: watch::Sender<BTreeMap<&'static str, BTreeSet<u64>>>,
}

impl ServedChallenges {
    /// Begins to answer the issuer's calls.
    pub(crate) fn start(store: &Store) -> Self {
        let (revisions, served) = watch::channel(BTreeMap::<&'static str, BTreeSet<u64>>::new());
        store.serve_calls(TOPIC, move |_, request: Bytes| {
            let mut served = served.clone();
            async move {
                let revision: u64 = serde_json::from_slice(&request).map_err(|error| error.to_string())?;
                let is_served = served.wait_for(|served| served.values().any(|own| own.contains(&revision)));
                is_served.await.map_err(|error| error.to_string())?;
                Ok::<_, String>(Bytes::new())
            }
        });
        Self { store: store.clone(), revisions }
    }

    /// Calls `serve` with all responses under `prefix` after each change. `decode` gets the key without that prefix.
    pub(crate) fn follow<T: Clone + Send + 'static>(
        &self,
        prefix: &'static str,
        decode: impl Fn(&str, Entry) -> Option<T> + Send + 'static,
        mut serve: impl FnMut(Vec<T>) + Send + 'static,
    ) {
        let revisions = self.revisions.clone();
        let mirror = Mirror::new(&self.store, prefix, move |name, _, entry| {
            let revision = entry.mod_revision.0;
            Some((revision, decode(name, entry)?))
        });

        mirror.spawn(move |mirror| {
            let (written_at, responses): (BTreeSet<u64>, Vec<T>) = mirror.values().cloned().unzip();
            serve(responses);
            revisions.send_modify(|revisions| {
                revisions.insert(prefix, written_at);
            });
        });
    }
}

/// Waits until every node's proxy has the challenge response that `revision` wrote.
///
/// A failed call does not stop the order. The node may be down, or may run a release that does not know the topic.
pub(super) async fn wait_until_served(store: &Store, revision: Revision) {
    for (node, result) in store.call_all(TOPIC, revision.0.to_string().into(), CONFIRMATION_TIMEOUT).await {
        if let Err(error) = result {
            tracing::debug!(%node, %error, "a node did not confirm that it serves the challenge response");
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::{Arc, Mutex};

    use roo_acme::{Answer, Vault as _};
    use roo_kv::Secret;

    use super::*;
    use crate::store::vault::Vault;
    use crate::store::{keys, testing};

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<u64, ()>(TOPIC);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn publishing_waits_for_a_proxy_that_gets_the_response_late() {
        let dir = tempfile::tempdir().unwrap();
        let store = testing::start(dir.path(), Secret::from_text("the secret of this test").unwrap()).await;
        let vault = Vault::new(store.clone(), None, false);
        let claim = vault.claim("issuer", Duration::from_secs(600)).await.unwrap().unwrap();

        let served = ServedChallenges::start(&store);
        let in_proxy = Arc::new(Mutex::new(Vec::new()));
        for prefix in [keys::ANSWER_PREFIX, keys::TLS_ANSWER_PREFIX] {
            let in_proxy = in_proxy.clone();
            let serve_late = move |responses: Vec<Bytes>| {
                tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(50)));
                in_proxy.lock().unwrap().extend(responses);
            };
            served.follow(prefix, |_, entry| Some(entry.value), serve_late);
        }

        // The last response replaces an earlier response under the same key.
        for (text, answer) in [
            ("http", Answer::Http { token: "token".to_owned(), key_authorization: "http".to_owned() }),
            ("first", Answer::TlsAlpn { name: "a.test".to_owned(), key_authorization: "first".to_owned() }),
            ("second", Answer::TlsAlpn { name: "a.test".to_owned(), key_authorization: "second".to_owned() }),
        ] {
            vault.publish_answer(&answer, &claim).await.unwrap();
            assert!(in_proxy.lock().unwrap().contains(&Bytes::from(text)), "{text} is not served yet");
        }
        store.shutdown().await;
    }
}

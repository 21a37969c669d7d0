//! Tells the issuer when the nodes serve a challenge response.
//!
//! A node applies a write to its store first, and a separate task then gives the response to the proxy. If the CA's request
//! arrived between these two steps, the validation would fail.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use roo_kv::{CallError, Entry, NodeId, Revision, Store};
use tokio::sync::watch;

use super::mirror::Mirror;

/// The request is the revision that wrote a challenge response. A node responds as soon as its proxy has that response.
const TOPIC: &str = "challenge-served/1";

/// How long the issuer waits for a node's proxy, after it has waited for that node's store.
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

/// Waits until every reachable node's proxy has the challenge response that `revision` wrote. Returns the reachable nodes that did
/// not confirm the response, each with the error.
///
/// An unreachable node is not called, because a frozen machine would delay every challenge by the whole timeout.
pub(super) async fn wait_until_served(store: &Store, revision: Revision) -> Vec<(NodeId, CallError)> {
    let reachable = store.status().members.into_iter().filter(|member| member.reachable);
    let calls = reachable.map(|member| async move {
        let result = store.call(member.id, TOPIC, revision.0.to_string().into(), CONFIRMATION_TIMEOUT).await;
        result.err().map(|error| (member.id, error))
    });
    join_all(calls).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::{Arc, Mutex};

    use roo_acme::{Answer, Vault as _};
    use roo_kv::{Peers, Secret};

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

    #[tokio::test]
    async fn the_issuer_does_not_call_an_unreachable_node() {
        let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let secret = || Secret::from_text("the secret of this test").unwrap();
        let issuer = testing::start(dirs[0].path(), secret()).await;
        let address = issuer.status().members[0].address.clone();
        let other = testing::start_with(dirs[1].path(), secret(), Peers::List(vec![address])).await;
        let mut status = issuer.status_changes();
        let count_reachable = |status: &roo_kv::Status| status.members.iter().filter(|member| member.reachable).count();
        status.wait_for(|status| count_reachable(status) == 2).await.unwrap();

        // Only the issuer knows the topic, as in a cluster with a node of an earlier release.
        issuer.serve_calls(TOPIC, |_, _| async { Ok::<_, String>(Bytes::new()) });
        assert_eq!(wait_until_served(&issuer, Revision(1)).await.len(), 1);

        other.shutdown().await;
        status.wait_for(|status| count_reachable(status) == 1).await.unwrap();
        assert_eq!(issuer.status().members.len(), 2);
        let unconfirmed = wait_until_served(&issuer, Revision(1)).await;
        assert!(unconfirmed.is_empty(), "{unconfirmed:?}");
        issuer.shutdown().await;
    }
}

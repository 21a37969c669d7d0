//! Peers of other releases, and data whose stored feature level is below the oldest supported one.
#![allow(clippy::unwrap_used)]

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use http_body_util::{BodyExt, Full};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::Store;
use super::tests::{DEADLINE, config};
use crate::peer::{
    Answer, Ask, Channel, Credentials, Dial, Envelope, Hello, Names, Refusal, StandingForm, TlsDialer, decode, encode,
};
use crate::runtime::TaskTracker;
use crate::types::log::Peer;
use crate::{
    ClusterId, Config, FEATURE_LEVEL, MemberChange, NodeId, OLD_RELEASE_FIX, OLDEST_LEVEL, Peers, PutOptions, Status,
    state,
};

const PEER: NodeId = NodeId(1);
const DEAD_MEMBER: NodeId = NodeId(2);
const OLD_STORED_LEVEL: u8 = 9;

/// The header `roo-levels` of a release: marked, announced, supported.
const RELEASE_0_12: Option<&str> = Some("9,9,9");
const RELEASE_0_1: Option<&str> = None;
const RELEASE_0_13: Option<&str> = Some("10,10,10");
const RELEASE_0_13_PINNED: Option<&str> = Some("9,9,10");

/// A cluster of one voter that was started with `--feature-level 9`.
struct Pinned {
    store: Store,
    /// Accepts no connection.
    dead_port: TcpListener,
    dir: TempDir,
}

impl Pinned {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::start(Config { feature_level: 9, ..config(dir.path(), Peers::Alone) }).await.unwrap();
        timeout(DEADLINE, store.status_changes().wait_for(Status::is_ready)).await.unwrap().unwrap();

        let pinned = Self { store, dead_port: TcpListener::bind("127.0.0.1:0").unwrap(), dir };
        pinned.wait_for_stored_level(OLDEST_LEVEL).await;
        pinned
    }

    /// Gives the cluster the state that an earlier release leaves: a low level, and a member that keeps it from rising.
    async fn with_old_data() -> Self {
        let pinned = Self::start().await;
        let node = &pinned.store.node;
        let address = pinned.dead_port.local_addr().unwrap().to_string();
        node.raft.add_learner(DEAD_MEMBER.0, Peer::at(address), false).await.unwrap();

        // After this write nothing else is being applied.
        pinned.store.put("key".parse().unwrap(), "value".into(), PutOptions::default()).await.unwrap();
        let meta = node.view.state().meta.clone();
        node.view.change(vec![(state::LEVEL_KEY.to_vec(), Some(vec![OLD_STORED_LEVEL]))], meta);
        pinned
    }

    async fn wait_for_stored_level(&self, level: u8) {
        let waiting = async {
            while self.store.node.levels.stored() != level {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(DEADLINE, waiting).await.unwrap();
    }

    fn cluster(&self) -> ClusterId {
        self.store.node.identity.cluster().unwrap()
    }

    /// Sends a request to the Raft port, as the node [`PEER`] of that release.
    async fn answer(&self, release: Option<&str>, ask: Ask) -> Answer {
        let bytes = Bytes::from(encode(&Envelope { cluster: Some(self.cluster()), ask }).unwrap());
        let mut request = http::Request::post("https://any.node.roo/call");
        if let Some(levels) = release {
            request = request.header("roo-levels", levels);
        }
        let request = request.body(Full::new(bytes).map_err(|never| match never {}).boxed_unsync()).unwrap();

        let dialer = TlsDialer {
            runtime: tokio::runtime::Handle::current(),
            credentials: Credentials::new(Arc::clone(&self.store.keyring), PEER).unwrap(),
            names: Names::load(self.dir.path()),
            strangers: Arc::default(),
            tracker: TaskTracker::new(),
            stop: self.store.node.lifecycle.stop.clone(),
        };
        let (_, connection) = dialer.dial(&self.store.status().address, None, Channel::Control).await.unwrap();
        let response = connection.send(request).await.unwrap();
        decode(&response.into_body().collect().await.unwrap().to_bytes()).unwrap()
    }

    /// The cluster that this node names in its handshake with a member. Any other than its own stops that member.
    async fn cluster_in_handshake(&self, release: Option<&str>) -> ClusterId {
        let advertise = Some(self.dead_port.local_addr().unwrap().to_string());
        let hello = Hello { node: PEER, advertise, ..self.store.node.handshake.hello() };
        match self.answer(release, Ask::Hello(hello)).await {
            Answer::Hello(answer) => match answer.hello.standing {
                StandingForm::Member { cluster } => cluster,
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_before_the_previous_one_is_refused_with_the_fix() {
    let pinned = Pinned::with_old_data().await;
    for release in [RELEASE_0_12, RELEASE_0_1] {
        let address = pinned.dead_port.local_addr().unwrap().to_string();
        let grant = Ask::Grant { cluster: ClusterId(1), attempt: 1, address: address.clone() };
        for ask in [Ask::Join { node: PEER, address }, grant, Ask::LastLog] {
            let answer = pinned.answer(release, ask).await;
            let Answer::Refused(Refusal::Unable { reason }) = &answer else { panic!("{release:?}: {answer:?}") };
            assert!(reason.ends_with(OLD_RELEASE_FIX), "{reason}");
        }

        pinned.cluster_in_handshake(release).await;
        assert!(!pinned.store.node.book.is_reachable(PEER), "{release:?}");
    }
    pinned.store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_previous_release_is_a_peer_whatever_it_announces_until_the_level_rises() {
    let pinned = Pinned::start().await;
    for release in [RELEASE_0_13, RELEASE_0_13_PINNED] {
        assert!(matches!(pinned.answer(release, Ask::LastLog).await, Answer::LastLog(_)), "{release:?}");
        assert_eq!(pinned.cluster_in_handshake(release).await, pinned.cluster());
    }
    assert_eq!(pinned.store.node.identity.marked_level(), OLDEST_LEVEL, "the previous release can open the directory");

    pinned.store.announce_feature_level();
    pinned.wait_for_stored_level(FEATURE_LEVEL).await;
    assert!(matches!(pinned.answer(RELEASE_0_13, Ask::LastLog).await, Answer::Refused(_)));
    assert_eq!(pinned.cluster_in_handshake(RELEASE_0_13).await, ClusterId::of_level(FEATURE_LEVEL));
    pinned.store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_member_is_not_stopped_while_it_understands_the_stored_level() {
    let pinned = Pinned::with_old_data().await;
    assert_eq!(pinned.cluster_in_handshake(RELEASE_0_12).await, pinned.cluster());
    assert_eq!(pinned.cluster_in_handshake(RELEASE_0_1).await, ClusterId::of_level(OLD_STORED_LEVEL));
    pinned.store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_data_with_a_dead_member_works_at_the_oldest_level_and_stores_it_later() {
    let pinned = Pinned::with_old_data().await;
    let store = &pinned.store;
    assert_eq!(store.feature_level(), OLDEST_LEVEL);
    assert_eq!(store.require_feature_level(OLDEST_LEVEL), Ok(()));
    assert!(store.require_feature_level(FEATURE_LEVEL).is_err());

    let pieces: Vec<Bytes> = store.backup().await.unwrap().1.try_collect().await.unwrap();
    assert_eq!(pieces.concat()[b"ROOBACK\n".len()], OLDEST_LEVEL);
    assert_eq!(store.node.levels.stored(), OLD_STORED_LEVEL);

    store.change_membership(MemberChange::Remove { node: DEAD_MEMBER, force: true }).await.unwrap();
    pinned.wait_for_stored_level(OLDEST_LEVEL).await;
    store.shutdown().await;
}

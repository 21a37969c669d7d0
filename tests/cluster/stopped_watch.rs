//! A watch ends for good when its store stops, however it is read.

use futures_util::FutureExt as _;
use roo_kv::{Peers, Since, WatchError};

use crate::{Place, listen, put, ready};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_ends_after_its_last_changes_once_the_store_has_stopped() {
    let place = Place::new();
    let store = place.start(listen(), Peers::Alone).await;
    ready(&store).await;

    let mut behind = store.watch("a/");
    assert!(behind.next().await.unwrap().reset);
    let unread = store.watch("a/");
    let revision = put(&store, "a/last", "1").await;
    store.shutdown().await;
    let late = store.watch("a/");

    for (name, mut watch) in [("behind", behind), ("unread", unread), ("late", late)] {
        assert_eq!(watch.next_all().await.unwrap().revision, revision, "{name}");
        assert_eq!(watch.next_all().await.err(), Some(WatchError::Closed), "{name}");
        assert_eq!(watch.next().await.err(), Some(WatchError::Closed), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_of_a_stopped_store_does_not_begin_again() {
    let place = Place::new();
    let store = place.start(listen(), Peers::Alone).await;
    ready(&store).await;

    let mut follow = store.follow("a/", Since::Now).unwrap();
    store.shutdown().await;

    assert_eq!(follow.next().await.err(), Some(WatchError::Closed));
    assert_eq!(follow.next().await.err(), Some(WatchError::Closed));
    assert_eq!(follow.ready().now_or_never().map(Result::err), Some(Some(WatchError::Closed)));
}

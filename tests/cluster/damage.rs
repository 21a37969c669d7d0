//! Logs that have lost acknowledged entries, where no leader can refill them.

use std::fs;
use std::path::Path;

use super::*;

const SEGMENT: &str = "wal/0000000000000001.wal";

/// Cuts the log at the start of the frame that holds the value `second`.
fn cut(dir: &Path) {
    let bytes = fs::read(dir.join(SEGMENT)).unwrap();
    let value = bytes.windows(6).position(|window| window == b"second").unwrap();
    let magic = bytes[..value].windows(4).rposition(|window| window == b"FRAM").unwrap();
    fs::write(dir.join(SEGMENT), &bytes[..magic - 4]).unwrap();
}

fn remove(dir: &Path, names: &[&str]) {
    for path in names.iter().map(|name| dir.join(name)) {
        fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_refuses_a_damaged_log_until_the_loss_is_accepted() {
    for (removed, named, left) in [
        (&[][..], SEGMENT, Some("second")),
        (&["db"], SEGMENT, Some("first")),
        (&["wal.end"], SEGMENT, Some("second")),
        (&[SEGMENT], SEGMENT, Some("second")),
        (&["wal", "wal.newest", "wal.end", "db"], "wal", None),
    ] {
        let place = Place::new();
        let store = place.start(listen(), Peers::Alone).await;
        ready(&store).await;
        put(&store, "key", "first").await;
        let last = put(&store, "key", "second").await;
        store.shutdown().await;
        cut(&place.path());
        remove(&place.path(), removed);
        for _ in 0..2 {
            let error = place.try_start(listen(), Peers::Alone, SECRET).await.unwrap_err().to_string();
            assert!(error.contains(named) && error.contains("accept-data-loss"), "{removed:?}: {error}");
        }

        fs::write(place.path().join("accept-data-loss"), "").unwrap();
        for _ in 0..2 {
            let store = place.start(listen(), Peers::Alone).await;
            ready(&store).await;
            assert_eq!(get(&store, "key").await.as_deref(), left, "{removed:?}");
            assert!(put(&store, "other", "value").await > last, "a revision was used again");
            assert!(!place.path().join("accept-data-loss").exists());
            store.shutdown().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rescue_recovers_a_cluster_without_a_quorum_of_intact_logs() {
    for (size, damaged, left) in [(2, 1..2, "second"), (3, 0..3, "first")] {
        let places: Vec<Place> = (0..size).map(|_| Place::new()).collect();
        let stores = start_all(&places).await;
        for store in &stores {
            ready(store).await;
            voters(store, size).await;
        }
        for value in ["first", "second"] {
            put(&stores[0], "key", value).await;
            for store in &stores {
                assert_eq!(get(store, "key").await.as_deref(), Some(value));
            }
        }
        futures_util::future::join_all(stores.iter().map(Store::shutdown)).await;
        for place in &places[damaged] {
            cut(&place.path());
            remove(&place.path(), &["db"]);
        }

        let stores = start_all(&places).await;
        let advises =
            |it: &Status| matches!(&it.phase, Phase::Forming { waiting_for } if waiting_for.contains("roo rescue"));
        until(&stores[1], "the advice", advises).await;
        assert!(!stores[1].serve_own_state());
        until(&stores[0], "contact", |it| it.members.iter().filter(|member| member.reachable).count() == size).await;
        stores[0].rescue().await.unwrap();
        futures_util::future::join_all(stores.iter().map(Store::shutdown)).await;

        let listener = listen();
        let peers = list(&[listener.local_addr().unwrap()]);
        let rescued = places[0].start(listener, Peers::Alone).await;
        ready(&rescued).await;
        // It restarts once, to set its data aside.
        let mut other = places[1].start(listen(), peers.clone()).await;
        if !until(&other, "a result", |it| it.is_ready() || matches!(it.phase, Phase::Failed { .. })).await.is_ready() {
            other.shutdown().await;
            other = places[1].start(listen(), peers).await;
        }
        ready(&other).await;
        assert_eq!(get(&other, "key").await.as_deref(), Some(left));
        tokio::join!(other.shutdown(), rescued.shutdown());
    }
}

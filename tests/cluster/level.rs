//! The feature level. `tests/e2e/feature_level` has the same with the binary of an older release.

use std::sync::Arc;

use roo_kv::{FEATURE_LEVEL, MemberChange, OLDEST_LEVEL, RestoreError, RestoreOptions};

use super::restore::ByValue;
use super::*;

/// The format version of a data directory, which a release must know to open it.
fn format(place: &Place) -> u8 {
    std::fs::read(place.path().join("node")).unwrap()[0]
}

async fn start_pinned(place: &Place, peers: Peers) -> Store {
    Store::start(Config { feature_level: OLDEST_LEVEL, ..place.config(listen(), peers) }).await.unwrap()
}

async fn risen(store: &Store) {
    tokio::time::timeout(DEADLINE, store.feature_level_reached(FEATURE_LEVEL)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_and_a_node_that_joins_it_have_the_highest_level_when_they_are_ready() {
    let places = [Place::new(), Place::new(), Place::new()];
    let mut stores = start_all(&places[..2]).await;
    let address = ready(&stores[0]).await.address;
    assert_eq!(stores[0].feature_level(), FEATURE_LEVEL);
    // Holding a node back has no effect once the level has risen.
    stores.push(start_pinned(&places[2], Peers::List(vec![address])).await);
    risen(&stores[2]).await;
    for (store, place) in stores.iter().zip(&places) {
        assert_eq!(ready(store).await.revision, Revision(0));
        assert_eq!((store.require_feature_level(FEATURE_LEVEL), format(place)), (Ok(()), FEATURE_LEVEL));
    }
    futures_util::future::join_all(stores.iter().map(Store::shutdown)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lags_or_is_down_holds_the_level_and_is_named() {
    let places = [Place::new(), Place::new(), Place::new()];
    let first = start_pinned(&places[0], Peers::Alone).await;
    let status = ready(&first).await;
    let peers = Peers::List(vec![status.address.clone()]);
    let (second, third) =
        tokio::join!(places[1].start(listen(), peers.clone()), places[2].start(listen(), peers.clone()));
    let (_, down) = tokio::join!(ready(&second), ready(&third));
    voters(&first, 3).await;
    // Commits a joint configuration, whose old half may need the third node.
    put(&first, "key", "value").await;
    let refusal = first.require_feature_level(FEATURE_LEVEL).unwrap_err().to_string();
    let node = format!("node {} ({}, level {OLDEST_LEVEL})", status.node_id, status.address);
    let advice = format!("upgrade or remove {node}; if a node is upgraded already, unpin its feature level");
    assert!(refusal.ends_with(&advice), "{refusal}");

    // It may come back with an older release, whatever it announced last.
    third.shutdown().await;
    first.announce_feature_level();
    until(&first, "the node's absence", |status| status.members.iter().any(|member| !member.reachable)).await;
    let refusal = first.require_feature_level(FEATURE_LEVEL).unwrap_err().to_string();
    assert!(refusal.contains(&format!("node {} ({}, unreachable)", down.node_id, down.address)), "{refusal}");
    assert_eq!(places.each_ref().map(format), [OLDEST_LEVEL; 3]);

    first.change_membership(MemberChange::Remove { node: down.node_id, force: false }).await.unwrap();
    tokio::join!(risen(&first), risen(&second));
    assert_eq!(places.each_ref().map(format), [FEATURE_LEVEL, FEATURE_LEVEL, OLDEST_LEVEL]);
    let third = places[2].start(listen(), peers).await;
    risen(&third).await;
    assert_eq!(format(&places[2]), FEATURE_LEVEL);
    tokio::join!(first.shutdown(), second.shutdown(), third.shutdown());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_needs_the_level_of_its_cluster_and_a_restore_never_lowers_it() {
    let places = [Place::new(), Place::new()];
    let low = start_pinned(&places[0], Peers::Alone).await;
    let high = places[1].start(listen(), Peers::Alone).await;
    tokio::join!(ready(&low), ready(&high));
    let restore = async |from: &Store, to: &Store| {
        let sealer = Secret::from_text(SECRET).unwrap().sealer();
        let options = RestoreOptions { own: vec![], counted: vec![], sealed: vec![], sealer, without_sealed: false };
        to.restore(from.backup().await.unwrap().1, options, Arc::new(ByValue)).await
    };
    let refused = restore(&high, &low).await;
    assert!(matches!(&refused, Err(RestoreError::FeatureLevel(error)) if error.lagging.len() == 1), "{refused:?}");
    put(&low, "a", "from the lower level").await;
    restore(&low, &high).await.unwrap();
    assert_eq!((get(&high, "a").await.as_deref(), high.feature_level()), (Some("from the lower level"), FEATURE_LEVEL));
    tokio::join!(low.shutdown(), high.shutdown());
}

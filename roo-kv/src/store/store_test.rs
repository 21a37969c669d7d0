//! Whole stores on loopback, and what no client can see of them.
#![allow(clippy::unwrap_used)]

use std::net::TcpListener;

use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::keys::expectation;
use super::*;
use crate::node::lease_clock::LeaseStatus;
use crate::tasks::history_compaction;
use crate::types::command::Command;
use crate::types::key::Key;
use crate::types::txn::{Expect, Op, OpResult, PutOptions, ReadLevel, Scan, Txn, VALUE_BYTES_MAX};
use crate::{Peers, Secret, VotersMax};

pub(super) const DEADLINE: Duration = Duration::from_secs(120);

pub(super) fn config(dir: &Path, peers: Peers) -> Config {
    Config {
        data_dir: dir.to_owned(),
        listener: TcpListener::bind("127.0.0.1:0").unwrap(),
        advertise: None,
        secret: Secret::from_text("a secret that tests share").unwrap(),
        orchestrator: None,
        peers,
        start_delay: Duration::ZERO,
        expect: 0,
        dead_after: Duration::ZERO,
        voters_max: VotersMax::default(),
        is_negligible: |_| false,
        feature_level: crate::FEATURE_LEVEL,
    }
}

async fn start(dir: &Path, peers: Peers) -> Store {
    let store = Store::start(config(dir, peers)).await.unwrap();
    let mut changes = store.status_changes();
    tokio::time::timeout(DEADLINE, changes.wait_for(Status::is_ready)).await.unwrap().unwrap();
    store
}

async fn put(store: &Store, name: &str) -> Revision {
    store.put(name.parse().unwrap(), Bytes::from(vec![7; 1000]), PutOptions::default()).await.unwrap()
}

/// Takes a snapshot and forgets the entries that it stands for.
async fn only_a_snapshot_tells(store: &Store) {
    let raft = &store.node.raft;
    raft.trigger().snapshot().await.unwrap();
    let mut metrics = raft.metrics();
    let taken = metrics.wait_until(|metrics| metrics.snapshot.is_some());
    let snapshot = tokio::time::timeout(DEADLINE, taken).await.unwrap().unwrap().snapshot.unwrap();
    raft.trigger().purge_log(snapshot.index).await.unwrap();
    let purged = metrics.wait_until(|metrics| metrics.purged.is_some());
    tokio::time::timeout(DEADLINE, purged).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_too_far_behind_for_the_log_gets_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let one = start(&dir.path().join("one"), Peers::Alone).await;
    for n in 0..100 {
        put(&one, &format!("k{n}")).await;
    }
    only_a_snapshot_tells(&one).await;
    let last = put(&one, "after").await;

    let two_dir = dir.path().join("two");
    let two = start(&two_dir, Peers::List(vec![one.status().address])).await;
    let applied = two.node.reader.applied(one.status().applied);
    tokio::time::timeout(DEADLINE, applied).await.unwrap();
    let page = two.scan(Scan::prefix(""), ReadLevel::Linearizable).await.unwrap();
    assert_eq!((page.entries.len(), page.revision), (101, last));
    assert!(two.node.shelf.newest().is_some(), "it came as a snapshot");
    two.shutdown().await;
    drop(two);

    // And what came that way can be rebuilt as well.
    std::fs::remove_dir_all(two_dir.join("db")).unwrap();
    let two = start(&two_dir, Peers::List(vec![one.status().address])).await;
    let page = two.scan(Scan::prefix(""), ReadLevel::Linearizable).await.unwrap();
    assert_eq!(page.entries.len(), 101);
    two.shutdown().await;
    one.shutdown().await;
}

/// Passes connections on to a port that is not known yet when it starts, and cuts each after so many bytes.
async fn breaking_link(bytes_max: u64) -> (String, tokio::sync::watch::Sender<Option<std::net::SocketAddr>>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (target, known) = tokio::sync::watch::channel(None);
    tokio::spawn(async move {
        while let Ok((from, _)) = listener.accept().await {
            let mut known = known.clone();
            tokio::spawn(async move {
                let Some(target) = *known.wait_for(Option::is_some).await.unwrap() else { return };
                let Ok(to) = tokio::net::TcpStream::connect(target).await else { return };
                let (from_reading, mut from_writing) = from.into_split();
                let (mut to_reading, mut to_writing) = to.into_split();
                let mut limited = tokio::io::AsyncReadExt::take(from_reading, bytes_max);
                tokio::select! {
                    _ = tokio::io::copy(&mut limited, &mut to_writing) => {}
                    _ = tokio::io::copy(&mut to_reading, &mut from_writing) => {}
                }
            });
        }
    });
    (address, target)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_arrives_over_a_link_that_breaks_again_and_again() {
    let dir = tempfile::tempdir().unwrap();
    let one = start(&dir.path().join("one"), Peers::Alone).await;
    let mut random = fastrand::Rng::with_seed(3);
    for n in 0..10 {
        let value: Vec<u8> = (0..VALUE_BYTES_MAX).map(|_| random.u8(..)).collect();
        one.put(format!("k{n}").parse().unwrap(), value.into(), PutOptions::default()).await.unwrap();
    }
    only_a_snapshot_tells(&one).await;

    // No connection carries more than a third of it.
    let (address, target) = breaking_link(3 << 20).await;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    target.send_replace(Some(listener.local_addr().unwrap()));
    let config = Config {
        listener,
        advertise: Some(address),
        ..config(&dir.path().join("two"), Peers::List(vec![one.status().address]))
    };
    let two = Store::start(config).await.unwrap();
    let applied = two.node.reader.applied(one.status().applied);
    tokio::time::timeout(DEADLINE * 2, applied).await.unwrap();
    let page = two.scan(Scan::prefix("k"), ReadLevel::Stale).await.unwrap();
    assert_eq!(page.entries.len(), 10);
    two.shutdown().await;
    one.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_trimmed_by_its_bytes_without_an_operator() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    for _ in 0..40 {
        let value = Bytes::from(vec![7; VALUE_BYTES_MAX]);
        store.put("k".parse().unwrap(), value, PutOptions::default()).await.unwrap();
    }
    let mut metrics = store.node.raft.metrics();
    let purged = metrics.wait_until(|metrics| metrics.purged.is_some());
    tokio::time::timeout(DEADLINE, purged).await.unwrap().unwrap();
    store.shutdown().await;
}

#[tokio::test]
async fn thousands_of_leases_that_run_out_together_all_end() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    let granted = futures_util::future::join_all((0..3_000).map(|_| store.lease_grant(Duration::from_secs(1)))).await;
    assert!(granted.iter().all(Result::is_ok));
    let began = Instant::now();
    while !store.leases(None, 1, ReadLevel::Stale).await.unwrap().leases.is_empty() {
        assert!(began.elapsed() < Duration::from_secs(60), "some live on");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_takes_over_thousands_of_leases() {
    const TTL: Duration = Duration::from_secs(3600);
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    let granted = futures_util::future::try_join_all((0..2_500).map(|_| store.lease_grant(TTL))).await.unwrap();
    store.shutdown().await;
    drop(store);
    let store = start(dir.path(), Peers::Alone).await;
    for id in granted {
        assert_eq!(store.lease_keep_alive(id).await.unwrap(), TTL);
    }
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_ends_though_whoever_revoked_it_did_not_wait() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    let id = store.lease_grant(Duration::from_secs(3600)).await.unwrap();
    assert_eq!(store.lease_keep_alive(id).await.unwrap(), Duration::from_secs(3600));
    let mut revoking = Box::pin(store.lease_revoke(id));
    assert!(futures_util::poll!(&mut revoking).is_pending());
    drop(revoking);
    let gone = async {
        while store.lease_keep_alive(id).await.is_ok() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, gone).await.expect("a lease that is gone is kept alive");
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_time_of_leases_stands_still_while_a_leader_has_no_quorum() {
    const TTL: Duration = Duration::from_secs(600);
    let dir = tempfile::tempdir().unwrap();
    let one = start(&dir.path().join("one"), Peers::Alone).await;
    let two = start(&dir.path().join("two"), Peers::List(vec![one.status().address])).await;
    let mut status = one.status_changes();
    let both_vote = status.wait_for(|status| status.members.iter().filter(|member| member.voter).count() == 2);
    tokio::time::timeout(DEADLINE, both_vote).await.unwrap().unwrap();
    let id = one.lease_grant(TTL).await.unwrap();
    one.lease_keep_alive(id).await.unwrap();
    two.shutdown().await;
    let left_alone = status.wait_for(|status| status.phase == Phase::NoLeader);
    tokio::time::timeout(DEADLINE, left_alone).await.unwrap().unwrap();

    // As if half of its time were over.
    let leases = &one.node.lessor.clock;
    leases.postpone_expiries(Instant::now() - TTL / 2);
    let has_more = || matches!(leases.status(id, Instant::now()), LeaseStatus::Alive { left, .. } if left > TTL / 2);
    let held = async {
        while !has_more() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, held).await.expect("nobody can keep it alive, and its time runs on");
    one.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_log_is_gone_does_not_begin_anew() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    put(&store, "k").await;
    store.shutdown().await;
    drop(store);
    std::fs::remove_dir_all(dir.path().join("wal")).unwrap();
    let config = config(dir.path(), Peers::Alone);
    let refused = Store::start(config).await.err().unwrap().to_string();
    assert!(refused.contains("wal") && refused.contains("missing"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_is_sent_twice_happens_once() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    let node = &store.node;
    let op = Op::Put { key: "k".parse().unwrap(), value: Bytes::from_static(b"v"), lease: None };
    let command = Command::Txn(Txn { success: vec![op], ..Txn::default() });
    let request = crate::types::command::Request { origin: 1, sequence: 0, settled_below: 0, command };
    let first = node.proposer.propose_here(request.clone()).await;
    let second = node.proposer.propose_here(request).await;
    assert_eq!(format!("{first:?}"), format!("{second:?}"));
    let entry = store.get(&"k".parse().unwrap(), ReadLevel::Linearizable).await.unwrap().unwrap();
    assert_eq!(entry.version, 1);
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_a_stop_cut_off_is_not_said_to_have_failed() {
    let dir = tempfile::tempdir().unwrap();
    let mut refused = Vec::new();
    for round in 0..3 {
        let store = start(dir.path(), Peers::Alone).await;
        let mut writes = tokio::task::JoinSet::new();
        for n in 0..300 {
            let store = store.clone();
            let key: Key = format!("{round}/{n}").parse().unwrap();
            writes.spawn(async move {
                let written = store.put(key.clone(), Bytes::new(), PutOptions::default()).await;
                (key, written)
            });
        }
        // Some are done by now, some are on their way.
        drop(writes.join_next().await);
        store.shutdown().await;
        while let Some(write) = writes.join_next().await {
            match write.unwrap() {
                (_, Ok(_) | Err(Error::OutcomeUnknown)) => {}
                (key, Err(_)) => refused.push(key),
            }
        }
    }
    let store = start(dir.path(), Peers::Alone).await;
    for key in refused {
        let found = store.get(&key, ReadLevel::Linearizable).await.unwrap();
        assert_eq!(found, None, "{key} was refused and is there");
    }
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn being_asked_by_a_member_makes_no_member_of_one_that_waits_to_be_taken_in() {
    let dir = tempfile::tempdir().unwrap();
    let one = start(&dir.path().join("one"), Peers::Alone).await;
    // Nobody is there.
    let config = config(&dir.path().join("two"), Peers::List(vec!["127.0.0.1:1".to_owned()]));
    let two = Store::start(config).await.unwrap();
    two.node.identity.expect_to_join(one.status().cluster_id.unwrap());
    let ask = Ask::IsMember { node: one.node.id(), passed_on: false };
    let asked = one.node.links.ask_address(&two.status().address, ask, DEADLINE).await;
    assert!(matches!(asked, Err(crate::peer::LinkError::Refused(_))), "{asked:?}");
    assert_eq!(two.node.identity.cluster(), None);
    two.shutdown().await;
    one.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_another_cluster_is_refused_though_it_has_the_secret() {
    use crate::peer::{LinkError, Refusal};
    let dir = tempfile::tempdir().unwrap();
    let (one, two) =
        (start(&dir.path().join("one"), Peers::Alone).await, start(&dir.path().join("two"), Peers::Alone).await);
    for ask in [Ask::LastLog, Ask::Join { node: one.node.id(), address: one.status().address }] {
        let asked = one.node.links.ask_address(&two.status().address, ask, DEADLINE).await;
        let own = two.status().cluster_id;
        assert!(
            matches!(asked, Err(LinkError::Refused(Refusal::OtherCluster { cluster })) if cluster == own),
            "{asked:?}"
        );
    }
    assert_eq!(two.node.raft.members().len(), 1);
    two.shutdown().await;
    one.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_forgets_that_it_was_told_to_be_no_member() {
    use std::sync::atomic::Ordering;
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    store.node.member_state.excluded.store(true, Ordering::Relaxed);
    let began = Instant::now();
    while store.node.member_state.excluded.load(Ordering::Relaxed) || !store.status().is_ready() {
        assert!(began.elapsed() < DEADLINE, "{:?}", store.status());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_stopped_has_no_task_left() {
    let dir = tempfile::tempdir().unwrap();
    let one = start(&dir.path().join("one"), Peers::Alone).await;
    let two = start(&dir.path().join("two"), Peers::List(vec![one.status().address])).await;
    put(&two, "k").await;
    for store in [two, one] {
        store.shutdown().await;
        assert_eq!(store.node.lifecycle.tracker.len(), 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_too_large_is_refused_with_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    let large = Bytes::from(vec![0; VALUE_BYTES_MAX + 1]);
    let refused = store.put("k".parse().unwrap(), large, PutOptions::default()).await.unwrap_err();
    assert!(refused.to_string().contains("1048576"), "{refused}");
    let full = Bytes::from(vec![0; VALUE_BYTES_MAX]);
    store.put("k".parse().unwrap(), full, PutOptions::default()).await.unwrap();
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_stopped_hands_over_first() {
    let dir = tempfile::tempdir().unwrap();
    let leader = start(&dir.path().join("0"), Peers::Alone).await;
    let mut others = Vec::new();
    for name in ["1", "2"] {
        others.push(start(&dir.path().join(name), Peers::List(vec![leader.status().address])).await);
    }
    let mut status = leader.status_changes();
    let all_vote = status.wait_for(|status| status.members.iter().filter(|member| member.voter).count() == 3);
    tokio::time::timeout(DEADLINE, all_vote).await.unwrap().unwrap();
    leader.shutdown().await;
    let known = leader.node.raft.metrics().borrow_watched().current_leader;
    assert!(known.is_some_and(|id| id != leader.node.id().0), "{known:?} leads, and it was {}", leader.node.id());
    for store in others {
        store.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_that_are_too_old_are_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    for _ in 0..5 {
        put(&store, "k").await;
    }
    let (mut ages, began) = (history_compaction::Ages::default(), Instant::now());
    history_compaction::look(&store.node, &mut ages, began).await;
    let kept = put(&store, "k").await;
    assert!(store.history_begins().unwrap() < kept);
    history_compaction::look(&store.node, &mut ages, began + history_compaction::AGE_MAX).await;
    assert_eq!(store.history_begins().unwrap(), kept);
    store.shutdown().await;
}

#[tokio::test]
async fn history_and_log_of_a_store_that_is_left_alone_go_with_the_days() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    put(&store, "k").await;
    let last = put(&store, "k").await;
    let is_purged = || store.node.raft.metrics().borrow_watched().purged.is_some();
    assert!(store.history_begins().unwrap() < last && !is_purged());
    let began = std::time::Instant::now();
    while store.history_begins().unwrap() < last || !is_purged() {
        assert!(
            began.elapsed() < DEADLINE,
            "the history begins at {:?}; purged: {}",
            store.history_begins(),
            is_purged()
        );
        tokio::time::pause();
        tokio::time::advance(Duration::from_hours(25)).await;
        tokio::time::resume();
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whether_a_store_can_be_started_is_seen_without_it() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    put(&store, "k").await;
    assert!(matches!(Store::check(dir.path()).await, Err(StartError::Locked { .. })));
    store.shutdown().await;
    Store::check(dir.path()).await.unwrap();
    let log = std::fs::read_dir(dir.path().join("wal")).unwrap().map(|file| file.unwrap().path());
    let segment = log.filter(|path| path.metadata().unwrap().len() > 4096).max().unwrap();
    std::fs::write(segment, vec![7; 8192]).unwrap();
    assert!(matches!(Store::check(dir.path()).await, Err(StartError::Damaged { .. })));
}

#[tokio::test]
async fn a_transaction_that_only_reads_leaves_the_log_alone() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    let revision = put(&store, "a").await;
    let before = store.node.log.bounds();
    let key: Key = "a".parse().unwrap();
    for (expect, holds) in [(Expect::Present, true), (Expect::Absent, false)] {
        let txn = Txn {
            compare: expectation(&key, Some(expect)),
            success: vec![Op::Get { key: key.clone() }],
            failure: vec![Op::GetPrefix { prefix: String::new(), limit: 9 }],
        };
        let outcome = store.txn(txn).await.unwrap();
        assert_eq!((outcome.succeeded, outcome.revision), (holds, revision));
        match &outcome.results[..] {
            [OpResult::Get(Some(entry))] if holds => assert_eq!(entry.mod_revision, revision),
            [OpResult::GetPrefix { entries, more: false }] if !holds => assert_eq!(entries.len(), 1),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(store.node.log.bounds(), before);
    store.shutdown().await;
}

#[tokio::test]
async fn a_panic_in_an_essential_task_fails_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(dir.path(), Peers::Alone).await;
    store.node.lifecycle.spawn_essential("finite", async {});
    store.node.lifecycle.spawn_essential("faulty", async { panic!("a test") });
    let reason = tokio::time::timeout(DEADLINE, store.failed()).await.unwrap();
    assert!(reason.contains("faulty task panicked"), "{reason}");
    assert!(!store.status().is_ready());
    store.shutdown().await;
}

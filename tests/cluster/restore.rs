//! Restores: under a policy, and with leases.

use std::sync::Arc;

use roo_kv::{Existing, RestoreError, RestoreOptions, RestorePolicy};

use super::*;

/// Decides by the value.
pub(super) struct ByValue;

impl RestorePolicy for ByValue {
    fn is_stale(&self, _: &Key, value: &[u8]) -> bool {
        value == b"stale"
    }

    fn existing(&self, _: &Key, value: &[u8], in_backup: bool) -> Existing {
        match value {
            b"derived" if in_backup => Existing::Replace,
            b"derived" | b"imported" => Existing::Keep,
            _ => Existing::Refuse,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_leaves_out_replaces_keeps_and_refuses() {
    let places = [Place::new(), Place::new()];
    let (old, new) = tokio::join!(places[0].start(listen(), Peers::Alone), places[1].start(listen(), Peers::Alone));
    tokio::join!(ready(&old), ready(&new));
    let lease = old.lease_grant(Duration::from_secs(600)).await.unwrap();
    put_with(&old, "own/task", "stale", PutOptions { lease: Some(lease), expect: None }).await.unwrap();
    for name in ["own/site/a", "own/site/b"] {
        put(&old, name, "backup").await;
    }
    for (name, value) in [("a", "derived"), ("b", "imported"), ("c", "derived"), ("d", "by hand")] {
        put(&new, &format!("own/site/{name}"), value).await;
    }
    let restore = async || {
        let options = RestoreOptions {
            own: vec!["own/".to_owned()],
            counted: vec!["own/site/".to_owned()],
            sealed: Vec::new(),
            sealer: Secret::from_text(SECRET).unwrap().sealer(),
            without_sealed: false,
        };
        new.restore(old.backup().await.unwrap().1, options, Arc::new(ByValue)).await
    };
    assert_eq!(restore().await, Err(RestoreError::NotEmpty { key: key("own/site/d") }));
    assert!(!new.was_recovered());

    new.delete(&key("own/site/d"), None).await.unwrap();
    assert_eq!(restore().await.unwrap().entries, 2);
    assert!(new.was_recovered());
    let page = new.scan(Scan::prefix(""), ReadLevel::Linearizable).await.unwrap();
    let there: Vec<_> = page.entries.iter().map(|(key, entry)| (key.as_str(), &entry.value[..])).collect();
    assert_eq!(there, [("own/site/a", &b"backup"[..]), ("own/site/b", b"imported"), ("own/site/c", b"derived")]);

    // The entry that was left out is no longer attached to the backup's lease.
    put(&new, "own/task", "current").await;
    new.lease_revoke(lease).await.unwrap();
    assert_eq!(get(&new, "own/task").await.as_deref(), Some("current"));
    tokio::join!(old.shutdown(), new.shutdown());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_are_those_of_the_backup_as_soon_as_a_restore_returns() {
    const BACKUP_TTL: Duration = Duration::from_secs(600);
    const FORMER_TTL: Duration = Duration::from_secs(900);
    let places = [Place::new(), Place::new(), Place::new()];
    let [old, without_leases, with_leases] = &places;
    let old = old.start(listen(), Peers::Alone).await;
    ready(&old).await;
    let restored = old.lease_grant(BACKUP_TTL).await.unwrap();

    for (place, lease_count) in [(without_leases, 0), (with_leases, 2)] {
        let new = place.start(listen(), Peers::Alone).await;
        ready(&new).await;
        let mut former = None;
        for _ in 0..lease_count {
            former = Some(new.lease_grant(FORMER_TTL).await.unwrap());
        }
        // This waits until the leader has read the leases of the state before the restore.
        assert_eq!(new.lease_keep_alive(restored).await, Err(Error::LeaseNotFound { id: restored }));

        let sealer = Secret::from_text(SECRET).unwrap().sealer();
        let options = RestoreOptions { own: vec![], counted: vec![], sealed: vec![], sealer, without_sealed: false };
        new.restore(old.backup().await.unwrap().1, options, Arc::new(ByValue)).await.unwrap();

        let (renewed, described) = tokio::join!(new.lease_keep_alive(restored), new.lease(restored));
        assert_eq!(renewed, Ok(BACKUP_TTL));
        assert_eq!(described.map(|lease| lease.ttl), Ok(BACKUP_TTL));
        if let Some(id) = former {
            assert_eq!(new.lease_keep_alive(id).await, Err(Error::LeaseNotFound { id }));
        }
        new.shutdown().await;
    }
    old.shutdown().await;
}

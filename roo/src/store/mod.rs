//! Roo's use of the replicated store: its keys, encryption at rest, locks, and in-memory mirrors of key prefixes.

pub(crate) mod clock;
pub(crate) mod envelope;
pub(crate) mod keys;
pub(crate) mod loading;
pub(crate) mod lock;
pub(crate) mod mirror;
pub(crate) mod renewals;
pub(crate) mod revocations;
pub(crate) mod rotation;
pub(crate) mod served_challenges;
pub(crate) mod singleton;
#[cfg(test)]
pub(crate) mod testing;
mod thread;
#[cfg(test)]
pub(crate) mod topic_samples;
pub(crate) mod vault;
pub(crate) mod write_check;

use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use roo_kv::{Compare, Entry, Expect, Key, LeaseId, Op, Orchestrator, ReadLevel, Revision, Scan, Secret, Store, Test};

use crate::config::Config;
use crate::error::Failure;

/// The free space that a data directory should have besides room for two snapshots.
const DISK_RESERVE: u64 = 256 << 20;

/// The free space that the data directory of a store of this size needs.
pub(crate) fn disk_reserve(state_bytes: usize) -> u64 {
    DISK_RESERVE + 2 * state_bytes as u64
}

/// The free space on the file system of `directory`.
pub(crate) fn free_bytes(directory: &Path) -> std::io::Result<u64> {
    let disk = rustix::fs::statvfs(directory)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// `None` for a file system without a fixed number of inodes, such as Btrfs.
pub(crate) fn free_inodes(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    (disk.f_files > 0).then_some(disk.f_favail)
}

/// Opens the store on its own thread. It has no leader yet when this returns. `level` is the feature level to announce.
pub(crate) async fn start(
    config: &Config,
    listener: TcpListener,
    secret: Secret,
    orchestrator: Option<Arc<dyn Orchestrator>>,
    level: u8,
) -> Result<Store, Failure> {
    let config = roo_kv::Config {
        data_dir: config.data_dir.clone(),
        listener,
        advertise: config.advertise.clone(),
        secret,
        orchestrator,
        peers: config.peers.clone(),
        start_delay: config.start_delay,
        expect: config.expect,
        dead_after: config.dead_after,
        voters_max: config.voters_max,
        is_negligible: |key| !keys::is_user_data(key),
        feature_level: level,
    };
    let store = thread::start(config).await?;
    store.set_route_prefix(keys::ROUTE_PREFIX);
    Ok(store)
}

/// The entries of all pages under `prefix`.
pub(crate) async fn scan_all(
    store: &Store,
    prefix: &str,
    level: ReadLevel,
) -> Result<Vec<(Key, Entry)>, roo_kv::Error> {
    let (mut entries, mut scan) = (Vec::new(), Scan::prefix(prefix));
    loop {
        let page = store.scan(scan.clone(), level).await?;
        scan.after = page.entries.last().map(|(key, _)| key.clone());
        entries.extend(page.entries);
        if !page.more {
            return Ok(entries);
        }
    }
}

/// Holds if the key is as it was seen, or absent if it was not there.
pub(crate) fn as_seen(key: &Key, seen: Option<Revision>) -> Compare {
    Compare { key: key.clone(), test: Test::Expect(seen.map_or(Expect::Absent, Expect::Revision)) }
}

pub(crate) fn put_or_delete(key: Key, value: Option<Bytes>, lease: Option<LeaseId>) -> Op {
    match value {
        Some(value) => Op::Put { key, value, lease },
        None => Op::Delete { key },
    }
}

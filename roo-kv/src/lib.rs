//! The replicated store of Roo: openraft, a durable log, a state machine in memory, watches, leases and membership.
//!
//! # Example
//!
//! Start a store of one node, write a key, and read it back:
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use roo_kv::{Config, Key, Peers, PutOptions, ReadLevel, Secret, Status, Store, VotersMax};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let store = Store::start(Config {
//!     data_dir: "data".into(),
//!     listener: std::net::TcpListener::bind("127.0.0.1:0")?,
//!     advertise: None,
//!     secret: Secret::from_text("a secret that all nodes share")?,
//!     orchestrator: None,
//!     peers: Peers::Alone,
//!     start_delay: Duration::ZERO,
//!     expect: 0,
//!     dead_after: Duration::ZERO,
//!     voters_max: VotersMax::default(),
//!     is_negligible: |_| false,
//!     feature_level: roo_kv::FEATURE_LEVEL,
//! })
//! .await?;
//! store.status_changes().wait_for(Status::is_ready).await?;
//!
//! let key = Key::try_new("shop/colour")?;
//! store.put(key.clone(), "red".into(), PutOptions::default()).await?;
//! let entry = store.get(&key, ReadLevel::Linearizable).await?;
//! assert_eq!(entry.map(|entry| entry.value), Some("red".into()));
//! store.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! # Vocabulary
//!
//! - **node**: one running store with its data directory; **member**: a node that belongs to the cluster, as a
//!   *voter* (counts towards the quorum) or a *learner* (only follows).
//! - **entry**: a value under a key, with the revisions of its creation and last change.
//! - **revision**: one counter for the whole store; every transaction that changes something takes the next.
//! - **lease**: a promise to be renewed; when it ends, the entries that hang on it are deleted.
//! - **log**: what the cluster agreed on, durable before it is acknowledged; **state**: what follows from it, in memory,
//!   with a *copy* on disk that lags; **snapshot**: a file with the state at one point of the log.
//! - **feature level**: a number that every member's release understands; it only rises, and older releases are then refused.
//! - **watch**: the state under a prefix, then everything that happens to it, without gap.
//!
//! # Modules
//!
//! Layers, lowest first: `types`, `runtime`, `disk`, `secret`, `wal`, `state`, `view`, `checkpoint`, `snapshot`, `raft`,
//! `peer`, `node`, `cluster`, `tasks`, `store`, `sim`.
//!
//! No module imports a later one. Start reading at [`Store`].

// Foundations: shared data types, the async runtime, file access, and the cluster secret.
mod disk;
mod runtime;
mod secret;
mod types;

// Storage: the write-ahead log, the state machine, reads and watches, the sled checkpoint, and snapshots.
mod checkpoint;
mod snapshot;
mod state;
mod view;
mod wal;

// Replication: the openraft adapters, and RPC between nodes.
mod peer;
mod raft;

// A running node: its parts, bootstrap and membership, background tasks, and the public handle.
mod cluster;
mod node;
mod store;
mod tasks;

// The deterministic simulation of a whole cluster.
#[cfg(test)]
mod sim;

pub use cluster::attest::{Kin, KinNetwork, KinTask, Orchestrator};
pub use cluster::membership::Scheduler;
pub use node::backup::{BackupHeader, Existing, RestoreOptions, RestoreOutcome, RestorePolicy};
pub use node::disk_usage::{Footprint, SnapshotFootprint};
pub use peer::identity::belongs_to_cluster;
pub use secret::keyring::{Keyring, Secrets};
pub use secret::seal::Sealer;
pub use secret::{Secret, SecretId};
pub use store::Store;
pub use store::config::Config;
pub use store::damage::other_members;
pub use types::call::{CALL_BYTES_MAX, CallError};
pub use types::error::{Error, RescueError, RestoreError, SealError, SecretError, StartError};
pub use types::event::{Batch, Event, SharedBatch, WatchError};
pub use types::id::{ClusterId, LeaseId, NodeId, ParseIdError, Revision};
pub use types::key::{KEY_BYTES_MAX, Key, KeyError};
pub use types::lease::{Lease, LeasePage};
pub use types::level::{FEATURE_LEVEL, FeatureLevels, LevelError, MemberLevel, OLD_RELEASE_FIX, OLDEST_LEVEL};
pub use types::membership::{ChangeError, MemberChange, Peers, Placement, VotersMax};
pub use types::status::{Member, Phase, Remedy, Role, Status};
pub use types::txn::{
    Compare, Entry, Expect, Fact, Op, OpResult, Operator, PAGE_ENTRIES_MAX, Page, PutOptions, ReadLevel, Scan,
    TXN_BYTES_MAX, TXN_OPS_MAX, Test, Txn, TxnOutcome, VALUE_BYTES_MAX,
};
pub use types::wait::{Installation, Wait};
pub use view::follow::{Follow, Since};
pub use view::watch::Watch;

#[cfg(any(test, feature = "fuzz"))]
#[doc(hidden)]
pub mod fuzz {
    //! The fuzz targets of the store. Each takes any bytes, and panics if a parser breaks one of its rules.

    pub use crate::node::backup::fuzz::backup;
    pub use crate::wal::fuzz::log;

    #[cfg(test)]
    roo_test_support::replay_tests!(backup, log);
}

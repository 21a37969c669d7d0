//! The released types of `roo-kv`.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use roo_kv::*;
use zeroize::Zeroizing;

released! {
    struct Batch { reset: bool, events: Vec<Event>, revision: Revision }
    struct ClusterId(u64)
    struct Compare { key: Key, test: Test }
    struct Config {
        data_dir: PathBuf, listener: TcpListener, advertise: Option<String>, secret: Secret,
        orchestrator: Option<Arc<dyn Orchestrator>>, peers: Peers, start_delay: Duration, expect: usize,
        dead_after: Duration, voters_max: VotersMax, is_negligible: fn(&str) -> bool,
    }
    struct Entry {
        value: Bytes, create_revision: Revision, mod_revision: Revision, version: u64, lease: Option<LeaseId>,
    }
    enum Event {
        Put { key: Key, entry: Entry, previous: Option<Entry> },
        Delete { key: Key, revision: Revision, expired: bool, previous: Option<Entry> },
    }
    enum Existing { Refuse, Replace, Keep }
    enum Expect { Absent, Present, Revision(Revision) }
    enum Fact { Value(Bytes), Version(u64), CreateRevision(Revision), ModRevision(Revision), Lease(Option<LeaseId>) }
    struct Footprint { log: u64, snapshots: u64, state: u64, newest_snapshot: Option<SnapshotFootprint> }
    enum KeyError { Empty, TooLong { bytes: usize }, Nul { offset: usize }, NotUtf8 { valid_up_to: usize } }
    struct Kin { service: String, networks: Vec<KinNetwork> }
    struct KinNetwork { own: KinTask, others: Vec<KinTask> }
    struct KinTask { address: IpAddr, token: Zeroizing<String> }
    struct Lease { ttl: Duration, left: Duration, keys: Vec<Key>, revision: Revision }
    struct LeaseId(u64)
    struct LeasePage { leases: Vec<(LeaseId, Duration)>, more: bool, revision: Revision }
    struct Member {
        id: NodeId, address: String, voter: bool, held: bool, leader: bool, reachable: bool,
        last_heard: Option<SystemTime>, behind: Option<u64>,
    }
    enum MemberChange {
        Remove { node: NodeId, force: bool }, Promote { node: NodeId }, Demote { node: NodeId },
        Transfer { to: Option<NodeId> },
    }
    struct NodeId(u64)
    enum Op {
        Get { key: Key }, Put { key: Key, value: Bytes, lease: Option<LeaseId> }, Delete { key: Key },
        GetPrefix { prefix: String, limit: u32 }, DeletePrefix { prefix: String },
    }
    enum OpResult {
        Get(Option<Entry>), Put, Delete { existed: bool }, GetPrefix { entries: Vec<(Key, Entry)>, more: bool },
        DeletePrefix { deleted: u64 },
    }
    enum Operator { Equal, NotEqual, Greater, Less }
    struct Page { entries: Vec<(Key, Entry)>, more: bool, revision: Revision }
    struct ParseIdError {}
    enum Peers { Alone, List(Vec<String>), Dns { name: String, port: u16, resolver: Option<SocketAddr> } }
    struct Placement { service: String, host: String, wanted: Option<BTreeSet<String>> }
    struct PutOptions { expect: Option<Expect>, lease: Option<LeaseId> }
    enum ReadLevel { Linearizable, Leader, Stale }
    enum Remedy { Restart, Repair, Decision }
    struct RestoreOptions {
        own: Vec<String>, counted: Vec<String>, sealed: Vec<String>, sealer: Sealer, without_sealed: bool,
    }
    struct RestoreOutcome { header: BackupHeader, revision: Revision, entries: u64, left_out: u64 }
    struct Revision(u64)
    struct Scan { prefix: String, after: Option<Key>, limit: usize, only: Option<Vec<String>> }
    enum Since { Everything, Now, Revision(Revision) }
    struct SnapshotFootprint { index: u64, bytes: u64, taken: SystemTime }
    struct Status {
        node_id: NodeId, cluster_id: Option<ClusterId>, phase: Phase, role: Role, leader: Option<NodeId>, term: u64,
        last_log: Option<u64>, committed: Option<u64>, applied: Option<u64>, snapshot: Option<u64>, revision: Revision,
        members: Vec<Member>, disk_full: bool, address: String, started: u64,
    }
    enum Test {
        Expect(Expect), Value(Bytes), Version(u64), CreateRevision(Revision), Lease(Option<LeaseId>),
        Fact { operator: Operator, fact: Fact },
    }
    struct Txn { compare: Vec<Compare>, success: Vec<Op>, failure: Vec<Op> }
    struct TxnOutcome { succeeded: bool, revision: Revision, results: Vec<OpResult> }
    enum VotersMax { Three, Five, Seven }
}

extensible! {
    struct BackupHeader { cluster: ClusterId, revision: Revision, taken_ms: u64 }
    enum CallError {
        NotAMember, Unreachable { reason: String }, Timeout { timeout: Duration }, Unsupported,
        UnknownTopic { topic: String }, TooLarge { bytes: usize, max: usize }, Busy, Failed { reason: String },
    }
    enum ChangeError {
        NotAMember { node: NodeId }, QuorumAtRisk { voters: usize, answering: usize }, LastVoter { node: NodeId },
        StillUp { node: NodeId }, Silent { node: NodeId }, Behind { node: NodeId, behind: Option<u64> },
        EnoughVoters { voters: usize }, NotAVoter { node: NodeId }, NoHeir,
    }
    enum Error {
        NotReady { reason: String }, NoLeader { waited: Duration }, Conflict { current: Option<Revision> },
        TooLarge { what: &'static str, bytes: usize, max: usize }, TooManyOps { count: usize, max: usize },
        TooManyDeletes { max: usize }, BadTtl { ttl: Duration }, OutcomeUnknown, LeaseNotFound { id: LeaseId },
        DiskFull, Membership(ChangeError), Rescue(RescueError), Busy, ShuttingDown, Failed { reason: String },
    }
    struct FeatureLevels { cluster: u8, members: Vec<MemberLevel> }
    struct LevelError { needed: u8, cluster: u8, lagging: Vec<MemberLevel> }
    struct MemberLevel { id: NodeId, address: String, level: Option<u8> }
    enum Phase { Forming { waiting_for: String }, Ready, NoLeader, Failed { reason: String } }
    enum RescueError {
        QuorumThere { voters: usize, answering: usize }, Newer { node: NodeId, index: u64, own: u64 }, NoMember,
    }
    enum RestoreError {
        Interrupted { reason: String }, Damaged { fault: String }, OtherSecret { key: Key, count: u64 },
        NotEmpty { key: Key }, Superseded, Disk { reason: String }, Store(Error), FeatureLevel(LevelError),
    }
    enum Role { Leader, Follower, Candidate, Learner }
    enum SealError { Malformed, UnknownVersion { version: u8 }, OtherKey, Damaged, Random }
    enum StartError {
        Locked { path: PathBuf }, Io { path: PathBuf, source: io::Error }, Damaged { path: PathBuf, fault: String },
        Unrecoverable { path: PathBuf, log_starts: u64 },
        Superseded { path: PathBuf, cluster: ClusterId, by: ClusterId },
        Listener { address: SocketAddr, source: io::Error }, BadAddress { address: String }, Secret(SecretError),
        Tls { reason: String }, Raft { reason: String }, FeatureLevel { path: PathBuf, level: u8 },
    }
    enum WatchError { Closed, Compacted { oldest: Revision }, Behind { resume: Revision } }
}

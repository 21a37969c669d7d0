//! Puts a node together from its parts and starts its tasks.

use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::SnapshotPolicy;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::Store;
use super::config::Config;
use super::data_dir::{Opened, io_fault};
use super::rpc_handler::RpcHandler;
use crate::checkpoint::Persisting;
use crate::cluster::attest::{Kinship, Orchestrator};
use crate::cluster::bootstrap::Former;
use crate::cluster::diagnostics::Diagnostics;
use crate::cluster::membership::rescue;
use crate::cluster::{Cluster, foreign, lone_leader};
use crate::disk::RealDisk;
use crate::node::advertise::OwnAddress;
use crate::node::backup::Backups;
use crate::node::diverged::DivergedPeers;
use crate::node::failover::Failover;
use crate::node::foreign::ForeignClusters;
use crate::node::freshness::Freshness;
use crate::node::hello::Handshake;
use crate::node::join_policy::Clearance;
use crate::node::lease_clock::LeaseClock;
use crate::node::lessor::Lessor;
use crate::node::propose::Proposer;
use crate::node::quorum::Quorum;
use crate::node::read_index::Reader;
use crate::node::status::{StatusReporter, first_status};
use crate::node::topics::Topics;
use crate::node::watchdog::Watchdog;
use crate::node::{Lifecycle, MemberState, Node, RaftHandle};
use crate::peer::address_book::AddressBook;
use crate::peer::identity::Identity;
use crate::peer::{
    Credentials, Dial, Levels, Links, LocalDialer, Names, Network, ReadAnswer, Spawner, Stalls, Strangers, TlsDialer,
    serve,
};
use crate::raft::{Activity, ELECTION_MS, LogStore, Machine, Raft};
use crate::runtime::coalesce::{Rounds, Waiting};
use crate::runtime::{TaskTracker, random};
use crate::secret::keyring::Keyring;
use crate::snapshot::{LogMeter, Shelf};
use crate::tasks::{
    catch_up, connectivity, disk_full, feature_level, history_compaction, leader, log_compaction, snapshot_repair,
    wait_log, watermark,
};
use crate::types::error::StartError;
use crate::types::membership::{Peers, VotersMax};
use crate::types::wait::Wait;
use crate::view::View;

/// The interval of heartbeats. A follower gets the next one only after it has answered the last.
const HEARTBEAT_MS: u64 = 100;

/// How long a snapshot may go without progress. The receiver verifies and installs it after the last byte.
const SNAPSHOT_TIMEOUT_MS: u64 = 600_000;

/// Opens the data directory, starts a node, and serves its Raft port.
pub(crate) fn start(config: Config) -> BoxFuture<'static, Result<Store, StartError>> {
    // A future is compiled in the crate that polls it. Boxed here, Raft gets this crate's optimisation level.
    Box::pin(open_and_listen(config))
}

async fn open_and_listen(config: Config) -> Result<Store, StartError> {
    check_addresses(&config)?;
    let opened = Opened::open(&config.data_dir, config.is_negligible).await?;
    let listener_address = config.listener.local_addr().map_err(|source| io_fault(&config.data_dir, source))?;
    let at_listener = |source| StartError::Listener { address: listener_address, source };
    config.listener.set_nonblocking(true).map_err(at_listener)?;
    let listener = TcpListener::from_std(config.listener).map_err(at_listener)?;

    let tracker = TaskTracker::new();
    let stop = CancellationToken::new();
    let keyring = Keyring::open(Arc::new(RealDisk), &config.data_dir, config.secret)?;
    let credentials = Credentials::new(Arc::clone(&keyring), opened.identity.node)?;
    let strangers = Arc::new(Strangers::default());
    let dialer = TlsDialer {
        runtime: tokio::runtime::Handle::current(),
        credentials: credentials.clone(),
        names: Names::load(&config.data_dir),
        strangers: Arc::clone(&strangers),
        tracker: tracker.clone(),
        stop: stop.clone(),
    };
    let spawner = Spawner { tracker: tracker.clone(), stop: stop.clone() };

    let attesting = config.orchestrator.clone().filter(|orchestrator| orchestrator.shares_secret());
    let clearance = initial_clearance(attesting.is_some(), config.expect);
    let port = match &config.peers {
        Peers::Dns { port, .. } => *port,
        Peers::Alone | Peers::List(_) => listener_address.port(),
    };
    let environment = NodeEnvironment {
        data_dir: config.data_dir,
        dead_after: config.dead_after,
        voters_max: config.voters_max,
        is_negligible: config.is_negligible,
        dialer: Box::new(dialer.clone()),
        own_address: OwnAddress::new(config.advertise, listener_address),
        peers: config.peers,
        orchestrator: config.orchestrator,
        start_delay: config.start_delay,
        clearance,
        level: config.feature_level,
        raft: raft_config(),
        tracker,
        stop: stop.clone(),
    };
    let (node, cluster) = assemble(opened, environment).await?;
    node.spare_links.get_or_init(|| node.links.with_dialer(Box::new(LocalDialer(dialer))));

    let kinship =
        attesting.map(|orchestrator| Kinship { node: Arc::clone(&node), keyring: Arc::clone(&keyring), orchestrator });
    let door = kinship.map(|kinship| kinship.begin(port, config.expect)).transpose()?;
    let rpc_handler = RpcHandler::new(Arc::clone(&node), Arc::clone(&cluster));
    node.lifecycle
        .spawn_essential("peer listener", serve(listener, credentials.clone(), door, strangers, rpc_handler, spawner));
    node.lifecycle.spawn_essential("peer credentials", credentials.keep(stop));
    Ok(Store::of(node, cluster, keyring))
}

/// A node that gets its secret by attestation waits for the orchestrator before it bootstraps or joins a cluster.
fn initial_clearance(is_attesting: bool, expect: usize) -> Clearance {
    if !is_attesting {
        return Clearance::Free { expect };
    }
    Clearance::Wait(Wait::new(
        "the orchestrator to list the tasks of this service",
        "none is needed unless this lasts; then check the Docker daemon",
    ))
}

/// A node's settings, network and task tracker. The simulation supplies its own.
pub(crate) struct NodeEnvironment {
    pub(crate) data_dir: PathBuf,
    pub(crate) dead_after: Duration,
    pub(crate) voters_max: VotersMax,
    pub(crate) is_negligible: fn(&str) -> bool,
    pub(crate) dialer: Box<dyn Dial>,
    pub(crate) own_address: OwnAddress,
    pub(crate) peers: Peers,
    pub(crate) orchestrator: Option<Arc<dyn Orchestrator>>,
    pub(crate) start_delay: Duration,
    pub(crate) clearance: Clearance,
    pub(crate) level: u8,
    pub(crate) raft: openraft::Config,
    pub(crate) tracker: TaskTracker,
    pub(crate) stop: CancellationToken,
}

/// Puts a node together and starts its tasks. The node discovers its peers, and serves their requests through [`RpcHandler`].
pub(crate) async fn assemble(
    mut opened: Opened,
    environment: NodeEnvironment,
) -> Result<(Arc<Node>, Arc<Cluster>), StartError> {
    let NodeEnvironment { dialer, own_address, peers, start_delay, clearance, raft: config, tracker, stop, .. } =
        environment;
    let node_id = opened.identity.node;
    let config = openraft::Config { enable_elect: !opened.log.is_damaged(), ..config };
    let config = config.validate().map_err(|e| StartError::Raft { reason: e.to_string() })?;

    let levels = Levels::new(Arc::clone(&opened.identity), Arc::clone(&opened.view), environment.level);
    let links = Links::new(dialer, Arc::clone(&opened.identity), Arc::clone(&opened.book), Arc::clone(&levels));
    let finished = rescue::finish(&opened.identity, &mut opened.log, own_address.current()).await;
    finished.map_err(|source| io_fault(&environment.data_dir, source))?;
    let freshness = Arc::new(Freshness::new(opened.log.clone(), Arc::clone(&opened.view)));

    let activity = Activity::open(opened.identity.disk(), &environment.data_dir, environment.is_negligible);
    let (storage, meter) = Storage::split(opened, activity);
    let stalls = Arc::<Stalls>::default();
    let raft = start_raft(config, &storage, &meter, &links, &stalls).await?;
    let origin = random().map_err(|e| StartError::Raft { reason: e.to_string() })?;

    let status = first_status(node_id, own_address.current());
    let lifecycle = Arc::new(Lifecycle::new(raft.clone(), status, tracker, stop));
    let (reads, readers) = Rounds::new();
    let parts = NodeParts {
        data_dir: environment.data_dir,
        raft,
        lifecycle,
        member_state: Arc::new(MemberState::new(clearance, environment.dead_after)),
        own_address: Arc::new(own_address),
        links,
        levels,
        freshness,
    };
    let node = parts.into_node(storage, origin, reads);

    let diagnostics = Arc::new(Diagnostics::new(environment.orchestrator.clone()));
    let cluster = Cluster::new(&node, stalls, environment.voters_max, Arc::clone(&diagnostics));
    let former = Former::new(Arc::clone(&node), peers, environment.orchestrator, diagnostics, start_delay);
    spawn_tasks(&node, &cluster, former, meter, readers);
    Ok((node, cluster))
}

async fn start_raft(
    config: openraft::Config,
    storage: &Storage,
    meter: &Arc<LogMeter>,
    links: &Arc<Links>,
    stalls: &Arc<Stalls>,
) -> Result<RaftHandle, StartError> {
    let node_id = storage.identity.node;
    let machine = Machine::new(
        Arc::clone(&storage.view),
        Arc::clone(&storage.shelf),
        Arc::clone(meter),
        Arc::clone(&storage.activity),
    );
    let network = Network {
        links: Arc::clone(links),
        shelf: Arc::clone(&storage.shelf),
        stalls: Arc::clone(stalls),
        node: node_id,
    };

    let raft = Raft::new(node_id.0, Arc::new(config), network, storage.log.clone(), machine)
        .await
        .map_err(|e| StartError::Raft { reason: e.to_string() })?;
    Ok(RaftHandle::new(node_id, raft))
}

/// The parts of the data directory that the [`Node`] owns.
struct Storage {
    lock: Option<File>,
    identity: Arc<Identity>,
    book: Arc<AddressBook>,
    log: LogStore,
    shelf: Arc<Shelf>,
    view: Arc<View>,
    persisting: Persisting,
    activity: Arc<Activity>,
}

impl Storage {
    /// Separates the meter, which the state machine shares with log compaction.
    fn split(opened: Opened, activity: Activity) -> (Self, Arc<LogMeter>) {
        let Opened { lock, identity, book, log, shelf, view, persisting, meter } = opened;
        (Self { lock, identity, book, log, shelf, view, persisting, activity: Arc::new(activity) }, Arc::new(meter))
    }
}

/// The state that a node's components share, apart from its storage.
struct NodeParts {
    data_dir: PathBuf,
    raft: RaftHandle,
    lifecycle: Arc<Lifecycle>,
    member_state: Arc<MemberState>,
    own_address: Arc<OwnAddress>,
    links: Arc<Links>,
    levels: Arc<Levels>,
    freshness: Arc<Freshness>,
}

impl NodeParts {
    /// `origin` is a random number that identifies this run of the node.
    fn into_node(self, storage: Storage, origin: u64, reads: Rounds<ReadAnswer>) -> Arc<Node> {
        let handshake = self.handshake(&storage);
        let Self { data_dir, raft, lifecycle, member_state, own_address, links, levels, freshness } = self;

        let clock = Arc::<LeaseClock>::default();
        let proposer = Arc::new(Proposer::start(
            raft.clone(),
            Arc::clone(&lifecycle),
            storage.log.clone(),
            Arc::clone(&links),
            Arc::clone(&clock),
            origin,
        ));
        let reader = Arc::new(Reader {
            raft: raft.clone(),
            lifecycle: Arc::clone(&lifecycle),
            links: Arc::clone(&links),
            view: Arc::clone(&storage.view),
            reads,
        });

        Arc::new(Node {
            handshake,
            backups: Backups {
                lifecycle: Arc::clone(&lifecycle),
                reader: Arc::clone(&reader),
                proposer: Arc::clone(&proposer),
                identity: Arc::clone(&storage.identity),
                view: Arc::clone(&storage.view),
                shelf: Arc::clone(&storage.shelf),
            },
            lessor: Lessor {
                raft: raft.clone(),
                lifecycle: Arc::clone(&lifecycle),
                links: Arc::clone(&links),
                view: Arc::clone(&storage.view),
                clock,
            },
            failover: Arc::new(Failover::new(
                raft.clone(),
                Arc::clone(&lifecycle),
                storage.log.clone(),
                Arc::clone(&links),
            )),
            freshness,
            quorum: Arc::new(Quorum::new()),
            watchdog: Arc::new(Watchdog::new()),
            data_dir,
            log: storage.log,
            view: storage.view,
            persisting: storage.persisting,
            shelf: storage.shelf,
            activity: storage.activity,
            route_prefix: OnceLock::new(),
            identity: storage.identity,
            book: storage.book,
            lock: Mutex::new(storage.lock),
            own_address,
            links,
            spare_links: OnceLock::new(),
            levels,
            diverged: DivergedPeers::default(),
            topics: Topics::default(),
            stopped: OnceLock::new(),
            raft,
            member_state,
            lifecycle,
            proposer,
            reader,
        })
    }

    fn handshake(&self, storage: &Storage) -> Handshake {
        Handshake {
            raft: self.raft.clone(),
            lifecycle: Arc::clone(&self.lifecycle),
            member_state: Arc::clone(&self.member_state),
            identity: Arc::clone(&storage.identity),
            own_address: Arc::clone(&self.own_address),
            book: Arc::clone(&storage.book),
            foreign: ForeignClusters::default(),
            processes: crate::peer::Processes::default(),
        }
    }
}

fn spawn_tasks(
    node: &Arc<Node>,
    cluster: &Arc<Cluster>,
    former: Former,
    meter: Arc<LogMeter>,
    readers: Waiting<ReadAnswer>,
) {
    node.lifecycle.spawn_essential("bootstrap", former.run());
    node.lifecycle.spawn_essential("foreign clusters", foreign::run(Arc::clone(node)));
    node.lifecycle.spawn_essential("lone leader", lone_leader::run(Arc::clone(node)));
    node.lifecycle.spawn_essential("leader", leader::run(Arc::clone(node), Arc::clone(&cluster.membership)));
    node.lifecycle.spawn_essential("feature level", feature_level::run(Arc::clone(node)));
    node.lifecycle.spawn_essential("log compaction", log_compaction::run(Arc::clone(node), meter));
    node.lifecycle.spawn_essential("snapshot repair", snapshot_repair::run(Arc::clone(node)));
    node.lifecycle.spawn_essential("disk space", disk_full::watch(Arc::clone(node)));
    node.lifecycle.spawn_essential("history compaction", history_compaction::run(Arc::clone(node)));
    node.lifecycle.spawn_essential("catch-up", catch_up::run(Arc::clone(node)));
    node.lifecycle.spawn_essential("connectivity", connectivity::run(Arc::clone(node)));
    node.lifecycle.spawn_essential("wait log", wait_log::run(Arc::clone(node), Arc::clone(cluster)));
    node.lifecycle.spawn_essential("watermark", watermark::run(Arc::clone(node)));
    node.lifecycle.spawn_essential("read", Arc::clone(&node.reader).run(readers));
    node.lifecycle.spawn_essential("status", StatusReporter::new(node).run());
}

fn check_addresses(config: &Config) -> Result<(), StartError> {
    let listed: &[String] = match &config.peers {
        Peers::List(list) => list,
        Peers::Alone | Peers::Dns { .. } => &[],
    };
    for address in listed.iter().chain(&config.advertise) {
        let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty()).map(|(_, port)| port);
        if !port.is_some_and(|port| port.parse::<u16>().is_ok_and(|port| port > 0)) {
            return Err(StartError::BadAddress { address: address.clone() });
        }
    }
    Ok(())
}

pub(crate) fn raft_config() -> openraft::Config {
    openraft::Config {
        cluster_name: "roo".to_owned(),
        heartbeat_interval: HEARTBEAT_MS,
        election_timeout_min: ELECTION_MS.start,
        election_timeout_max: ELECTION_MS.end,
        install_snapshot_timeout: SNAPSHOT_TIMEOUT_MS,
        max_payload_entries: 512,
        // Both are decided by size, in `tasks::log_compaction`.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(false),
        // The leader refills a follower that has lost entries.
        allow_log_reversion: Some(true),
        backoff: Some("50ms 100ms 200ms ...500ms".to_owned()),
        ..openraft::Config::default()
    }
}

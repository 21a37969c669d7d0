//! The released types of `roo-docker`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use roo_docker::*;
use roo_proxy::IpNet;
use rustls::client::danger::ServerCertVerifier;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

released! {
    struct Claim { service: &'static str, route: &'static LabelRoute, wish: Option<u8> }
    struct Config {
        host: Option<String>, tls: Option<Tls>, label_sources: LabelFeed, debounce: Duration, tasks_moving: Duration,
        tasks_quiet: Duration, subnets: Subnets, resync: Duration, ping: Duration, retry: Duration,
        not_manager_retry: Duration,
    }
    struct Containers {
        snapshots: watch::Receiver<Arc<Snapshot>>, stopping: mpsc::Receiver<Stopping>,
        started: watch::Receiver<Started>,
    }
    struct Description {
        id: String, name: String, stack: Option<String>, template: u64, service_labels: BTreeMap<String, String>,
        container_labels: BTreeMap<String, String>, environment: BTreeMap<String, String>, labels_error: Option<String>,
        image: String, ports: Ports, updating: bool, is_updated: bool, is_off: bool, replicas: u32, is_global: bool,
        is_update_paused: bool,
    }
    struct Endpoint { id: String, address: IpAddr }
    enum Exposed { NotAsked, Ports(Vec<u16>), Unknown(String), Unseen }
    struct Kin { service: String, networks: Vec<KinNetwork> }
    enum KinError { NoContainer, NoTask(String), NoNetwork, Engine(String) }
    struct KinNetwork { own: Endpoint, others: Vec<Endpoint> }
    struct LabelRoute {
        host: String, port: Option<u16>, scheme: String, path: Option<String>, name: Option<String>, is_closed: bool,
        to: Vec<Target>, settings: Vec<Setting>, label: String, to_label: String, needs_consent: Option<OtherProxy>,
    }
    struct LabelSources { traefik: bool, entry_points: EntryPoints, has_dns_01: bool, nginx_proxy: bool, is_nginx_proxy_public: bool, consent: Consent }
    struct LocalTask { service: String, is_paused: bool }
    struct Outage { service: String, cause: OutageCause, message: String }
    struct PemReader {
        verifier: fn(&Path) -> Result<Arc<dyn ServerCertVerifier>, String>,
        certificates: fn(&Path) -> Result<Vec<CertificateDer<'static>>, String>,
        key: fn(&Path) -> Result<PrivateKeyDer<'static>, String>,
    }
    struct Placement { service: String, node: String, wanted: Option<BTreeSet<String>> }
    struct Ports { published: Vec<u16>, exposed: Exposed }
    struct Problem { service: String, label: String, message: String, severity: Severity }
    struct RescanError {}
    struct Scale {
        min: u32, max: u32, target: u32, idle: Option<String>, timeout: Option<String>, group: Option<String>,
        monitors: Vec<String>, replicas: u32, is_updating: bool, containers: Vec<ScaledContainer>,
    }
    struct ScaledContainer { id: String, is_running: bool, exit_status: Option<i32> }
    struct Service {
        id: String, name: String, routes: Vec<LabelRoute>, faulty: Vec<LabelRoute>, unclear: bool, closes_unnamed: bool,
        metadata: BTreeMap<String, String>, scale: Option<Scale>, is_gone: bool, template: u64, is_updated: bool,
        network: Option<String>, port: Option<u16>, tasks: Vec<Task>, awaited: bool, outage: Option<Outage>,
        is_down: bool,
    }
    struct Setting { label: String, field: String, value: SettingValue }
    enum SettingValue { Flag(bool), Number(u64), Text(String), List(Vec<String>), Json(String), Secret(Secret) }
    struct Settled {
        granted: Vec<(&'static str, &'static LabelRoute, u8)>, standing: Vec<&'static LabelRoute>,
        refused: Vec<(&'static LabelRoute, Problem)>,
    }
    enum Severity { Error, Warning }
    struct Snapshot {
        state: State, services: Vec<Service>, problems: Vec<Problem>, synced_at: Option<u64>,
        tasks_of: BTreeSet<String>, tasks_error: Option<String>, bridges: BTreeSet<String>,
        images: BTreeMap<String, Exposed>, local_tasks: BTreeMap<String, LocalTask>,
    }
    enum State { Connecting, NotManager { message: String }, Watching, Unreachable { error: String } }
    struct Stopping { service: String, task: String }
    enum Subnets { System, Fixed(Vec<IpNet>) }
    struct Target { url: String, weight: Option<u64> }
    struct Task { id: String, address: IpAddr, state: TaskState, bridge: Option<String> }
    enum TaskState { Running, Stopping }
    struct Tls { ca: Option<PathBuf>, certificate: Option<(PathBuf, PathBuf)> }
    struct Translation { labels: BTreeMap<String, BTreeMap<String, String>>, problems: Vec<Problem> }
    struct Watcher { snapshots: watch::Receiver<Arc<Snapshot>>, handle: Handle, task: JoinHandle<()> }
}

extensible! {
    enum DaemonStatus { Stopped, Unknown, SocketReplaced }
    struct Import { document: serde_json::Value, errors: Vec<String>, warnings: Vec<String> }
    struct ImportOptions { hosts: Vec<String>, ignored: Vec<String> }
    enum OutageCause {
        NoReplicas, NoSharedNetwork, ImageMissing, Unhealthy, NotScheduled, Starting, Paused, TaskFailed,
    }
    struct PublishedPort { target: u16, is_ingress: bool }
    enum ScaleError { Changed, ReadOnly(String), Failed(String) }
    struct TraefikConversion { document: Value, problems: Vec<Problem>, closed_policies: BTreeSet<String> }
}

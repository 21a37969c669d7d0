//! Stores for tests.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use roo_kv::{Config, Peers, Secret, Status, Store, VotersMax};

/// Starts a store without any other node, and waits until it takes writes.
pub(crate) async fn start(dir: &Path, secret: Secret) -> Store {
    start_with(dir, secret, Peers::Alone).await
}

/// Starts a store that looks for other nodes at `peers`, and waits until it takes writes.
pub(crate) async fn start_with(dir: &Path, secret: Secret, peers: Peers) -> Store {
    let config = Config {
        data_dir: dir.to_owned(),
        listener: TcpListener::bind("127.0.0.1:0").expect("a port"),
        advertise: None,
        secret,
        orchestrator: None,
        peers,
        start_delay: Duration::ZERO,
        expect: 0,
        dead_after: Duration::ZERO,
        voters_max: VotersMax::default(),
        is_negligible: |_| false,
        feature_level: roo_kv::FEATURE_LEVEL,
    };
    let store = Store::start(config).await.expect("a store");
    store.status_changes().wait_for(Status::is_ready).await.expect("it runs");
    store
}

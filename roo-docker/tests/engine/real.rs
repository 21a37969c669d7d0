//! A real Docker daemon, read only, if `ROO_TEST_DOCKER_HOST` names one. `tests/swarm` starts daemons of its own.

use roo_docker::{Config, State};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::watched::PATIENCE;

/// Whether the engine manages a swarm is none of this test's business: that it is understood is.
#[tokio::test]
#[ignore = "set ROO_TEST_DOCKER_HOST to a Docker daemon, and pass --ignored"]
async fn the_real_engine_is_understood() {
    let host = std::env::var("ROO_TEST_DOCKER_HOST").expect("ROO_TEST_DOCKER_HOST names the daemon");
    let shutdown = CancellationToken::new();
    let mut watcher = roo_docker::watch(Config { host: Some(host), ..Config::default() }, shutdown.clone());
    let heard = timeout(PATIENCE, watcher.snapshots.wait_for(|snapshot| snapshot.state != State::Connecting));
    let snapshot = heard.await.unwrap().unwrap().clone();
    match &snapshot.state {
        State::Watching => assert!(snapshot.synced_at.is_some()),
        State::NotManager { message } => assert!(message.contains("swarm"), "{message}"),
        other => panic!("{other:?}"),
    }
    shutdown.cancel();
    timeout(PATIENCE, watcher.task).await.unwrap().unwrap();
}

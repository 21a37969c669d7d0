//! What the engine is asked, against what the guide says of it.

use std::time::Duration;

use roo_docker::Stopping;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::fake::{Answer, FakeEngine, container_event, fits, image, task, unpublished};
use crate::watched::{PATIENCE, Watched, config, eventually};

/// The paths of the guide's table.
fn documented() -> Vec<String> {
    let guide = include_str!("../../../docs/reference/docker.md");
    let rows = guide.lines().filter_map(|line| line.strip_prefix("| `GET ")?.split_once('`'));
    rows.map(|(path, _)| path.to_owned()).collect()
}

#[tokio::test]
async fn a_proxy_that_lets_the_documented_calls_through_is_enough() {
    let documented = documented();
    assert!(documented.len() > 4, "{documented:?}");
    let engine = FakeEngine::started(&json!([unpublished("a", &json!({ "roo.host": "a.example" }), "x")]));
    engine.state().let_through = documented.clone();
    engine.answer("/images/x/json", image(&["80/tcp"]));
    engine.state().tasks = vec![task("t1", "a", "running", "running", "10.0.1.1")];
    engine.answer("/containers/c/json", Answer::json(&json!({ "Id": "c", "Config": { "StopSignal": "SIGQUIT" } })));
    let mut watched = Watched::with(&engine, |config| config.ping = Duration::from_millis(20));
    watched.until("the task", |snapshot| snapshot.services.iter().any(|service| service.tasks.len() == 1)).await;
    let shutdown = CancellationToken::new();
    let mut stopping = roo_docker::follow_containers(config(&engine), None, shutdown.clone()).stopping;
    eventually("both event streams open", || engine.send("") > 1).await;
    engine.send(&container_event("kill", "c", "t1", Some("3")));
    let told = tokio::time::timeout(PATIENCE, stopping.recv()).await.unwrap();
    assert_eq!(told, Some(Stopping { service: "a".to_owned(), task: "t1".to_owned() }));
    eventually("a ping", || engine.asked("/_ping") > 0).await;
    shutdown.cancel();

    let asked = engine.state().requests.clone();
    let paths: Vec<&str> = asked.iter().map(|request| request.split('?').next().unwrap()).collect();
    for path in &paths {
        assert!(documented.iter().any(|pattern| fits(pattern, path)), "{path} is not in docs/reference/docker.md");
    }
    // Only Roo in a container asks for these, to find its peers, its volumes and the kind of engine that publishes its ports.
    // The swarm tests run it behind the manual's proxy.
    let of_container = ["/networks/", "/nodes/", "/services/", "/volumes", "/info"];
    let needs_container = |path: &str| of_container.iter().any(|start| path.starts_with(start));
    for pattern in documented.iter().filter(|it| !needs_container(it)) {
        assert!(
            paths.iter().any(|path| fits(pattern, path)),
            "{pattern} of docs/reference/docker.md was never asked for"
        );
    }
}

#[tokio::test]
async fn calls_carry_the_api_version_from_the_ping() {
    let engine = FakeEngine::started(&json!([unpublished("a", &json!({ "roo.host": "a.example" }), "x")]));
    engine.state().api_version = Some("1.55");
    engine.answer("/images/x/json", image(&["80/tcp"]));
    Watched::new(&engine).until_hosts(&["a.example"]).await;
    for path in ["/events", "/services", "/tasks", "/images/"] {
        assert!(engine.asked(&format!("/v1.55{path}")) > 0, "{path}");
        assert_eq!(engine.asked(path), 0, "{path}");
    }
    // A socket proxy that knows only paths without a version still works.
    engine.state().let_through = documented();
    Watched::new(&engine).until_hosts(&["a.example"]).await;
}

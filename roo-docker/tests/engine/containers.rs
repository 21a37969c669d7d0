//! Containers without a service.

use roo_docker::{Snapshot, State, Stopping, TaskState};
use serde_json::json;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::fake::{Answer, FakeEngine, container, plain_event};
use crate::watched::{PATIENCE, Watched, config, eventually, hosts};

/// Advances the clock by the 10 s for which a container may come back.
async fn skip_the_restart_window() {
    tokio::time::pause();
    tokio::time::advance(std::time::Duration::from_secs(10)).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_scaled_container_has_its_next_image_while_it_is_stopped() {
    let engine = FakeEngine::started(&json!([]));
    let mut stopped = container("c1", "web", "a.example", "");
    stopped["Labels"]["roo.scale"] = json!("0..1");
    (stopped["State"], stopped["ImageID"]) = (json!("created"), json!("sha256:aa"));
    engine.state().containers = vec![stopped];
    let mut followed = roo_docker::follow_containers(config(&engine), None, CancellationToken::new());
    let listed = followed.snapshots.wait_for(|snapshot| !snapshot.services.is_empty());
    let snapshot = timeout(PATIENCE, listed).await.unwrap().unwrap().clone();
    assert_eq!(Vec::from_iter(&snapshot.services[0].next_images), ["sha256:aa"]);
}

#[tokio::test]
async fn containers_come_and_go_with_the_events_of_any_engine() {
    let engine = FakeEngine::started(&json!([]));
    engine.answer("/services", Answer::error(503, "This node is not a swarm manager."));
    engine.state().containers = vec![container("c1", "web", "a.example", "10.0.1.1")];
    let shutdown = CancellationToken::new();
    let mut followed = roo_docker::follow_containers(config(&engine), None, shutdown.clone());
    let mut until = async |what: &str, like: &dyn Fn(&Snapshot) -> bool| {
        let found = timeout(PATIENCE, followed.snapshots.wait_for(|snapshot| like(snapshot))).await;
        found.unwrap_or_else(|_| panic!("never: {what}")).unwrap().clone()
    };
    let snapshot = until("the first", &|snapshot| hosts(snapshot) == ["a.example"]).await;
    assert_eq!(snapshot.services[0].name, "web");
    assert_eq!(snapshot.services[0].tasks[0].address.to_string(), "10.0.1.1");

    eventually("the event stream opens", || engine.send("") > 0).await;
    engine.state().containers.push(container("c2", "api.v1", "b.example", "10.0.1.2"));
    engine.send(&plain_event("start", "c2", "api.v1"));
    let snapshot = until("the second", &|snapshot| hosts(snapshot).len() == 2).await;
    assert_eq!(snapshot.services[0].routes[0].to[0].url, "http://tasks.api-v1:80");

    let state = |snapshot: &Snapshot| snapshot.services[0].tasks[0].state;
    for (action, expected) in [
        ("health_status: unhealthy", TaskState::Stopping),
        ("health_status: healthy", TaskState::Running),
        ("die", TaskState::Stopping),
        ("start", TaskState::Running),
    ] {
        engine.send(&plain_event(action, "c2", "api.v1"));
        until(action, &|snapshot| state(snapshot) == expected).await;
    }

    // Away: what was seen stays.
    engine.stop().await.unwrap();
    let away = |snapshot: &Snapshot| matches!(snapshot.state, State::Unreachable { .. });
    let snapshot = until("that it is away", &away).await;
    assert_eq!(hosts(&snapshot).len(), 2);
    engine.state().containers.remove(0);
    engine.listen().unwrap();
    until("that one is gone", &|snapshot| snapshot.services.iter().any(|service| service.is_gone)).await;
    skip_the_restart_window().await;
    until("the one that is left", &|snapshot| hosts(snapshot) == ["b.example"]).await;

    eventually("the event stream opens", || engine.send("") > 0).await;
    let asked = engine.asked("/containers/json");
    engine.send(&plain_event("die", "c2", "api.v1"));
    eventually("it is asked", || engine.asked("/containers/json") > asked).await;
    // The list was behind the event.
    engine.state().containers.clear();
    until("that it is gone", &|snapshot| snapshot.services.iter().all(|service| service.is_gone)).await;
    skip_the_restart_window().await;
    until("none", &|snapshot| snapshot.services.is_empty()).await;
    let told = timeout(PATIENCE, followed.stopping.recv()).await.unwrap();
    assert_eq!(told, Some(Stopping { service: "api-v1".to_owned(), task: "c2".to_owned() }));
    shutdown.cancel();
}

async fn first_snapshot(engine: &FakeEngine) -> Snapshot {
    let shutdown = CancellationToken::new();
    let _stop = shutdown.clone().drop_guard();
    let mut followed = roo_docker::follow_containers(config(engine), None, shutdown);
    let first = followed.snapshots.wait_for(|snapshot| snapshot.state == State::Watching);
    Snapshot::clone(&timeout(PATIENCE, first).await.unwrap().unwrap())
}

#[tokio::test]
async fn a_container_has_the_address_of_the_one_whose_network_it_uses() {
    for (mode, expected) in [
        ("container:c1", "10.0.1.1"),
        ("container:vpn", "10.0.1.1"),
        ("container:gone", "start that container"),
        ("host", "127.0.0.1"),
        ("none", "remove network_mode"),
    ] {
        let engine = FakeEngine::started(&json!([]));
        let mut side = container("c2", "side", "b.example", "");
        side["HostConfig"] = json!({ "NetworkMode": mode });
        engine.state().containers = vec![container("c1", "vpn", "a.example", "10.0.1.1"), side];
        let snapshot = first_snapshot(&engine).await;
        let found = format!("{:?} {:?}", snapshot.services[0].tasks, snapshot.problems);
        assert!(found.contains(expected), "{mode}: {found}");
    }
}

#[tokio::test]
async fn podman_has_no_swarm_and_its_containers_are_inspected_for_health_and_ports() {
    let engine = FakeEngine::started(&json!([]));
    engine.state().is_podman = true;
    for (id, health) in [("a", ""), ("b", "healthy"), ("c", "starting"), ("d", "unhealthy")] {
        let mut listed = container(id, id, &format!("{id}.example"), "10.0.1.1");
        listed["Ports"] = json!([]);
        let inspected = json!({"State": {"Health": {"Status": health}}, "Config": {"ExposedPorts": {"81/tcp": {}}}});
        engine.state().containers.push(listed);
        engine.answer(&format!("/containers/{id}/json"), Answer::json(&inspected));
    }
    let services = first_snapshot(&engine).await.services;
    assert_eq!(services.iter().map(|service| service.tasks.len()).collect::<Vec<_>>(), [1, 1, 0, 0]);
    assert_eq!(services[0].routes[0].to[0].url, "http://tasks.a:81");

    engine.answer("/services", Answer::error(404, "Not Found"));
    Watched::new(&engine).until("no swarm", |snapshot| matches!(snapshot.state, State::NotManager { .. })).await;
}

#[tokio::test]
async fn podman_is_not_unreachable_when_it_closes_the_swarm_event_stream() {
    let engine = FakeEngine::started(&json!([]));
    engine.state().is_podman = true;
    engine.answer("/events", Answer::raw(""));
    engine.answer("/services", Answer::Silence);
    Watched::new(&engine).until("no swarm", |snapshot| matches!(snapshot.state, State::NotManager { .. })).await;
}

#[tokio::test]
async fn the_event_filter_has_the_names_of_docker_and_podman() {
    let engine = FakeEngine::started(&json!([]));
    let shutdown = CancellationToken::new();
    let _followed = roo_docker::follow_containers(config(&engine), None, shutdown.clone());
    for action in ["die", "died", "destroy", "remove"] {
        let has_action = |request: &String| request.contains("/events") && request.contains(&format!("%22{action}%22"));
        eventually(action, || engine.state().requests.iter().any(has_action)).await;
    }
    shutdown.cancel();
}

#[tokio::test]
async fn a_container_on_an_internal_network_has_the_port_that_its_image_exposes() {
    let engine = FakeEngine::started(&json!([]));
    let mut listed = container("c1", "inner", "a.example", "10.0.1.1");
    listed["Ports"] = json!([]);
    engine.state().containers.push(listed);
    engine.answer("/containers/c1/json", Answer::json(&json!({"Config": {"ExposedPorts": {"81/tcp": {}}}})));

    assert_eq!(first_snapshot(&engine).await.services[0].routes[0].to[0].url, "http://tasks.inner:81");
}

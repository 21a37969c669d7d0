//! Updates of services, and whether a task is coming.

use roo_docker::{Snapshot, Update};
use serde_json::{Value, json};

use crate::fake::{Answer, FakeEngine, site, task};
use crate::watched::Watched;

fn failed(id: &str, error: &str) -> Value {
    let mut task = task(id, "a", "failed", "shutdown", "10.0.1.7");
    task["Status"]["Err"] = json!(error);
    task
}

#[tokio::test]
async fn a_task_is_awaited_only_while_swarm_lists_one() {
    let engine = FakeEngine::started(&json!([site("a", "a.example")]));
    engine.state().tasks = vec![task("t1", "a", "running", "running", "10.0.1.1")];
    let mut watched = Watched::new(&engine);
    watched.until("it runs", |snapshot| snapshot.services.iter().any(|service| service.is_running())).await;
    let is_down = |is_awaited: bool| {
        move |snapshot: &Snapshot| snapshot.services[0].outage.is_some() && snapshot.services[0].awaited == is_awaited
    };
    engine.state().tasks = vec![failed("t1", "exit (3)"), task("t2", "a", "ready", "ready", "10.0.1.2")];
    watched.until("the restart is awaited", is_down(true)).await;
    engine.state().tasks = vec![task("t2", "a", "complete", "shutdown", "10.0.1.2")];
    let snapshot = watched.until("no task is awaited", is_down(false)).await;
    assert!(watched.watcher.handle.deployments().has_exited(&snapshot.services[0]));
}

#[tokio::test]
async fn a_failed_update_keeps_its_error_until_the_next_one() {
    let mut service = site("a", "a.example");
    let engine = FakeEngine::started(&json!([service]));
    let mut current = task("t1", "a", "running", "running", "10.0.1.1");
    current["Spec"] = service["Spec"]["TaskTemplate"].clone();
    service["Spec"]["TaskTemplate"]["Runtime"] = json!("container");
    let mut earlier = failed("t0", "a crash of the old version");
    (earlier["Spec"], earlier["Status"]["Timestamp"]) = (current["Spec"].clone(), json!("2030-01-01T00:00:00Z"));
    engine.state().tasks = vec![current.clone(), earlier, failed("t2", "exit (3)")];
    let watched = Watched::new(&engine);
    let rescan = async |service: &Value| {
        engine.answer("/services", Answer::json(&json!([service])));
        let snapshot = watched.watcher.handle.rescan().await.unwrap();
        let deployments = watched.watcher.handle.deployments();
        (deployments.update(&snapshot.services[0]).cloned(), deployments.is_outdated(&snapshot.services[0]))
    };
    assert_eq!(rescan(&service).await, (None, false));

    service["UpdateStatus"] = json!({ "State": "rollback_completed", "Message": "rollback completed" });
    for _ in ["with the failed task", "after Swarm has pruned it"] {
        let (update, _) = rescan(&service).await;
        assert!(matches!(&update, Some(Update::Failed(failure)) if failure.error == "exit (3)"), "{update:?}");
        engine.state().tasks = vec![current.clone()];
    }
    service["UpdateStatus"].take();
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = json!("x:2");
    assert_eq!(rescan(&service).await, (None, true), "Swarm has not begun the update yet");
    service["UpdateStatus"] = json!({ "State": "updating" });
    assert_eq!(rescan(&service).await.0, Some(Update::InProgress));
}

#[tokio::test]
async fn a_requested_rollback_is_an_ordinary_update() {
    let mut service = site("a", "a.example");
    let engine = FakeEngine::started(&json!([service]));
    engine.state().tasks = vec![task("t1", "a", "running", "running", "10.0.1.1")];
    let watched = Watched::new(&engine);
    let rescan = async |service: &Value| {
        engine.answer("/services", Answer::json(&json!([service])));
        let snapshot = watched.watcher.handle.rescan().await.unwrap();
        let deployments = watched.watcher.handle.deployments();
        deployments.update(&snapshot.services[0]).cloned()
    };
    service["PreviousSpec"] = service["Spec"].clone();
    service["UpdateStatus"] = json!({ "State": "rollback_started" });
    assert_eq!(rescan(&service).await, Some(Update::InProgress));
    service["UpdateStatus"] = json!({ "State": "rollback_completed" });
    assert_eq!(rescan(&service).await, None);
    service["UpdateStatus"] = json!({ "State": "rollback_paused" });
    assert!(matches!(rescan(&service).await, Some(Update::Failed(_))));
}

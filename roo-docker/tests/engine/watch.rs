//! The watch and the fake engine.

use std::time::Duration;

use roo_docker::{
    Config, Description, Exposed, RescanError, Severity, Snapshot, State, exposed_ports, look_at_images, read_labels,
};
use serde_json::json;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::fake::{Answer, FakeEngine, event, image, service, site, task, unpublished};
use crate::watched::{NEVER, PATIENCE, Watched, config, eventually, hosts, routes};

#[tokio::test]
async fn services_are_seen_at_the_start() {
    let engine = FakeEngine::started(&json!([
        site("web", "a.example"),
        service(
            "shop_web",
            &json!({ "OriginHosts": "b.example" }),
            &json!({ "DestinationHost": "shop_web", "DestinationPort": "80", "OriginHosts": "c.example" }),
        ),
        service("plain", &json!(null), &json!(null)),
    ]));
    let mut watched = Watched::new(&engine);
    let snapshot = watched.until_hosts(&["b.example", "a.example"]).await;
    let names: Vec<&str> = snapshot.services.iter().map(|service| service.name.as_str()).collect();
    assert_eq!(names, ["plain", "shop_web", "web"]);
    assert_eq!(snapshot.services[2].id, "id-web");
    assert_eq!(snapshot.services[2].routes[0].to[0].url, "http://tasks.web:3000", "the one TCP port it publishes");
    assert_eq!(snapshot.services[1].routes[0].to[0].url, "http://shop_web:80");
    assert_eq!(snapshot.problems.len(), 1, "labels differ between service and container");
    assert!(snapshot.synced_at.is_some_and(|at| at > 1_600_000_000_000));
}

#[tokio::test]
async fn services_of_a_file_get_the_ports_of_their_images() {
    let engine = FakeEngine::started(&json!([]));
    engine.answer("/images/shop:1/json", image(&["9000/tcp"]));
    let service = |name: &str, image: &str, port: Option<&str>| {
        let host = [("roo.host".to_owned(), format!("{name}.example"))];
        let port = port.map(|port| ("roo.port".to_owned(), port.to_owned()));
        let service_labels = host.into_iter().chain(port).collect();
        Description { name: name.to_owned(), image: image.to_owned(), service_labels, ..Description::default() }
    };
    let mut services =
        [service("a", "shop:1", None), service("b", "shop:1", Some("80")), service("c", "absent:1", None)];
    timeout(PATIENCE, look_at_images(&engine.socket.to_string_lossy(), &mut services)).await.unwrap().unwrap();
    let (services, problems) = read_labels(services.into());
    assert_eq!(services[0].routes[0].to[0].url, "http://tasks.a:9000");
    let told: Vec<(&str, Severity)> = problems.iter().map(|p| (p.service.as_str(), p.severity)).collect();
    assert_eq!(told, [("b", Severity::Warning), ("c", Severity::Warning)]);
    assert!(problems[0].message.contains("exposes only the port 9000"), "{problems:?}");
    assert!(look_at_images("unix:///nowhere.sock", &mut []).await.is_err_and(|error| error.contains("/nowhere.sock")));
}

#[tokio::test]
async fn the_port_is_that_which_the_image_exposes_and_images_are_asked_about_once() {
    let pinned = "x:1@sha256:aa";
    let host = |host: &str| json!({ "roo.host": host });
    let engine = FakeEngine::started(&json!([
        unpublished("a", &host("a.example"), pinned),
        unpublished("b", &host("b.example"), pinned),
        unpublished("c", &host("c.example"), "absent:1"),
        unpublished("d", &host("d.example"), "refused:1"),
        unpublished("e", &json!({ "other": "label" }), "other:1"),
    ]));
    engine.answer(&format!("/images/{pinned}/json"), image(&["9000/tcp", "53/udp"]));
    engine.answer("/images/refused:1/json", Answer::error(403, "the proxy forbids it"));
    let mut watched = Watched::new(&engine);
    let snapshot = watched.until_hosts(&["a.example", "b.example"]).await;
    assert_eq!(snapshot.services[0].routes[0].to[0].url, "http://tasks.a:9000");
    let told: Vec<(&str, &str)> = snapshot.problems.iter().map(|p| (p.service.as_str(), p.label.as_str())).collect();
    assert_eq!(told, [("c", "roo.port"), ("d", "roo.port")]);
    assert!(snapshot.problems[0].message.contains("absent:1 is not on this manager"), "{:?}", snapshot.problems);
    assert!(snapshot.problems[1].message.contains("the proxy forbids it"), "{:?}", snapshot.problems);

    engine.answer("/images/absent:1/json", image(&["80/tcp"]));
    timeout(PATIENCE, watched.watcher.handle.rescan()).await.unwrap().unwrap();
    watched.until_hosts(&["a.example", "b.example", "c.example"]).await;
    assert_eq!(engine.asked(&format!("/images/{pinned}/")), 1, "what can't change is asked once");
    assert_eq!(engine.asked("/images/other"), 0, "services without labels of ours are none of our business");
}

#[tokio::test]
async fn a_scaled_service_has_its_next_image_without_a_task() {
    let shop = |image: &str, forced_updates: u64| {
        let labels = json!({ "roo.host": "a.example", "roo.port": "80", "roo.scale": "0..1" });
        let mut shop = unpublished("shop", &labels, image);
        shop["Spec"]["Mode"] = json!({ "Replicated": { "Replicas": 0 } });
        shop["Spec"]["TaskTemplate"]["ForceUpdate"] = json!(forced_updates);
        json!([shop])
    };
    let engine = FakeEngine::started(&shop("shop:0", 0));
    let mut watched = Watched::new(&engine);
    watched.until_hosts(&["a.example"]).await;
    engine.answer("/services", Answer::json(&shop("shop:1@sha256:aa", 3)));
    timeout(PATIENCE, watched.watcher.handle.rescan()).await.unwrap().unwrap();
    watched.until("the digest", |snapshot| snapshot.services[0].next_images.iter().eq(["sha256:aa"])).await;

    // Without a digest, each change that replaces the tasks may start another image.
    let mut with_variable = shop("shop:2", 0);
    with_variable[0]["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["DEPLOYED=2"]);
    let mut versions = vec!["sha256:aa".to_owned()];
    for services in [shop("shop:2", 0), shop("shop:2", 1), with_variable] {
        engine.answer("/services", Answer::json(&services));
        timeout(PATIENCE, watched.watcher.handle.rescan()).await.unwrap().unwrap();
        let is_new = |next: &str| !versions.iter().any(|version| version == next);
        let snapshot = watched
            .until("a new version", |snapshot| snapshot.services[0].next_images.iter().map(String::as_str).any(is_new))
            .await;
        versions.extend(snapshot.services[0].next_images.clone());
    }
}

#[tokio::test]
async fn without_a_digest_a_task_has_the_version_of_its_template() {
    let labels = json!({ "roo.host": "a.example", "roo.port": "80", "roo.scale": "0..2" });
    let shop = unpublished("shop", &labels, "shop:1");
    let mut tasks = [("t1", "10.0.1.1"), ("t2", "10.0.1.2")].map(|(id, ip)| task(id, "shop", "running", "running", ip));
    for task in &mut tasks {
        task["Spec"] = shop["Spec"]["TaskTemplate"].clone();
        // The daemon reports the runtime only for the service.
        task["Spec"].as_object_mut().unwrap().remove("Runtime");
    }
    tasks[1]["Spec"]["ContainerSpec"]["Env"] = json!(["DEPLOYED=1"]);
    let engine = FakeEngine::started(&json!([shop]));
    engine.state().tasks = tasks.into();
    let mut watched = Watched::new(&engine);
    let snapshot = watched.until("two tasks", |snapshot| snapshot.services.iter().any(|it| it.tasks.len() == 2)).await;
    let service = &snapshot.services[0];
    let is_next: Vec<_> = service.tasks.iter().map(|task| task.image.as_ref() == service.next_images.first()).collect();
    assert_eq!(is_next, [true, false]);
}

#[tokio::test]
async fn what_another_node_tells_of_an_image_counts_where_the_engine_has_none() {
    let host = |host: &str| json!({ "roo.host": host });
    let engine = FakeEngine::started(&json!([
        unpublished("a", &host("a.example"), "here:1"),
        unpublished("b", &host("b.example"), "there:1"),
    ]));
    engine.answer("/images/here:1/json", image(&["80/tcp"]));
    let mut watched = Watched::new(&engine);
    let snapshot = watched.until_hosts(&["a.example"]).await;
    assert_eq!(snapshot.services[1].faulty[0].host, "b.example");
    assert!(matches!(snapshot.images["there:1"], Exposed::Unknown(_)));
    let told = [("here:1".to_owned(), vec![81]), ("there:1".to_owned(), vec![9000])];
    watched.watcher.handle.tell_images(told.into());
    let snapshot = watched.until_hosts(&["a.example", "b.example"]).await;
    let urls: Vec<&str> = routes(&snapshot).map(|route| route.to[0].url.as_str()).collect();
    assert_eq!(urls, ["http://tasks.a:80", "http://tasks.b:9000"]);
    assert!(matches!(snapshot.images["there:1"], Exposed::Unknown(_)), "what others tell is not this engine's word");
    assert_eq!(exposed_ports(&config(&engine), "here:1").await, Some(vec![80]));
    assert_eq!(exposed_ports(&config(&engine), "there:1").await, None);
}

#[tokio::test]
async fn only_events_of_services_and_nodes_are_asked_for_and_before_the_list() {
    let engine = FakeEngine::started(&json!([]));
    let mut watched = Watched::new(&engine);
    watched.until_hosts(&[]).await;
    let requests = engine.state().requests.clone();
    let events = requests.iter().position(|request| request.starts_with("/events?"));
    let list = requests.iter().position(|request| request.starts_with("/services"));
    assert!(events < list, "{requests:?}");
    let query = &requests[events.unwrap()];
    for word in ["scope", "swarm", "type", "service", "node"] {
        assert!(query.contains(word), "{query}");
    }
}

#[tokio::test]
async fn an_event_brings_a_new_service_and_takes_an_old_one() {
    let engine = FakeEngine::started(&json!([site("a", "a.example")]));
    let mut watched = Watched::new(&engine);
    watched.until_hosts(&["a.example"]).await;
    eventually("the event stream opens", || engine.send("") > 0).await;

    engine.answer("/services", Answer::json(&json!([site("a", "a.example"), site("b", "b.example")])));
    engine.send(&event("create"));
    watched.until_hosts(&["a.example", "b.example"]).await;

    engine.answer("/services", Answer::json(&json!([site("b", "b.example")])));
    engine.send(&event("remove"));
    watched.until_hosts(&["b.example"]).await;
}

#[tokio::test]
async fn an_event_reads_only_its_own_service() {
    let labelled = |name: &str, host: &str| unpublished(name, &json!({ "roo.host": host, "roo.port": "80" }), name);
    let mut services: Vec<_> =
        (0..50).map(|number| labelled(&format!("other{number}"), &format!("{number}.example"))).collect();
    services.push(labelled("a", "a.example"));
    let engine = FakeEngine::started(&json!(services));
    let mut watched = Watched::with(&engine, |config| (config.tasks_moving, config.tasks_quiet) = (NEVER, NEVER));

    // After the second list, nothing is read without a cause. The snapshot of a rescan ends all reads before it.
    eventually("the second list", || engine.asked("/services") == 2 && engine.send("") > 0).await;
    timeout(PATIENCE, watched.watcher.handle.rescan()).await.unwrap().unwrap();

    let mut calls_after = async |change: fn(&mut Vec<serde_json::Value>), is_done: fn(&Snapshot) -> bool| {
        change(&mut engine.state().services);
        engine.state().requests.clear();
        engine.send(&event("update"));
        watched.until("the change", is_done).await;
        engine.state().requests.clone()
    };
    let own_service = "/services?filters=%7B%22id%22%3A%5B%22id-a%22%5D%7D";

    let calls = calls_after(
        |services| services[50]["Spec"]["Labels"]["roo.host"] = json!("new.example"),
        |snapshot| hosts(snapshot).contains(&"new.example") && hosts(snapshot).len() == 51,
    )
    .await;
    assert_eq!(calls, [own_service, "/images/a/json"]);

    let calls = calls_after(|services| drop(services.pop()), |snapshot| hosts(snapshot).len() == 50).await;
    assert_eq!(calls[0], own_service);
    assert!(calls.len() > 1 && calls[1..].iter().all(|call| call.starts_with("/tasks")), "{calls:?}");
}

#[tokio::test]
async fn a_burst_of_events_is_answered_by_few_reads() {
    let engine = FakeEngine::started(&json!([]));
    let mut watched = Watched::with(&engine, |config| config.debounce = Duration::from_millis(100));
    watched.until_hosts(&[]).await;
    eventually("the event stream opens", || engine.send("") > 0).await;
    let before = engine.asked("/services");
    engine.answer("/services", Answer::json(&json!([site("a", "a.example")])));
    engine.send(&event("update").repeat(500));
    watched.until_hosts(&["a.example"]).await;
    // One as a rule; a machine under load may deliver the burst in pieces.
    assert!(engine.asked("/services") - before < 50);
}

#[tokio::test]
async fn services_are_read_again_without_any_event() {
    let engine = FakeEngine::started(&json!([]));
    let mut watched = Watched::with(&engine, |config| config.resync = Duration::from_millis(50));
    watched.until_hosts(&[]).await;
    engine.answer("/services", Answer::json(&json!([site("a", "a.example")])));
    watched.until_hosts(&["a.example"]).await;
}

#[tokio::test]
async fn a_rescan_reads_now_and_answers_with_what_it_found() {
    let engine = FakeEngine::started(&json!([]));
    let mut watched = Watched::new(&engine);
    watched.until_hosts(&[]).await;
    engine.answer("/services", Answer::json(&json!([site("a", "a.example")])));
    let handle = watched.watcher.handle.clone();
    let many = (0..40).map(|_| handle.rescan());
    for outcome in timeout(PATIENCE, futures_util::future::join_all(many)).await.unwrap() {
        assert_eq!(hosts(&outcome.unwrap()), ["a.example"]);
    }
}

#[tokio::test]
async fn an_engine_that_is_gone_leaves_its_services_and_is_found_again() {
    let engine = FakeEngine::started(&json!([site("a", "a.example")]));
    let mut watched = Watched::new(&engine);
    watched.until_hosts(&["a.example"]).await;

    engine.stop().await.unwrap();
    let snapshot = watched.until_unreachable("no Docker socket at").await;
    assert_eq!(hosts(&snapshot), ["a.example"]);
    assert!(snapshot.synced_at.is_some());
    let rescanned = timeout(PATIENCE, watched.watcher.handle.rescan()).await.unwrap().unwrap();
    assert!(matches!(rescanned.state, State::Unreachable { .. }));

    engine.answer("/services", Answer::json(&json!([site("b", "b.example")])));
    engine.listen().unwrap();
    watched.until_hosts(&["b.example"]).await;
}

#[tokio::test]
async fn an_engine_that_starts_later_is_found() {
    let engine = FakeEngine::new(&json!([site("a", "a.example")]));
    let mut watched = Watched::new(&engine);
    let snapshot = watched.until_unreachable("--docker-host").await;
    assert_eq!(snapshot.synced_at, None);
    engine.listen().unwrap();
    watched.until_hosts(&["a.example"]).await;
}

#[tokio::test]
async fn a_rescan_cuts_a_long_pause_short() {
    let engine = FakeEngine::new(&json!([site("a", "a.example")]));
    let mut watched = Watched::with(&engine, |config| config.retry = NEVER);
    watched.until_unreachable("no Docker socket").await;
    engine.listen().unwrap();
    let snapshot = timeout(PATIENCE, watched.watcher.handle.rescan()).await.unwrap().unwrap();
    assert_eq!((&snapshot.state, hosts(&snapshot)), (&State::Watching, vec!["a.example"]));
}

#[tokio::test]
async fn an_engine_that_is_no_manager_is_asked_again_until_it_is_promoted() {
    let engine = FakeEngine::started(&json!([]));
    let refusal = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state.";
    engine.answer("/services", Answer::error(503, refusal));
    let mut watched = Watched::new(&engine);
    let no_manager = |snapshot: &Snapshot| matches!(&snapshot.state, State::NotManager { message } if message.contains("Worker nodes"));
    let snapshot = watched.until("no manager", no_manager).await;
    assert!(snapshot.services.is_empty());
    engine.answer("/services", Answer::json(&json!([site("a", "a.example")])));
    watched.until_hosts(&["a.example"]).await;
}

#[tokio::test]
async fn a_manager_that_lost_its_swarm_keeps_what_was_seen() {
    let engine = FakeEngine::started(&json!([site("a", "a.example")]));
    let mut watched = Watched::new(&engine);
    watched.until_hosts(&["a.example"]).await;
    engine.answer("/services", Answer::error(503, "The swarm does not have a leader."));
    let rescanned = timeout(PATIENCE, watched.watcher.handle.rescan()).await.unwrap().unwrap();
    assert!(
        matches!(&rescanned.state, State::Unreachable { error } if error.contains("503") && error.contains("leader"))
    );
    assert_eq!(hosts(&rescanned), ["a.example"]);
}

#[tokio::test]
async fn lists_that_make_no_sense_leave_the_last_good_one() {
    let nonsense = [
        Answer::raw(""),
        Answer::raw("null"),
        Answer::raw("{}"),
        Answer::raw("[{\"ID\":\"x\",\"Spec\":{\"Na"),
        Answer::raw("<html>captive portal</html>"),
        Answer::raw(&"[".repeat(10_000)),
        Answer::raw("\u{0}\u{1}\u{fffd}"),
        Answer::error(500, "boom"),
        Answer::error(403, "the proxy forbids it"),
        Answer::Body(502, "not even JSON".to_owned()),
    ];
    let engine = FakeEngine::started(&json!([site("a", "a.example")]));
    let mut watched = Watched::new(&engine);
    watched.until_hosts(&["a.example"]).await;
    for (number, answer) in nonsense.into_iter().enumerate() {
        engine.answer("/services", answer);
        let bad = timeout(PATIENCE, watched.watcher.handle.rescan()).await.unwrap().unwrap();
        assert!(matches!(bad.state, State::Unreachable { .. }), "number {number}: {bad:?}");
        assert_eq!(hosts(&bad), ["a.example"], "number {number}");
        engine.answer("/services", Answer::json(&json!([site("a", "a.example")])));
        watched.until_hosts(&["a.example"]).await;
    }
}

#[tokio::test]
async fn a_service_that_can_not_be_read_disturbs_no_other() {
    let mut unread = site("a", "a.example");
    unread["Spec"]["Labels"] = json!(["roo.host=a.example"]);
    let mut newer = site("b", "b.example");
    newer["Spec"]["EndpointSpec"]["Mode"] = json!("teleport");
    newer["UpdateStatus"] = json!(7);
    let engine = FakeEngine::started(&json!([unread, newer, site("c", "c.example")]));
    let mut watched = Watched::new(&engine);
    let snapshot = watched.until_hosts(&["b.example", "c.example"]).await;
    assert!(snapshot.services[0].unclear, "what it has stays: {snapshot:?}");
    let [problem] = &snapshot.problems[..] else { panic!("{:?}", snapshot.problems) };
    assert_eq!((problem.service.as_str(), problem.label.as_str()), ("a", "labels"));
}

#[tokio::test]
async fn services_without_name_or_spec_are_passed_over() {
    let engine = FakeEngine::started(&json!([{}, { "ID": "x" }, { "Spec": { "Name": "y" } }, site("a", "a.example")]));
    let mut watched = Watched::new(&engine);
    let snapshot = watched.until_hosts(&["a.example"]).await;
    assert_eq!(snapshot.services.len(), 1);
}

#[tokio::test]
async fn events_that_make_no_sense_lead_to_a_fresh_look() {
    let nonsense = [
        "{\"Type\":\"service\",\"Action\":\"create\",\"scope\":\"galaxy\"}\n".to_owned(),
        "{\"Type\":\"starship\",\"scope\":\"swarm\"}\n".to_owned(),
        "not json\n".to_owned(),
        "{\"Type\":7}\n".to_owned(),
        "\u{0}\u{fffd}\n".to_owned(),
    ];
    let engine = FakeEngine::started(&json!([]));
    let mut watched = Watched::new(&engine);
    watched.until_hosts(&[]).await;
    for (number, bytes) in nonsense.iter().enumerate() {
        eventually("the event stream opens", || engine.send("") > 0).await;
        let host = format!("h{number}.example");
        engine.answer("/services", Answer::json(&json!([site("a", &host)])));
        engine.send(bytes);
        watched.until_hosts(&[&host]).await;
    }
}

#[tokio::test]
async fn an_event_stream_that_ends_leads_to_a_fresh_look() {
    let engine = FakeEngine::started(&json!([]));
    let mut watched = Watched::new(&engine);
    watched.until_hosts(&[]).await;
    eventually("the event stream opens", || engine.send("") > 0).await;
    engine.answer("/services", Answer::json(&json!([site("a", "a.example")])));
    engine.state().event_streams.clear();
    watched.until_hosts(&["a.example"]).await;
}

#[tokio::test]
async fn an_event_stream_that_is_refused_is_told() {
    let engine = FakeEngine::started(&json!([site("a", "a.example")]));
    engine.answer("/events", Answer::error(403, "no events for you"));
    let mut watched = Watched::new(&engine);
    watched.until_unreachable("no events for you").await;
    engine.state().answers.remove("/events");
    watched.until_hosts(&["a.example"]).await;
}

#[tokio::test]
async fn an_engine_that_stops_answering_pings_is_dialled_anew() {
    let engine = FakeEngine::started(&json!([]));
    let mut watched = Watched::with(&engine, |config| config.ping = Duration::from_millis(50));
    watched.until_hosts(&[]).await;
    engine.answer("/_ping", Answer::Silence);
    engine.answer("/services", Answer::Silence);
    watched.until_unreachable("answer a ping").await;
    engine.answer("/_ping", Answer::error(403, "the proxy forbids it, but it answers"));
    engine.answer("/services", Answer::json(&json!([site("a", "a.example")])));
    watched.until_hosts(&["a.example"]).await;
}

#[tokio::test]
async fn a_host_that_can_not_be_dialled_is_told_with_the_fix() {
    for (host, text) in [
        ("ssh://somewhere", "'ssh://somewhere'"),
        ("", "--docker-host"),
        ("/nowhere/docker.sock", "/nowhere/docker.sock"),
        ("tcp://127.0.0.1:1", "127.0.0.1:1"),
        ("http://", "--docker-host"),
    ] {
        let engine = FakeEngine::new(&json!([]));
        let mut watched = Watched::with(&engine, |config| config.host = Some(host.to_owned()));
        watched.until_unreachable(text).await;
    }
}

#[tokio::test]
async fn the_watch_ends_with_the_shutdown_wherever_it_is() {
    let running = FakeEngine::started(&json!([]));
    let silent = FakeEngine::started(&json!([]));
    silent.answer("/services", Answer::Silence);
    let absent = FakeEngine::new(&json!([]));
    for engine in [&running, &silent, &absent] {
        let shutdown = CancellationToken::new();
        let config = Config { host: Some(engine.socket.display().to_string()), ..Config::default() };
        let watcher = roo_docker::watch(config, shutdown.clone());
        tokio::task::yield_now().await;
        shutdown.cancel();
        timeout(PATIENCE, watcher.task).await.unwrap().unwrap();
        assert_eq!(watcher.handle.rescan().await, Err(RescanError));
    }
}

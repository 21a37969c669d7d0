//! `queue`, `max_in_flight` and `max_in_flight_per_instance`.

use serde_json::json;

use super::{App, Site, counter, guarded, outcome, proxy, set_instance, set_route, start, tail, until_waiting};
use crate::bench::until;
use crate::client::field;
use crate::host_policies::table;

const LIMITS: [&str; 2] = ["max_in_flight", "max_in_flight_per_instance"];

#[tokio::test]
async fn requests_leave_the_queue_in_order_and_within_the_limit() {
    for limit in LIMITS {
        let site = Site::start(1, json!({limit: 1, "queue": {"timeout": "1m"}})).await;
        tail(&site.bench).await;
        let (app, targets) = (&site.apps[0], (0..8).map(|number| format!("/poll?{number}")).collect::<Vec<_>>());
        let mut requests = Vec::new();
        for target in &targets {
            requests.push(site.send(&format!("POST {target}")).await);
        }
        for (done, request) in requests.into_iter().enumerate() {
            until("the next one is sent", || app.blocked() > done).await;
            assert_eq!(*app.state.seen.lock().unwrap(), targets[..=done], "{limit}");
            app.resume(1);
            assert_eq!(outcome(request).await, "200");
        }
        assert_eq!(tail(&site.bench).await.iter().filter(|it| matches!(it.wait, Some(("queue", _)))).count(), 7);
    }
    assert!(counter("roo_upstream_waits_total", "queue") >= 14);
}

#[tokio::test]
async fn an_excepted_request_keeps_its_place_in_the_queue() {
    let app = App::start().await;
    let route = json!({"to": app.upstream.url(), "max_in_flight": 1, "queue": {"timeout": "1m"}});
    let site = Site { bench: proxy(&route), apps: vec![app] };
    let policy = json!({"hosts": "*", "except": "app.test/poll/open", "deny_clients": "192.0.2.0/24"});
    site.bench.control.set_routes(table(&[("all", policy)], &[("app.test:http", route)]));
    let (app, targets) = (&site.apps[0], ["/poll?0", "/poll?1", "/poll?2", "/poll?3", "/poll/open"]);
    let mut requests = Vec::new();
    for target in targets {
        requests.push(site.send(&format!("POST {target}")).await);
    }
    for (done, request) in requests.into_iter().enumerate() {
        until("the next one is sent", || app.blocked() > done).await;
        assert_eq!(*app.state.seen.lock().unwrap(), targets[..=done]);
        app.resume(1);
        assert_eq!(outcome(request).await, "200");
    }
}

#[tokio::test]
async fn a_refused_request_gets_503_with_retry_after() {
    for limit in LIMITS {
        for (route, before, reason) in [
            (json!({limit: 1}), 1, "too-many-in-flight"),
            (json!({limit: 1, "queue": "50ms"}), 1, "queue-timeout"),
            (json!({limit: 1, "queue": {"timeout": "1m", "size": 2}}), 3, "queue-full"),
        ] {
            let site = Site::start(1, route).await;
            for _ in 0..before {
                site.send("GET /poll").await;
            }
            let response = start(&site.bench, "GET /").await.unwrap();
            assert!(response.starts_with("HTTP/1.1 503"), "{response}");
            assert_eq!((field(&response, "roo-error"), field(&response, "retry-after")), (Some(reason), Some("1")));
        }
    }
}

#[tokio::test]
async fn a_client_that_leaves_gives_up_its_place() {
    for limit in LIMITS {
        let site = Site::start(1, json!({limit: 1, "queue": {"timeout": "1m", "size": 1}})).await;
        site.send("GET /poll").await;
        site.send("GET /left").await.abort();
        until_waiting(&site.bench, 0).await;
        let next = site.send("GET /next").await;
        site.apps[0].resume(1);
        assert_eq!(outcome(next).await, "200");
        assert_eq!(*site.apps[0].state.seen.lock().unwrap(), ["/poll", "/next"]);
    }
}

#[tokio::test]
async fn a_hashed_request_waits_for_its_own_instance_and_blocks_no_other() {
    let route = json!({"balance": "hash", "hash_by": "query:user", "max_in_flight_per_instance": 1, "queue": "1m"});
    let site = Site::start(2, route).await;
    site.send("GET /poll?user=a").await;
    let queued = site.send("GET /?user=a").await;
    let own = site.take_counts().iter().position(|count| *count == 1).unwrap();
    for _ in 0..4 {
        assert_eq!(outcome(start(&site.bench, "GET /")).await, "200");
    }
    site.apps[own].resume(1);
    assert_eq!(outcome(queued).await, "200");
    assert_eq!(site.take_counts()[own], 1);
}

#[tokio::test]
async fn a_queued_request_goes_to_an_instance_that_joins() {
    let (old, new) = (App::start().await, App::start().await);
    let bench = proxy(&json!({"to": "http://app.service.roo", "max_in_flight_per_instance": 1, "queue": "1m"}));
    set_instance(&bench, old.upstream.address);
    start(&bench, "GET /poll");
    until("the instance is full", || old.blocked() == 1).await;
    let queued = start(&bench, "GET /");
    until_waiting(&bench, 1).await;
    set_instance(&bench, new.upstream.address);
    assert_eq!((outcome(queued).await.as_str(), new.upstream.connections()), ("200", 1));
}

#[tokio::test]
async fn a_queued_request_meets_a_guard_that_was_added_meanwhile() {
    for limit in LIMITS {
        let site = Site::start(1, json!({limit: 1, "queue": "1m"})).await;
        site.send("GET /poll").await;
        let queued = site.send("GET /").await;
        set_route(&site.bench, &guarded(json!({"to": site.apps[0].upstream.url()})));
        site.apps[0].resume(1);
        assert_eq!(outcome(queued).await, "403 client-denied");
    }
}

#[tokio::test]
async fn queued_requests_count_as_load_for_autoscaling() {
    for limit in LIMITS {
        let (app, bench) =
            (App::start().await, proxy(&json!({"to": "http://app.service.roo", limit: 1, "queue": "1m"})));
        bench.control.set_scaled(vec![roo_proxy::ScaledService { name: "app".to_owned(), ..Default::default() }]);
        set_instance(&bench, app.upstream.address);
        let _requests = [(); 3].map(|()| start(&bench, "GET /poll"));
        until("the first is forwarded", || app.blocked() == 1).await;
        until_waiting(&bench, 2).await;
        assert_eq!(bench.control.scaled_usage()[0].1.in_flight, 3);
    }
}

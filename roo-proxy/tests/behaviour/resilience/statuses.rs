//! Retries after 502 and 503, and which statuses count against an instance.

use std::sync::atomic::Ordering::SeqCst;

use serde_json::json;

use super::{App, Site, outcome, proxy, start, tail};
use crate::client::field;
use crate::upstream::{Upstream, nobody};

#[tokio::test]
async fn only_a_safe_request_with_502_or_503_is_retried() {
    for (route, line, status, is_retried) in [
        (json!({}), "GET /", 502, true),
        (json!({}), "HEAD /", 503, true),
        (json!({}), "GET /", 500, false),
        (json!({}), "GET /", 504, false),
        (json!({}), "GET /later", 503, false),
        (json!({}), "POST /", 503, false),
        (json!({}), "DELETE /", 503, false),
        (json!({"no_status_retry": true}), "GET /", 503, false),
    ] {
        let site = Site::start(2, route).await;
        site.apps[0].state.status.store(status, SeqCst);
        tail(&site.bench).await;
        let expected = if is_retried { 200 } else { status };
        assert_eq!(outcome(start(&site.bench, line)).await, expected.to_string(), "{line} {status}");
        assert_eq!(site.take_counts(), [1, usize::from(is_retried)]);
        assert_eq!(tail(&site.bench).await[0].retries, u32::from(is_retried));
        let retried: u64 = site.bench.control.upstreams(9).await.iter().map(|details| details.retried).sum();
        assert_eq!(retried, u64::from(is_retried));
    }
}

#[tokio::test]
async fn a_failing_instance_is_ejected_and_no_client_notices() {
    let site = Site::start(3, json!({"ejection": {"backoff": "1h"}})).await;
    site.apps[0].state.status.store(503, SeqCst);
    for _ in 0..30 {
        assert_eq!(outcome(start(&site.bench, "GET /")).await, "200");
    }
    assert_eq!((site.take_counts()[0], site.state(0).await), (5, "ejected"));
}

#[tokio::test]
async fn the_same_status_from_two_instances_counts_against_neither() {
    let site = Site::start(3, json!({"ejection": {"failures": 1, "backoff": "1h"}})).await;
    for _ in 0..12 {
        assert_eq!(outcome(start(&site.bench, "GET /broken")).await, "503");
    }
    assert_eq!(site.take_counts().iter().sum::<usize>(), 24);
    assert!(site.bench.control.upstreams(9).await.iter().all(|view| view.state == "in"));
}

#[tokio::test]
async fn status_retries_stay_within_the_budget() {
    let (site, began) = (Site::start(2, json!({})).await, std::time::Instant::now());
    for _ in 0..400 {
        assert_eq!(outcome(start(&site.bench, "GET /broken")).await, "503");
    }
    let retries = site.take_counts().iter().sum::<usize>() - 400;
    assert!(retries <= 100 + 400 / 5 + 10 * (began.elapsed().as_secs() as usize + 1), "{retries}");
}

#[tokio::test]
async fn the_first_response_is_kept_if_the_retry_gets_none() {
    let app = App::start().await;
    let bench = proxy(&json!({"to": [app.upstream.url(), format!("http://{}", nobody().await)]}));
    let response = start(&bench, "GET /broken").await.unwrap();
    assert!(response.starts_with("HTTP/1.1 503") && response.ends_with("from the app"), "{response}");
}

#[tokio::test]
async fn error_statuses_move_no_session() {
    let site = Site::start(2, json!({"balance": "hash", "hash_by": "query:user", "ejection": {"backoff": "1h"}})).await;
    for name in 'a'..='j' {
        assert_eq!(outcome(start(&site.bench, &format!("GET /broken/{name}?user=a"))).await, "503");
    }
    assert_eq!(outcome(start(&site.bench, "GET /?user=a")).await, "200");
    assert!(site.take_counts().contains(&11));
}

#[tokio::test]
async fn timeouts_move_no_session() {
    let route =
        json!({"balance": "hash", "hash_by": "query:user", "response_timeout": "1s", "ejection": {"backoff": "1h"}});
    let site = Site::start(2, route).await;
    for request in [(); 6].map(|()| start(&site.bench, "GET /poll?user=a")) {
        assert_eq!(outcome(request).await, "504 upstream-timeout");
    }
    let own = site.take_counts().iter().position(|count| *count > 0).unwrap();
    assert_eq!(site.state(own).await, "ejected");
    assert_eq!(site.shares("GET /?user=a", 1).await[own], 1);
}

#[tokio::test]
async fn a_dropped_request_moves_no_session() {
    const OK: &str = "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
    const ANSWERS: &[&str] = &[OK, "", OK];
    let (dropping, other) = (Upstream::says(ANSWERS).await, Upstream::echo("other").await);
    let bench = proxy(&json!({"to": [dropping.url(), other.url()], "sticky": true}));
    let first = start(&bench, "GET /").await.unwrap();
    let cookie = field(&first, "set-cookie").unwrap().split(';').next().unwrap();
    let request = format!("GET / HTTP/1.1\r\nHost: app.test\r\nConnection: close\r\nCookie: {cookie}\r\n\r\n");
    for _ in 0..6 {
        assert!(crate::client::raw(bench.http, &request).await.starts_with("HTTP/1.1 204"));
    }
}

#[tokio::test]
async fn an_ejected_instance_is_the_last_resort() {
    let site = Site::start(2, json!({"ejection": {"backoff": "1h"}})).await;
    for (place, app) in site.apps.iter().enumerate() {
        app.state.status.store(503, SeqCst);
        for _ in 0..20 {
            assert_eq!(outcome(start(&site.bench, "GET /")).await, "200");
        }
        assert_eq!(site.state(place).await, "ejected");
        app.state.status.store(200, SeqCst);
    }
}

#[tokio::test]
async fn an_ejection_ends_when_the_peers_fail_too() {
    let site = Site::start(2, json!({"ejection": {"backoff": "1h"}})).await;
    site.apps[0].state.status.store(500, SeqCst);
    assert_eq!(site.shares("POST /", 20).await, [5, 15]);
    site.apps[1].state.status.store(500, SeqCst);
    site.shares("POST /", 6).await;
    assert_eq!(site.shares("POST /", 20).await, [10, 10]);
}

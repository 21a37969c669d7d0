//! Retries after 502 and 503, and which statuses count against an instance.

use std::sync::atomic::Ordering::SeqCst;

use serde_json::json;

use super::{App, Site, outcome, proxy, start, tail};
use crate::upstream::nobody;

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
        let retried: u64 = site.bench.control.upstream_details(9).await.iter().map(|details| details.retried).sum();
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
async fn a_session_leaves_a_broken_instance_but_not_one_with_a_broken_path() {
    let route = json!({"balance": "hash", "hash_by": "query:user", "ejection": {"backoff": "1h"}});
    for method in ["GET", "POST"] {
        let site = Site::start(2, route.clone()).await;
        let send = |path: &str| outcome(start(&site.bench, &format!("{method} {path}?user=a")));
        assert_eq!(send("/").await, "200");
        for id in 0..10 {
            assert_eq!(send(&format!("/broken/{id}")).await, "503");
        }
        assert_eq!(send("/").await, "200");
        let own = site.take_counts().iter().position(|count| *count == 12).expect("one instance gets all");
        site.apps[own].state.status.store(503, SeqCst);
        for expected in ["503", "503", "503", "503", "503", "200"] {
            assert_eq!(send("/").await, expected);
        }
    }
}

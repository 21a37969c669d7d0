//! Stall detection, and the traffic that must not trigger it.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Site, counter, eventually, outcome, set_route, start};
use crate::bench::until;
use crate::client::Raw;

/// Longer than the shortest stall.
const PAUSE: Duration = Duration::from_millis(150);

fn without_timed_probes() -> Value {
    json!({"ejection": {"backoff": "1h"}})
}

impl Site {
    /// Freezes the first instance and sends requests until it is avoided. Each client gives up at once.
    async fn stall(&self, line: &str) {
        self.apps[0].state.is_frozen.store(true, SeqCst);
        let is_stalled = async || {
            self.send(line).await.abort();
            self.state(0).await == "stalled"
        };
        eventually("the instance is stalled", is_stalled).await;
        // The silence then exceeds the peers' latency even on a busy machine.
        sleep(Duration::from_secs(1)).await;
    }

    /// How many of these requests each instance gets.
    async fn shares(&self, line: &str, requests: usize) -> Vec<usize> {
        self.take_counts();
        for _ in 0..requests {
            self.send(line).await;
        }
        self.take_counts()
    }
}

#[tokio::test]
async fn a_stalled_instance_gets_no_requests_and_the_others_share_them_evenly() {
    for (instances, line) in [(2, "GET /"), (3, "POST /"), (10, "GET /")] {
        let site = Site::start(instances, without_timed_probes()).await;
        site.stall(line).await;
        let shares = site.shares(line, instances * (instances - 1)).await;
        assert!(shares[0] == 0 && shares[1..].iter().all(|share| *share == instances), "{shares:?}");
    }
    assert!(counter("roo_upstream_avoided_total", "stalled") >= 3);
}

#[tokio::test]
async fn one_probe_at_a_time_brings_a_stalled_instance_back() {
    let site = Site::start(2, json!({"ejection": {"backoff": "5ms"}})).await;
    site.stall("GET /").await;
    until("the clients are gone", || site.bench.control.stats().requests == 0).await;
    sleep(PAUSE).await;
    assert_eq!(site.shares("GET /", 40).await, [1, 39]);
    site.apps[0].state.is_frozen.store(false, SeqCst);
    site.apps[0].resume(1000);
    eventually("it is back", async || site.shares("GET /", 10).await == [5, 5] && site.state(0).await == "in").await;
}

#[tokio::test]
async fn one_response_of_a_peer_with_a_small_weight_reveals_a_stall() {
    let (site, mut route) = (Site::start(2, json!({})).await, without_timed_probes());
    route["to"] =
        json!([{"url": site.apps[0].upstream.url(), "weight": 9}, {"url": site.apps[1].upstream.url(), "weight": 1}]);
    set_route(&site.bench, &route);
    site.apps[0].state.is_frozen.store(true, SeqCst);
    while site.shares("GET /", 1).await == [1, 0] {
        sleep(2 * PAUSE).await;
    }
    assert_eq!(site.shares("GET /", 9).await, [0, 9]);
}

#[tokio::test]
async fn a_late_response_does_not_end_a_stall() {
    let site = Site::start(2, without_timed_probes()).await;
    site.apps[0].state.is_frozen.store(true, SeqCst);
    let slow = site.send("GET /").await;
    site.stall("GET /").await;
    site.apps[0].resume(1000);
    assert_eq!(outcome(slow).await, "200");
    assert_eq!(site.shares("GET /", 6).await, [0, 6]);
}

#[tokio::test]
async fn an_ejected_instance_gets_one_probe_at_a_time() {
    let site = Site::start(2, json!({"ignore_stalls": true, "ejection": {"failures": 1, "backoff": "1ms"}})).await;
    site.apps[0].state.status.store(504, SeqCst);
    assert_eq!(outcome(start(&site.bench, "GET /")).await, "504");
    site.apps[0].state.is_frozen.store(true, SeqCst);
    for _ in 0..20 {
        site.send("GET /").await;
        sleep(PAUSE).await;
    }
    assert_eq!(site.apps[0].blocked(), 1);
}

#[tokio::test]
async fn stall_detection_can_be_turned_off() {
    for route in [json!({"ignore_stalls": true}), json!({"ejection": {"failures": 0}})] {
        let site = Site::start(2, route).await;
        site.apps[0].state.is_frozen.store(true, SeqCst);
        for _ in 0..3 {
            assert_eq!(site.shares("GET /", 6).await, [3, 3]);
            sleep(PAUSE).await;
        }
    }
}

#[tokio::test]
async fn long_polls_are_no_stall() {
    let site = Site::start(3, without_timed_probes()).await;
    for _ in 0..2 {
        assert_eq!(site.shares("GET /poll", 45).await, [15; 3]);
        sleep(PAUSE).await;
        assert_eq!(site.shares("GET /", 9).await, [3; 3]);
    }
}

#[tokio::test]
async fn an_instance_that_got_all_long_polls_by_chance_keeps_its_share() {
    let site = Site::start(2, without_timed_probes()).await;
    for line in ["GET /poll", "GET /", "GET /poll", "GET /"] {
        site.send(line).await;
    }
    sleep(PAUSE).await;
    assert_eq!(site.shares("GET /", 8).await, [4, 4]);
}

#[tokio::test]
async fn one_slow_path_on_all_instances_is_no_stall() {
    let site = Site::start(3, without_timed_probes()).await;
    for number in 0..36 {
        site.send(if number % 4 == 0 { "GET /" } else { "GET /poll" }).await;
        sleep(PAUSE / 4).await;
    }
    let shares = site.take_counts();
    assert!(shares.iter().all(|share| (10..=14).contains(share)), "{shares:?}");
}

#[tokio::test]
async fn a_service_that_is_slow_everywhere_is_no_stall() {
    let site = Site::start(3, without_timed_probes()).await;
    site.shares("GET /", 6).await;
    site.apps.iter().for_each(|app| app.state.is_frozen.store(true, SeqCst));
    for round in 0..9 {
        assert_eq!(site.shares("GET /", 3).await, [1; 3]);
        sleep(PAUSE).await;
        site.apps[round % 3].resume(usize::from(round >= 3));
    }
}

#[tokio::test]
async fn stalled_uploads_are_no_stall() {
    let site = Site::start(2, without_timed_probes()).await;
    let mut clients = Vec::new();
    for _ in 0..4 {
        let mut client = Raw::connect(site.bench.http).await;
        client
            .send("POST / HTTP/1.1\r\nHost: app.test\r\nExpect: 100-continue\r\nContent-Length: 9000000\r\n\r\n")
            .await;
        client.read_until("100 Continue").await;
        clients.push(client);
        assert_eq!(site.shares("GET /", 1).await, [0, 1]);
        sleep(PAUSE).await;
    }
    assert_eq!(site.shares("GET /", 4).await, [2, 2]);
}

#[tokio::test]
async fn hashed_requests_move_only_when_abandoned_requests_eject_the_instance() {
    let route = json!({"balance": "hash", "hash_by": "query:user", "ejection": {"failures": 2, "backoff": "1h"}});
    let mut site = Site::start(2, route).await;
    if site.shares("GET /?user=a", 1).await == [0, 1] {
        site.apps.reverse();
    }
    site.stall("GET /").await;
    site.take_counts();
    let requests = [site.send("GET /?user=a").await, site.send("GET /?user=a").await];
    assert_eq!(site.take_counts(), [2, 0]);
    sleep(Duration::from_secs(10)).await;
    requests.iter().for_each(|request| request.abort());
    eventually("it is ejected", async || site.state(0).await == "ejected").await;
    assert_eq!(site.shares("GET /?user=a", 2).await, [0, 2]);
}

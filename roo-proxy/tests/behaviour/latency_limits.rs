//! Soft and hard latency limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use futures_util::future::join_all;
use http::Response;
use http_body_util::BodyExt;
use roo_proxy::{Explanation, InstanceState, InstanceView, LatencyLimit, LatencyLimits, ScaledService, ServiceTable};
use roo_route::Scheme;

use crate::bench::{Bench, SOON};
use crate::client::{Raw, field, full, get};
use crate::services::endpoint;
use crate::upstream::Upstream;

/// Far above what a response without a delay takes on a busy machine.
const LIMIT: Duration = Duration::from_secs(1);
const OVER_LIMIT_MS: u64 = 1100;
const HARD: LatencyLimits = LatencyLimits { soft: None, hard: Some(LIMIT) };

/// An upstream that reads the request, and responds after a delay that can be changed.
struct Delayed {
    upstream: Upstream,
    delay_ms: Arc<AtomicU64>,
}

impl Delayed {
    async fn start(name: &'static str, delay_ms: u64) -> Delayed {
        let delay_ms = Arc::new(AtomicU64::new(delay_ms));
        let shared = delay_ms.clone();
        let upstream = Upstream::serve(move |request| {
            let delay = Duration::from_millis(shared.load(SeqCst));
            async move {
                request.into_body().collect().await.unwrap();
                tokio::time::sleep(delay).await;
                Response::builder().header("x-upstream", name).body(full("done")).unwrap()
            }
        });
        Delayed { upstream: upstream.await, delay_ms }
    }
}

fn start(backoff: &str, instances: &[&Delayed], limits: LatencyLimits) -> Bench {
    let bench = Bench::start();
    let ejection = format!(r#"{{"backoff":"{backoff}","backoff_max":"{backoff}"}}"#);
    bench.routes(&[("shop.test:http", format!(r#"{{"to":["http://shop.service.roo"],"ejection":{ejection}}}"#))]);
    register(&bench, instances, limits);
    bench
}

fn register(bench: &Bench, instances: &[&Delayed], limits: LatencyLimits) {
    let endpoints = instances.iter().map(|instance| endpoint(instance.upstream.address, 1)).collect();
    let services = ServiceTable::new([("shop".to_owned(), endpoints)]);
    bench.control.set_services(services.with_latency_limits([("shop".to_owned(), limits)]));
}

async fn who(bench: &Bench) -> String {
    let response = get(bench.http, "shop.test").await;
    field(&response, "x-upstream").unwrap_or_else(|| panic!("{response}")).to_owned()
}

async fn views(bench: &Bench) -> Vec<InstanceView> {
    match bench.explain(Scheme::Http, "shop.test", None).await {
        Explanation::Forward(forwarding) => forwarding.instances,
        other => panic!("{other:?}"),
    }
}

async fn ejected(bench: &Bench) -> Vec<bool> {
    views(bench).await.iter().map(|view| view.state == InstanceState::Ejected).collect()
}

/// Sends requests until exactly these instances are ejected.
async fn request_until_ejected(bench: &Bench, expected: [bool; 2]) {
    let requests = async {
        while ejected(bench).await != expected {
            who(bench).await;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    if tokio::time::timeout(SOON, requests).await.is_err() {
        panic!("expected {expected:?}: {:?}", views(bench).await);
    }
}

#[tokio::test]
async fn a_service_with_a_limit_prefers_its_fastest_instance() {
    let (slow, fast) = (Delayed::start("slow", OVER_LIMIT_MS).await, Delayed::start("fast", 0).await);
    let bench = start("1h", &[&slow, &fast], LatencyLimits { soft: Some(SOON), hard: None });
    // Each is tried once.
    assert_ne!(who(&bench).await, who(&bench).await);
    for _ in 0..10 {
        assert_eq!(who(&bench).await, "fast");
    }
    assert_eq!(ejected(&bench).await, [false, false]);

    slow.delay_ms.store(0, SeqCst);
    register(&bench, &[&slow, &fast], LatencyLimits::default());
    assert_ne!(who(&bench).await, who(&bench).await, "without limits the route is round-robin again");
}

#[tokio::test]
async fn an_instance_over_the_hard_limit_is_ejected_and_probed_until_it_recovers() {
    let (slow, fast) = (Delayed::start("slow", OVER_LIMIT_MS).await, Delayed::start("fast", 0).await);
    let bench = start("100ms", &[&slow, &fast], HARD);
    request_until_ejected(&bench, [true, false]).await;
    let why = views(&bench).await.remove(0).why;
    assert!(why.starts_with("ejected for latency") && why.ends_with("over the hard latency limit of 1s"), "{why}");
    let measured = bench.control.latencies()[&("shop".to_owned(), slow.upstream.address.to_string())];
    assert!(measured.exceeded == Some(LatencyLimit::Hard) && measured.average > LIMIT, "{measured:?}");

    tokio::time::sleep(Duration::from_millis(150)).await;
    assert_eq!(who(&bench).await, "slow", "the probe");
    assert_eq!(ejected(&bench).await, [true, false]);

    slow.delay_ms.store(0, SeqCst);
    request_until_ejected(&bench, [false, false]).await;
    assert!(views(&bench).await[0].latency_seconds.unwrap() < LIMIT.as_secs_f64());
}

#[tokio::test]
async fn a_slow_instance_is_only_ejected_while_there_is_a_better_one() {
    let (slow, other) = (Delayed::start("slow", OVER_LIMIT_MS).await, Delayed::start("other", 0).await);
    let (removed, overloaded) = (start("1h", &[&slow, &other], HARD), start("1h", &[&slow, &other], HARD));
    join_all([&removed, &overloaded].map(|bench| request_until_ejected(bench, [true, false]))).await;

    register(&removed, &[&slow], HARD);
    other.delay_ms.store(OVER_LIMIT_MS, SeqCst);
    assert_eq!(join_all([&removed, &overloaded].map(who)).await, ["slow", "other"]);
    assert!(!views(&removed).await[0].why.contains("ejected"));
    assert_eq!(ejected(&overloaded).await, [false, false]);
}

#[tokio::test]
async fn a_slow_upload_is_not_held_against_the_instance() {
    let (one, two) = (Delayed::start("one", 0).await, Delayed::start("two", 0).await);
    let bench = start("1h", &[&one, &two], HARD);
    let mut client = Raw::connect(bench.http).await;
    client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nTrailer: x-not-buffered\r\nContent-Length: 2\r\n\r\na").await;
    tokio::time::sleep(2 * LIMIT).await;
    client.send("b").await;
    client.read_until("done").await;
    assert_eq!(ejected(&bench).await, [false, false]);
}

#[tokio::test]
async fn another_instance_is_requested_only_when_all_are_over_the_soft_limit() {
    let (slow, other) = (Delayed::start("slow", OVER_LIMIT_MS).await, Delayed::start("other", 0).await);
    let soft = LatencyLimits { soft: Some(LIMIT), hard: None };
    let bench = start("1h", &[&slow], soft);
    bench.control.set_scaled(vec![ScaledService { name: "shop".to_owned(), ..ScaledService::default() }]);
    let reports = || bench.control.scaled_usage()[0].1.slow_total;

    // The other instance joins while three requests wait for the slow one.
    let joins = async {
        crate::bench::until("three are in flight", || slow.upstream.connections() == 3).await;
        register(&bench, &[&slow, &other], soft);
        assert_eq!(who(&bench).await, "other");
    };
    tokio::join!(join_all([(); 3].map(|()| who(&bench))), joins);
    assert_eq!(reports(), 0);
    assert!(views(&bench).await[0].why.contains("over the soft latency limit of 1s"));

    other.delay_ms.store(OVER_LIMIT_MS, SeqCst);
    join_all([(); 6].map(|()| who(&bench))).await;
    assert!(reports() > 0);
    assert_eq!(ejected(&bench).await, [false, false]);
}

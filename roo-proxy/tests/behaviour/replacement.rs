//! The only task of a service is replaced: nobody is there for a while, and requests wait.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use roo_proxy::Endpoint;
use tokio::task::JoinHandle;

use crate::bench::{Bench, SOON, until};
use crate::client::{Raw, field, get, raw, status};
use crate::ports::{at, free};
use crate::services::endpoint;
use crate::upstream::{Upstream, nobody};

/// A route to the tasks of a service at the port of `address`.
fn route(bench: &Bench, address: SocketAddr) {
    bench.routes(&[("shop.test:http", format!("http://shop_web:{}", address.port()))]);
}

fn stopping(address: SocketAddr) -> Endpoint {
    Endpoint { stopping: true, ..endpoint(address, 1) }
}

/// A task that is not there yet.
fn awaited() -> Endpoint {
    stopping(([0, 0, 0, 0], 80).into())
}

/// A request that is under way.
async fn ask(bench: &Bench, text: String) -> JoinHandle<String> {
    let before = bench.control.stats().requests;
    let http = bench.http;
    let asking = tokio::spawn(async move { raw(http, &text).await });
    until("it is under way", || bench.control.stats().requests > before).await;
    asking
}

fn get_text() -> String {
    "GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n".to_owned()
}

/// A body that no buffer of the proxy holds.
fn post_text() -> String {
    let body = "x".repeat(1 << 20);
    format!("POST / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

#[tokio::test]
async fn requests_wait_while_the_only_task_is_replaced() {
    let gone = nobody().await;
    let bench = Bench::start();
    route(&bench, gone);
    // It stops and takes nothing new, it is gone, and another one is there.
    bench.tasks("shop_web", vec![stopping(gone)]);
    let mut asking = vec![ask(&bench, get_text()).await, ask(&bench, post_text()).await];
    bench.tasks("shop_web", vec![awaited()]);
    asking.extend([ask(&bench, get_text()).await, ask(&bench, post_text()).await]);
    assert!(asking.iter().all(|asking| !asking.is_finished()));
    let next = Upstream::echo_at(([127, 0, 0, 2], gone.port()).into(), "next").await;
    bench.tasks("shop_web", vec![endpoint(next.address, 1)]);
    for asking in asking {
        let response = tokio::time::timeout(SOON, asking).await.expect("it should be answered").unwrap();
        assert_eq!((status(&response), field(&response, "x-upstream")), (200, Some("next")));
        assert!(response.contains("\"GET\"") || response.contains(&"x".repeat(1 << 20)));
    }
}

#[tokio::test]
async fn a_task_that_has_just_been_started_may_not_listen_yet() {
    let address = at(free());
    let bench = Bench::start();
    route(&bench, address);
    bench.tasks("shop_web", vec![endpoint(address, 1)]);
    let asking = ask(&bench, get_text()).await;
    let _listening = Upstream::echo_at(address, "late").await;
    let response = tokio::time::timeout(SOON / 4, asking).await.expect("it should be answered soon").unwrap();
    assert_eq!(field(&response, "x-upstream"), Some("late"), "{response}");
}

#[tokio::test]
async fn nobody_waits_for_a_service_that_is_down() {
    let bench = Bench::start();
    let began = Instant::now();
    // Scaled to none, its name says nothing; and what is no task is not replaced by anybody.
    bench.tasks("localhost", Vec::new());
    bench.routes(&[("shop.test:http", format!("http://localhost:{}", nobody().await.port()))]);
    assert_eq!(status(&get(bench.http, "shop.test").await), 502);
    let response = get(bench.http, "shop.test").await;
    assert_eq!((status(&response), field(&response, "roo-error")), (503, Some("no-healthy-upstream")));
    assert!(began.elapsed() < Duration::from_secs(10));
}

#[tokio::test]
async fn waiting_has_an_end_and_the_gone_do_not_wait() {
    let bench = Bench::quick_to_notice_hangups(Default::default());
    let to = r#"{"to":"http://shop_web","replacement_timeout":"300ms"}"#;
    bench.routes(&[("shop.test:http", to)]);
    bench.tasks("shop_web", vec![awaited()]);
    let response = get(bench.http, "shop.test").await;
    assert_eq!((status(&response), field(&response, "roo-error")), (503, Some("no-upstream")));
    assert_eq!(field(&response, "retry-after"), Some("1"));

    bench.routes(&[("shop.test:http", "http://shop_web")]);
    let mut client = Raw::connect(bench.http).await;
    client.send(&get_text()).await;
    until("it waits", || bench.control.stats().requests == 1).await;
    drop(client);
    until("nobody waits", || bench.control.stats().requests == 0).await;
}

#[tokio::test]
async fn a_task_that_stops_is_asked_while_no_other_can_be_reached() {
    let far = nobody().await;
    let near = Upstream::echo_at(([127, 0, 0, 2], far.port()).into(), "near").await;
    let bench = Bench::start();
    let to = format!(r#"{{"to":"http://shop_web:{}","replacement_timeout":"100ms"}}"#, far.port());
    bench.routes(&[("shop.test:http", to)]);
    bench.tasks("shop_web", vec![endpoint(far, 1), stopping(near.address)]);
    assert_eq!(status(&get(bench.http, "shop.test").await), 503, "the other one may be about to listen");
    let began = Instant::now();
    while status(&get(bench.http, "shop.test").await) != 200 {
        assert!(began.elapsed() < Duration::from_secs(60), "it was never asked");
    }
    for _ in 0..50 {
        assert_eq!(field(&get(bench.http, "shop.test").await, "x-upstream"), Some("near"));
    }
    let next = Upstream::echo_at(([127, 0, 0, 3], far.port()).into(), "next").await;
    bench.tasks("shop_web", vec![endpoint(far, 1), stopping(near.address), endpoint(next.address, 1)]);
    for _ in 0..50 {
        assert_eq!(field(&get(bench.http, "shop.test").await, "x-upstream"), Some("next"));
    }
}

#[tokio::test]
async fn the_wait_for_a_starting_container_outlasts_the_default_timeout_unless_that_is_set() {
    let (bench, next) = (Bench::start(), Upstream::echo("next").await);
    let to = format!("http://shop_web:{}", next.address.port());
    let explicit = format!(r#"{{"to":"{to}","replacement_timeout":"15200ms"}}"#);
    bench.routes(&[("shop.test:http", to), ("set.test:http", explicit)]);
    bench.tasks("shop_web", vec![awaited()]);
    let held = ask(&bench, get_text()).await;
    assert_eq!(status(&get(bench.http, "set.test").await), 503);
    bench.tasks("shop_web", vec![endpoint(next.address, 1)]);
    assert_eq!(status(&held.await.unwrap()), 200);
}

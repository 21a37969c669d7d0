//! Maintenance mode.

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use serde_json::{Value, json};

use super::{HOST, VERSIONS, header, mirror, proxy};
use crate::bench::{Bench, SOON, until};
use crate::client::{Raw, field, get, request2, status, text};

/// Waits until this many requests are held, then replaces the route.
async fn replace_when_held(bench: &Bench, held: usize, route: Value) {
    until("the requests are held", || bench.control.stats().requests == held).await;
    bench.only_routes(&[("shop.test:https", route.to_string())]);
}

#[tokio::test]
async fn a_paused_route_answers_503_with_its_message_as_text() {
    const MESSAGE: &str = "Back at <b>5</b> & \"soon\"";
    let upstream = mirror().await;
    let bench = proxy(json!({"to": upstream.url(), "maintenance": {"message": MESSAGE, "retry_after": "2m"}}));
    for version in VERSIONS {
        let page = version.send(&bench, "GET /", &[("accept", "text/html")]).await;
        assert_eq!(page.status(), 503);
        assert_eq!(["retry-after", "roo-error"].map(|name| header(&page, name)), ["120", "maintenance"]);
        assert!(String::from_utf8_lossy(page.body()).contains("Back at &lt;b&gt;5&lt;/b&gt; &amp; "));
        let document = version.send(&bench, "POST /", &[("accept", "application/json")]).await;
        assert_eq!(serde_json::from_slice::<Value>(document.body()).unwrap()["error"], MESSAGE);
        assert_eq!(version.websocket(&bench, &[]).await.0.status(), 503);
    }
    let call = VERSIONS[1].send(&bench, "POST /", &[("content-type", "application/grpc")]).await;
    assert_eq!(header(&call, "grpc-status"), "14");
    assert_eq!(upstream.connections(), 0);
    for (network, expected) in [("127.0.0.0/8", 200), ("192.0.2.0/24", 503)] {
        let route = json!({"to": upstream.url(), "maintenance": {"allow_clients": [network]}});
        bench.only_routes(&[("shop.test:http", route.to_string())]);
        assert_eq!(status(&get(bench.http, HOST).await), expected);
    }
}

#[tokio::test]
async fn held_requests_go_to_the_route_that_replaces_the_paused_one() {
    let (old, new) = (mirror().await, mirror().await);
    let paused = json!({"to": old.url(), "maintenance": {"hold": "1m"}});
    let resumed = json!({"to": new.url(), "headers": {"request": {"set": {"X-Release": "2"}}}});
    for version in VERSIONS {
        let bench = proxy(paused.clone());
        let (response, (handshake, is_open), ()) = tokio::join!(
            version.start(&bench, "POST /order", &[], "two books"),
            version.websocket(&bench, &[]),
            replace_when_held(&bench, 2, resumed.clone()),
        );
        assert!(is_open && header(&handshake, "seen-x-release") == "2", "{handshake:?}");
        assert_eq!(header(&response, "seen-x-release"), "2");
        assert_eq!(text(response).await, "/order two books");

        let bench = proxy(paused.clone());
        let guarded = json!({"to": old.url(), "deny_clients": ["127.0.0.0/8"]});
        let (refusal, ()) = tokio::join!(version.send(&bench, "GET /", &[]), replace_when_held(&bench, 1, guarded));
        assert_eq!(refusal.status(), 403);
    }
    assert_eq!(old.connections(), 0);
}

#[tokio::test]
async fn a_hold_ends_at_its_deadline_however_often_the_route_is_edited() {
    let paused = |edit: u32| json!({"maintenance": {"hold": "300ms", "message": edit.to_string()}}).to_string();
    let bench = Bench::start();
    bench.only_routes(&[("shop.test:http", paused(0))]);
    let edit = async {
        for edit in 1..=u16::MAX.into() {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            bench.only_routes(&[("shop.test:http", paused(edit))]);
        }
    };
    let began = std::time::Instant::now();
    tokio::select! {
        response = get(bench.http, HOST) => assert_eq!(field(&response, "roo-error"), Some("maintenance")),
        () = edit => unreachable!(),
    }
    assert!(began.elapsed().as_millis() >= 300);
}

#[tokio::test]
async fn a_bounded_number_is_held_and_a_disconnect_frees_its_place() {
    const HELD_MAX: usize = 1000;
    let bench = proxy(json!({"maintenance": {"hold": "1m"}}));
    // The http route of `proxy` has its own limit, so all of these use https.
    let connections = join_all((0..21).map(|_| bench.https2(HOST))).await;
    let send = |place: usize| connections[place / 50].clone().send_request(request2("GET", HOST, "/"));
    let mut responses: FuturesUnordered<_> = (0..=HELD_MAX).map(send).collect();
    let refusal = tokio::time::timeout(SOON, responses.next()).await.unwrap().unwrap().unwrap();
    assert_eq!(header(&refusal, "roo-error"), "maintenance");
    until("all others are held", || bench.control.stats().requests == HELD_MAX).await;
    drop(responses);
    until("the cancelled requests are gone", || bench.control.stats().requests == 0).await;
    let resumed = json!({"redirect": "https://other.test/"});
    let (response, ()) = tokio::join!(send(0), replace_when_held(&bench, 1, resumed));
    assert_ne!(header(&response.unwrap(), "roo-error"), "maintenance");
}

#[tokio::test]
async fn a_drain_does_not_wait_for_held_requests() {
    let bench = proxy(json!({"maintenance": {"hold": "5m"}}));
    let mut client = Raw::connect(bench.http).await;
    client.send("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
    until("the request is held", || bench.control.stats().requests == 1).await;
    let (response, ()) = tokio::join!(async move { client.rest().await }, bench.proxy.shutdown(SOON));
    assert_eq!(status(&response), 503);
}

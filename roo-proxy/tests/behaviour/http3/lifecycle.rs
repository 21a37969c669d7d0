//! Timeouts, the drain, and the handover of sockets.

use std::time::Duration;

use roo_proxy::{Certificates, Config, Listeners, Timeouts};

use super::client::{self, Client, DATA, NO_ERROR, REQUEST_INCOMPLETE, REQUEST_REJECTED, frame, request};
use super::{HOST, connect, connected, mirror, seen};
use crate::bench::{Bench, SOON, loopback, until};
use crate::client::full;
use crate::upstream::Upstream;

const MOMENT: Duration = Duration::from_millis(300);

fn with_timeouts(timeouts: Timeouts) -> Config {
    Config { timeouts, ..Config::default() }
}

#[tokio::test]
async fn incomplete_headers_time_out() {
    let config = with_timeouts(Timeouts { header: MOMENT, ..Timeouts::default() });
    let (_bench, client) = connected(config, "http://127.0.0.1:9").await;
    let mut stream = client.open(&request("GET", HOST, "/", &[])[..20]).await;
    assert_eq!(stream.response().await.reset(), Some(REQUEST_INCOMPLETE));
    assert_eq!(client.get("nobody.test", "/").await.status, 404);
}

#[tokio::test]
async fn a_stalled_upload_gets_408_and_a_silent_upstream_504() {
    let upstream = Upstream::serve(async |_request| std::future::pending().await).await;
    let config = with_timeouts(Timeouts { body: MOMENT, response: MOMENT, ..Timeouts::default() });
    let (bench, client) = connected(config, upstream.url()).await;
    let mut stream = client.open(&[request("POST", HOST, "/", &[]), frame(DATA, "a")].concat()).await;
    assert_eq!(stream.response().await.status, 408);
    assert_eq!(connect(&bench, HOST).await.unwrap().get(HOST, "/").await.status, 504);
}

#[tokio::test]
async fn a_client_that_does_not_read_is_reset() {
    let upstream = Upstream::serve(async |request: http::Request<_>| {
        http::Response::new(full(vec![b'x'; request.uri().path()[1..].parse().unwrap()]))
    })
    .await;
    let (bench, _) = connected(with_timeouts(Timeouts { body: MOMENT, ..Timeouts::default() }), upstream.url()).await;
    let config = client::with_window(client::config(&bench.authority.pem()), 1_000);
    // A response that is queued whole, and one that is relayed.
    for path in ["/2000", "/1000000"] {
        let client = Client::connect(&config, bench.https, HOST).await.unwrap();
        let (mut send, mut receive) = client.quic.open_bi().await.unwrap();
        send.write_all(&request("GET", HOST, path, &[])).await.unwrap();
        send.finish().unwrap();
        assert!(tokio::time::timeout(SOON, receive.received_reset()).await.unwrap().unwrap().is_some(), "{path}");
    }
    until("no request is left", || bench.control.stats().requests == 0).await;
}

#[tokio::test]
async fn an_idle_connection_gets_goaway_and_is_closed() {
    let config = with_timeouts(Timeouts { idle: MOMENT, ..Timeouts::default() });
    let (_bench, client) = connected(config, "http://127.0.0.1:9").await;
    client.server_control().await.go_away().await;
    assert_eq!(client.closed().await, NO_ERROR);
}

#[tokio::test]
async fn a_drain_finishes_open_requests_and_rejects_new_ones() {
    let upstream = mirror().await;
    let (bench, client) = connected(Config::default(), upstream.url()).await;
    let mut open = client.open(&[request("POST", HOST, "/", &[]), frame(DATA, "before ")].concat()).await;
    assert_eq!(open.head().await.status, 200);
    let drain = tokio::spawn(bench.proxy.shutdown(Duration::from_secs(600)));
    let mut control = client.server_control().await;
    assert_eq!((control.go_away().await, control.go_away().await), ((1 << 62) - 4, 4));
    assert_eq!(client.get(HOST, "/").await.reset(), Some(REQUEST_REJECTED));
    open.write(&frame(DATA, "after")).await;
    open.finish();
    let rest = open.response().await;
    assert_eq!((&rest.body[..], rest.error), (&b"before after"[..], None));
    assert_eq!(client.closed().await, NO_ERROR);
    tokio::time::timeout(SOON, drain).await.unwrap().unwrap();
}

#[tokio::test]
async fn connections_that_outlast_the_drain_are_closed() {
    let upstream = mirror().await;
    let (bench, client) = connected(Config::default(), upstream.url()).await;
    let mut open = client.open(&[request("POST", HOST, "/", &[]), frame(DATA, "a")].concat()).await;
    assert_eq!(open.head().await.status, 200);
    bench.proxy.shutdown(Duration::ZERO).await;
    assert_eq!(client.closed().await, NO_ERROR);
    assert!(open.response().await.error.is_some());
}

#[tokio::test]
async fn after_a_handover_open_requests_finish_and_new_connections_reach_the_successor() {
    let (upstream, successor) = (mirror().await, Upstream::echo("successor").await);
    let (old, client) = connected(Config::default(), upstream.url()).await;
    let mut open = client.open(&[request("POST", HOST, "/", &[]), frame(DATA, "a")].concat()).await;
    assert_eq!(open.head().await.status, 200);

    let listeners = Listeners::take(old.proxy.sockets().unwrap(), &[loopback()], &[loopback()], 2).unwrap();
    let listeners = listeners.with_http3(old.proxy.http3_sockets().unwrap()).unwrap();
    let new = Bench::on(listeners, Config::default());
    new.only_routes(&[("shop.test:https", successor.url())]);
    new.control.set_certificates(Certificates::new([old.authority.issue(&[HOST])]));
    // While both read from the sockets.
    for _ in 0..20 {
        assert_eq!(open.frames.next().await.unwrap(), Some((DATA, b"a".to_vec())));
        open.write(&frame(DATA, "a")).await;
    }
    old.proxy.hand_over_http3();
    let drain = tokio::spawn(old.proxy.shutdown(Duration::from_secs(600)));
    let config = client::config(&old.authority.pem());
    for _ in 0..4 {
        let client = Client::connect(&config, new.https, HOST).await.unwrap();
        assert_eq!(seen(&client.get(HOST, "/").await)["name"], "successor");
    }
    open.write(&frame(DATA, vec![b'a'; 200_000])).await;
    open.finish();
    let rest = open.response().await;
    assert_eq!((rest.body.len(), rest.error), (200_001, None));
    tokio::time::timeout(SOON, drain).await.unwrap().unwrap();
}

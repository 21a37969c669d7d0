//! Bodies that last: of very many pieces, or taken slowly. No bound against floods may end them.

use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use tokio::io::AsyncWriteExt;
use tokio::sync::Notify;

use crate::bench::{Bench, until};
use crate::client::{request1, request2, text};
use crate::http2_upstreams::{say, whole};
use crate::upstream::{Upstream, read_head};

/// More than any bound counts to.
const PIECES: usize = 30_000;

#[tokio::test]
async fn a_response_may_have_any_number_of_chunks() {
    let upstream = Upstream::listen(|mut socket| async move {
        read_head(&mut socket).await;
        let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n";
        let chunk = format!("100\r\n{}\r\n", "x".repeat(256));
        socket.write_all(format!("{head}{}0\r\n\r\n", chunk.repeat(PIECES)).as_bytes()).await.unwrap();
    })
    .await;
    let bench = Bench::start();
    bench.routes(&[("shop.test:http", upstream.url()), ("shop.test:https", upstream.url())]);
    let one = bench.http1().await.send_request(request1("GET", "shop.test", "/")).await.unwrap();
    assert_eq!(text(one).await.len(), 256 * PIECES);
    let two = bench.https2("shop.test").await.send_request(request2("GET", "shop.test", "/")).await.unwrap();
    assert_eq!(text(two).await.len(), 256 * PIECES);
}

#[tokio::test]
async fn small_messages_wait_for_a_busy_upstream() {
    let free = Arc::new(Notify::new());
    let is_free = free.clone();
    let upstream = Upstream::streams(100, move |request, respond| {
        let is_free = is_free.clone();
        async move {
            if request.method() == "POST" {
                is_free.notified().await;
            }
            say(respond, whole(request.into_body()).await.0.len().to_string());
        }
    })
    .await;
    let bench = Bench::start();
    bench.routes(&[("shop.test:https", upstream.h2c())]);
    let mut client = bench.h2("shop.test").await;
    let request = |method| Request::builder().method(method).uri("https://shop.test/").body(()).unwrap();
    let (response, mut body) = client.send_request(request("POST"), false).unwrap();
    (0..PIECES).for_each(|_| body.send_data("a message of 21 bytes".into(), false).unwrap());
    // There is room for more once all of that has left.
    body.reserve_capacity(1 << 20);
    until("all is sent", || body.capacity() >= 400 << 10).await;
    // And it has arrived when what was sent behind it is answered.
    client.ready().await.unwrap().send_request(request("GET"), true).unwrap().0.await.unwrap();
    body.send_data("".into(), true).unwrap();
    free.notify_one();
    assert_eq!(whole(response.await.unwrap().into_body()).await.0, (21 * PIECES).to_string().as_bytes());
}

#[tokio::test]
async fn small_messages_that_wait_for_some_clients_cost_no_other_its_connection() {
    let upstream = Upstream::streams(100, |request, mut respond| async move {
        let mut stream = respond.send_response(Response::new(()), false).unwrap();
        let piece = if request.uri().path() == "/events" { "sixteen bytes ..".into() } else { "x".repeat(256) };
        for at in 1..=12_000 {
            stream.send_data(piece.clone().into(), at == 12_000).unwrap();
        }
    })
    .await;
    let bench = Bench::start();
    bench.routes(&[("shop.test:http", upstream.h2c()), ("shop.test:https", upstream.h2c())]);
    let stream = bench.tls("shop.test", &[b"h2"]).await.unwrap();
    let deaf = h2::client::Builder::new().initial_window_size(16).handshake::<_, &[u8]>(stream);
    let (mut deaf, connection) = deaf.await.unwrap();
    tokio::spawn(connection);
    let mut waiting = Vec::new();
    for _ in 0..6 {
        let request = Request::get("https://shop.test/events").body(()).unwrap();
        waiting.push(deaf.send_request(request, true).unwrap().0.await.unwrap());
    }
    // The upstream's streams take turns: when this one is through, the windows of the others are full.
    let other = bench.http1().await.send_request(request1("GET", "shop.test", "/")).await.unwrap();
    assert_eq!((text(other).await.len(), upstream.connections()), (256 * 12_000, 1));
}

#[tokio::test]
async fn a_response_lives_while_its_client_takes_what_has_long_come() {
    let upstream = Upstream::listen(|mut socket| async move {
        read_head(&mut socket).await;
        let response = format!("HTTP/1.1 200 OK\r\nContent-Length: 15000\r\n\r\n{}", "x".repeat(15_000));
        socket.write_all(response.as_bytes()).await.unwrap();
    })
    .await;
    let bench = Bench::start();
    bench.routes(&[("shop.test:https", format!(r#"{{"to":"{}","body_timeout":"3s"}}"#, upstream.url()))]);
    let stream = bench.tls("shop.test", &[b"h2"]).await.unwrap();
    let slow = h2::client::Builder::new().initial_window_size(300).handshake::<_, &[u8]>(stream);
    let (mut slow, connection) = slow.await.unwrap();
    tokio::spawn(connection);
    let (response, _) = slow.send_request(Request::get("https://shop.test/").body(()).unwrap(), true).unwrap();
    let mut body = response.await.unwrap().into_body();
    let mut left = 15_000;
    while left > 0 {
        let bytes = body.data().await.unwrap().unwrap().len();
        tokio::time::sleep(Duration::from_millis(120)).await;
        body.flow_control().release_capacity(bytes).unwrap();
        left -= bytes;
    }
}

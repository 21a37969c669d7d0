//! Clients whose requests share a connection of HTTP/2 to an upstream: what one does is not held against the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use h2::Reason;
use h2::server::SendResponse;
use serde_json::json;
use tokio::sync::{mpsc, watch};

use crate::bench::SOON;
use crate::client::{Raw, field, full, raw, request1, request2, status};
use crate::http2_upstreams::{bench, say, whole};
use crate::upstream::Upstream;

/// Servers end a connection on which content keeps coming for streams that they are done with: those built on h2 after 1,024
/// times, this one at once.
#[tokio::test]
async fn a_small_body_comes_with_its_head_to_an_upstream_that_answers_unread() {
    let upstream = Upstream::listen(|socket| async move {
        socket.set_nodelay(true).unwrap();
        let mut builder = h2::server::Builder::new();
        builder.max_concurrent_reset_streams(0).max_local_error_reset_streams(Some(0));
        let mut connection = builder.handshake(socket).await.unwrap();
        while let Some(Ok((_, respond))) = connection.accept().await {
            say(respond, "unread");
        }
    })
    .await;
    let bench = bench(upstream.h2c());
    for _ in 0..500 {
        let request = "POST / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\nContent-Length: 7\r\n\r\ncontent";
        let answer = raw(bench.http, request).await;
        assert_eq!(status(&answer), 200, "{answer}");
    }
    assert_eq!(upstream.connections(), 1);
}

/// Answers `/wait` once a second request has come, whose path is `/go`, and tells of the first. Reads no body but that of `/go`.
async fn one_that_waits(builder: h2::server::Builder) -> (Upstream, mpsc::UnboundedReceiver<()>) {
    let (came, arrivals) = mpsc::unbounded_channel();
    let go = Arc::new(watch::channel(false).0);
    let upstream = Upstream::listen(move |socket| {
        let (builder, came, go) = (builder.clone(), came.clone(), go.clone());
        async move {
            let Ok(mut connection) = builder.handshake(socket).await else { return };
            while let Some(Ok((request, respond))) = connection.accept().await {
                let (came, go) = (came.clone(), go.clone());
                tokio::spawn(async move {
                    match request.uri().path() {
                        "/go" => {
                            whole(request.into_body()).await;
                            go.send_replace(true);
                        }
                        "/wait" => {
                            came.send(()).unwrap();
                            go.subscribe().wait_for(|go| *go).await.unwrap();
                        }
                        _ => {}
                    }
                    say(respond, "done");
                });
            }
        }
    })
    .await;
    (upstream, arrivals)
}

/// The answer to a request, while that of another client waits at an upstream which takes 4 KiB of fields. That one must get through.
async fn beside_another(request: &str) -> String {
    let mut builder = h2::server::Builder::new();
    builder.max_header_list_size(4 << 10);
    let (upstream, mut arrivals) = one_that_waits(builder).await;
    let bench = bench(upstream.h2c());
    let mut one = bench.http1().await;
    let waiting = tokio::spawn(async move { one.send_request(request1("POST", "shop.test", "/wait")).await.unwrap() });
    arrivals.recv().await.unwrap();
    let answer = raw(bench.http, request).await;
    bench.http1().await.send_request(request1("GET", "shop.test", "/go")).await.unwrap();
    assert_eq!(waiting.await.unwrap().status(), 200);
    answer
}

#[tokio::test]
async fn a_head_that_is_too_large_for_the_upstream_ends_no_request_of_others() {
    let large =
        format!("GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\nX-Large: {}\r\n\r\n", "~".repeat(40_000));
    assert_ne!(status(&beside_another(&large).await), 200);
}

#[tokio::test]
async fn an_upload_that_is_not_read_holds_up_no_bodies_of_others() {
    // As with hyper, one stream may take all the room of a connection.
    let (upstream, mut arrivals) = one_that_waits(h2::server::Builder::new()).await;
    let bench = bench(upstream.h2c());
    let posted = async |path, body: Vec<u8>| {
        let mut request = request2("POST", "shop.test", path);
        *request.body_mut() = full(body);
        bench.https2("shop.test").await.send_request(request).await.map(|response| response.status())
    };
    let others = async {
        arrivals.recv().await.unwrap();
        // Who comes in the very moment in which the room is taken still has to wait.
        while tokio::time::timeout(Duration::from_secs(1), posted("/go", vec![b'x'; 100_000])).await.is_err() {}
    };
    let both = async { tokio::join!(posted("/wait", vec![b'x'; 1 << 20]), others) };
    tokio::time::timeout(SOON, both).await.unwrap().0.ok();
}

#[tokio::test]
async fn a_request_that_is_given_up_at_once_is_not_reset_at_once() {
    let (came, mut arrivals) = mpsc::unbounded_channel();
    let (heard, mut resets) = mpsc::unbounded_channel();
    let upstream = Upstream::streams(100, move |_, mut respond: SendResponse<Bytes>| {
        let (came, heard) = (came.clone(), heard.clone());
        async move {
            came.send(()).unwrap();
            heard.send(std::future::poll_fn(|context| respond.poll_reset(context)).await.unwrap()).unwrap();
        }
    })
    .await;
    let bench = bench(upstream.h2c());
    let mut two = bench.https2("shop.test").await;
    for _ in 0..3 {
        let began = std::time::Instant::now();
        let response = two.send_request(request2("GET", "shop.test", "/"));
        tokio::time::timeout(SOON, arrivals.recv()).await.unwrap();
        drop(response);
        assert_eq!(tokio::time::timeout(SOON, resets.recv()).await.unwrap(), Some(Reason::CANCEL));
        assert!(began.elapsed() >= Duration::from_millis(100), "{:?}", began.elapsed());
    }
}

#[tokio::test]
async fn trailers_that_are_too_large_for_the_upstream_end_no_request_of_others() {
    let head = "POST /wait HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n";
    let answer = beside_another(&format!("{head}1\r\nx\r\n0\r\nX-Large: {}\r\n\r\n", "~".repeat(60_000))).await;
    assert_eq!((status(&answer), field(&answer, "roo-error")), (431, Some("header-too-large")), "{answer}");
}

#[tokio::test]
async fn trailers_that_are_too_large_cut_a_response_that_has_begun() {
    let upstream = Upstream::streams(100, |request, mut respond: SendResponse<Bytes>| async move {
        let mut response = respond.send_response(http::Response::new(()), false).unwrap();
        response.send_data("begun".into(), false).unwrap();
        let mut body = request.into_body();
        while let Some(Ok(_)) = body.data().await {}
        if body.trailers().await.is_ok() {
            let _ = response.send_data("whole".into(), true);
        }
    })
    .await;
    let bench = bench(upstream.h2c());
    let mut client = Raw::connect(bench.http).await;
    client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n").await;
    assert_eq!(status(&client.read_until("begun").await), 200);
    client.send(&format!("0\r\nX-Large: {}\r\n\r\n", "~".repeat(20_000))).await;
    let rest = client.rest().await;
    assert!(!rest.contains("whole") && !rest.ends_with("0\r\n\r\n"), "{rest}");
}

#[tokio::test]
async fn a_connection_is_left_before_its_upstream_has_had_too_much_of_late_bodies() {
    let (came, mut arrivals) = mpsc::unbounded_channel();
    let most = Arc::new(AtomicUsize::new(0));
    let noted = most.clone();
    let upstream = Upstream::listen(move |socket| {
        let (came, most) = (came.clone(), noted.clone());
        async move {
            socket.set_nodelay(true).unwrap();
            let mut connection = h2::server::handshake(socket).await.unwrap();
            let mut requests = 0;
            while let Some(Ok((request, mut respond))) = connection.accept().await {
                requests += 1;
                most.fetch_max(requests, Ordering::SeqCst);
                came.send(()).unwrap();
                tokio::spawn(async move {
                    let mut body = request.into_body();
                    body.data().await;
                    respond.send_response(http::Response::builder().status(403).body(()).unwrap(), true).unwrap();
                });
            }
        }
    })
    .await;
    let bench = bench(upstream.h2c());
    for _ in 0..200 {
        let mut client = Raw::connect(bench.http).await;
        client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 1000\r\n\r\n").await;
        arrivals.recv().await.unwrap();
        client.send("a part").await;
        assert_eq!(status(&client.read_until("\r\n\r\n").await), 403);
    }
    assert!((32..=128).contains(&most.load(Ordering::SeqCst)), "{most:?}");
}

#[tokio::test]
async fn one_lost_connection_is_one_failure_of_its_instance() {
    lose_a_connection(false).await;
}

#[tokio::test]
async fn one_lost_connection_is_one_failure_after_the_response_headers_too() {
    lose_a_connection(true).await;
}

/// The requests are overdue when the connection is lost, so each of them could also count towards a stall.
async fn lose_a_connection(sends_headers: bool) {
    const TOGETHER: usize = 10;
    let turn = Arc::new(AtomicUsize::new(0));
    let (all_held, are_all_held) = watch::channel(false);
    let upstream = Upstream::listen(move |socket| {
        let (turn, all_held) = (turn.fetch_add(1, Ordering::SeqCst), all_held.clone());
        async move {
            let mut connection = h2::server::handshake(socket).await.unwrap();
            let mut held = Vec::new();
            while let Some(Ok((_, mut respond))) = connection.accept().await {
                if turn > 0 {
                    say(respond, "alive");
                    continue;
                }
                let body = sends_headers.then(|| respond.send_response(http::Response::new(()), false).unwrap());
                held.push((respond, body));
                if held.len() == TOGETHER {
                    all_held.send_replace(true);
                    // Polling the connection sends the headers.
                    let _ = tokio::time::timeout(Duration::from_secs(1), connection.accept()).await;
                    return;
                }
            }
        }
    })
    .await;
    // An earlier response would rightly make the first instance stalled, and it would not get all of its requests.
    let other = Upstream::streams(100, move |_, respond| {
        let mut are_all_held = are_all_held.clone();
        async move {
            are_all_held.wait_for(|all| *all).await.unwrap();
            say(respond, "other");
        }
    })
    .await;
    let ejection = json!({ "failures": 2, "backoff": "1h", "backoff_max": "1h" });
    let bench = bench(json!({ "to": [upstream.h2c(), other.h2c()], "ejection": ejection }).to_string());
    let post = || raw(bench.http, "POST / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n");
    // Stall detection samples one request in about 10 ms.
    let spaced = async |number: usize| {
        tokio::time::sleep(Duration::from_millis(10) * number as u32).await;
        post().await
    };
    let answers = futures_util::future::join_all((0..2 * TOGETHER).map(spaced)).await;
    let is_lost =
        |answer: &&String| status(answer) == if sends_headers { 200 } else { 502 } && !answer.contains("other");
    assert_eq!(answers.iter().filter(is_lost).count(), TOGETHER);
    let next = [post().await, post().await];
    assert!(next.iter().any(|answer| answer.contains("alive")), "it is passed over: {next:?}");
}

//! Many requests on one HTTP/2 connection: what they share, and what they must not.

use std::sync::Arc;

use futures_util::future::join_all;
use http::Response;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};
use tokio::sync::Barrier;

use crate::bench::{Bench, SOON};
use crate::client::{full, request2, text};
use crate::upstream::{Upstream, read_head};

#[tokio::test]
async fn upstream_connections_above_the_idle_limit_serve_the_next_burst_and_are_closed_later() {
    const BURST: usize = 100;
    let barrier = Arc::new(Barrier::new(BURST));
    let upstream = Upstream::serve(move |_| {
        let barrier = barrier.clone();
        async move {
            barrier.wait().await;
            Response::new(full("ok"))
        }
    })
    .await;
    let bench = Bench::start();
    bench.routes(&[("a.test:https", upstream.url())]);
    let mut client = bench.https2("a.test").await;
    let mut opened = Vec::new();
    // A sweep may come between any two bursts.
    while opened.last() != Some(&0) {
        assert!(opened.len() < 20, "every burst opened connections: {opened:?}");
        let before = upstream.connections();
        for response in join_all((0..BURST).map(|_| client.send_request(request2("GET", "a.test", "/")))).await {
            assert_eq!(text(response.unwrap()).await, "ok");
        }
        opened.push(upstream.connections() - before);
    }
    let trimmed = async {
        while bench.control.upstreams(1).await[0].idle != 64 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(SOON, trimmed).await.expect("the pool should shrink to its limit");
}

#[tokio::test]
async fn a_response_has_no_header_of_an_earlier_one() {
    let large = format!("x-aa: {}\r\nx-bb: 2", "v".repeat(5_000));
    let lists = [
        "x-aa: 1\r\nx-bb: 2",
        "x-aa: 1\r\nx-bb: 2",
        "x-aa: 3\r\nx-bb: ",
        "x-aa: 4\r\nx-cc: 2",
        "x-cc: 4\r\nx-aa: 2",
        "x-cc: 4",
        "set-cookie: a=1\r\nset-cookie: b=2\r\nx-aa: 1",
        "set-cookie: a=3\r\nset-cookie: b=4\r\nx-aa: 1",
        "x-aa: 1\r\nx-bb: 2\r\nx-aa: 3",
        "x-aa: 4\r\nx-bb: 5\r\nx-aa: 6",
        "x-aa: 1\r\nx-bb: 2",
        &large,
        "x-aa: 1\r\nx-bb: 2",
    ]
    .map(str::to_owned);
    let served = lists.clone();
    let upstream = Upstream::listen(move |mut socket| {
        let lists = served.clone();
        async move {
            for list in lists {
                read_head(&mut socket).await;
                let head = format!("HTTP/1.1 204 No Content\r\nDate: then\r\n{list}\r\n\r\n");
                socket.write_all(head.as_bytes()).await.unwrap();
            }
        }
    })
    .await;
    let bench = Bench::start();
    bench.routes(&[("a.test:https", upstream.url())]);
    let (mut client, mut ids) = (bench.https2("a.test").await, Vec::new());
    for list in &lists {
        let mut response = client.send_request(request2("GET", "a.test", "/")).await.unwrap();
        let id = response.headers_mut().remove("x-request-id").unwrap();
        assert!(id.len() == 32 && !ids.contains(&id), "{id:?}");
        ids.push(id);
        let line = |(name, value): (_, &http::HeaderValue)| format!("{name}: {}", value.to_str().unwrap());
        let mut received: Vec<String> = response.headers().iter().map(line).collect();
        let mut sent: Vec<&str> = list.lines().chain(["date: then"]).collect();
        received.sort();
        sent.sort_unstable();
        assert_eq!(received, sent);
    }
}

#[tokio::test]
async fn concurrent_responses_of_any_size_arrive_intact() {
    let body = |size: usize| (0..size).map(|at| char::from(b'a' + ((at + size) % 23) as u8)).collect::<String>();
    let upstream =
        Upstream::serve(
            move |request| async move { Response::new(full(body(request.uri().path()[1..].parse().unwrap()))) },
        )
        .await;
    let bench = Bench::start();
    bench.routes(&[("a.test:https", upstream.url())]);
    let client = bench.https2("a.test").await;
    let sizes = [1, 255, 256, 3_000, 8_192, 16_384, 16_385, 32_768, 100_000].repeat(6);
    join_all(sizes.into_iter().map(|size| {
        let response = client.clone().send_request(request2("GET", "a.test", &format!("/{size}")));
        async move { assert!(text(response.await.unwrap()).await == body(size), "{size}") }
    }))
    .await;
}

#[tokio::test]
async fn responses_that_are_ready_together_share_a_tls_record() {
    const REQUESTS: u8 = 6;
    let bench = Bench::start();
    let route = json!({"to": "http://127.0.0.1:1", "maintenance": {"message": "x".repeat(300)}});
    bench.routes(&[("a.test:https", route.to_string())]);
    let mut stream = bench.tls("a.test", &[b"h2"]).await.unwrap();
    // GET https://a.test/ in HPACK.
    let headers = b"\x82\x87\x84\x01\x06a.test";
    let mut requests = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec();
    for index in 0..REQUESTS {
        requests.extend([0, 0, headers.len() as u8, 1, 5, 0, 0, 0, 2 * index + 1]);
        requests.extend(headers);
    }
    stream.write_all(&requests).await.unwrap();
    let mut data_frames = Vec::new();
    while data_frames.is_empty() {
        // rustls returns one record at a time.
        let record = tokio::time::timeout(SOON, stream.fill_buf()).await.unwrap().unwrap().to_vec();
        assert!(!record.is_empty());
        stream.consume(record.len());
        let mut rest = &record[..];
        while let [a, b, c, kind, ..] = *rest {
            let length = u32::from_be_bytes([0, a, b, c]) as usize;
            data_frames.extend((kind == 0).then_some(length));
            rest = &rest[9 + length..];
        }
    }
    assert_eq!(data_frames.len(), usize::from(REQUESTS));
    assert!(data_frames.iter().all(|length| *length >= 256), "smaller frames always share a record: {data_frames:?}");
}

//! Request bodies that are read before an instance is picked.

use std::time::Duration;

use roo_proxy::Config;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::{Call, HOST, VERSIONS, content, start};
use crate::bench::until;
use crate::client::{Raw, field, json, request2, status};
use crate::upstream::{Upstream, read_head};

#[tokio::test]
async fn a_stalled_upload_reaches_no_upstream() {
    for version in VERSIONS {
        let upstream = Upstream::echo("a").await;
        let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
        let call = Call::open(&bench, version, "POST", &[("content-length", "5")]).await.send(b"abc").await;
        until("the start is buffered", || bench.control.buffered_bytes() == 3).await;
        assert_eq!(upstream.connections(), 0);
        assert_eq!(call.send(b"de").await.seen().await["body"], "abcde");
    }
}

#[tokio::test]
async fn a_stalled_form_reaches_no_upstream_unless_there_is_no_space() {
    for (version, space) in [(1, 1 << 30), (2, 1 << 30), (3, 1 << 30), (1, 0)] {
        let (upstream, body) = (Upstream::echo("a").await, content(200_000));
        let (bench, directory) = start(Config::default(), &json!({"to": upstream.url()}));
        bench.control.set_buffer_directory(directory.path().into(), space, 0);
        let headers = [("content-length", "200000"), ("content-type", "multipart/form-data; boundary=a")];
        let call = Call::open(&bench, version, "POST", &headers).await.send(&body[..150_000]).await;
        let is_buffered = || space > 0 && bench.control.buffered_bytes() >= 150_000;
        until("the start has arrived", || is_buffered() || upstream.connections() > 0).await;
        assert_eq!(upstream.connections(), usize::from(space == 0));
        assert!(call.send(&body[150_000..]).await.seen().await["body"].as_str().unwrap().as_bytes() == body);
    }
}

#[tokio::test]
async fn an_upload_that_stays_stalled_gets_408() {
    let upstream = Upstream::echo("a").await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url(), "body_timeout": "100ms"}));
    for version in VERSIONS {
        let call = Call::open(&bench, version, "POST", &[("content-length", "5")]).await.send(b"abc").await;
        assert_eq!((call.response().await.0, upstream.connections()), (408, 0));
    }
}

#[tokio::test]
async fn buffered_bodies_get_a_length_and_others_stay_whole() {
    let upstream = Upstream::echo("a").await;
    for (buffer, kind, bytes, has_length) in [
        (json!({"response": false}), "application/json", 65_536, true),
        (json!({"response": false}), "application/json", 200_000, true),
        (json!({"response": false}), "multipart/form-data", 200_000, true),
        (json!(true), "image/png", 300_000, true),
        (json!(true), "application/grpc-web", 10, false),
        (json!(false), "application/json", 10, false),
    ] {
        let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url(), "buffer": buffer}));
        for version in VERSIONS {
            let (call, body) = (Call::open(&bench, version, "PUT", &[("content-type", kind)]).await, content(bytes));
            let seen = call.send(&body[..3]).await.send(&body[3..]).await.seen().await;
            assert!(seen["body"].as_str().unwrap().as_bytes() == body, "{version} {buffer} {bytes}");
            let length = json!(has_length.then(|| bytes.to_string()));
            assert_eq!(seen["headers"]["content-length"], length, "{version} {buffer} {bytes}");
        }
        until("the buffers are freed", || bench.control.buffered_bytes() == 0).await;
    }
}

#[tokio::test]
async fn a_stream_without_pauses_reaches_the_upstream_before_its_end() {
    let upstream = Upstream::echo("a").await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
    let (mut call, mut sent) = (Call::open(&bench, 1, "POST", &[]).await, 0);
    while upstream.connections() == 0 {
        assert!(sent < 200, "the stream is held back");
        (call, sent) = (call.send(b"x").await, sent + 1);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(call.send(b"y").await.seen().await["body"], "x".repeat(sent) + "y");
}

#[tokio::test]
async fn an_empty_body_has_a_length_only_where_servers_want_one() {
    let upstream = Upstream::echo("a").await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
    for (method, length) in [("POST", json!("0")), ("PATCH", json!("0")), ("GET", json!(null))] {
        let mut all =
            vec![json(bench.https2(HOST).await.send_request(request2(method, HOST, "/")).await.unwrap()).await];
        for version in VERSIONS {
            all.push(Call::open(&bench, version, method, &[]).await.seen().await);
        }
        for seen in all {
            assert!(
                seen["headers"]["content-length"] == length && seen["headers"]["transfer-encoding"].is_null(),
                "{seen}"
            );
        }
    }
}

#[tokio::test]
async fn limits_and_disk_errors_never_truncate_a_body() {
    let upstream = Upstream::echo("a").await;
    let (bench, directory) = start(Config::default(), &json!({"to": upstream.url(), "buffer": {"max": 400_000}}));
    // Bodies get a quarter of it.
    bench.control.set_memory_budget(800_000);
    for (folder, bytes_max, reserve, bytes, has_length, expected) in [
        ("", 1 << 30, 0, 400_001, true, 413),
        ("", 1 << 30, 0, 400_001, false, 413),
        ("", 100_000, 0, 300_000, true, 200),
        ("", 100_000, 0, 300_000, false, 503),
        ("", 1 << 30, u64::MAX, 300_000, true, 200),
        ("missing", 1 << 30, 0, 300_000, true, 200),
        ("missing", 1 << 30, 0, 300_000, false, 503),
    ] {
        bench.control.set_buffer_directory(directory.path().join(folder), bytes_max, reserve);
        let length = bytes.to_string();
        let headers = has_length.then_some(("content-length", length.as_str()));
        let call = Call::open(&bench, 2, "PUT", headers.as_slice()).await.send(&content(bytes)).await;
        match expected {
            200 => assert!(call.seen().await["body"].as_str().unwrap().as_bytes() == content(bytes)),
            _ => assert_eq!(call.end().response().await.0, expected, "{folder} {bytes_max} {has_length}"),
        }
        until("the buffers are freed", || bench.control.buffered_bytes() == 0).await;
    }
}

#[tokio::test]
async fn an_upload_reserves_its_length_or_is_streamed_from_its_headers_on() {
    let (upstream, body) = (Upstream::echo("a").await, content(200_000));
    let (bench, directory) = start(Config::default(), &json!({"to": upstream.url(), "buffer": true}));
    bench.control.set_buffer_directory(directory.path().into(), 300_000, 0);
    let first = Call::open(&bench, 1, "PUT", &[("content-length", "200000")]).await;
    until("the length is reserved", || bench.control.buffered_bytes() == 200_000).await;
    let second = Call::open(&bench, 2, "PUT", &[("content-length", "200000")]).await;
    until("the second is streamed", || upstream.connections() == 1).await;
    for call in [second, first] {
        assert!(call.send(&body).await.seen().await["body"].as_str().unwrap().as_bytes() == body);
    }
    assert_eq!(bench.control.buffer_shortages(), 1);
}

#[tokio::test]
async fn a_form_stays_in_memory_while_the_node_has_some() {
    let (upstream, body) = (Upstream::echo("a").await, content(1 << 20));
    let (bench, directory) = start(Config::default(), &json!({"to": upstream.url(), "buffer": true}));
    bench.control.set_buffer_directory(directory.path().join("missing"), 1 << 30, 0);
    let seen = Call::open(&bench, 1, "POST", &[]).await.send(&body).await.seen().await;
    assert!(seen["body"].as_str().unwrap().as_bytes() == body && seen["headers"]["content-length"] == "1048576");
}

#[tokio::test]
async fn an_upload_that_gets_no_length_for_a_lack_of_space_may_be_retried() {
    let upstream = Upstream::echo("a").await;
    let (bench, directory) = start(Config::default(), &json!({"to": upstream.url(), "buffer": true}));
    bench.control.set_buffer_directory(directory.path().into(), 0, 0);
    bench.control.set_memory_budget(400_000);
    let mut client = Raw::connect(bench.http).await;
    client.send("PUT / HTTP/1.1\r\nHost: shop.test\r\nTransfer-Encoding: chunked\r\n\r\nfffff\r\n").await;
    client.send(&"x".repeat(150_000)).await;
    let response = client.read_until("\r\n\r\n").await;
    assert_eq!((status(&response), field(&response, "retry-after")), (503, Some("1")), "{response}");
    assert_eq!((bench.control.buffer_shortages(), upstream.connections()), (1, 0));
}

#[tokio::test]
async fn a_body_that_outgrows_the_space_is_streamed_whole() {
    let (upstream, body) = (Upstream::echo("a").await, content(10 << 20));
    let (bench, directory) = start(Config::default(), &json!({"to": upstream.url()}));
    bench.control.set_buffer_directory(directory.path().into(), 1 << 20, 0);
    // A large body may take 7.5 MiB of this budget. The budget must also hold a socket's receive buffer, which Linux grows
    // to as much as 32 MiB. Otherwise the transfer is closed when it first waits for its receiver.
    bench.control.set_memory_budget(40 << 20);
    for version in VERSIONS {
        let call = Call::open(&bench, version, "POST", &[("content-type", "multipart/form-data")]).await;
        let seen = call.send(&body).await.seen().await;
        assert!(seen["body"].as_str().unwrap().as_bytes() == body && seen["headers"]["content-length"].is_null());
    }
}

#[tokio::test]
async fn a_buffered_request_takes_the_route_that_holds_at_its_end() {
    let (old, new) = (Upstream::echo("old").await, Upstream::echo("new").await);
    for limit in [5, 4] {
        let (bench, _directory) = start(Config::default(), &json!({"to": old.url(), "buffer": true}));
        let call = Call::open(&bench, 1, "POST", &[]).await.send(b"abc").await;
        until("the start is buffered", || bench.control.buffered_bytes() == 3).await;
        bench.only_routes(&[("shop.test:https", json!({"to": new.url(), "max_body_bytes": limit}).to_string())]);
        let call = call.send(b"de").await.end();
        match limit {
            5 => assert_eq!(call.seen().await["body"], "abcde"),
            _ => assert_eq!(call.response().await.0, 413),
        }
    }
    assert_eq!(old.connections(), 0);
}

#[tokio::test]
async fn roo_sends_100_if_the_upstream_does_not() {
    let upstream = Upstream::listen(async |mut socket| {
        if !read_head(&mut socket).await.ends_with("!\r\n\r\n") {
            read_head(&mut socket).await;
        }
        socket.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").await.unwrap();
    })
    .await;
    for buffer in [false, true] {
        let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url(), "buffer": buffer}));
        let mut client = Raw::connect(bench.http).await;
        client.send("PUT / HTTP/1.1\r\nHost: shop.test\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n").await;
        assert_eq!(status(&client.read_until("\r\n\r\n").await), 100);
        client.send("!\r\n\r\n").await;
        assert_eq!(status(&client.read_until("\r\n\r\n").await), 204);

        let mut call = Call::open(&bench, 3, "PUT", &[("expect", "100-continue"), ("content-length", "5")]).await;
        let Call::Quic(quic) = &mut call else { unreachable!() };
        assert_eq!(quic.0.head().await.status, 100);
        assert_eq!(call.send(b"!\r\n\r\n").await.end().response().await.0, 204);
    }
}

#[tokio::test]
async fn await_continue_leaves_the_100_to_the_upstream() {
    let upstream = Upstream::listen(async |mut socket| {
        read_head(&mut socket).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        socket.write_all(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n").await.unwrap();
    })
    .await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url(), "await_continue": true}));
    let mut client = Raw::connect(bench.http).await;
    client.send("PUT / HTTP/1.1\r\nHost: shop.test\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n").await;
    assert_eq!(status(&client.read_until("\r\n\r\n").await), 403);
}

#[tokio::test]
async fn an_http2_upload_can_finish_after_it_was_refused() {
    let upstream = Upstream::echo("a").await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url(), "max_body_bytes": 10}));
    let request = http::Request::put("https://shop.test/").header("content-length", 3 << 20).body(()).unwrap();
    let (response, mut body) = bench.h2(HOST).await.send_request(request, false).unwrap();
    let mut left = 3 << 20;
    while left > 0 {
        body.reserve_capacity(left);
        let room = std::future::poll_fn(|context| body.poll_capacity(context)).await.expect("no reset").unwrap();
        left -= room;
        body.send_data(vec![0; room].into(), left == 0).unwrap();
    }
    assert_eq!(response.await.unwrap().status(), 413);
}

#[tokio::test]
async fn a_chunked_form_gets_a_length_despite_expect_and_a_pause() {
    let upstream = Upstream::echo("a").await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
    let mut client = Raw::connect(bench.http).await;
    client.send("PUT / HTTP/1.1\r\nHost: shop.test\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\n").await;
    client.send("Content-Type: application/x-www-form-urlencoded\r\nConnection: close\r\n\r\n").await;
    assert_eq!(status(&client.read_until("\r\n\r\n").await), 100);
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert_eq!(upstream.connections(), 0);
    client.send("3\r\na=b\r\n0\r\n\r\n").await;
    let response = client.rest().await;
    assert!(response.contains(r#""content-length":"3""#) && !response.contains("expect"), "{response}");
}

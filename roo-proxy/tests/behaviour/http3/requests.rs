//! Requests and responses: the pipeline, bodies, trailers, gRPC and WebSockets.

use std::io::Read;

use futures_util::{SinkExt, StreamExt};
use roo_proxy::{Certificates, Config};
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::client::{DATA, frame, headers, request};
use super::{HOST, connect, connected, mirror, seen, start};
use crate::bench::until;
use crate::upstream::{Upstream, nobody, read_head};

#[tokio::test]
async fn requests_reach_upstreams_of_every_protocol() {
    let bench = start(Config::default());
    let upstreams = [
        Upstream::echo("a").await,
        Upstream::echo_h2c("a").await,
        Upstream::echo_tls(&bench.authority, &["127.0.0.1"]).await,
        Upstream::echo_h2(&bench.authority, &["127.0.0.1"], &[b"h2"]).await,
    ];
    let tls = |upstream: &Upstream, protocol| {
        let to = format!("https://{}", upstream.address);
        json!({"to": to, "protocol": protocol, "tls": {"ca": bench.authority.pem()}}).to_string()
    };
    let routes = [upstreams[0].url(), upstreams[1].h2c(), tls(&upstreams[2], "http/1.1"), tls(&upstreams[3], "h2")];
    for (route, version) in routes.iter().zip(["HTTP/1.1", "HTTP/2.0"].repeat(2)) {
        bench.routes(&[("shop.test:https", route)]);
        let head = request("POST", HOST, "/a?b", &[("cookie", "a=1"), ("cookie", "b=2"), ("x-real-ip", "forged")]);
        let bytes = [head, frame(DATA, "one "), frame(DATA, "two"), headers(&[("x-sum", "7")])].concat();
        let response = connect(&bench, HOST).await.unwrap().send(&bytes).await;
        let seen = seen(&response);
        assert_eq!((&seen["version"], &seen["body"]), (&json!(version), &json!("one two")));
        assert!(seen["uri"].as_str().unwrap().ends_with("/a?b"));
        assert_eq!(seen["trailers"]["x-sum"], "7");
        for (name, value) in [("cookie", "a=1; b=2"), ("x-real-ip", "127.0.0.1"), ("x-forwarded-proto", "https")] {
            assert_eq!(seen["headers"][name], value);
        }
        assert_eq!(seen["headers"]["x-request-id"].as_str(), response.header("x-request-id"));
        assert_eq!(response.header("content-type"), Some("application/json"));
    }
}

#[tokio::test]
async fn unknown_hosts_get_404_and_hosts_of_another_certificate_421() {
    let (bench, upstream) = (start(Config::default()), Upstream::echo("a").await);
    bench.only_routes(&["shop.test:https", "same.test:https", "other.test:https"].map(|key| (key, upstream.url())));
    let certificates = [bench.authority.issue(&[HOST, "same.test"]), bench.authority.issue(&["other.test"])];
    bench.control.set_certificates(Certificates::new(certificates));
    let client = connect(&bench, HOST).await.unwrap();
    for (host, status) in [(HOST, 200), ("same.test", 200), ("other.test", 421), ("nobody.test", 404)] {
        assert_eq!(client.get(host, "/").await.status, status, "{host}");
    }
    let head = client.send(&request("HEAD", "nobody.test", "/", &[])).await;
    assert!(head.body.is_empty() && head.header("content-length").is_some_and(|length| length != "0"), "{head:?}");
}

#[tokio::test]
async fn policies_apply_in_both_phases() {
    let upstream = Upstream::echo("a").await;
    let edits = json!({"response": {"set": {"X-Set": "roo"}}});
    let route =
        json!({"to": upstream.url(), "headers": edits, "compress": true, "max_body_bytes": 10, "rate_limit": "2/h"});
    let (bench, client) = connected(Config::default(), route).await;
    let long = "a".repeat(4_000);
    let response = client.send(&request("GET", HOST, "/", &[("accept-encoding", "gzip"), ("x-long", &long)])).await;
    assert_eq!((response.header("x-set"), response.header("content-encoding")), (Some("roo"), Some("gzip")));
    let mut text = String::new();
    flate2::read::GzDecoder::new(&response.body[..]).read_to_string(&mut text).unwrap();
    assert!(text.contains(&long));
    assert_eq!(client.send(&[request("POST", HOST, "/", &[]), frame(DATA, &long)].concat()).await.status, 413);
    assert_eq!(client.get(HOST, "/").await.status, 429);
    bench.only_routes(&[(
        "shop.test:https",
        json!({"to": upstream.url(), "allow_clients": ["10.0.0.0/8"]}).to_string(),
    )]);
    assert_eq!(client.get(HOST, "/").await.status, 403);
}

#[tokio::test]
async fn bodies_larger_than_every_window_stream_in_both_directions() {
    let upstream = mirror().await;
    let (_bench, client) = connected(Config::default(), upstream.url()).await;
    let body: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(32 << 10);
    let mut stream = client.open(&request("PUT", HOST, "/", &[("content-length", &body.len().to_string())])).await;
    let upload = async {
        stream.send.write_all(&frame(DATA, &body)).await.unwrap();
        stream.send.finish().unwrap();
    };
    let download = async {
        let mut received = Vec::new();
        while let Some((kind, payload)) = stream.frames.next().await.unwrap() {
            if kind == DATA {
                received.extend_from_slice(&payload);
            }
        }
        received
    };
    assert!(tokio::join!(upload, download).1 == body);
}

#[tokio::test]
async fn a_get_whose_end_comes_in_a_later_packet_has_no_body() {
    let upstream = Upstream::echo("a").await;
    let (_bench, client) = connected(Config::default(), upstream.url()).await;
    let mut stream = client.open(&request("GET", HOST, "/", &[])).await;
    client.get(HOST, "/").await.text();
    stream.finish();
    assert!(seen(&stream.response().await)["headers"]["transfer-encoding"].is_null());
}

#[tokio::test]
async fn interim_responses_arrive_before_the_body_is_sent() {
    let upstream = Upstream::echo("a").await;
    let (_bench, client) = connected(Config::default(), upstream.url()).await;
    let mut stream = client.open(&request("POST", HOST, "/", &[("expect", "100-continue")])).await;
    assert_eq!(stream.head().await.status, 100);
    stream.write(&frame(DATA, "late")).await;
    stream.finish();
    assert_eq!(seen(&stream.response().await)["body"], "late");
}

#[tokio::test]
async fn an_upload_is_not_interrupted_by_an_early_response() {
    let (_bench, client) = connected(Config::default(), "http://127.0.0.1:9").await;
    let mut stream = client.open(&request("POST", "nobody.test", "/", &[])).await;
    assert!(stream.write(&frame(DATA, vec![0; 2 << 20])).await);
    assert_eq!(stream.response().await.status, 404);
    // A client that neither goes on nor ends is stopped.
    assert_eq!(stream.send.stopped().await.unwrap(), Some(quinn::VarInt::from_u32(0x100)));
}

#[tokio::test]
async fn a_truncated_response_resets_the_stream() {
    let upstream = Upstream::says(&["HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n"]).await;
    let (_bench, client) = connected(Config::default(), upstream.url()).await;
    assert_eq!(client.get(HOST, "/").await.reset(), Some(0x102));
}

#[tokio::test]
async fn grpc_streams_in_both_directions_and_ends_with_trailers() {
    let upstream = crate::grpc::service().await;
    let (bench, client) = connected(Config::default(), upstream.h2c()).await;
    let fields = [("content-type", "application/grpc+proto"), ("te", "trailers"), ("grpc-timeout", "10S")];
    let mut stream = client.open(&request("POST", HOST, "/shop.Basket/Chat", &fields)).await;
    assert_eq!(stream.head().await.status, 200);
    stream.write(&frame(DATA, b"\0\0\0\0\x02hi")).await;
    assert_eq!(stream.frames.next().await.unwrap(), Some((DATA, b"\0\0\0\0\x0byou said hi".to_vec())));
    stream.finish();
    assert!(stream.response().await.trailers.contains(&("grpc-status".into(), "0".into())));

    let refused = request("POST", HOST, "/shop.Basket/Refuse", &fields);
    assert_eq!(client.send(&refused).await.header("grpc-status"), Some("7"));
    bench.only_routes(&[("shop.test:https", format!("h2c://{}", nobody().await))]);
    assert_eq!(client.send(&refused).await.header("grpc-status"), Some("14"));
}

#[tokio::test]
async fn websockets_use_extended_connect() {
    let upstream = Upstream::listen(async |socket| {
        let mut websocket = tokio_tungstenite::accept_async(socket).await.unwrap();
        let message = websocket.next().await.unwrap().unwrap();
        websocket.send(message).await.unwrap();
    })
    .await;
    let (bench, client) = connected(Config::default(), upstream.url()).await;
    let fields = [(":protocol", "websocket"), ("sec-websocket-version", "13")];
    let mut stream = client.open(&request("CONNECT", HOST, "/chat", &fields)).await;
    assert_eq!(stream.head().await.status, 200);
    stream.write(&frame(DATA, b"\x81\x82\0\0\0\0hi")).await;
    assert_eq!(stream.response().await.body, b"\x81\x02hi");
    stream.finish();
    until("the tunnel is closed", || bench.control.stats().tunnels == 0).await;
}

#[tokio::test]
async fn cancelling_or_closing_releases_the_upstream() {
    let (events, mut received) = tokio::sync::mpsc::unbounded_channel();
    let upstream = Upstream::listen(move |mut socket| {
        let events = events.clone();
        async move {
            if read_head(&mut socket).await.contains("/begun") {
                socket.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\na").await.unwrap();
            }
            events.send("asked").unwrap();
            read_head(&mut socket).await;
            events.send("released").unwrap();
        }
    })
    .await;
    let (bench, client) = connected(Config::default(), upstream.url()).await;
    for (path, closes) in [("/", false), ("/begun", false), ("/", true)] {
        let mut stream = client.open(&request("GET", HOST, path, &[])).await;
        stream.finish();
        assert_eq!(received.recv().await, Some("asked"));
        if closes {
            client.quic.close(0_u8.into(), b"")
        } else {
            stream.cancel()
        }
        until("the request has ended", || bench.control.stats().requests == 0).await;
        assert_eq!(received.recv().await, Some("released"));
    }
    until("the connection is gone", || bench.control.stats().connections == 0).await;
}

#[tokio::test]
async fn an_upload_that_is_not_read_yet_does_not_block_other_requests() {
    let auth = Upstream::serve(async |request| {
        if request.headers()["x-forwarded-method"] == "POST" {
            std::future::pending::<()>().await;
        }
        http::Response::new(crate::client::full(""))
    });
    let (auth, upstream) = (auth.await, Upstream::echo("a").await);
    let route = json!({"to": upstream.url(), "auth": {"forward": {"url": auth.url(), "timeout": "30s"}}});
    let body = vec![0; 768 << 10];
    for length in [&[("content-length", &*body.len().to_string())][..], &[]] {
        let (_bench, client) = connected(Config::default(), &route).await;
        let mut upload = client.open(&request("POST", HOST, "/", length)).await;
        let other = async {
            upload.send.write_all(&frame(DATA, &body)).await.unwrap();
            client.get(HOST, "/").await.status
        };
        tokio::select! {
            biased;
            _ = upload.frames.next() => panic!("the other request waited for the upload's response"),
            status = other => assert_eq!(status, 200),
        }
    }
}

#[tokio::test]
async fn large_upload_windows_are_charged_to_the_budget_and_block_no_other_request() {
    let auth = Upstream::serve(async |request| {
        if request.headers()["x-forwarded-method"] == "POST" {
            std::future::pending::<()>().await;
        }
        http::Response::new(crate::client::full(""))
    })
    .await;
    let upstream = Upstream::echo("a").await;
    let route = json!({"to": upstream.url(), "auth": {"forward": {"url": auth.url(), "timeout": "1m"}}});
    let (bench, client) = connected(Config::default(), &route).await;

    // Together they exceed the window of a connection with one upload.
    let body = frame(DATA, vec![0; 3_500_000]);
    let mut unread = Vec::new();
    for _ in 0..2 {
        let mut upload = client.open(&request("POST", HOST, "/", &[])).await;
        tokio::time::timeout(crate::bench::SOON, upload.send.write_all(&body)).await.unwrap().unwrap();
        unread.push(upload);
    }

    assert_eq!(client.get(HOST, "/").await.status, 200);
    assert!(bench.control.stalled_bytes() >= 8 << 20);

    drop(unread);
    until("the charge ends with the bodies", || bench.control.stalled_bytes() == 0).await;
}

#[tokio::test]
async fn the_windows_of_waiting_uploads_take_at_most_an_eighth_of_the_budget() {
    const WINDOW: usize = 1 << 20;
    const BUDGET: usize = 16 * WINDOW;

    // The bodies wait for an authentication service that never responds, so nothing reads them.
    let silent = Upstream::listen(async |_socket| std::future::pending().await).await;
    let route = json!({"to": silent.url(), "auth": {"forward": {"url": silent.url(), "timeout": "1m"}}});
    let (bench, _) = connected(Config::default(), &route).await;
    bench.control.set_memory_budget(BUDGET);
    let client = connect(&bench, HOST).await.unwrap();

    // Up to half of the budget, every upload gets a window without waiting.
    let windows_max = BUDGET / 2 + BUDGET / 8;
    for _ in 0..2 {
        let mut uploads = Vec::new();
        for _ in 0..20 {
            uploads.push(client.open(&request("POST", HOST, "/", &[])).await);
        }
        until("waiting uploads get windows", || bench.control.stalled_bytes() >= windows_max).await;

        // Those without a window ask again four times a second.
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        assert_eq!(bench.control.stalled_bytes(), windows_max);

        drop(uploads);
        until("the charges end with the bodies", || bench.control.stalled_bytes() == 0).await;
    }
}

#[tokio::test]
async fn uploads_without_a_window_of_their_own_do_not_fill_the_budget() {
    const MIB: usize = 1 << 20;
    const BUDGET: usize = 32 * MIB;

    let busy = Upstream::listen(async |_socket| std::future::pending().await).await;
    let (bench, client) = connected(Config::default(), busy.unbuffered()).await;
    bench.control.set_memory_budget(BUDGET);
    let upload = request("PUT", HOST, "/", &[("content-length", "5000000")]);

    // Four idle uploads take half of the budget. Their windows let the others send more than the application's socket takes.
    let mut uploads = Vec::new();
    for _ in 0..4 {
        uploads.push(client.open(&upload).await);
    }
    until("memory is short", || bench.control.stalled_bytes() >= BUDGET / 2).await;
    for _ in 0..10 {
        let mut stream = client.open(&upload).await;
        stream.send.write_all(&frame(DATA, vec![0; MIB])).await.unwrap();
        uploads.push(stream);
    }

    until("the uploads wait", || bench.control.stalled_bytes() > BUDGET / 2 + BUDGET / 8 + 2 * MIB).await;
    tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    assert!(bench.control.stalled_bytes() < BUDGET / 8 * 7, "{} bytes", bench.control.stalled_bytes());
    assert_eq!(bench.control.stats().requests, 14, "no upload is refused");
}

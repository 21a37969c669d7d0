//! Responses of devices, long jobs and gRPC servers that other proxies pass on too.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use roo_proxy::{Config, Timeouts};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio_rustls::TlsAcceptor;

use crate::bench::{Bench, until};
use crate::client::{field, get, raw, request1, request2, status};
use crate::upstream::{Upstream, read_head, server_config};

const LARGE_BYTES: usize = 16 << 20;

/// An HTTPS server that closes each connection without a TLS alert. The path selects the response.
async fn device(bench: &Bench) -> Upstream {
    let acceptor = TlsAcceptor::from(Arc::new(server_config(&bench.authority, &["127.0.0.1"])));
    Upstream::listen(move |socket| {
        let accepting = acceptor.accept(socket);
        async move {
            let mut stream = BufReader::new(accepting.await.unwrap());
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap() > 0 {}

            let rest = match head.split(' ').nth(1).unwrap_or_default() {
                "/sized" => "Content-Length: 9\r\n\r\npage".to_owned(),
                "/chunked" => "Transfer-Encoding: chunked\r\n\r\n4\r\npage\r\n".to_owned(),
                "/large" => format!("\r\n{}", "a".repeat(LARGE_BYTES)),
                _ => "\r\npage".to_owned(),
            };
            let response =
                format!("HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nCache-Control: max-age=600\r\n{rest}");
            stream.write_all(response.as_bytes()).await.unwrap();
            stream.flush().await.unwrap();

            // Closing with unread bytes would reset the connection.
            let (mut socket, _) = stream.into_inner().into_inner();
            socket.shutdown().await.unwrap();
            let _ = tokio::io::copy(&mut socket, &mut tokio::io::sink()).await;
        }
    })
    .await
}

fn route_to(device: &Upstream) -> serde_json::Value {
    json!({"to": format!("https://{}", device.address), "tls": {"insecure": true}, "ejection": {"failures": 0}})
}

#[tokio::test]
async fn only_a_body_without_a_length_may_end_without_a_tls_alert() {
    let bench = Bench::start();
    let device = device(&bench).await;
    let mut cached = route_to(&device);
    cached["cache"] = true.into();

    for route in [route_to(&device), cached] {
        bench.routes(&[("shop.test:https", route.to_string())]);
        let mut sender = bench.https2("shop.test").await;
        let connections = device.connections();
        for (path, is_complete) in [("/", true), ("/", true), ("/sized", false), ("/chunked", false)] {
            let body = match sender.send_request(request2("GET", "shop.test", path)).await {
                Ok(response) => response.into_body().collect().await.ok().map(|body| body.to_bytes()),
                Err(_) => None,
            };
            assert_eq!(body.as_deref(), is_complete.then_some(&b"page"[..]), "{route} {path}");
        }
        assert_eq!(device.connections() - connections, 4, "no response is cached");
    }
}

#[tokio::test]
async fn a_route_check_passes_if_the_page_ends_without_a_tls_alert() {
    let bench = Bench::start();
    bench.control.enable_route_checks();
    let device = device(&bench).await;
    bench.routes(&[("shop.test:http", route_to(&device).to_string())]);

    bench.control.check_for_recovery(&"shop.test:http".parse().unwrap(), false);
    let has_passed = || {
        bench
            .control
            .route_evidence(&bench.control.all_rules())
            .iter()
            .any(|(_, summary)| summary.success_age.is_some())
    };
    until("the check has passed", has_passed).await;
}

#[tokio::test]
async fn a_body_that_is_read_ahead_may_end_without_a_tls_alert() {
    let bench = Bench::start();
    let directory = tempfile::tempdir().unwrap();
    bench.control.set_buffer_directory(directory.path().into(), 1 << 30, 0);
    let device = device(&bench).await;
    bench.routes(&[("shop.test:http", route_to(&device).to_string())]);

    let response = bench.http1().await.send_request(request1("GET", "shop.test", "/large")).await.unwrap();
    until("the body is read ahead", || bench.control.buffered_bytes() > 0).await;
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes().len(), LARGE_BYTES);
}

/// Sends `count` responses with the status 102, each followed by `pause`, and then the final one.
async fn long_job(count: usize, pause: Duration) -> Upstream {
    Upstream::listen(move |mut socket| async move {
        read_head(&mut socket).await;
        for _ in 0..count {
            let _ = socket.write_all(b"HTTP/1.1 102 Processing\r\n\r\n").await;
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
        let _ = socket.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await;
    })
    .await
}

#[tokio::test]
async fn interim_responses_restart_the_response_timeout_and_only_their_rate_is_limited() {
    // The short idle timeout makes the proxy check its timeouts often.
    let timeouts = Timeouts { idle_upstream: Duration::from_millis(400), ..Timeouts::default() };
    let bench = Bench::with(Config { timeouts, ..Config::default() });
    let steady = long_job(30, Duration::from_millis(100)).await;
    let silent = long_job(1, Duration::from_secs(60)).await;
    let flooding = long_job(5_000, Duration::ZERO).await;
    let route = |upstream: &Upstream| json!({"to": upstream.url(), "response_timeout": "2s"}).to_string();
    bench.routes(&[
        ("steady.test:http", route(&steady)),
        ("silent.test:http", route(&silent)),
        ("flood.test:http", route(&flooding)),
    ]);

    let responses =
        tokio::join!(get(bench.http, "steady.test"), get(bench.http, "silent.test"), get(bench.http, "flood.test"));
    assert_eq!([responses.0, responses.1, responses.2].map(|response| status(&response)), [200, 504, 502]);
}

#[tokio::test]
async fn response_trailers_lose_only_framing_and_hop_by_hop_fields() {
    let upstream =
        Upstream::says(&["HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n2\r\nok\r\n0\r\n\
        X-Request-Id: a\r\nTraceparent: b\r\nSet-Cookie: c\r\nAuthorization: d\r\n\
        Content-Length: 9\r\nTransfer-Encoding: chunked\r\nTrailer: x\r\nConnection: close\r\nKeep-Alive: 1\r\n\r\n"])
        .await;
    let bench = Bench::start();
    bench.routes(&[("shop.test:https", upstream.url())]);

    let response = bench.https2("shop.test").await.send_request(request2("GET", "shop.test", "/")).await.unwrap();
    let body = response.into_body().collect().await.unwrap();
    let mut names: Vec<_> = body.trailers().unwrap().keys().map(|name| name.as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["authorization", "set-cookie", "traceparent", "x-request-id"]);
}

#[tokio::test]
async fn a_426_keeps_its_upgrade_header() {
    let upstream = Upstream::says(&[
        "HTTP/1.1 426 Upgrade Required\r\nUpgrade: websocket\r\nConnection: Upgrade, close\r\nContent-Length: 0\r\n\r\n",
    ])
    .await;
    let bench = Bench::start();
    let with_pages = json!({"to": upstream.url(), "error_pages": {"status": ["400-599"], "html": "Sorry"}});
    bench.routes(&[
        ("shop.test:http", upstream.url()),
        ("shop.test:https", upstream.url()),
        ("pages.test:http", with_pages.to_string()),
    ]);

    for host in ["shop.test", "pages.test"] {
        let response = raw(bench.http, &format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n")).await;
        assert_eq!(field(&response, "upgrade"), Some("websocket"), "{host}");
        assert!(
            response.contains("Connection: upgrade\r\n") && response.contains("Connection: close\r\n"),
            "{response}"
        );
    }

    // HTTP/2 forbids the header.
    let response = bench.https2("shop.test").await.send_request(request2("GET", "shop.test", "/")).await.unwrap();
    assert_eq!(response.status(), 426);
    assert!(!response.headers().contains_key("upgrade"));
}

//! Bounds that clients meet.

use std::time::Duration;

use roo_proxy::{Config, Limits, Timeouts};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::bench::{Bench, hasty, until};
use crate::client::{Raw, data, field, get, json, raw, request1, request2, status, streamed, text};
use crate::upstream::Upstream;

#[tokio::test]
async fn too_many_header_bytes_are_431() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("a").await);
    bench.routes(&[("shop.test:http", upstream.url()), ("shop.test:https", upstream.url())]);
    let with = |bytes: usize| {
        let filler = "x".repeat(bytes);
        format!("GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\nX-Filler: {filler}\r\n\r\n")
    };
    assert_eq!(status(&raw(bench.http, &with(60 << 10)).await), 200);
    let response = raw(bench.http, &with(65 << 10)).await;
    assert_eq!((status(&response), field(&response, "roo-error")), (431, Some("header-too-large")));
    assert_eq!(status(&raw(bench.http, &with(300 << 10)).await), 431);
    let mut request = request2("GET", "shop.test", "/");
    request.headers_mut().insert("x-filler", "x".repeat(65 << 10).parse().unwrap());
    let response = bench.https2("shop.test").await.send_request(request).await.unwrap();
    assert_eq!(response.status(), 431);
}

#[tokio::test]
async fn more_header_bytes_may_be_allowed() {
    let limits = Limits { header_bytes: 1 << 20, ..Limits::default() };
    let bench = Bench::with(Config { limits, ..Config::default() });
    bench.routes(&[("shop.test:https", "http://127.0.0.1:1")]);
    let mut client = bench.https2("shop.test").await;
    for _ in 0..20 {
        // No upstream of ours would take as much.
        let mut request = request2("GET", "unknown.test", "/");
        request.headers_mut().insert("x-filler", "X".repeat(1_000 << 10).parse().unwrap());
        let response = client.send_request(request).await.unwrap();
        assert_eq!((response.status().as_u16(), text(response).await.is_empty()), (404, false));
    }
}

#[tokio::test]
async fn too_many_fields_are_431_whatever_their_size() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("a").await);
    bench.routes(&[("shop.test:http", upstream.url()), ("shop.test:https", upstream.url())]);
    for (count, expected) in [(60, 200), (200, 431)] {
        let lines: String = (0..count).map(|at| format!("X-{at}: a\r\n")).collect();
        let request = format!("GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n{lines}\r\n");
        assert_eq!(status(&raw(bench.http, &request).await), expected);
        let mut request = request2("GET", "shop.test", "/");
        for _ in 0..count {
            request.headers_mut().append("x-own", "a".parse().unwrap());
        }
        let response = bench.https2("shop.test").await.send_request(request).await.unwrap();
        assert_eq!(response.status(), expected);
    }
}

#[tokio::test]
async fn too_many_options_of_connection_are_431() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("a").await);
    bench.routes(&[("shop.test:http", upstream.url())]);
    for option in ["x-own", ""] {
        for (count, expected) in [(64, 200), (65, 431)] {
            // One of them is in a field of its own.
            let others = vec![option; count - 1].join(",");
            let options = format!("Connection: close\r\nConnection: {others}\r\n");
            let response = raw(bench.http, &format!("GET / HTTP/1.1\r\nHost: shop.test\r\n{options}\r\n")).await;
            assert_eq!(status(&response), expected, "{count} of {option:?}");
        }
    }
}

#[tokio::test]
async fn a_lone_keep_alive_counts_among_the_options_of_connection() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("a").await);
    bench.routes(&[("shop.test:http", upstream.url())]);
    for (count, expected) in [(64, 200), (65, 431)] {
        let others = vec!["x-own"; count - 2].join(",");
        let options = format!("Connection: keep-alive\r\nConnection: close,{others}\r\n");
        let response = raw(bench.http, &format!("GET / HTTP/1.1\r\nHost: shop.test\r\n{options}\r\n")).await;
        assert_eq!(status(&response), expected, "{count} options");
    }
}

#[tokio::test]
async fn cookies_in_many_pieces_are_one_field() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("a").await);
    bench.routes(&[("shop.test:https", upstream.url())]);
    let mut request = request2("GET", "shop.test", "/");
    let crumbs: Vec<String> = (0..300).map(|at| format!("c{at}={at}")).collect();
    for crumb in &crumbs {
        request.headers_mut().append("cookie", crumb.parse().unwrap());
    }
    let response = bench.https2("shop.test").await.send_request(request).await.unwrap();
    assert_eq!(json(response).await["headers"]["cookie"], crumbs.join("; "));
}

#[tokio::test]
async fn one_connection_too_many_is_told_so() {
    let limits = Limits { connections: 2, ..Limits::default() };
    let bench = Bench::with(Config { limits, ..Config::default() });
    let held = [Raw::connect(bench.http).await, Raw::connect(bench.https).await];
    until("both are in", || bench.control.stats().connections == 2).await;
    let response = get(bench.http, "shop.test").await;
    assert_eq!((status(&response), field(&response, "roo-error")), (503, Some("too-many-connections")));
    assert_eq!(field(&response, "retry-after"), Some("1"));
    assert_eq!(Raw::connect(bench.https).await.rest().await, "");
    drop(held);
    until("there is room again", || bench.control.stats().connections == 0).await;
    assert_eq!(status(&get(bench.http, "shop.test").await), 404);
}

#[tokio::test]
async fn a_silent_connection_is_closed() {
    let bench = Bench::with(Config { timeouts: hasty(), ..Config::default() });
    assert_eq!(Raw::connect(bench.http).await.rest().await, "");
    until("it is gone", || bench.control.stats().connections == 0).await;
}

#[tokio::test]
async fn half_a_head_is_408() {
    let bench = Bench::with(Config { timeouts: hasty(), ..Config::default() });
    let mut client = Raw::connect(bench.http).await;
    client.send("GET / HTTP/1.1\r\nHost: shop").await;
    let response = client.rest().await;
    assert_eq!((status(&response), field(&response, "roo-error")), (408, Some("request-timeout")));
}

#[tokio::test]
async fn a_dripping_head_is_closed() {
    let bench = Bench::with(Config { timeouts: hasty(), ..Config::default() });
    let mut client = Raw::connect(bench.http).await;
    let dripping = async {
        loop {
            if tokio::io::AsyncWriteExt::write_all(&mut client.0, b"x").await.is_err() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let gone = until("it is gone", || bench.control.stats().connections == 0);
    let connected = async {
        until("it is in", || bench.control.stats().connections == 1).await;
        gone.await;
    };
    tokio::select! {
        () = dripping => until("it is gone", || bench.control.stats().connections == 0).await,
        () = connected => {}
    }
}

#[tokio::test]
async fn an_idle_connection_is_closed_between_requests() {
    let (bench, upstream) = (Bench::with(Config { timeouts: hasty(), ..Config::default() }), Upstream::echo("a").await);
    bench.routes(&[("shop.test:http", upstream.url()), ("shop.test:https", upstream.url())]);
    let mut one = bench.https1("shop.test").await;
    text(one.send_request(request1("GET", "shop.test", "/")).await.unwrap()).await;
    let mut two = bench.https2("shop.test").await;
    text(two.send_request(request2("GET", "shop.test", "/")).await.unwrap()).await;
    until("both are closed", || one.is_closed() && two.is_closed()).await;
}

#[test]
fn idle_clients_are_kept_for_longer_than_balancers_keep_connections() {
    // 60 s are common among those. Ours count from the last tick, which may be a second ago.
    assert!(Timeouts::default().idle > Duration::from_secs(61));
}

#[tokio::test]
async fn a_client_that_does_not_read_is_cut() {
    let bench = Bench::with(Config { timeouts: hasty(), ..Config::default() });
    let upstream = Upstream::serve(|_| async { http::Response::new(crate::client::full("x".repeat(64 << 20))) }).await;
    bench.routes(&[("shop.test:http", upstream.url())]);
    let mut client = Raw::connect(bench.http).await;
    client.send("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
    until("the request is under way", || bench.control.stats().requests == 1).await;
    until("it is cut", || bench.control.stats().connections == 0).await;
}

#[tokio::test]
async fn an_unused_upstream_connection_is_closed() {
    let timeouts = Timeouts { idle_upstream: Duration::from_millis(100), ..Timeouts::default() };
    let bench = Bench::with(Config { timeouts, ..Config::default() });
    let (closed, mut closings) = tokio::sync::mpsc::channel(1);
    let upstream = Upstream::listen(move |mut socket| {
        let closed = closed.clone();
        async move {
            crate::upstream::read_head(&mut socket).await;
            let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
            tokio::io::AsyncWriteExt::write_all(&mut socket, answer).await.unwrap();
            assert_eq!(crate::upstream::read_head(&mut socket).await, "");
            closed.send(()).await.unwrap();
        }
    })
    .await;
    bench.routes(&[("shop.test:http", upstream.url())]);
    assert_eq!(status(&get(bench.http, "shop.test").await), 200);
    tokio::time::timeout(crate::bench::SOON, closings.recv()).await.unwrap().unwrap();
}

#[tokio::test]
async fn small_messages_keep_a_connection_of_http2() {
    let upstream = Upstream::serve(|_| async {
        let (sender, body) = streamed();
        tokio::spawn(async move {
            for _ in 0..40 {
                tokio::time::sleep(Duration::from_millis(100)).await;
                if sender.send(data("tick")).await.is_err() {
                    return;
                }
            }
        });
        http::Response::new(body)
    })
    .await;
    let timeouts = Timeouts { body: Duration::from_secs(2), ..Timeouts::default() };
    let bench = Bench::with(Config { timeouts, ..Config::default() });
    bench.routes(&[("shop.test:https", upstream.url())]);
    let response = bench.https2("shop.test").await.send_request(request2("GET", "shop.test", "/")).await.unwrap();
    assert_eq!(text(response).await, "tick".repeat(40));
}

/// Answers every request with this head and `ok`, and keeps its connections.
async fn patient(head: &'static str) -> Upstream {
    Upstream::listen(move |mut socket| async move {
        while !crate::upstream::read_head(&mut socket).await.is_empty() {
            let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n{head}\r\nok");
            tokio::io::AsyncWriteExt::write_all(&mut socket, answer.as_bytes()).await.unwrap();
        }
    })
    .await
}

#[tokio::test]
async fn a_connection_that_the_upstream_is_about_to_close_is_not_used() {
    for (head, connections) in [
        ("", 1),
        ("Keep-Alive: timeout=60, max=100\r\n", 1),
        // A request could cross its end on the way.
        ("Keep-Alive: timeout=2\r\n", 3),
    ] {
        let (bench, upstream) = (Bench::start(), patient(head).await);
        bench.routes(&[("shop.test:http", upstream.url())]);
        for _ in 0..3 {
            assert_eq!(status(&get(bench.http, "shop.test").await), 200);
        }
        assert_eq!(upstream.connections(), connections, "{head}");
    }
}

#[tokio::test]
async fn a_route_may_allow_a_longer_silence() {
    let bench = Bench::with(Config { timeouts: hasty(), ..Config::default() });
    let upstream = Upstream::serve(|_| async {
        let (sender, body) = streamed();
        tokio::spawn(async move {
            sender.send(data("begun")).await.unwrap();
            // Several times as long as the proxy would wait.
            tokio::time::sleep(Duration::from_secs(2)).await;
            let _ = sender.send(data(" and done")).await;
        });
        http::Response::new(body)
    })
    .await;
    let patient = format!(r#"{{"to":"{}","body_timeout":"1m"}}"#, upstream.url());
    bench.routes(&[
        ("quick.test:http", upstream.url()),
        ("slow.test:http", patient.clone()),
        ("slow.test:https", patient),
    ]);
    assert!(!get(bench.http, "quick.test").await.contains("done"));
    assert!(get(bench.http, "slow.test").await.contains(" and done"));
    let response = bench.https2("slow.test").await.send_request(request2("GET", "slow.test", "/")).await.unwrap();
    assert_eq!(text(response).await, "begun and done");
}

#[tokio::test]
async fn uploads_that_nobody_takes_hold_up_no_other() {
    let upstream = Upstream::listen(|mut socket| async move {
        let head = crate::upstream::read_head(&mut socket).await;
        if head.starts_with("POST /stuck ") {
            // It reads no more.
            std::future::pending::<()>().await;
        }
        let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok";
        tokio::io::AsyncWriteExt::write_all(&mut socket, answer).await.unwrap();
    })
    .await;
    let bench = Bench::start();
    bench.routes(&[("shop.test:https", upstream.url())]);
    let mut client = bench.https2("shop.test").await;
    let post = |path: &str, body: usize| {
        let request = request2("POST", "shop.test", path);
        request.map(|_| crate::client::full("x".repeat(body)))
    };
    // More than kernel and proxy hold.
    let stuck: Vec<_> = (0..3).map(|_| tokio::spawn(client.send_request(post("/stuck", 32 << 20)))).collect();
    until("they are under way", || bench.control.stats().requests == 3).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    for _ in 0..5 {
        let quick = tokio::time::timeout(crate::bench::SOON, client.send_request(post("/", 100_000)));
        assert_eq!(text(quick.await.expect("it is held up").unwrap()).await, "ok");
    }
    assert!(stuck.iter().all(|upload| !upload.is_finished()));
}

/// The room for a body that the proxy's first frame grants a client (RFC 9113 section 6.5).
async fn granted(bench: &Bench) -> u32 {
    let mut stream = bench.tls("shop.test", &[b"h2"]).await.unwrap();
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    let mut head = [0; 9];
    stream.read_exact(&mut head).await.unwrap();
    let mut settings = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
    stream.read_exact(&mut settings).await.unwrap();
    let window = settings.as_chunks::<6>().0.iter().find(|setting| setting[..2] == [0, 4]).expect("a window");
    u32::from_be_bytes(window[2..].try_into().unwrap())
}

#[tokio::test]
async fn the_upload_window_follows_the_memory_in_use_and_not_the_idle_connections() {
    const BUDGET: usize = 4 << 20;
    let upstream = Upstream::serve(async |_| http::Response::new(crate::client::full(vec![0; 4 << 20]))).await;
    let bench = Bench::start();
    bench.routes(&[("shop.test:https", upstream.url()), ("shop.test:http", upstream.url())]);
    bench.control.set_memory_budget(BUDGET);
    let mut crowd = Vec::new();
    for _ in 0..300 {
        crowd.push(Raw::connect(bench.http).await);
    }
    until("all are connected", || bench.control.stats().connections >= crowd.len()).await;
    assert_eq!(granted(&bench).await, 1 << 20);

    for client in &mut crowd[..12] {
        client.send("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
    }
    until("memory is short", || bench.control.stalled_bytes() > BUDGET / 8 * 5).await;
    assert_eq!(granted(&bench).await, 64 << 10);
}

/// Were all let in before the first is served, whoever is connected already would wait behind them all; and here there would be too many.
#[tokio::test]
async fn a_crowd_is_let_in_as_it_is_served() {
    let limits = Limits { connections: 32, ..Limits::default() };
    let bench = Bench::with(Config { limits, opens_later: true, ..Config::default() });
    let mut crowd = Vec::new();
    for _ in 0..100 {
        let mut client = Raw::connect(bench.http).await;
        client.0.shutdown().await.unwrap();
        crowd.push(client);
    }
    bench.proxy.open();
    for mut client in crowd {
        assert_eq!(client.rest().await, "");
    }
}

//! How messages and connections end where something does not go to plan.

use std::sync::Arc;
use std::time::Duration;

use roo_proxy::{Config, Event, Timeouts};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;

use crate::bench::{Bench, SOON};
use crate::client::{Raw, field, get, status};
use crate::upstream::{Upstream, read_head};

const OK: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

/// Answers each request at its head and takes nothing of its body.
pub(crate) async fn early() -> Upstream {
    Upstream::listen(|mut socket| async move {
        while !read_head(&mut socket).await.is_empty() {
            socket.write_all(OK).await.unwrap();
        }
    })
    .await
}

#[tokio::test]
async fn a_request_that_does_not_end_behind_its_answer_is_the_last_of_its_connection() {
    let timeouts = Timeouts { body: Duration::from_secs(1), ..Timeouts::default() };
    let (bench, upstream) = (Bench::with(Config { timeouts, ..Config::default() }), early().await);
    bench.routes(&[("shop.test:http", upstream.unbuffered())]);
    let mut client = Raw::connect(bench.http).await;
    client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 10\r\n\r\nhalf").await;
    // The rest is waited for as long as for any body.
    let response = client.rest().await;
    assert_eq!((status(&response), field(&response, "connection")), (200, None), "{response}");
    assert!(response.ends_with("ok"), "{response}");
}

#[tokio::test]
async fn an_answer_behind_a_whole_request_keeps_the_connection() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("a").await);
    bench.routes(&[("shop.test:http", upstream.url())]);
    let mut client = Raw::connect(bench.http).await;
    for _ in 0..2 {
        client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 5\r\n\r\nwhole").await;
        let response = client.read_until(r#""body":"whole""#).await;
        assert_eq!(field(&response, "connection"), None, "{response}");
    }
}

/// Reads to the end, and whether that was an orderly one.
async fn ends_well(bench: &Bench) -> bool {
    let mut client = Raw::connect(bench.http).await;
    client.send("GET / HTTP/1.0\r\nHost: shop.test\r\n\r\n").await;
    let mut bytes = Vec::new();
    let read = tokio::time::timeout(SOON, client.0.read_to_end(&mut bytes)).await.expect("the proxy should close");
    assert!(read.is_err() || bytes.ends_with(b"hi"), "{}", String::from_utf8_lossy(&bytes));
    read.is_ok()
}

#[tokio::test]
async fn an_answer_that_the_close_delimits_is_reset_where_it_breaks_off() {
    let bench = Bench::start();
    let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n";
    for (end, well) in [("", false), ("0\r\n\r\n", true), ("x", false)] {
        let answer: &'static str = Box::leak(format!("{head}{end}").into_boxed_str());
        let upstream = Upstream::says(Box::leak(Box::new([answer]))).await;
        bench.routes(&[("shop.test:http", upstream.url())]);
        assert_eq!(ends_well(&bench).await, well, "{end:?}");
    }
}

#[tokio::test]
async fn leave_that_is_never_given_is_the_upstreams_fault() {
    let mut bench = Bench::start();
    let upstream = Upstream::listen(|mut socket| async move {
        read_head(&mut socket).await;
        std::future::pending().await
    })
    .await;
    bench.routes(&[("shop.test:http", format!(r#"{{"to":"{}","response_timeout":"100ms"}}"#, upstream.url()))]);
    let mut client = Raw::connect(bench.http).await;
    client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 500000\r\nExpect: 100-continue\r\n\r\n").await;
    let response = client.rest().await;
    assert_eq!((status(&response), field(&response, "roo-error")), (504, Some("upstream-timeout")));
    told(&mut bench, "upstream-timeout").await;
}

#[tokio::test]
async fn leave_that_was_given_and_not_used_is_the_clients_fault() {
    const TIMEOUTS: &str = r#""response_timeout":"2s","body_timeout":"2s""#;
    let bench = Bench::start();
    let upstream = Upstream::listen(|mut socket| async move {
        read_head(&mut socket).await;
        socket.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").await.unwrap();
        std::future::pending().await
    })
    .await;
    bench.routes(&[("shop.test:http", format!(r#"{{"to":"{}",{TIMEOUTS}}}"#, upstream.url()))]);
    let mut client = Raw::connect(bench.http).await;
    client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 500000\r\nExpect: 100-continue\r\n\r\n").await;
    let response = client.rest().await;
    assert!(response.starts_with("HTTP/1.1 100 ") && response.contains("HTTP/1.1 408 "), "{response}");
}

#[tokio::test]
async fn a_body_that_waits_for_leave_is_not_waited_for_behind_the_answer() {
    let (bench, upstream) = (Bench::start(), early().await);
    bench.routes(&[("shop.test:http", upstream.unbuffered())]);
    let mut client = Raw::connect(bench.http).await;
    client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n").await;
    assert_eq!(status(&client.rest().await), 200);
}

async fn told(bench: &mut Bench, expected: &str) {
    match tokio::time::timeout(SOON, bench.events.next()).await.unwrap() {
        Some(Event::UpstreamFailed { reason, .. }) => assert_eq!(reason, expected),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn the_owner_is_told_of_framing_that_is_broken() {
    let mut bench = Bench::start();
    let upstream = Upstream::says(&["HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nhi"]).await;
    bench.routes(&[("shop.test:http", upstream.url())]);
    let response = get(bench.http, "shop.test").await;
    assert_eq!((status(&response), field(&response, "roo-error")), (502, Some("upstream-invalid-response")));
    told(&mut bench, "upstream-invalid-response").await;
}

#[tokio::test]
async fn what_came_with_an_interim_head_is_kept() {
    let bench = Bench::start();
    let seen = Arc::new(Notify::new());
    let go_on = seen.clone();
    let upstream = Upstream::listen(move |mut socket| {
        let go_on = go_on.clone();
        async move {
            read_head(&mut socket).await;
            let (first, rest) = OK.split_at(20);
            let hints = [b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n", first].concat();
            socket.write_all(&hints).await.unwrap();
            go_on.notified().await;
            socket.write_all(rest).await.unwrap();
            std::future::pending().await
        }
    })
    .await;
    bench.routes(&[("shop.test:http", upstream.with_interim_responses())]);
    let mut client = Raw::connect(bench.http).await;
    client.send("GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n").await;
    client.read_until("103 Early Hints").await;
    seen.notify_one();
    let response = client.rest().await;
    assert!(response.contains("HTTP/1.1 200 OK\r\n") && response.ends_with("ok"), "{response}");
}

#[tokio::test]
async fn a_client_that_closes_its_side_behind_its_request_has_its_answer() {
    const HINTS: &str = "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n";
    const HALF: &str = "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf";
    let bench = Bench::start();
    let next = Arc::new(Notify::new());
    let go_on = next.clone();
    let upstream = Upstream::listen(move |mut socket| {
        let go_on = go_on.clone();
        async move {
            read_head(&mut socket).await;
            for part in [HINTS, HALF, "whole"] {
                go_on.notified().await;
                socket.write_all(part.as_bytes()).await.unwrap();
            }
        }
    })
    .await;
    bench.routes(&[("shop.test:http", upstream.with_interim_responses())]);
    let mut client = Raw::connect(bench.http).await;
    client.send("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
    client.0.shutdown().await.unwrap();
    // With each part the proxy looks at its client, and finds the end of what that sends.
    for end in ["103 Early Hints", "half", "whole"] {
        next.notify_one();
        client.read_until(end).await;
    }
    assert_eq!(client.rest().await, "", "nothing can follow");
}

#[tokio::test]
async fn an_answer_may_come_byte_by_byte() {
    let bench = Bench::start();
    let upstream = Upstream::listen(|mut socket| async move {
        socket.set_nodelay(true).unwrap();
        read_head(&mut socket).await;
        for byte in [b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n", OK].concat() {
            socket.write_all(&[byte]).await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
    bench.routes(&[("shop.test:http", upstream.with_interim_responses())]);
    let response = get(bench.http, "shop.test").await;
    assert!(response.starts_with("HTTP/1.1 103 ") && response.contains("HTTP/1.1 200 OK\r\n"), "{response}");
    assert!(response.ends_with("ok"), "{response}");
}

#[tokio::test]
async fn half_a_head_behind_a_request_is_408_in_its_time() {
    // A connection between two requests may wait for much longer.
    let timeouts = Timeouts { header: Duration::from_secs(2), ..Timeouts::default() };
    let (bench, upstream) = (Bench::with(Config { timeouts, ..Config::default() }), Upstream::echo("a").await);
    bench.routes(&[("shop.test:http", upstream.url())]);
    let mut client = Raw::connect(bench.http).await;
    client.send("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\nGET / HTTP/1.1\r\nHo").await;
    let responses = client.rest().await;
    assert!(responses.starts_with("HTTP/1.1 200 ") && responses.contains("HTTP/1.1 408 "), "{responses}");
}

#[tokio::test]
async fn who_goes_on_sending_still_gets_the_refusal() {
    let upstream = Upstream::says(&["HTTP/1.1 413 Content Too Large\r\nContent-Length: 2\r\n\r\nno"]).await;
    let bench = Bench::start();
    bench.routes(&[("shop.test:http", upstream.url())]);
    for host in ["shop.test", "unknown.test"] {
        let mut client = Raw::connect(bench.http).await;
        client.send(&format!("POST / HTTP/1.1\r\nHost: {host}\r\nContent-Length: 1000000\r\n\r\n")).await;
        // Longer than the proxy waits for a client that says nothing.
        for _ in 0..12 {
            tokio::time::sleep(Duration::from_millis(200)).await;
            client.send("more of it").await;
        }
        let mut bytes = Vec::new();
        client.0.shutdown().await.unwrap();
        let read = tokio::time::timeout(SOON, client.0.read_to_end(&mut bytes)).await.expect("it should end");
        let response = String::from_utf8_lossy(&bytes);
        assert!(
            read.is_ok() && response.starts_with("HTTP/1.1 ") && response.contains("onnection: close"),
            "{response}"
        );
    }
}

#[tokio::test]
async fn a_client_that_has_said_its_last_is_not_waited_for() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("a").await);
    bench.routes(&[("shop.test:http", upstream.url())]);
    let head = "GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n";
    let mut done = Raw::connect(bench.http).await;
    done.send(head).await;
    assert_eq!(status(&done.rest().await), 200);
    // This one is, and the one worker has gone on since.
    let began = std::time::Instant::now();
    let mut talkative = Raw::connect(bench.http).await;
    talkative.send(&head.repeat(2)).await;
    assert_eq!(status(&talkative.rest().await), 200);
    let open = bench.control.stats().connections;
    // For a second.
    assert!(open == 1 || open == 0 && began.elapsed() >= Duration::from_secs(1), "{open}");
}

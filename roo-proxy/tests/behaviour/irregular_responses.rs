//! Responses that break the syntax rules: served if they have one meaning, refused with their own error code otherwise.

use tokio::io::AsyncWriteExt;

use crate::bench::Bench;
use crate::client::{field, get, request1, request2, status, text};
use crate::upstream::{Upstream, read_head};

/// Answers every request with `response`, in pieces of so many bytes, and keeps the connection open.
async fn serving(response: &'static str, piece: usize) -> (Bench, Upstream) {
    let upstream = Upstream::listen(move |mut socket| async move {
        socket.set_nodelay(true).unwrap();
        while !read_head(&mut socket).await.is_empty() {
            for piece in response.as_bytes().chunks(piece) {
                let _ = socket.write_all(piece).await;
                tokio::time::sleep(std::time::Duration::ZERO).await;
            }
        }
    });
    let (bench, upstream) = (Bench::start(), upstream.await);
    bench.routes(&[("shop.test:http", upstream.url()), ("shop.test:https", upstream.url())]);
    (bench, upstream)
}

#[tokio::test]
async fn a_response_with_one_meaning_is_served_and_its_connection_is_not_reused() {
    for response in [
        "HTTP/1.1 200 OK\nX-A: b c\nContent-Length: 5\n\nh\n\r\no",
        "HTTP/1.1 200 OK\r\nX-A: b c\nContent-Length: 5\r\n\nh\n\r\no",
        "HTTP/1.1 100 Continue\n\nHTTP/1.1 200 OK\r\nX-A: b c\r\nContent-Length: 5\r\n\r\nh\n\r\no",
        "\r\nHTTP/1.1  200 OK\r\nX-A : b\r\n c\r\nContent-Length: 5\r\n\r\nh\n\r\no",
        "HTTP/1.1 200 OK\r\nX-A: b c\r\nContent-Length: 5\r\nContent-Length: 5\r\n\r\nh\n\r\no",
        "HTTP/1.1 200 OK\r\nX-A: b c\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nh\n\r\no\r\n0\r\n\r\n",
        "HTTP/1.1 200 OK\r\nX-A: b c\r\nTransfer-Encoding: chunked\r\n\r\n5   \r\nh\n\r\no\r\n0   \r\n\r\n",
        "HTTP/1.1 200 OK\nX-A: b c\nTransfer-Encoding: chunked\n\n5\nh\n\r\no\n0\n\n",
    ] {
        for piece in [3, usize::MAX] {
            let (bench, upstream) = serving(response, piece).await;
            let (mut one, mut two) = (bench.http1().await, bench.https2("shop.test").await);
            for is_http2 in [false, true, false] {
                let answer = match is_http2 {
                    false => one.send_request(request1("GET", "shop.test", "/")).await.unwrap(),
                    true => two.send_request(request2("GET", "shop.test", "/")).await.unwrap(),
                };
                assert_eq!(answer.status(), 200, "{response:?}");
                assert_eq!(answer.headers()["x-a"], "b c", "{response:?}");
                assert_eq!(text(answer).await, "h\n\r\no", "{response:?}");
            }
            assert_eq!(upstream.connections(), 3, "{response:?}");
        }
    }
}

#[tokio::test]
async fn a_refused_response_has_its_own_error_code() {
    for response in [
        "SSH-2.0-OpenSSH_9.6\r\n",
        "HTTP/1.1 20 OK\r\n\r\n",
        "HTTP/1.1 200 OK\r\nno colon\r\n\r\n",
        "HTTP/1.1 200 OK\nContent-Length: 1\nContent-Length: 2\n\nhi",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nnot chunked",
        "HTTP/1.1 101 Switching Protocols\r\nUpgrade: other\r\n\r\n",
    ] {
        let (bench, _upstream) = serving(response, usize::MAX).await;
        let answer = get(bench.http, "shop.test").await;
        let expected = "upstream-invalid-response";
        assert_eq!((status(&answer), field(&answer, "roo-error")), (502, Some(expected)), "{response:?}");
        let answer = bench.https2("shop.test").await.send_request(request2("GET", "shop.test", "/")).await.unwrap();
        assert_eq!(answer.headers()["roo-error"], expected, "{response:?}");
    }
}

#[tokio::test]
async fn a_malformed_http2_response_has_the_same_error_code() {
    let upstream = Upstream::streams(10, |_, mut respond| async move {
        let response = http::Response::builder().header("content-length", "many").body(()).unwrap();
        let _stream = respond.send_response(response, false);
        std::future::pending::<()>().await;
    });
    let (bench, upstream) = (Bench::start(), upstream.await);
    bench.routes(&[("shop.test:http", upstream.h2c())]);
    let answer = get(bench.http, "shop.test").await;
    assert_eq!((status(&answer), field(&answer, "roo-error")), (502, Some("upstream-invalid-response")));
}

#[tokio::test]
async fn the_limit_for_a_response_head_is_exact() {
    const LIMIT: usize = 128 * 1024;
    for (bytes, expected) in [(LIMIT, 200), (LIMIT + 1, 502), (140_000, 502)] {
        let start = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nX-Large: ";
        let head = format!("{start}{}\r\n\r\n", "a".repeat(bytes - start.len() - 4));
        let (bench, _upstream) = serving(head.leak(), usize::MAX).await;
        assert_eq!(status(&get(bench.http, "shop.test").await), expected, "{bytes}");
    }
}

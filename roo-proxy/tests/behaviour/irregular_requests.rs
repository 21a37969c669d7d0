//! Requests of real clients that need special care: header spelling, request ids, unescaped targets, upgrades with a body.

use serde_json::json;
use tokio::io::AsyncWriteExt;

use crate::bench::Bench;
use crate::client::{Raw, field, full, raw, request2, status, text};
use crate::upstream::{Upstream, read_head};

/// Answers with the head that it has received, byte for byte.
async fn mirror() -> Upstream {
    Upstream::listen(|mut socket| async move {
        let head = read_head(&mut socket).await;
        let response = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{head}", head.len());
        let _ = socket.write_all(response.as_bytes()).await;
        let _ = tokio::io::copy(&mut socket, &mut tokio::io::sink()).await;
    })
    .await
}

/// The response to a request with these headers, and the head that the [`mirror`] has received.
async fn mirrored(bench: &Bench, host: &str, headers: &str, body: &str) -> (String, String) {
    let request = format!("POST / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n{body}");
    let response = raw(bench.http, &request).await;
    let received = response.split_once("\r\n\r\n").unwrap().1.to_owned();
    (response, received)
}

fn assert_has_headers(head: &str, names: &[&str]) {
    for name in names {
        assert!(head.contains(&format!("\r\n{name}: ")), "{name} is not in {head}");
    }
}

#[tokio::test]
async fn headers_reach_http1_upstreams_in_their_usual_capitals() {
    let (bench, upstream) = (Bench::start(), mirror().await);
    bench.routes(&[("shop.test:http", upstream.unbuffered()), ("shop.test:https", upstream.url())]);
    let (_, head) = mirrored(&bench, "shop.test", "content-length: 2\r\ncookie: a=1\r\nmy-OWN: 1\r\n", "hi").await;
    assert_has_headers(&head, &["Host", "Content-Length", "Cookie", "my-OWN", "X-Request-Id", "X-Origin-Host"]);
    assert_has_headers(
        &head,
        &["X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Proto", "X-Real-IP"],
    );
    let (_, head) = mirrored(&bench, "shop.test", "transfer-encoding: chunked\r\nte: trailers\r\n", "0\r\n\r\n").await;
    assert_has_headers(&head, &["Transfer-Encoding", "TE", "Connection"]);

    let names = ["Content-Type", "Authorization", "Accept", "SOAPAction", "X-My-Own", "Content-MD5"];
    let mut request = request2("POST", "shop.test", "/").map(|_| full("hi"));
    for name in names {
        request.headers_mut().insert(http::HeaderName::try_from(name).unwrap(), "1".parse().unwrap());
    }
    let head = text(bench.https2("shop.test").await.send_request(request).await.unwrap()).await;
    assert_has_headers(&head, &names);
    assert_has_headers(&head, &["Host", "Content-Length"]);
}

#[tokio::test]
async fn roos_own_headers_reach_http1_clients_in_their_usual_capitals() {
    let upstream = Upstream::listen(|mut socket| async move {
        read_head(&mut socket).await;
        let _ = socket.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nmy-OWN: 1\r\nx-tight:1\r\n\r\nfw").await;
    })
    .await;
    let directory = tempfile::tempdir().unwrap();
    let file = std::fs::File::create(directory.path().join("firmware.bin")).unwrap();
    // A file that was changed just now gets no `Last-Modified`.
    file.set_modified(std::time::SystemTime::now() - std::time::Duration::from_secs(3600)).unwrap();
    let bench = Bench::with_file_root(directory.path());
    let edits = json!({"response": {"set": {"x-frame-options": "DENY", "cache-control": "no-store"}}});
    bench.routes(&[
        ("proxied.test:http", json!({"to": upstream.url(), "headers": edits}).to_string()),
        ("files.test:http", format!("file:{}", directory.path().display())),
    ]);

    for (host, names) in [
        ("proxied.test", &["X-Frame-Options", "Cache-Control", "my-OWN", "x-tight"][..]),
        ("files.test", &["Content-Type", "ETag", "Last-Modified", "Accept-Ranges"]),
        ("unknown.test", &["Content-Type", "Roo-Error"]),
    ] {
        let request = format!("GET /firmware.bin HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        let response = raw(bench.http, &request).await;
        assert_has_headers(&response, names);
        assert_has_headers(&response, &["Content-Length", "Date", "Connection", "X-Request-Id"]);
    }
}

#[tokio::test]
async fn a_route_may_keep_a_well_formed_request_id() {
    let (bench, upstream) = (Bench::start(), mirror().await);
    let keeping = json!({"to": upstream.url(), "request_id": "keep"}).to_string();
    bench.routes(&[
        ("shop.test:http", upstream.url()),
        ("hook.test:http", keeping.clone()),
        ("hook.test:https", keeping),
    ]);
    for (host, id, is_kept) in
        [("hook.test", "7f-3c", true), ("hook.test", "<b>", false), ("shop.test", "7f-3c", false)]
    {
        let (response, head) = mirrored(&bench, host, &format!("X-Request-Id: {id}\r\n"), "").await;
        assert_eq!(field(&head, "x-request-id") == Some(id), is_kept, "{head}");
        assert_eq!(field(&response, "x-request-id"), field(&head, "x-request-id"));
    }
    let mut request = request2("GET", "hook.test", "/");
    request.headers_mut().insert("x-request-id", "7f-3c".parse().unwrap());
    let response = bench.https2("hook.test").await.send_request(request).await.unwrap();
    assert_eq!(response.headers()["x-request-id"], "7f-3c");
    assert_eq!(field(&text(response).await, "x-request-id"), Some("7f-3c"));
}

#[tokio::test]
async fn underscore_aliases_are_dropped_unless_they_are_of_framing_headers() {
    let (bench, upstream) = (Bench::start(), mirror().await);
    bench.routes(&[("shop.test:http", upstream.url())]);
    for name in ["x_request_id", "X_Forwarded_For", "X-Real_IP", "client_cert"] {
        let (response, head) = mirrored(&bench, "shop.test", &format!("{name}: forged\r\napi_key: 1\r\n"), "").await;
        assert_eq!((status(&response), field(&head, "api_key")), (200, Some("1")), "{name}");
        assert!(!head.contains("forged"), "{head}");
    }
    for header in ["Content_Length: 0\r\n", "Transfer_Encoding: chunked\r\n"] {
        assert_eq!(status(&mirrored(&bench, "shop.test", header, "").await.0), 400, "{header}");
    }
}

#[tokio::test]
async fn unescaped_targets_reach_http1_upstreams_unchanged_and_http2_upstreams_encoded() {
    let (bench, one, two) = (Bench::start(), mirror().await, Upstream::echo_h2c("two").await);
    bench.routes(&[("one.test:http", one.url()), ("two.test:http", two.h2c())]);
    let target = r#"/q?query=up{job="node"}>0"#;
    for (host, expected) in [("one.test", target), ("two.test", "/q?query=up{job=%22node%22}%3E0")] {
        let response =
            raw(bench.http, &format!("GET {target} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n")).await;
        assert!(status(&response) == 200 && response.contains(expected), "{response}");
    }
}

/// Switches protocols as soon as it has the head, then echoes everything behind the head.
async fn switching() -> Upstream {
    Upstream::listen(|mut socket| async move {
        let received = read_head(&mut socket).await;
        let (_, early) = received.split_once("\r\n\r\n").unwrap();
        let response = format!("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n{early}");
        socket.write_all(response.as_bytes()).await.unwrap();
        let (mut from, mut to) = socket.split();
        let _ = tokio::io::copy(&mut from, &mut to).await;
    })
    .await
}

fn upgrade(protocol: &str, framing: &str) -> String {
    format!("POST /exec HTTP/1.1\r\nHost: shop.test\r\nConnection: Upgrade\r\nUpgrade: {protocol}\r\n{framing}\r\n\r\n")
}

#[tokio::test]
async fn an_upgrade_with_a_body_becomes_a_tunnel_after_the_whole_body() {
    let (bench, upstream) = (Bench::start(), switching().await);
    bench.routes(&[("shop.test:http", upstream.url())]);
    for (bytes, sent_with_head) in [(28, 28), (28, 5), (65_536, 0)] {
        let (body, mut client) = ("b".repeat(bytes), Raw::connect(bench.http).await);
        client.send(&(upgrade("tcp", &format!("Content-Length: {bytes}")) + &body[..sent_with_head])).await;
        // Lets the 101 overtake the rest of the body; the result is the same if it does not.
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        client.send(&format!("{}ping", &body[sent_with_head..])).await;
        let response = client.read_until("ping").await;
        assert_eq!((status(&response), response.split_once("\r\n\r\n").unwrap().1), (101, &*format!("{body}ping")));
    }
}

#[tokio::test]
async fn an_upgrade_with_an_unbounded_body_or_to_websocket_is_refused() {
    let (bench, upstream) = (Bench::start(), switching().await);
    bench.routes(&[("shop.test:http", upstream.url())]);
    for (protocol, framing) in
        [("tcp", "Content-Length: 65537"), ("tcp", "Transfer-Encoding: chunked"), ("WebSocket", "Content-Length: 1")]
    {
        assert_eq!(status(&raw(bench.http, &upgrade(protocol, framing)).await), 400, "{protocol}, {framing}");
    }
    assert_eq!(upstream.connections(), 0);
}

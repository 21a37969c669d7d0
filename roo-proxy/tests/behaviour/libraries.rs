//! Behaviour that depends on the version of a library, so that an update could change it.

use std::process::{Command, Stdio};

use rustls::crypto::SupportedKxGroup;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
use rustls::{HandshakeKind, NamedGroup};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::bench::Bench;
use crate::client::{field, get, raw, status};
use crate::upstream::{Upstream, read_head};

/// Responds with the request's head as its body, and redirects to its own address.
async fn mirror() -> Upstream {
    Upstream::listen(|mut socket| async move {
        let head = read_head(&mut socket).await;
        let location = format!("http://{}/büro", socket.local_addr().unwrap());
        let response =
            format!("HTTP/1.1 302 Found\r\nLocation: {location}\r\nContent-Length: {}\r\n\r\n{head}", head.len());
        socket.write_all(response.as_bytes()).await.unwrap();
    })
    .await
}

#[tokio::test]
async fn header_values_of_a_route_may_have_any_text() {
    let bench = Bench::start();
    let upstream = mirror().await;
    let headers = json!({
        "request": {"set": {"X-Place": "Büro"}, "add": {"X-From": "Köln {client_ip}"}},
        "response": {"set": {"X-Room": "Küche"}},
    });
    let media_type = "text/plain; title=\"Büro\"";
    bench.routes(&[
        ("shop.test:http", json!({"to": upstream.url(), "headers": headers, "rewrite_location": true}).to_string()),
        ("fixed.test:http", json!({"respond": {"body": "hello", "type": media_type}}).to_string()),
    ]);

    let response = get(bench.http, "shop.test").await;
    assert_eq!(field(&response, "x-room"), Some("Küche"), "{response}");
    assert!(response.contains(": Büro\r\n") && response.contains(": Köln 127.0.0.1\r\n"), "{response}");
    assert_eq!(field(&response, "location"), Some("http://shop.test/büro"));
    assert_eq!(field(&get(bench.http, "fixed.test").await, "content-type"), Some(media_type));
}

#[tokio::test]
async fn a_redirect_keeps_a_target_that_is_not_ascii() {
    let bench = Bench::start();
    let redirect = json!({"redirect": {"from": "^/old/(.*)", "to": "/new/$1"}});
    bench.routes(&[("moved.test:http", redirect.to_string()), ("shop.test:https", "http://127.0.0.1:1".to_owned())]);

    for (host, end) in [("moved.test", "/new/b%C3%BCro"), ("shop.test", "/old/büro")] {
        let request = format!("GET /old/büro HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        let response = raw(bench.http, &request).await;
        assert!(field(&response, "location").is_some_and(|location| location.ends_with(end)), "{response}");
    }
}

#[tokio::test]
async fn a_rewrite_prefers_the_first_branch_of_an_alternation() {
    let bench = Bench::start();
    let upstream = mirror().await;
    let route = json!({"to": upstream.url(), "rewrite": {"from": "^/(.*/v1|.*/v2)/(.*)$", "to": "/$2"}});
    bench.routes(&[("shop.test:http", route.to_string())]);

    let response = raw(bench.http, "GET /shop/v1/docs/v2/a HTTP/1.0\r\nHost: shop.test\r\n\r\n").await;
    assert!(response.contains("GET /docs/v2/a HTTP"), "{response}");
}

/// The client lists `groups` in this order, and sends a key share for the first one.
async fn key_exchange(bench: &Bench, groups: &[&'static dyn SupportedKxGroup]) -> (NamedGroup, HandshakeKind) {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    provider.kx_groups = groups.to_vec();
    let stream = bench.tls_by(provider, "shop.test", &[]).await.unwrap();
    let session = stream.get_ref().1;
    (session.negotiated_key_exchange_group().unwrap().name(), session.handshake_kind().unwrap())
}

#[tokio::test]
async fn a_client_without_a_post_quantum_group_needs_no_second_round_trip() {
    let bench = Bench::start();
    bench.routes(&[("shop.test:https", "http://127.0.0.1:1")]);
    for groups in [
        &[X25519, SECP256R1, SECP384R1][..],
        &[X25519, SECP384R1],
        &[SECP256R1, SECP384R1, X25519],
        &[SECP384R1, X25519],
        &[SECP384R1],
    ] {
        assert_eq!(key_exchange(&bench, groups).await, (groups[0].name(), HandshakeKind::Full), "{groups:?}");
    }
}

#[tokio::test]
async fn the_post_quantum_group_wins_wherever_a_client_lists_it() {
    let bench = Bench::start();
    bench.routes(&[("shop.test:https", "http://127.0.0.1:1")]);
    for groups in [[X25519, X25519MLKEM768], [SECP384R1, X25519MLKEM768]] {
        assert_eq!(key_exchange(&bench, &groups).await.0, NamedGroup::X25519MLKEM768);
    }
}

/// Requests `/` with OpenSSL's client. Returns the response, among the names of the handshake messages.
fn openssl_get(bench: &Bench, options: &[&str]) -> String {
    let mut command = Command::new("openssl");
    command.args(["s_client", "-connect", &bench.https.to_string(), "-servername", "shop.test", "-ign_eof", "-msg"]);
    let mut client = command.args(options).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

    let request = b"GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n";
    std::io::Write::write_all(client.stdin.as_mut().unwrap(), request).unwrap();
    String::from_utf8_lossy(&client.wait_with_output().unwrap().stdout).into_owned()
}

/// The ticket is for SHA-384, and Roo asks for another key share with SHA-256. So the second hello leaves the ticket out.
#[tokio::test]
async fn a_client_with_a_former_servers_ticket_survives_a_hello_retry() {
    let (former, current) = (Bench::start(), Bench::start());
    for bench in [&former, &current] {
        bench.routes(&[("shop.test:https", json!({"respond": {"body": "hello"}}).to_string())]);
    }
    let directory = tempfile::tempdir().unwrap();
    let ticket = directory.path().join("ticket").display().to_string();
    openssl_get(&former, &["-ciphersuites", "TLS_AES_256_GCM_SHA384", "-sess_out", &ticket]);

    let suites = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384";
    let output = openssl_get(&current, &["-ciphersuites", suites, "-groups", "P-521:P-256", "-sess_in", &ticket]);
    assert_eq!(output.matches("ClientHello").count(), 2, "{output}");
    assert!(output.contains("TLS_AES_128_GCM_SHA256") && output.contains("HTTP/1.1 200"), "{output}");
}

#[tokio::test]
async fn a_client_may_offer_only_http_1_0_by_alpn() {
    let bench = Bench::start();
    let upstream = Upstream::echo("a").await;
    bench.routes(&[("shop.test:https", upstream.url())]);

    let mut stream = bench.tls("shop.test", &[b"http/1.0"]).await.unwrap();
    stream.write_all(b"GET / HTTP/1.0\r\nHost: shop.test\r\n\r\n").await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert_eq!(status(&response), 200);
}

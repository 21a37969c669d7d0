//! Authentication that is bound to a connection: NTLM, Negotiate and Kerberos.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::AsyncWriteExt;

use crate::bench::{Bench, until};
use crate::client::{Raw, field, get, request2, text};
use crate::upstream::{Upstream, read_head};

/// Treats a connection as IIS does: after credentials, it belongs to that user. A connection that has served `/close-next`
/// is closed at its next request, without a response. Also returns the number of open connections.
async fn server(name: &'static str) -> (Upstream, Arc<AtomicUsize>) {
    let open = Arc::new(AtomicUsize::new(0));
    let count = open.clone();
    let upstream = Upstream::listen(move |mut socket| {
        let open = count.clone();
        async move {
            open.fetch_add(1, Ordering::SeqCst);
            let (mut user, mut closes) = ("nobody", false);
            loop {
                let head = read_head(&mut socket).await;
                if head.is_empty() || std::mem::replace(&mut closes, head.contains("/close-next")) {
                    break;
                }
                if field(&head, "authorization").or(field(&head, "proxy-authorization")).is_some() {
                    user = "anna";
                }
                let body = format!("{name} serves {user}.");
                let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
                socket.write_all(response.as_bytes()).await.unwrap();
            }
            open.fetch_sub(1, Ordering::SeqCst);
        }
    });
    (upstream.await, open)
}

async fn ask(client: &mut Raw, path: &str, headers: &str) -> String {
    client.send(&format!("GET {path} HTTP/1.1\r\nHost: shop.test\r\n{headers}\r\n")).await;
    let mut response = client.read_until("\r\n\r\n").await;
    if !response.ends_with('.') {
        response += &client.read_until(".").await;
    }
    response.rsplit("\r\n").next().unwrap().to_owned()
}

async fn assert_others_are_anonymous(bench: &Bench) {
    for _ in 0..3 {
        let response = get(bench.http, "shop.test").await;
        assert!(response.ends_with("serves nobody."), "{response}");
    }
}

#[tokio::test]
async fn a_login_serves_only_its_own_client_connection() {
    for headers in [
        "Authorization: NTLM abc\r\n",
        "authorization: ntlm abc\r\n",
        "AUTHORIZATION:\tNegotiate\tabc \r\n",
        "Authorization: Kerberos abc\r\n",
        "Authorization: Nego2 abc\r\n",
        "Authorization: Basic abc\r\nAuthorization: NTLM abc\r\n",
        "Authorization: Basic abc, NTLM abc\r\n",
    ] {
        let (bench, (upstream, open)) = (Bench::start(), server("a").await);
        bench.routes(&[("shop.test:http", upstream.url())]);
        assert_others_are_anonymous(&bench).await;
        let mut anna = Raw::connect(bench.http).await;
        assert_eq!(ask(&mut anna, "/", headers).await, "a serves anna.", "{headers}");
        assert_others_are_anonymous(&bench).await;
        assert_eq!(ask(&mut anna, "/", "").await, "a serves anna.", "{headers}");
        drop(anna);
        until("the authenticated connection is closed", || open.load(Ordering::SeqCst) == 1).await;
        assert_others_are_anonymous(&bench).await;
    }
}

#[tokio::test]
async fn proxy_credentials_do_not_reach_the_upstream() {
    let (bench, (upstream, _)) = (Bench::start(), server("a").await);
    bench.routes(&[("shop.test:http", upstream.url())]);
    let mut anna = Raw::connect(bench.http).await;
    assert_eq!(ask(&mut anna, "/", "Proxy-Authorization: NTLM abc\r\n").await, "a serves nobody.");
    assert_others_are_anonymous(&bench).await;
}

#[tokio::test]
async fn a_login_by_http2_serves_only_its_own_client_connection() {
    let (bench, (upstream, _)) = (Bench::start(), server("a").await);
    bench.routes(&[("shop.test:http", upstream.url()), ("shop.test:https", upstream.url())]);
    let mut anna = bench.https2("shop.test").await;
    let mut login = request2("GET", "shop.test", "/");
    login.headers_mut().insert("authorization", "Negotiate abc".parse().unwrap());
    for request in [login, request2("GET", "shop.test", "/")] {
        assert_eq!(text(anna.send_request(request).await.unwrap()).await, "a serves anna.");
        assert_others_are_anonymous(&bench).await;
    }
}

#[tokio::test]
async fn a_retried_login_does_not_use_a_shared_connection() {
    let (bench, (upstream, _)) = (Bench::start(), server("a").await);
    bench.routes(&[("shop.test:http", upstream.url())]);
    assert_others_are_anonymous(&bench).await;
    let mut anna = Raw::connect(bench.http).await;
    for path in ["/close-next", "/"] {
        assert_eq!(ask(&mut anna, path, "Authorization: NTLM abc\r\n").await, "a serves anna.");
    }
    assert_others_are_anonymous(&bench).await;
    assert_eq!(upstream.connections(), 3);
}

#[tokio::test]
async fn a_login_stays_with_its_instance() {
    let (bench, (a, _), (b, _)) = (Bench::start(), server("a").await, server("b").await);
    bench.routes(&[("shop.test:http", format!("{},{}", a.url(), b.url()))]);
    let mut anna = Raw::connect(bench.http).await;
    let first = ask(&mut anna, "/", "Authorization: NTLM abc\r\n").await;
    for _ in 0..4 {
        assert_eq!(ask(&mut anna, "/", "").await, first);
    }
    assert_others_are_anonymous(&bench).await;
}

#[tokio::test]
async fn only_connection_based_schemes_get_an_http2_connection_of_their_own() {
    let (bench, upstream) = (Bench::start(), Upstream::echo_h2c("a").await);
    bench.routes(&[("shop.test:http", upstream.h2c())]);
    for (credentials, connections) in [("Basic abc", 1), ("Bearer ntlm", 1), ("Negotiate abc", 2), ("NTLM abc", 3)] {
        let mut client = Raw::connect(bench.http).await;
        client.send(&format!("GET / HTTP/1.1\r\nHost: shop.test\r\nAuthorization: {credentials}\r\n\r\n")).await;
        client.read_until(credentials).await;
        assert_eq!(upstream.connections(), connections, "{credentials}");
    }
}

#[tokio::test]
async fn a_pinned_request_leaves_the_probe_of_an_ejected_instance_to_others() {
    let (bench, (a, _)) = (Bench::start(), server("a").await);
    let b = Upstream::says(&[
        "HTTP/1.1 503 Busy\r\nContent-Length: 1\r\n\r\n.",
        "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nb.",
    ])
    .await;
    let route = serde_json::json!({"to": [a.url(), b.url()], "no_status_retry": true, "ejection": {"failures": 1, "backoff": "1ms"}});
    bench.routes(&[("shop.test:http", route.to_string())]);
    let mut anna = Raw::connect(bench.http).await;
    assert_eq!(ask(&mut anna, "/", "Authorization: NTLM abc\r\n").await, "a serves anna.");
    assert!(get(bench.http, "shop.test").await.starts_with("HTTP/1.1 503"));
    // The ejection ends.
    tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    assert_eq!(ask(&mut anna, "/", "").await, "a serves anna.");
    assert!(get(bench.http, "shop.test").await.ends_with("b."));
}

//! Client lists and authentication.

mod basic;
mod clients;
mod forward;
mod jwt;
mod oidc;
mod private;
mod redirects;

use futures_util::{SinkExt, StreamExt};
use http::{Request, Response};
use hyper::body::Incoming;
use roo_route::Route;
use serde_json::{Value, json};
use tokio_tungstenite::accept_async;
use tokio_tungstenite::tungstenite::Message;

use crate::bench::Bench;
use crate::client::{Body, field, full, raw, request1, request2, status};
use crate::upstream::Upstream;

/// Routes `shop.test` by both schemes to `upstream`, with these further fields.
fn protect(bench: &Bench, upstream: &Upstream, mut route: Value) {
    route["to"] = upstream.url().into();
    bench.routes(&[("shop.test:http", route.to_string()), ("shop.test:https", route.to_string())]);
}

/// Why a route with this `auth` is refused.
fn parse_error(auth: Value) -> String {
    json!({"to": "http://127.0.0.1:9", "auth": auth}).to_string().parse::<Route>().unwrap_err().to_string()
}

/// `GET /` with these header lines, as bytes.
async fn ask(bench: &Bench, lines: &[&str]) -> String {
    let lines: String = lines.iter().map(|line| format!("{line}\r\n")).collect();
    raw(bench.http, &format!("GET / HTTP/1.1\r\nHost: shop.test\r\n{lines}Connection: close\r\n\r\n")).await
}

fn outcome(response: &str) -> (u16, &str) {
    (status(response), field(response, "roo-error").unwrap_or_default())
}

/// What the echoing upstream saw.
fn seen(response: &str) -> Value {
    assert_eq!(status(response), 200, "{response}");
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// Checks a route on HTTP/1.1, HTTP/2, gRPC and both kinds of WebSocket. The requests of one version share a connection, so
/// one that passed must not open it for the next.
async fn check_all_protocols(bench: &Bench, route: Value, header: [&str; 3], (refused, grpc_status): (u16, &str)) {
    let [name, good, bad] = header;
    let with = |mut request: Request<Body>, value: &str| {
        request.headers_mut().insert(http::HeaderName::try_from(name).unwrap(), value.parse().unwrap());
        request
    };
    let check = |response: Response<Incoming>, status: u16| {
        assert_eq!(response.status(), status);
        assert_eq!(response.headers().contains_key("roo-error"), status == refused);
        crate::client::text(response)
    };
    let upstream = Upstream::echo("shop").await;
    protect(bench, &upstream, route.clone());
    let (mut one, mut two) = (bench.https1("shop.test").await, bench.https2("shop.test").await);
    for (value, status) in [(bad, refused), (good, 200), (bad, refused), (good, 200)] {
        one.ready().await.unwrap();
        check(one.send_request(with(request1("GET", "shop.test", "/"), value)).await.unwrap(), status).await;
        check(two.send_request(with(request2("GET", "shop.test", "/"), value)).await.unwrap(), status).await;
    }
    for (value, expected) in [(bad, Some(grpc_status)), (good, None)] {
        let mut call = with(request2("POST", "shop.test", "/shop.Cart/Add"), value);
        call.headers_mut().insert("content-type", "application/grpc".parse().unwrap());
        let response = two.send_request(call).await.unwrap();
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers().get("grpc-status").map(|status| status.to_str().unwrap()), expected);
    }

    let greeter = Upstream::listen(|socket| async move {
        let mut socket = accept_async(socket).await.unwrap();
        let _ = socket.send(Message::text("welcome")).await;
        socket.next().await;
    })
    .await;
    protect(bench, &greeter, route);
    for (value, passes) in [(bad, false), (good, true)] {
        let mut upgrade = with(request1("GET", "shop.test", "/"), value);
        for (name, value) in [
            ("connection", "upgrade"),
            ("upgrade", "websocket"),
            ("sec-websocket-version", "13"),
            ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
        ] {
            upgrade.headers_mut().insert(name, value.parse().unwrap());
        }
        one.ready().await.unwrap();
        check(one.send_request(upgrade).await.unwrap(), if passes { 101 } else { refused }).await;

        let connect = Request::connect("https://shop.test/").header("sec-websocket-version", "13");
        let connect = connect.extension(hyper::ext::Protocol::from_static("websocket")).body(full("")).unwrap();
        let response = two.send_request(with(connect, value)).await.unwrap();
        assert_eq!(response.status(), if passes { 200 } else { refused });
        assert_eq!(greeter.connections(), if passes { 2 } else { 0 });
    }
}

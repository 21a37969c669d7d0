//! Policies that edit or replace responses, on HTTP/1.1, HTTP/2 and WebSocket handshakes, and the choice of the instance.

mod balancing;
mod cache;
mod compressed_copies;
mod compression;
mod cors;

mod error_pages;
mod headers;
mod maintenance;
mod recipes;
mod wake;

use bytes::Bytes;
use http::{HeaderName, Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use roo_proxy::Config;
use serde_json::Value;

use crate::bench::{Bench, SOON};
use crate::client::{Body, full, request1, request2};
use crate::upstream::Upstream;

const HOST: &str = "shop.test";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Version {
    Http1,
    Http2,
}

const VERSIONS: [Version; 2] = [Version::Http1, Version::Http2];

type Headers<'a> = &'a [(&'static str, &'a str)];

/// A proxy with this route for [`HOST`], on both schemes.
fn proxy(route: Value) -> Bench {
    proxy_with(Config::default(), route)
}

fn proxy_with(config: Config, route: Value) -> Bench {
    let bench = Bench::with(config);
    bench.routes(&[("shop.test:https", route.to_string()), ("shop.test:http", route.to_string())]);
    bench
}

fn with_headers(mut request: Request<Body>, headers: Headers<'_>) -> Request<Body> {
    request
        .headers_mut()
        .extend(headers.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap())));
    request
}

impl Version {
    /// Sends a request on a new TLS connection. `line` is the method and the path.
    async fn start(self, bench: &Bench, line: &str, headers: Headers<'_>, body: &'static str) -> Response<Incoming> {
        let (method, path) = line.split_once(' ').unwrap();
        let complete = |request: Request<Body>| with_headers(request.map(|_| full(body)), headers);
        let sent = async {
            match self {
                Version::Http1 => bench.https1(HOST).await.send_request(complete(request1(method, HOST, path))).await,
                Version::Http2 => bench.https2(HOST).await.send_request(complete(request2(method, HOST, path))).await,
            }
        };
        tokio::time::timeout(SOON, sent).await.unwrap().unwrap()
    }

    async fn send(self, bench: &Bench, line: &str, headers: Headers<'_>) -> Response<Bytes> {
        let (head, body) = self.start(bench, line, headers, "").await.into_parts();
        Response::from_parts(head, body.collect().await.unwrap().to_bytes())
    }

    /// The response to a WebSocket handshake, and whether it opened the tunnel.
    async fn websocket(self, bench: &Bench, headers: Headers<'_>) -> (Response<Incoming>, bool) {
        if self == Version::Http1 {
            let upgrade = [("connection", "upgrade"), ("upgrade", "websocket"), ("sec-websocket-key", "a2V5")];
            let response = self.start(bench, "GET /", &[headers, &upgrade].concat(), "").await;
            let is_open = response.status() == 101;
            return (response, is_open);
        }
        let mut sender = bench.https2(HOST).await;
        // An extended CONNECT needs the server's settings, which come before any response.
        sender.send_request(request2("GET", "unknown.test", "/")).await.unwrap();
        let mut request = with_headers(request2("CONNECT", HOST, "/"), headers);
        request.extensions_mut().insert(hyper::ext::Protocol::from_static("websocket"));
        let response = sender.send_request(request).await.unwrap();
        let is_open = response.status() == 200;
        (response, is_open)
    }
}

/// All values of a header, joined by ` | `.
fn header<B>(response: &Response<B>, name: &str) -> String {
    response.headers().get_all(name).iter().map(|value| value.to_str().unwrap()).collect::<Vec<_>>().join(" | ")
}

/// Echoes each request header `NAME` as `seen-NAME`, sets `NAME` for each `reply-NAME`, takes its status from `x-status`, and
/// accepts WebSockets. The body is the path, a space and the request's body.
async fn mirror() -> Upstream {
    Upstream::serve(async |request: Request<Incoming>| {
        let (head, body) = request.into_parts();
        let mut response = Response::builder();
        for (name, value) in &head.headers {
            let name = name.as_str().strip_prefix("reply-").map_or_else(|| format!("seen-{name}"), str::to_owned);
            response = response.header(name, value);
        }
        if let Some(key) = head.headers.get("sec-websocket-key") {
            let accept = tokio_tungstenite::tungstenite::handshake::derive_accept_key(key.as_bytes());
            let response = response.status(101).header("connection", "upgrade").header("upgrade", "websocket");
            return response.header("sec-websocket-accept", accept).body(full("")).unwrap();
        }
        let status = head.headers.get("x-status").map_or("200", |status| status.to_str().unwrap());
        let body = body.collect().await.unwrap().to_bytes();
        response.status(status).body(full([head.uri.to_string().as_bytes(), b" ", &body].concat())).unwrap()
    })
    .await
}

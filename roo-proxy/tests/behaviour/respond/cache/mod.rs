//! The response cache.

mod deployments;
mod fetches;
mod privacy;
mod reuse;
mod vendors;
mod visitors;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::Incoming;
use roo_proxy::Config;
use serde_json::{Value, json};

use super::{Headers, Version, header, proxy, proxy_with};
use crate::bench::Bench;
use crate::client::full;
use crate::upstream::Upstream;

const FRESH: (&str, &str) = ("reply-cache-control", "max-age=600");
const PUBLIC: (&str, &str) = ("reply-cache-control", "public, max-age=600");
/// With [`FRESH`], a response that has just expired.
const OLD: (&str, &str) = ("reply-age", "601");

/// A proxy in front of an upstream whose body is the number of the request, padded to `x-length`. Like `mirror`, it
/// echoes headers as `seen-NAME`, sets `NAME` for each `reply-NAME`, and takes its status from `x-status`.
struct Site {
    bench: Bench,
    upstream: Upstream,
    requests: Arc<AtomicUsize>,
}

impl Site {
    async fn start(fields: Value) -> Site {
        Site::start_with(Config::default(), fields).await
    }

    async fn start_with(config: Config, fields: Value) -> Site {
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = requests.clone();
        let upstream = Upstream::serve(move |request: Request<Incoming>| {
            let mut response = Response::builder().header("seen-target", request.uri().to_string());
            for (name, value) in request.headers() {
                let name = name.as_str().strip_prefix("reply-").map_or_else(|| format!("seen-{name}"), str::to_owned);
                response = response.header(name, value);
            }
            let number =
                |name: &str| request.headers().get(name).map(|it| it.to_str().unwrap().parse::<usize>().unwrap());
            let mut body = (counter.fetch_add(1, SeqCst) + 1).to_string().into_bytes();
            body.resize(number("x-length").unwrap_or(body.len()), b' ');
            std::future::ready(response.status(number("x-status").unwrap_or(200) as u16).body(full(body)).unwrap())
        })
        .await;
        Site { bench: proxy_with(config, route(&upstream, fields)), upstream, requests }
    }

    fn edit(&self, fields: Value) {
        self.bench.only_routes(&[("shop.test:https", route(&self.upstream, fields).to_string())]);
    }

    async fn send(&self, line: &str, headers: Headers<'_>) -> Response<Bytes> {
        Version::Http1.send(&self.bench, line, headers).await
    }

    /// Whether the upstream was spared this request.
    async fn is_hit(&self, line: &str, headers: Headers<'_>) -> bool {
        let before = self.requests.load(SeqCst);
        self.send(line, headers).await;
        self.requests.load(SeqCst) == before
    }
}

fn route(upstream: &Upstream, fields: Value) -> Value {
    let mut route = json!({"to": upstream.url(), "cache": true});
    route.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    route
}

fn outcome<B>(response: &Response<B>) -> String {
    header(response, "cache-status").replace("Roo; ", "")
}

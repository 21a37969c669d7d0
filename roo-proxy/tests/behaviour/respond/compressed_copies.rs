//! The compressed copies of bodies that come again. A response that is smaller than the first one was sent from a copy,
//! because only a copy is compressed at a high level.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Frame;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use roo_proxy::Config;
use serde_json::json;

use super::compression::decode;
use super::{Headers, VERSIONS, Version, header, proxy, proxy_with};
use crate::bench::{Bench, SOON, eventually};
use crate::client::{Body, full, streamed};
use crate::upstream::Upstream;

const GZIP: (&str, &str) = ("accept-encoding", "gzip");
const TAG: (&str, &str) = ("reply-etag", "\"v1\"");

/// Similar lines in a random order, which a high level compresses far better than a fast one.
fn text(length: usize) -> Bytes {
    const WORDS: [&str; 8] = ["alpha ", "beta ", "gamma ", "delta ", "epsilon ", "zeta ", "eta ", "theta "];
    let mut random = fastrand::Rng::with_seed(1);
    let lines: Vec<String> = (0..40).map(|_| (0..8).map(|_| WORDS[random.usize(..WORDS.len())]).collect()).collect();
    std::iter::repeat_with(|| &lines[random.usize(..lines.len())]).flat_map(|line| line.bytes()).take(length).collect()
}

fn with_changed_byte(text: &[u8], place: usize) -> Bytes {
    [&text[..place], b"!", &text[place + 1..]].concat().into()
}

/// Responds with `body`, and sets `NAME` for each request header `reply-NAME`.
#[derive(Default)]
struct Application {
    body: Mutex<Bytes>,
    /// Sent once in place of `body`, whose length it must have.
    stream: Mutex<Option<Body>>,
    requests: AtomicUsize,
}

impl Application {
    async fn start(body: &Bytes) -> (Arc<Application>, Upstream) {
        let application = Arc::new(Application { body: body.clone().into(), ..Application::default() });
        let own = application.clone();
        let upstream = Upstream::serve(move |request| std::future::ready(own.respond(&request))).await;
        (application, upstream)
    }

    fn respond(&self, request: &Request<Incoming>) -> Response<Body> {
        self.requests.fetch_add(1, SeqCst);
        let body = self.body.lock().unwrap().clone();
        let mut response =
            Response::builder().header("content-type", "text/plain").header("content-length", body.len());
        for (name, value) in request.headers() {
            if let Some(name) = name.as_str().strip_prefix("reply-") {
                response = response.header(name, value);
            }
        }
        response.body(self.stream.lock().unwrap().take().unwrap_or_else(|| full(body))).unwrap()
    }
}

/// Expects `text`, and returns the size of the compressed body.
async fn fetch(bench: &Bench, version: Version, line: &str, headers: Headers<'_>, text: &[u8]) -> usize {
    let response = version.send(bench, line, headers).await;
    let (plain, is_complete) = decode(&header(&response, "content-encoding"), response.body());
    assert!(is_complete && plain == text, "{version:?} {line} {headers:?}");
    response.body().len()
}

/// Repeats a request until its response is from a copy, and returns the size of that.
async fn fetch_copy(bench: &Bench, line: &str, headers: Headers<'_>, text: &[u8]) -> usize {
    let first = fetch(bench, Version::Http1, line, headers, text).await;
    let mut size = first;
    eventually("the response is smaller than the first", async || {
        size = fetch(bench, Version::Http1, line, headers, text).await;
        size < first / 10 * 8
    })
    .await;
    size
}

#[tokio::test]
async fn a_body_that_comes_often_is_sent_from_a_smaller_copy_in_each_coding() {
    let text = text(20_000);
    let (application, upstream) = Application::start(&text).await;
    for coding in ["zstd", "br", "gzip"] {
        let bench = proxy(json!({"to": upstream.url(), "compress": true}));
        let headers = [("accept-encoding", coding), TAG];
        let size = fetch_copy(&bench, "GET /", &headers, &text).await;

        let requests = application.requests.load(SeqCst);
        for version in VERSIONS {
            assert_eq!(fetch(&bench, version, "GET /?v=2", &headers, &text).await, size, "{coding}");
        }
        assert_eq!(application.requests.load(SeqCst), requests + VERSIONS.len());
    }
}

#[tokio::test]
async fn the_copy_of_a_cached_response_is_compressed_again_too() {
    let text = text(20_000);
    let (application, upstream) = Application::start(&text).await;
    let bench = proxy(json!({"to": upstream.url(), "compress": true, "cache": true}));
    fetch_copy(&bench, "GET /", &[GZIP, ("reply-cache-control", "max-age=600")], &text).await;
    assert_eq!(application.requests.load(SeqCst), 1);
}

#[tokio::test]
async fn a_body_that_changes_under_the_same_headers_is_never_stale() {
    let text = text(300_000);
    let (application, upstream) = Application::start(&text).await;
    let bench = proxy(json!({"to": upstream.url(), "compress": true}));
    for (version, place) in [(Version::Http1, 0), (Version::Http2, 150_000), (Version::Http1, text.len() - 1)] {
        for body in [text.clone(), with_changed_byte(&text, place)] {
            *application.body.lock().unwrap() = body.clone();
            for _ in 0..3 {
                fetch(&bench, version, "GET /", &[GZIP, TAG], &body).await;
            }
        }
    }
}

#[tokio::test]
async fn a_file_is_sent_from_a_copy_until_it_changes() {
    let root = tempfile::tempdir().unwrap();
    let config = Config { file_roots: [root.path().to_owned()].into(), ..Config::default() };
    let bench = proxy_with(config, json!({"to": format!("file:{}", root.path().display()), "compress": true}));
    for length in [10_000, 150_000] {
        let text = text(length);
        std::fs::write(root.path().join("app.js"), &text).unwrap();
        let headers = [GZIP, ("cookie", "session=1")];
        let size = fetch_copy(&bench, "GET /app.js", &headers, &text).await;
        assert_eq!(fetch(&bench, Version::Http2, "GET /app.js", &headers, &text).await, size);

        let changed = with_changed_byte(&text, length - 1);
        std::fs::write(root.path().join("app.js"), &changed).unwrap();
        fetch(&bench, Version::Http1, "GET /app.js", &headers, &changed).await;
    }
}

#[tokio::test]
async fn only_a_shareable_body_is_kept_and_only_from_its_second_appearance() {
    let text = text(5_000);
    let (application, upstream) = Application::start(&text).await;
    let bench = proxy(json!({"to": upstream.url(), "compress": true}));
    let mut paths = (0..).map(|number| format!("/{number}"));
    let mut kept_after = async |method: &str, headers: Headers<'_>, text: &[u8]| {
        let line = format!("{method} {}", paths.next().unwrap());
        let before = bench.control.cached_bytes();
        for appearance in 1..=2 {
            fetch(&bench, Version::Http1, &line, &[&[GZIP], headers].concat(), text).await;
            if bench.control.cached_bytes() > before {
                return Some(appearance);
            }
        }
        None
    };

    for headers in [
        &[TAG][..],
        &[("reply-last-modified", "Fri, 01 Jan 2027 00:00:00 GMT")],
        &[TAG, ("reply-cache-control", "no-cache")],
        &[TAG, ("cookie", "session=1"), ("reply-cache-control", "public")],
    ] {
        assert_eq!(kept_after("GET", headers, &text).await, Some(2), "{headers:?}");
    }
    for headers in [
        &[][..],
        &[TAG, ("reply-cache-control", "max-age=0, Private")],
        &[TAG, ("reply-cache-control", "no-store")],
        &[TAG, ("reply-cdn-cache-control", "no-store")],
        &[TAG, ("reply-set-cookie", "session=1")],
        &[TAG, ("cache-control", "no-store")],
        &[TAG, ("cookie", "session=1")],
        &[TAG, ("authorization", "Bearer 1")],
        &[TAG, ("x-api-key", "1")],
    ] {
        assert_eq!(kept_after("GET", headers, &text).await, None, "{headers:?}");
    }
    assert_eq!(kept_after("POST", &[TAG], &text).await, None);

    let long = Bytes::from(vec![b'a'; (4 << 20) + 1]);
    *application.body.lock().unwrap() = long.clone();
    assert_eq!(kept_after("GET", &[TAG], &long).await, None);
}

#[tokio::test]
async fn a_known_body_that_arrives_slowly_streams_and_one_that_breaks_off_ends_in_an_error() {
    let text = text(40_000);
    let (application, upstream) = Application::start(&text).await;
    for is_whole in [true, false] {
        let bench = proxy(json!({"to": upstream.url(), "compress": true}));
        for _ in 0..2 {
            fetch(&bench, Version::Http1, "GET /", &[GZIP, TAG], &text).await;
        }

        let (sender, body) = streamed();
        *application.stream.lock().unwrap() = Some(body);
        let mut response = Version::Http1.start(&bench, "GET /", &[GZIP, TAG], "").await;
        sender.send(Frame::data(text.slice(..30_000))).await.unwrap();
        if !is_whole {
            drop(sender);
            assert!(response.collect().await.is_err());
            continue;
        }

        let mut received = Vec::new();
        while decode("gzip", &received).0 != text[..30_000] {
            let frame = tokio::time::timeout(SOON, response.frame()).await.expect("the start was held back");
            received.extend(frame.unwrap().unwrap().into_data().unwrap());
        }
        sender.send(Frame::data(text.slice(30_000..))).await.unwrap();
        received.extend(response.collect().await.unwrap().to_bytes());
        assert!(decode("gzip", &received) == (text.to_vec(), true));
    }
}

#[tokio::test]
async fn copies_stay_within_the_limit_and_evict_no_cached_response() {
    const LIMIT: u64 = 1_000_000;
    const PAGES: usize = 25;
    let text = text(20_000);
    let (_application, upstream) = Application::start(&text).await;
    let config = Config { cache_bytes: LIMIT, ..Config::default() };
    let bench = proxy_with(config, json!({"to": upstream.url(), "compress": true, "cache": true}));
    let cache_status = async |page: usize| {
        let headers = [("reply-cache-control", "max-age=600")];
        header(&Version::Http1.send(&bench, &format!("GET /cached/{page}"), &headers).await, "cache-status")
    };
    for page in 0..PAGES {
        cache_status(page).await;
    }
    let cached_bytes = bench.control.cached_bytes();

    // Without a lifetime, the response cache does not store these.
    for script in (0..PAGES).flat_map(|script| [script; 2]) {
        fetch(&bench, Version::Http1, &format!("GET /{script}"), &[GZIP, TAG], &text).await;
        assert!(bench.control.cached_bytes() <= cached_bytes + LIMIT / 4);
    }
    assert!(bench.control.cached_bytes() > cached_bytes + text.len() as u64);
    for page in 0..PAGES {
        assert_eq!(cache_status(page).await, "Roo; hit");
    }
}

//! `accel_redirect`.

use std::os::unix::fs::symlink;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use super::{PROTOCOLS, Protocol, Server, noise, outcome};
use crate::client::full;
use crate::upstream::Upstream;

const FILES: &[(&str, &[u8])] = &[
    ("private/a b.pdf", b"0123456789"),
    ("private/.hidden/data.json", b"{}"),
    ("private/eu/a.txt", b"shadowed"),
    ("archive/a.txt", b"archived"),
    ("private2/a.txt", b"neighbour"),
    ("secret", b"outside"),
];

const DOWNLOAD: &str = "/get?/protected/a%20b.pdf";

struct Shop {
    server: Server,
    application: Upstream,
    requests: Arc<AtomicUsize>,
}

impl Shop {
    /// The application names the file that the query has. It responds with the request's `Reply-*` headers.
    async fn start(settings: Value) -> Shop {
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = requests.clone();
        let application = Upstream::serve(move |request| {
            counted.fetch_add(1, Ordering::SeqCst);
            let mut response = http::Response::builder();
            if let Some(file) = request.uri().query() {
                response = response.header("x-accel-redirect", file);
            }
            for (name, value) in request.headers() {
                match name.as_str().strip_prefix("reply-") {
                    Some("status") => response = response.status(value.as_bytes()),
                    Some(name) => response = response.header(name, value),
                    None => {}
                }
            }
            std::future::ready(response.body(full("page")).unwrap())
        });

        let shop = Shop { server: Server::start(FILES), application: application.await, requests };
        shop.route(settings);
        shop
    }

    fn route(&self, mut settings: Value) {
        let (private, archive) = (self.server.path("private"), self.server.path("archive"));
        settings["accel_redirect"] = json!({ "/protected/": private, "/protected/eu": archive });
        self.server.rules(&self.application.url(), &[("", settings)]);
    }

    async fn assert_outcomes(&self, cases: &[(&str, (u16, &str))]) {
        for (target, expected) in cases {
            assert_eq!(outcome(&self.server.get(target, &[]).await), *expected, "{target}");
        }
    }
}

#[tokio::test]
async fn the_named_file_replaces_the_response_with_ranges_and_conditions() {
    let shop = Shop::start(json!({})).await;
    for protocol in PROTOCOLS {
        let whole = shop.server.send(protocol, "GET", DOWNLOAD, &[]).await;
        assert_eq!(outcome(&whole), (200, "0123456789"), "{protocol:?}");
        assert_eq!(whole.header("content-type"), Some("application/pdf"));
        assert_eq!(whole.header("cache-control"), Some("private, no-cache"));
        assert_eq!(whole.header("x-accel-redirect"), None);

        for method in ["GET", "POST"] {
            let part = shop.server.send(protocol, method, DOWNLOAD, &[("range", "bytes=2-4")]).await;
            assert_eq!(outcome(&part), (206, "234"), "{protocol:?} {method}");
        }
        let known = [("if-none-match", whole.header("etag").unwrap())];
        assert_eq!(outcome(&shop.server.send(protocol, "GET", DOWNLOAD, &known).await), (304, ""));
        let head = shop.server.send(protocol, "HEAD", DOWNLOAD, &[]).await;
        assert_eq!((outcome(&head), head.header("content-length")), ((200, ""), Some("10")));
    }
}

#[tokio::test]
async fn only_the_headers_about_the_file_and_cookies_stay() {
    let defaults = json!({ "response": { "default": { "cache-control": "max-age=5" } } });
    let shop = Shop::start(json!({ "headers": defaults, "error_pages": { "html": "sorry" } })).await;
    let kept = [
        ("reply-content-type", "text/x-invoice"),
        ("reply-content-disposition", "attachment"),
        ("reply-cache-control", "max-age=60"),
        ("reply-set-cookie", "session=1"),
    ];
    let dropped = [("reply-status", "403"), ("reply-content-encoding", "gzip"), ("reply-x-internal", "1")];
    let headers = [&kept[..], &dropped].concat();

    let response = shop.server.get(DOWNLOAD, &headers).await;
    assert_eq!(outcome(&response), (200, "0123456789"));
    for (name, value) in kept {
        assert_eq!(response.header(&name["reply-".len()..]), Some(value));
    }
    assert_eq!((response.header("content-encoding"), response.header("x-internal")), (None, None));

    let missing = shop.server.get("/get?/protected/none", &headers).await;
    assert_eq!((missing.status, missing.header("set-cookie")), (404, Some("session=1")));
    assert_eq!(missing.header("content-disposition"), None);

    let untyped = shop.server.get(DOWNLOAD, &[("reply-content-type", "")]).await;
    assert_eq!(untyped.header("content-type"), Some("application/pdf"));
}

#[tokio::test]
async fn no_spelling_and_no_link_leaves_the_directory() {
    let shop = Shop::start(json!({ "files": { "follow_links": true, "root": "/nowhere" } })).await;
    symlink(shop.server.path("secret"), shop.server.path("private/absolute")).unwrap();
    symlink("../secret", shop.server.path("private/relative")).unwrap();
    symlink("..", shop.server.path("private/up")).unwrap();
    symlink("a b.pdf", shop.server.path("private/inside")).unwrap();

    let (missing, unknown) = ((404, "file-not-found"), (502, "upstream-unknown-file"));
    shop.assert_outcomes(&[
        ("/get?/protected//./a%20b.pdf?download=1", (200, "0123456789")),
        ("/get?/protected/inside", (200, "0123456789")),
        ("/get?/protected/.hidden/data.json", (200, "{}")),
        ("/get?/protected/eu/a.txt", (200, "archived")),
        ("/get?/protected/", missing),
        ("/get?/protected/../secret", missing),
        ("/get?/protected/%2e%2e/secret", missing),
        ("/get?/protected/..%2fsecret", missing),
        ("/get?/protected/%252e%252e/secret", missing),
        ("/get?/protected/a%20b.pdf%00.txt", missing),
        ("/get?/protected/%ff", missing),
        ("/get?/protected/absolute", missing),
        ("/get?/protected/relative", missing),
        ("/get?/protected/up/secret", missing),
        ("/get?/protected2/a.txt", unknown),
        ("/get?protected/a%20b.pdf", unknown),
        ("/get?@named", unknown),
    ])
    .await;
}

#[tokio::test]
async fn a_visitor_cannot_request_the_directory_also_below_a_served_one() {
    let shop = Shop::start(json!({})).await;
    let own_header = [("x-accel-redirect", "/protected/a%20b.pdf")];
    assert_eq!(outcome(&shop.server.get("/protected/a%20b.pdf", &own_header).await), (200, "page"));

    shop.route(json!({ "files": { "root": shop.server.path("") } }));
    shop.assert_outcomes(&[
        (DOWNLOAD, (200, "0123456789")),
        ("/private/a%20b.pdf", (200, "page")),
        ("//private/./a%20b.pdf", (200, "page")),
        ("/private/", (200, "page")),
        ("/private2/a.txt", (200, "neighbour")),
    ])
    .await;

    // Another rule serves the parent, first beside the rule with the field and then without it.
    let downloads = json!({ "to": shop.application.url(), "accel_redirect": { "/p": shop.server.path("private") } });
    shop.server.rules(&shop.server.on_disk(), &[("", json!({ "files": { "list": true } })), ("/get", downloads)]);
    shop.assert_outcomes(&[("/private/a%20b.pdf", (404, "file-not-found"))]).await;
    let listing = shop.server.get("/", &[]).await;
    let (_, listing) = outcome(&listing);
    assert!(listing.contains("private2/") && !listing.contains("private/"), "{listing}");

    shop.server.route(&shop.server.on_disk());
    shop.assert_outcomes(&[("/private/a%20b.pdf", (200, "0123456789"))]).await;
}

#[tokio::test]
async fn a_slow_download_holds_no_place_of_the_application() {
    let shop = Shop::start(json!({ "max_in_flight": 1, "max_in_flight_per_instance": 1 })).await;
    shop.server.write("private/large", &noise(1 << 20).repeat(32));

    let _unread = shop.server.begin(Protocol::Http2, "GET", "/get?/protected/large", &[]).await;
    assert_eq!(outcome(&shop.server.send(Protocol::Http2, "GET", "/", &[]).await), (200, "page"));

    shop.route(json!({ "max_in_flight_per_client": 1 }));
    let _unread = shop.server.begin(Protocol::Http2, "GET", "/get?/protected/large", &[]).await;
    assert_eq!(outcome(&shop.server.send(Protocol::Http2, "GET", "/", &[]).await), (429, "too-many-from-client"));
}

#[tokio::test]
async fn missing_files_do_not_eject_the_instance() {
    let shop = Shop::start(json!({})).await;
    let other = Upstream::echo("other").await;
    shop.route(json!({ "to": [shop.application.url(), other.url()], "ejection": { "failures": 1 } }));
    for _ in 0..20 {
        shop.server.get("/get?/protected/none", &[]).await;
    }
    assert_eq!(shop.requests.load(Ordering::SeqCst), 10);
}

#[tokio::test]
async fn a_missing_directory_is_an_error_with_a_cause() {
    let shop = Shop::start(json!({})).await;
    std::fs::remove_dir_all(shop.server.path("private")).unwrap();
    shop.assert_outcomes(&[(DOWNLOAD, (503, "files-unavailable"))]).await;
    let faults = shop.server.bench.control.directory_faults().await;
    assert!(faults[0].1.contains("private cannot be served: there is no such directory"), "{faults:?}");
}

#[tokio::test]
async fn the_cache_stores_no_download_and_asks_the_application_once() {
    let shop = Shop::start(json!({ "cache": true })).await;
    let headers = [("reply-cache-control", "public, max-age=600"), ("range", "bytes=0-1")];
    for sent in 1..=3 {
        let response = shop.server.get(DOWNLOAD, &headers).await;
        assert_eq!(outcome(&response), (206, "01"));
        assert!(response.header("cache-status").unwrap().contains("accel-redirect"), "{:?}", response.headers);
        assert_eq!(shop.requests.load(Ordering::SeqCst), sent);
    }
}

#[tokio::test]
async fn without_the_field_the_header_passes_and_its_cached_response_is_not_used_later() {
    let shop = Shop::start(json!({})).await;
    let cacheable = [("reply-cache-control", "public, max-age=600")];
    shop.server.rules(&shop.application.url(), &[("", json!({ "cache": true }))]);
    let response = shop.server.get(DOWNLOAD, &cacheable).await;
    assert_eq!(
        (outcome(&response), response.header("x-accel-redirect")),
        ((200, "page"), Some("/protected/a%20b.pdf"))
    );

    shop.route(json!({ "cache": true }));
    assert_eq!(outcome(&shop.server.get(DOWNLOAD, &cacheable).await), (200, "0123456789"));
}

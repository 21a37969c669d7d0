//! `accel_redirect`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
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
async fn the_applications_headers_stay_unless_they_describe_its_body() {
    let defaults = json!({ "response": { "default": { "cache-control": "max-age=5" } } });
    let shop = Shop::start(json!({ "headers": defaults, "error_pages": { "html": "sorry" } })).await;
    let kept = [
        ("reply-content-type", "text/x-invoice"),
        ("reply-content-disposition", "attachment"),
        ("reply-cache-control", "max-age=60"),
        ("reply-set-cookie", "session=1"),
        ("reply-content-security-policy", "sandbox"),
        ("reply-x-content-type-options", "nosniff"),
        ("reply-access-control-allow-origin", "https://viewer.test"),
        ("reply-vary", "Cookie"),
    ];
    let dropped = [
        ("reply-content-encoding", "gzip"),
        ("reply-content-range", "bytes 0-3/4"),
        ("reply-location", "/elsewhere"),
        ("reply-x-sendfile", "/srv/private/a"),
        ("reply-x-accel-expires", "60"),
        ("reply-x-hop", "1"),
    ];
    let others = [("reply-status", "403"), ("reply-etag", "\"page\""), ("reply-connection", "x-hop")];
    let headers = [&kept[..], &dropped, &others].concat();

    let response = shop.server.get(DOWNLOAD, &headers).await;
    assert_eq!(outcome(&response), (200, "0123456789"));
    for (name, value) in kept {
        assert_eq!(response.header(&name["reply-".len()..]), Some(value));
    }
    for (name, _) in dropped {
        assert_eq!(response.header(&name["reply-".len()..]), None, "{name}");
    }
    assert!(response.headers.iter().all(|(_, value)| value != "\"page\""), "{:?}", response.headers);

    let missing = shop.server.get("/get?/protected/none", &headers).await;
    assert_eq!((missing.status, missing.header("set-cookie")), (404, Some("session=1")));
    assert_eq!(missing.header("content-disposition"), None);
    assert_eq!(missing.header("access-control-allow-origin"), Some("https://viewer.test"));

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
async fn a_link_gives_a_download_no_url() {
    let shop = Shop::start(json!({})).await;
    let server = &shop.server;
    for path in ["releases/1/private/a.pdf", "releases/1/private2/a.pdf", "storage/public/a.pdf"] {
        server.write(path, b"file");
    }
    symlink("releases/1", server.path("current")).unwrap();
    symlink("private/a.pdf", server.path("releases/1/latest.pdf")).unwrap();
    symlink("../../storage/public", server.path("releases/1/storage")).unwrap();

    // The link is in the path of the downloads, or in that of the public files.
    for (downloads, public) in [("releases/1/private", "current"), ("current/private", "releases/1")] {
        let files = |path: &str| format!("file:{}", server.path(path).display());
        let application = json!({ "to": shop.application.url(), "accel_redirect": { "/p/": server.path(downloads) } });
        let rules = [
            ("", json!({ "files": { "follow_links": true, "list": true } })),
            ("/get", application),
            ("/direct/", json!({ "to": files(downloads), "strip_prefix": true })),
            ("/team/", json!({ "to": files(downloads), "strip_prefix": true, "scoped": true })),
        ];
        server.rules(&files(public), &rules);

        let (served, missing) = ((200, "file"), (404, "file-not-found"));
        shop.assert_outcomes(&[
            ("/get?/p/a.pdf", served),
            ("/direct/a.pdf", served),
            ("/team/a.pdf", missing),
            ("/private/a.pdf", missing),
            ("/private/", missing),
            ("/latest.pdf", missing),
            ("/private2/a.pdf", served),
            ("/storage/a.pdf", served),
        ])
        .await;
        assert!(server.explained("/latest.pdf").await.contains("is in a directory of accel_redirect"));
        assert!(!outcome(&server.get("/", &[]).await).1.contains("latest.pdf"));
    }
}

#[tokio::test]
async fn a_download_gets_the_headers_of_files_but_not_the_lifetime_of_public_files() {
    let headers = json!({ "content-security-policy": "sandbox", "cache-control": "max-age=600" });
    let shop = Shop::start(json!({ "files": { "headers": headers } })).await;
    let sent = async |target| {
        let response = shop.server.get(target, &[]).await;
        ["content-security-policy", "cache-control"].map(|name| response.header(name).unwrap_or_default().to_owned())
    };
    assert_eq!(sent(DOWNLOAD).await, ["sandbox", "max-age=600"]);
    assert_eq!(sent("/").await, ["", ""]);

    shop.route(json!({ "files": { "headers": headers, "root": shop.server.path("private2") } }));
    assert_eq!(sent(DOWNLOAD).await, ["sandbox", "private, no-cache"]);
    assert_eq!(sent("/a.txt").await, ["sandbox", "max-age=600"]);
}

#[tokio::test]
async fn an_index_and_a_latin_1_name_are_sent_unless_they_are_denied() {
    let shop = Shop::start(json!({ "accel_deny": r"/\.|^/protected/keys/.*\.(pem|html)$" })).await;
    for path in ["private/guide/index.html", "private/keys/index.html", "private/keys/a.pem"] {
        shop.server.write(path, b"file");
    }
    std::fs::write(shop.server.path(OsStr::from_bytes(b"private/M\xfcller")), "file").unwrap();

    let denied = (403, "download-denied");
    shop.assert_outcomes(&[
        ("/get?/protected/guide/", (200, "file")),
        ("/get?/protected/M%FCller", (200, "file")),
        ("/get?/protected/./a%20b.pdf", (200, "0123456789")),
        ("/get?/protected/%2Ehidden/data.json", denied),
        ("/get?/protected//keys/a.pem?a", denied),
        ("/get?/protected/keys/%FC.pem", denied),
        ("/get?/protected/keys/", denied),
    ])
    .await;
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
    let faults = shop.server.bench.control.directory_faults(&shop.server.bench.control.all_rules()).await;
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

#[tokio::test]
async fn a_missing_download_gets_no_lifetime() {
    let shop = Shop::start(json!({ "headers": { "response": { "set": { "cache-control": "max-age=600" } } } })).await;
    let missing = shop.server.get("/get?/protected/late.pdf", &[]).await;
    assert_eq!((missing.status, missing.header("cache-control")), (404, Some("no-store")));
    assert_eq!(shop.server.get("/page", &[]).await.header("cache-control"), Some("max-age=600"));
}

#[tokio::test]
async fn the_application_may_name_a_file_that_htaccess_denies() {
    let shop = Shop::start(json!({})).await;
    shop.server.write("private/.htaccess", b"deny from all");
    shop.assert_outcomes(&[(DOWNLOAD, (200, "0123456789"))]).await;
}

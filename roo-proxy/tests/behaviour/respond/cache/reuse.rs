//! Hits, revalidation, stale responses, purges and the memory limit.

use std::io::Read;

use roo_proxy::{CachePurge, ScaledService, ServiceTable};

use super::*;
use crate::bench::{SOON, eventually};
use crate::http3;
use crate::respond::{HOST, VERSIONS};
use crate::services::endpoint;

const TAG: (&str, &str) = ("reply-etag", "\"v1\"");

#[tokio::test]
async fn hits_answer_conditions_head_and_ranges() {
    let site = Site::start(json!({})).await;
    for length in [100, 300_000] {
        let (get, text) = (format!("GET /{length}"), length.to_string());
        // The first client's condition does not keep the page out of the cache.
        let first = site.send(&get, &[FRESH, TAG, ("x-length", &text), ("if-none-match", "\"v1\"")]).await;
        assert_eq!((first.status().as_u16(), header(&first, "seen-if-none-match")), (304, String::new()));
        for version in VERSIONS {
            let whole = version.send(&site.bench, &get, &[]).await;
            assert_eq!((whole.body().len(), header(&whole, "date")), (length, header(&first, "date")));
            assert_ne!(header(&whole, "age"), "");
            let head = version.send(&site.bench, &format!("HEAD /{length}"), &[]).await;
            assert_eq!((head.body().len(), header(&head, "content-length")), (0, text.clone()));
            let cases: &[(Headers<'_>, u16, usize)] = &[
                (&[("if-none-match", "\"v0\", W/\"v1\"")], 304, 0),
                (&[("if-none-match", "\"v0\"")], 200, length),
                (&[("range", "bytes=10-")], 206, length - 10),
                (&[("range", "bytes=-3"), ("if-range", "\"v1\"")], 206, 3),
                (&[("range", "bytes=-3"), ("if-range", "\"v0\"")], 200, length),
                (&[("range", "bytes=999999-")], 416, 0),
            ];
            for (headers, status, bytes) in cases {
                let response = version.send(&site.bench, &get, headers).await;
                assert_eq!((response.status().as_u16(), response.body().len()), (*status, *bytes), "{headers:?}");
            }
        }
    }
    assert_eq!(site.requests.load(SeqCst), 2);
}

#[tokio::test]
async fn a_client_does_not_download_again_what_the_cache_cannot_store() {
    const DATE: &str = "Mon, 01 Jan 2024 00:00:00 GMT";
    let site = Site::start(json!({"cache": {"max_body": 100}})).await;
    let (tag, date) = (("if-none-match", "\"v1\""), ("if-modified-since", DATE));
    let (private, no_lifetime) = (("reply-cache-control", "private"), ("accept", "*/*"));
    let cases = [
        (FRESH, tag, 304),
        (FRESH, date, 304),
        (FRESH, ("if-none-match", "\"v0\""), 200),
        (no_lifetime, date, 304),
        (private, tag, 304),
        (private, date, 200),
    ];
    for (number, (caching, condition, status)) in cases.into_iter().enumerate() {
        let headers = [caching, condition, TAG, ("reply-last-modified", DATE), ("x-length", "1000")];
        let response = site.send(&format!("GET /{number}"), &headers).await;
        let bytes = if status == 200 { 1000 } else { 0 };
        assert_eq!((response.status().as_u16(), response.body().len()), (status, bytes), "{headers:?}");
    }
}

#[tokio::test]
async fn http3_clients_fill_and_use_the_cache() {
    let (site, bench) = (Site::start(json!({})).await, http3::start(Config::default()));
    bench.routes(&[("shop.test:https", route(&site.upstream, json!({"cache": {"ttl": "1h"}})).to_string())]);
    let client = http3::connect(&bench, HOST).await.unwrap();
    for expected in ["Roo; fwd=miss; stored", "Roo; hit"] {
        let response = client.get(HOST, "/").await;
        assert_eq!((response.header("cache-status"), response.text().as_str()), (Some(expected), "1"));
    }
}

#[tokio::test]
async fn each_coding_is_computed_once() {
    let site = Site::start(json!({"compress": true})).await;
    let gzip = ("accept-encoding", "gzip");
    let first =
        site.send("GET /", &[FRESH, TAG, gzip, ("x-length", "200000"), ("reply-content-type", "text/html")]).await;
    let second = site.send("GET /", &[gzip]).await;
    // A compressor's output has no length in advance.
    assert_eq!(header(&first, "content-length"), "");
    assert_eq!((header(&second, "content-length"), second.body()), (first.body().len().to_string(), first.body()));
    let mut plain = Vec::new();
    flate2::read::GzDecoder::new(&second.body()[..]).read_to_end(&mut plain).unwrap();
    assert_eq!(plain, site.send("GET /", &[]).await.body()[..]);
    assert_eq!(header(&site.send("GET /", &[("accept-encoding", "br")]).await, "content-encoding"), "br");
    assert_eq!(site.send("GET /", &[gzip, ("if-none-match", &header(&second, "etag"))]).await.status(), 304);
    assert_eq!(site.requests.load(SeqCst), 1);
}

#[tokio::test]
async fn a_successful_unsafe_method_invalidates_all_variants() {
    let site = Site::start(json!({})).await;
    let variants = ["a", "b"].map(|value| [FRESH, ("reply-vary", "x-variant"), ("x-variant", value)]);
    for (status, is_kept) in [("200", false), ("500", true), ("303", false)] {
        site.send("POST /", &[("x-status", status)]).await;
        for variant in &variants {
            assert_eq!(site.is_hit("GET /", variant).await, is_kept, "{status}");
        }
    }
}

#[tokio::test]
async fn a_successful_unsafe_method_invalidates_the_pages_that_its_response_names() {
    let site = Site::start(json!({})).await;
    site.send("GET /blog/post?p=1", &[FRESH]).await;
    for (name, value, is_kept) in [
        ("reply-location", "https://other.test/blog/post?p=1", true),
        ("reply-location", "https://SHOP.test:443/blog/post?p=1#comment-2", false),
        ("reply-location", "post?p=1", false),
        ("reply-content-location", "/blog/post?p=1", false),
    ] {
        site.send("POST /blog/comment", &[("x-status", "302"), (name, value)]).await;
        assert_eq!(site.is_hit("GET /blog/post?p=1", &[FRESH]).await, is_kept, "{value}");
    }
}

#[tokio::test]
async fn a_refusal_at_revalidation_drops_the_page() {
    let site = Site::start(json!({"cache": {"stale": "1h"}})).await;
    for status in ["401", "403"] {
        site.send("GET /", &[("reply-cache-control", "max-age=600, stale-while-revalidate=600"), OLD]).await;
        eventually("the page is dropped", async || site.send("GET /", &[("x-status", status)]).await.status() != 200)
            .await;
        assert_eq!(site.send("GET /", &[("x-status", "503")]).await.status(), 503);
    }
    site.send("GET /", &[FRESH, OLD]).await;
    site.send("GET /", &[("x-status", "429")]).await;
    assert_eq!(site.send("GET /", &[("x-status", "503")]).await.status(), 200);
}

#[tokio::test]
async fn an_exact_purge_drops_one_page() {
    let site = Site::start(json!({})).await;
    for (prefix, kept) in [("/", [false, false, true]), ("/?p=1", [true, false, true])] {
        let lines = ["GET /", "GET /?p=1", "GET /news"];
        for line in lines {
            site.send(line, &[FRESH]).await;
        }
        let purge = CachePurge { prefix: prefix.to_owned(), exact: true, ..CachePurge::default() };
        site.bench.control.purge_cache(purge);
        for (line, is_kept) in lines.into_iter().zip(kept) {
            assert_eq!(site.is_hit(line, &[]).await, is_kept, "{line} after {prefix}");
        }
    }
}

#[tokio::test]
async fn urls_that_are_never_stored_evict_no_page() {
    let site = Site::start_with(Config { cache_bytes: 200_000, ..Config::default() }, json!({})).await;
    site.send("GET /", &[FRESH]).await;
    for number in 0..150 {
        let request = format!("GET /?{number:04000} HTTP/1.0\r\nHost: {HOST}\r\n\r\n");
        assert!(crate::client::raw(site.bench.http, &request).await.contains("detail=no-lifetime"));
    }
    assert!(site.is_hit("GET /", &[]).await);
}

#[tokio::test]
async fn head_and_ranges_fill_the_cache() {
    let site = Site::start(json!({})).await;
    for version in VERSIONS {
        for (method, range, status, bytes) in
            [("HEAD", "bytes=0-", 200, 0), ("GET", "bytes=0-", 206, 300_000), ("GET", "bytes=10-99999", 206, 99_990)]
        {
            let (path, headers) = (format!("/{version:?}/{bytes}"), [FRESH, ("x-length", "300000"), ("range", range)]);
            let first = version.send(&site.bench, &format!("{method} {path}"), &headers).await;
            assert_eq!((first.status().as_u16(), first.body().len()), (status, bytes), "{method} {range}");
            let before = site.requests.load(SeqCst);
            let whole = site.send(&format!("GET {path}"), &[]).await;
            assert_eq!((whole.body().len(), header(&whole, "seen-range")), (300_000, String::new()));
            assert_eq!(site.requests.load(SeqCst), before);
        }
    }
}

#[tokio::test]
async fn a_url_that_cannot_be_stored_passes_its_ranges_through() {
    let site = Site::start(json!({"cache": {"max_body": 100}})).await;
    let headers = [FRESH, ("x-length", "1000"), ("range", "bytes=0-9")];
    let first = site.send("GET /", &headers).await;
    assert_eq!((header(&first, "content-range").as_str(), first.body().len()), ("bytes 0-9/1000", 10));
    let second = site.send("GET /", &headers).await;
    assert_eq!([header(&second, "seen-range"), outcome(&second)], ["bytes=0-9", "fwd=miss; detail=too-large"]);
    assert_eq!(header(&site.send("HEAD /head", &headers).await, "content-length"), "1000");
    // A personal request stays as it is.
    let own = site.send("GET /own", &[("authorization", "a"), ("range", "bytes=0-9")]).await;
    assert_eq!((header(&own, "seen-range").as_str(), site.requests.load(SeqCst)), ("bytes=0-9", 4));
}

#[tokio::test]
async fn an_expired_response_is_revalidated() {
    let site = Site::start(json!({})).await;
    site.send("GET /", &[FRESH, OLD, TAG]).await;
    let own = site.send("GET /", &[("x-status", "304"), ("reply-set-cookie", "id=1")]).await;
    assert_eq!([header(&own, "seen-if-none-match"), header(&own, "set-cookie")], [TAG.1, "id=1"]);
    assert_eq!(header(&site.send("GET /", &[FRESH, OLD, TAG]).await, "set-cookie"), "");
    let updated = site.send("GET /", &[("x-status", "304"), ("reply-x-new", "1")]).await;
    assert_eq!((outcome(&updated).as_str(), &updated.body()[..]), ("fwd=stale; fwd-status=304", &b"3"[..]));
    let hit = site.send("GET /", &[]).await;
    assert_eq!([outcome(&hit), header(&hit, "x-new")], ["hit", "1"]);
}

#[tokio::test]
async fn stale_while_revalidate_updates_in_the_background() {
    let site = Site::start(json!({})).await;
    site.send("GET /", &[("reply-cache-control", "max-age=600, stale-while-revalidate=600"), OLD]).await;
    assert_eq!(site.send("GET /", &[FRESH]).await.body(), "1");
    eventually("the page is updated", async || site.send("GET /", &[FRESH]).await.body() == "2").await;
    assert_eq!(site.requests.load(SeqCst), 2);
}

#[tokio::test]
async fn a_stale_response_replaces_a_failure_unless_it_forbids_that() {
    let site = Site::start(json!({"cache": {"stale": "1h"}})).await;
    let cases = [
        ("max-age=600", 200),
        ("max-age=600, must-revalidate", 503),
        ("s-maxage=600", 503),
        ("s-maxage=600, stale-if-error=600", 200),
        ("max-age=600, stale-if-error=0", 503),
    ];
    for (number, (directives, status)) in cases.into_iter().enumerate() {
        let line = format!("GET /{number}");
        site.send(&line, &[("reply-cache-control", directives), OLD, TAG]).await;
        assert_eq!(site.send(&line, &[("x-status", "503")]).await.status(), status, "{directives}");
    }
    assert_eq!(site.send("GET /0", &[("x-status", "503"), ("cookie", "id=1")]).await.status(), 503);
    // A page that was withdrawn does not return.
    site.send("GET /0", &[("x-status", "404")]).await;
    assert_eq!(site.send("GET /0", &[("x-status", "503")]).await.status(), 503);

    let site = Site::start(json!({})).await;
    site.send("GET /", &[FRESH, OLD, TAG]).await;
    assert_eq!(site.send("GET /", &[("x-status", "503")]).await.status(), 503);
}

#[tokio::test]
async fn hits_and_stale_responses_need_no_instance_and_wake_no_service() {
    let site = Site::start(json!({"to": "http://shop.service.roo", "cache": {"stale": "1h"}})).await;
    let control = &site.bench.control;
    control.set_services(ServiceTable::new([("shop".to_owned(), vec![endpoint(site.upstream.address, 1)])]));
    site.send("GET /fresh", &[FRESH]).await;
    site.send("GET /old", &[FRESH, OLD]).await;
    control.set_services(ServiceTable::new([("shop".to_owned(), Vec::new())]));
    assert_eq!(outcome(&site.send("GET /old", &[]).await), "fwd=stale; detail=stale-if-error");
    control.set_scaled(vec![ScaledService {
        name: "shop".to_owned(),
        is_held: true,
        timeout: SOON,
        ..Default::default()
    }]);
    let before = control.scaled_usage()[0].1.total;
    assert_eq!(outcome(&site.send("GET /fresh", &[]).await), "hit");
    assert_eq!(control.scaled_usage()[0].1.total, before);
}

#[tokio::test]
async fn a_purge_drops_exactly_what_it_names() {
    let site = Site::start(json!({})).await;
    let pages =
        [("GET /", ("reply-cache-tag", "a,b")), ("GET /n%65ws/1", ("reply-surrogate-key", "b c")), ("GET /x", TAG)];
    for (line, tags) in pages {
        let response = site.send(line, &[FRESH, tags]).await;
        assert_eq!(header(&response, "cache-tag") + &header(&response, "surrogate-key"), "");
    }
    assert_eq!(header(&site.send("GET /uncached", &[pages[0].1]).await, "cache-tag"), "");
    for (host, prefix, tag, rule, kept) in [
        ("other.test", "", None, None, [true; 3]),
        (HOST, "/news/", None, None, [true, false, true]),
        (HOST, "", Some("b"), None, [false, false, true]),
        (HOST, "", None, Some("shop.test:http"), [true; 3]),
        ("*.test", "", None, Some("shop.test:https"), [false; 3]),
    ] {
        let purge = CachePurge {
            host: host.parse().ok(),
            prefix: prefix.to_owned(),
            exact: false,
            tag: tag.map(String::from),
            rules: rule.map(|rule: &str| vec![rule.to_owned()]),
        };
        site.bench.control.purge_cache(purge);
        for ((line, tags), is_kept) in pages.into_iter().zip(kept) {
            assert_eq!(site.is_hit(line, &[FRESH, tags]).await, is_kept, "{line} after {host}{prefix} {tag:?}");
        }
    }
}

#[tokio::test]
async fn endless_queries_variants_and_tags_stay_within_the_limit() {
    const LIMIT: u64 = 400_000;
    let site = Site::start_with(Config { cache_bytes: LIMIT, ..Config::default() }, json!({})).await;
    let send = async |path: &str, text: &str| {
        let headers = format!("reply-vary: x-v\r\nx-v: {text}\r\nreply-cache-tag: {text}\r\n{}: {}", FRESH.0, FRESH.1);
        let response =
            crate::client::raw(site.bench.http, &format!("GET {path} HTTP/1.0\r\nHost: {HOST}\r\n{headers}\r\n\r\n"))
                .await;
        crate::client::field(&response, "cache-status").unwrap().to_owned()
    };
    let text = |number: usize| format!("{number:02000}");
    for number in 0..300 {
        let path = if number % 2 == 0 { format!("/?{}", text(number)) } else { "/".to_owned() };
        send(&path, &text(number)).await;
        assert!(site.bench.control.cached_bytes() <= LIMIT);
    }
    assert!(site.bench.control.cached_bytes() > LIMIT / 2);
    assert_eq!(send("/", &text(1)).await, "Roo; fwd=miss; stored");
    eventually("a full cache takes new pages", async || send("/new", "a").await == "Roo; hit").await;
}

#[tokio::test]
async fn responses_of_an_http2_upstream_are_stored_with_and_without_a_body() {
    let upstream =
        Upstream::streams(10, async |request: Request<h2::RecvStream>, mut sender: h2::server::SendResponse<Bytes>| {
            let is_empty = request.uri().path() == "/empty";
            let mut body = sender.send_response(Response::new(()), is_empty).unwrap();
            if !is_empty {
                body.send_data(Bytes::from_static(b"page"), true).unwrap();
            }
        })
        .await;
    let bench = proxy(json!({"to": upstream.h2c(), "cache": {"ttl": "1h"}}));
    for version in VERSIONS {
        for (path, body) in [("empty", ""), ("page", "page")] {
            for expected in ["fwd=miss; stored", "hit"] {
                let response = version.send(&bench, &format!("GET /{path}?{version:?}"), &[]).await;
                assert_eq!((outcome(&response).as_str(), &response.body()[..]), (expected, body.as_bytes()));
            }
        }
    }
}

//! Index files, fallbacks, media types, validators, ranges and variants.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::*;

#[tokio::test]
async fn index_files_fallback_404_page_and_media_types() {
    let server = Server::start(&[
        ("index.html", b"home"),
        ("404.html", b"lost"),
        ("gone.html", b"gone"),
        ("docs/index.html", b"docs"),
        ("docs/start.txt", b"start"),
        ("assets/app.MJS", b"script"),
        ("caf\u{e9} 100%.txt", b"menu"),
        ("empty.css", b""),
        ("blob", b"?"),
    ]);
    for source in server.sources() {
        server.route(&source);
        for protocol in PROTOCOLS {
            for (target, status, body, media_type) in [
                ("/", 200, "home", "text/html; charset=utf-8"),
                ("/assets/app.MJS?v=1", 200, "script", "text/javascript; charset=utf-8"),
                ("/caf%C3%A9%20100%25.txt", 200, "menu", "text/plain; charset=utf-8"),
                ("/empty.css", 200, "", "text/css; charset=utf-8"),
                ("/blob", 200, "?", "application/octet-stream"),
                ("/assets/", 404, "lost", "text/html; charset=utf-8"),
            ] {
                let response = server.send(protocol, "GET", target, AS_BROWSER).await;
                let found = (outcome(&response), response.header("content-type"));
                assert_eq!(found, ((status, body), Some(media_type)), "{source} {protocol:?} {target}");
            }
            let head = server.send(protocol, "HEAD", "/docs/", &[]).await;
            assert_eq!((outcome(&head), head.header("content-length")), ((200, ""), Some("4")), "{protocol:?}");
            let post = server.send(protocol, "POST", "/", &[]).await;
            assert_eq!((outcome(&post), post.header("allow")), ((405, "method-not-allowed"), Some("GET, HEAD")));
        }
        let moved = server.get("/docs?a=1", &[]).await;
        assert_eq!((moved.status, moved.header("location")), (301, Some("./docs/?a=1")));
        // A 404 page is no representation of the missing file.
        assert_eq!(
            outcome(&server.get("/none", &[("range", "bytes=0-0"), ("if-none-match", "*")]).await),
            (404, "lost")
        );

        let files = json!({"index": "start.txt, index.html", "fallback": "/index.html", "not_found": "gone.html"});
        server.rules(&source, &[("", json!({"files": files}))]);
        assert_eq!(outcome(&server.get("/docs/", &[]).await), (200, "start"));
        let page = server.get("/orders/7", AS_BROWSER).await;
        assert_eq!((outcome(&page), page.header("vary")), ((200, "home"), Some("Accept, Accept-Encoding")));
        assert_eq!(outcome(&server.get("/assets/old.js", &[("accept", "*/*")]).await), (404, "gone"));
        assert_eq!(outcome(&server.get("/.env", &[]).await), (404, "gone"));

        server.rules(&source, &[("", json!({"files": {"not_found": "/none.html"}}))]);
        assert_eq!(outcome(&server.get("/none", &[]).await), (404, "file-not-found"));
    }
}

#[tokio::test]
async fn conditions_and_ranges() {
    let large = noise(250_000);
    let server = Server::start(&[("digits.bin", b"0123456789"), ("empty.bin", b""), ("large.bin", &large)]);
    for source in server.sources() {
        server.route(&source);
        let tag = server.get("/digits.bin", &[]).await.header("etag").unwrap().to_owned();
        let (weak, listed) = (format!("W/{tag}"), format!("\"other\", {tag}"));
        let many = format!("bytes={}", ["0-"; 500].join(","));
        let whole = (200, "0123456789");
        let cases: &[(Headers<'_>, (u16, &str), Option<&str>)] = &[
            (&[("if-none-match", &listed)], (304, ""), None),
            (&[("if-none-match", &weak), ("range", "bytes=0-1")], (304, ""), None),
            (&[("if-none-match", "*")], (304, ""), None),
            (&[("if-none-match", "\"other\"")], whole, None),
            (&[("if-match", &listed)], whole, None),
            (&[("if-match", &weak)], (412, ""), None),
            (&[("range", "bytes=2-4")], (206, "234"), Some("bytes 2-4/10")),
            (&[("range", "bytes=7-")], (206, "789"), Some("bytes 7-9/10")),
            (&[("range", "bytes=-2")], (206, "89"), Some("bytes 8-9/10")),
            (&[("range", "bytes=9-99999999999999999999999")], (206, "9"), Some("bytes 9-9/10")),
            (&[("range", "bytes=-9223372036854775808")], (206, whole.1), Some("bytes 0-9/10")),
            (&[("range", "bytes=10-")], (416, ""), Some("bytes */10")),
            (&[("range", "bytes=-0")], (416, ""), Some("bytes */10")),
            (&[("range", "bytes=5-2")], whole, None),
            (&[("range", "lines=1-2")], whole, None),
            (&[("range", &many)], whole, None),
            (&[("range", "bytes=0-0"), ("if-range", &tag)], (206, "0"), Some("bytes 0-0/10")),
            (&[("range", "bytes=0-0"), ("if-range", &weak)], whole, None),
        ];
        for (headers, expected, range) in cases {
            let response = server.get("/digits.bin", headers).await;
            assert_eq!(
                (outcome(&response), response.header("content-range")),
                (*expected, *range),
                "{source} {headers:?}"
            );
            assert_eq!(response.header("etag"), Some(&*tag));
        }
        assert_eq!(outcome(&server.get("/empty.bin", &[("range", "bytes=0-")]).await), (200, ""));
        for protocol in PROTOCOLS {
            assert_eq!(server.send(protocol, "GET", "/digits.bin", &[("if-none-match", &tag)]).await.status, 304);
            for (first, last) in [(99_990, 100_009), (50_000, 249_999)] {
                let part =
                    server.send(protocol, "GET", "/large.bin", &[("range", &format!("bytes={first}-{last}"))]).await;
                assert!(part.status == 206 && part.body == large[first..=last], "{source} {protocol:?} {first}");
            }
        }
    }
}

#[tokio::test]
async fn a_file_that_changes_with_the_same_size_and_time_is_not_answered_with_304() {
    let server = Server::start(&[]);
    server.route(&server.on_disk());
    let write = |content: &[u8], seconds| {
        server.write("new", content);
        let file = std::fs::File::options().write(true).open(server.path("new")).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
        std::fs::rename(server.path("new"), server.path("file")).unwrap();
    };
    let date = "Sun, 09 Sep 2001 01:46:40 GMT";
    for length in [10, 100_000] {
        write(&vec![b'a'; length], 1_000_000_000);
        let first = server.get("/file", &[]).await;
        assert_eq!(first.header("last-modified"), Some(date));
        for (headers, status) in [
            (&[("if-modified-since", date)][..], 304),
            (&[("if-unmodified-since", "Sun, 09 Sep 2001 01:46:39 GMT")], 412),
            (&[("if-range", date), ("range", "bytes=0-0")], 206),
        ] {
            assert_eq!(server.get("/file", headers).await.status, status, "{headers:?}");
        }
        write(&vec![b'b'; length], 1_000_000_000);
        let cached = [("if-none-match", first.header("etag").unwrap()), ("if-modified-since", date)];
        assert_eq!(server.get("/file", &cached).await.status, 200);
        // A rollback.
        write(&vec![b'c'; length], 900_000_000);
        assert_eq!(server.get("/file", &cached[1..]).await.status, 200);
    }
}

#[tokio::test]
async fn each_coding_has_its_own_tag() {
    let script = "console.log(1);\n".repeat(200).into_bytes();
    let server = Server::start(&[("app.js", &script)]);
    for source in server.sources() {
        // The policy leaves a variant alone.
        server.rules(&source, &[("", json!({"compress": true}))]);
        let mut tags = Vec::new();
        for (accepted, coding) in [("identity", None), ("gzip, br;q=0.5", Some("gzip")), ("zstd, gzip, br", Some("br"))]
        {
            let response = server.get("/app.js", &[("accept-encoding", accepted)]).await;
            assert_eq!(
                (response.header("content-encoding"), response.header("vary")),
                (coding, Some("Accept-Encoding"))
            );
            let mut plain = Vec::new();
            match coding {
                Some("br") => brotli::BrotliDecompress(&mut &response.body[..], &mut plain).unwrap(),
                Some(_) => plain = gunzip(&response.body),
                None => plain.clone_from(&response.body),
            }
            assert!(plain == script, "{source} {accepted}");
            let tag = response.header("etag").unwrap().to_owned();
            for (cached, status) in tags.iter().map(|other: &String| (other, 200)).chain([(&tag, 304)]) {
                let again = server.get("/app.js", &[("accept-encoding", accepted), ("if-none-match", cached)]).await;
                assert_eq!(
                    (again.status, again.header("vary")),
                    (status, Some("Accept-Encoding")),
                    "{source} {accepted}"
                );
            }
            tags.push(tag);
        }
    }
    server.route(&server.on_disk());
    std::fs::File::open(server.path("app.js.br")).unwrap().set_modified(UNIX_EPOCH).unwrap();
    let response = server.get("/app.js", &[("accept-encoding", "br, gzip")]).await;
    assert_eq!(response.header("content-encoding"), Some("gzip"), "an outdated variant is skipped");
}

#[tokio::test]
async fn assets_of_the_previous_version_are_served_for_a_while() {
    let server = Server::start(&[]);
    server.route("site:docs");
    let (now, hour) = (SystemTime::now(), Duration::from_hours(1));
    for (until, status) in [(now + hour, 200), (now - hour, 404)] {
        let previous = site_files(&[("app.js", b"one"), ("old.js", b"old"), ("old.html", b"old")]);
        server.publish(Site::new(site_files(&[("app.js", b"two")])).with_previous(previous, until));
        assert_eq!(outcome(&server.get("/app.js", &[]).await), (200, "two"));
        assert_eq!(server.get("/old.js", &[]).await.status, status);
        assert_eq!(server.get("/old.html", &[]).await.status, 404);
    }
    server.route("site:other");
    assert_eq!(outcome(&server.get("/", &[]).await), (503, "files-unavailable"));
}

#[tokio::test]
async fn a_deleted_document_is_gone_at_once_unless_it_is_immutable() {
    let server = Server::start(&[]);
    server.rules("site:docs", &[("", json!({"files": {"immutable": "/assets"}}))]);
    let kept = ["a.css", "a.mjs", "a.wasm", "a.woff2", "assets/logo-1f3a.png"];
    let gone = ["customers.csv", "contract.pdf", "photo.jpg", "data.json"];
    let previous = Vec::from_iter(kept.iter().chain(&gone).map(|path| (*path, &b"old"[..])));
    server.publish(Site::new([]).with_previous(site_files(&previous), SystemTime::now() + Duration::from_hours(1)));

    for (paths, status) in [(&kept[..], 200), (&gone, 404)] {
        for path in paths {
            assert_eq!(server.get(&format!("/{path}"), &[]).await.status, status, "{path}");
        }
    }
    assert!(server.explained("/photo.jpg").await.contains("list their directory in files.immutable"));
}

//! `files.root`, `files.try`, `files.immutable`, `files.types` and `files.list`.

use std::os::unix::fs::symlink;

use roo_route::files::path::ListingFilter;

use super::*;
use crate::upstream::Upstream;

/// Each file holds its own path.
fn named(paths: &[&str]) -> Server {
    Server::start(&paths.iter().map(|path| (*path, path.as_bytes())).collect::<Vec<_>>())
}

#[tokio::test]
async fn an_existing_file_is_served_and_all_else_is_forwarded() {
    let server = named(&["a.css", "index.html", "404.html", "b/c.html", ".env", "UP.PHP", "db.php.bak", "x.phtml"]);
    let app = Upstream::echo("app").await;
    let is_forwarded = async |method, target, headers| {
        let response = server.send(Protocol::Http1, method, target, headers).await;
        serde_json::from_slice::<Value>(&response.body).is_ok_and(|echo| echo["uri"] == target)
    };
    server.rules(&app.url(), &[("", json!({"files": {"root": server.path("")}}))]);
    for protocol in PROTOCOLS {
        assert_eq!(outcome(&server.send(protocol, "GET", "/a.css?v=1", &[]).await), (200, "a.css"));
        assert!(outcome(&server.send(protocol, "GET", "/none", &[]).await).1.contains(r#""name":"app""#));
    }
    for target in ["/", "/b", "/b/", "/b/c", "/a.css/x", "/a%2Fb", "/.env", "/UP.PHP", "/db.ph%70.bak", "/x.phtml"] {
        assert!(is_forwarded("GET", target, AS_BROWSER).await, "{target}");
    }
    assert!(is_forwarded("POST", "/a.css", &[]).await);
    assert!(is_forwarded("GET", "/a.css", &[("connection", "upgrade"), ("upgrade", "websocket")]).await);

    let files = json!({"root": server.path(""), "index": "index.html", "try": "{path}.html {path}.phtml"});
    server.rules(&app.url(), &[("", json!({"files": files}))]);
    assert_eq!(outcome(&server.get("/", &[]).await), (200, "index.html"));
    assert_eq!(outcome(&server.get("/b/c", &[]).await), (200, "b/c.html"));
    assert!(is_forwarded("GET", "/x", &[]).await);

    // Another rule protects a part of the directory under another path.
    let inner =
        json!({"to": format!("file:{}", server.path("b").display()), "strip_prefix": true, "allow_clients": []});
    server.rules(&app.url(), &[("", json!({"files": files})), ("/admin/", inner)]);
    assert_eq!(outcome(&server.get("/b/c.html", &[]).await), (400, "ambiguous-path"));

    for root in [server.path("none"), server.directory.path().to_owned()] {
        server.rules(&app.url(), &[("", json!({"files": {"root": root}}))]);
        assert!(is_forwarded("GET", "/www/a.css", &[]).await);
    }
}

#[tokio::test]
async fn only_a_file_that_the_path_leads_to_gets_the_headers_for_files() {
    let (server, app) = (named(&["a.css", "d/index.html", "shell.html"]), Upstream::echo("app").await);
    let headers = json!({"response": {"set": {"x-kind": "other", "x-app": "1"}}});
    for (lookup, value) in [("{path} {path}/", "file"), ("{path} {path}/ /shell.html", "file for {path}")] {
        let files = json!({"root": server.path(""), "lookup": lookup, "headers": {"x-kind": value, "x-app": ""}});
        server.rules(&app.url(), &[("", json!({"files": files, "headers": headers}))]);
        for (target, is_file) in [("/a.css", true), ("/d", true), ("/d/", true), ("/none", false)] {
            let (response, own) = (server.get(target, &[]).await, value.replace("{path}", target));
            let expected = if is_file { [Some(&*own), None] } else { [Some("other"), Some("1")] };
            assert_eq!([response.header("x-kind"), response.header("x-app")], expected, "{lookup}: {target}");
        }
    }
}

#[tokio::test]
async fn a_rule_that_only_serves_files_needs_no_body_limit_of_another() {
    let (server, app) = (named(&["a.html"]), Upstream::echo("app").await);
    for (limit, status) in [(json!({"max_body_bytes": 10}), 200), (json!({"rate_limit": "9/s"}), 400)] {
        let mut other = json!({"to": app.url(), "files": {"root": server.path("")}, "match": {"exact": "/a.html"}});
        other.as_object_mut().unwrap().extend(limit.as_object().unwrap().clone());
        let files = format!("file:{}", server.path("").display());
        server.rules(&files, &[("", json!({"files": {"try": "{path}.html"}})), ("/;page", other)]);
        assert_eq!(server.get("/a", &[]).await.status, status, "{limit}");
    }
}

#[tokio::test]
async fn other_paths_are_tried_in_order() {
    let server =
        named(&["about.html", "about/team.html", "a", "a.html", "d/index.html", "old/about", "old/b", "shell.html"]);
    server.route("site:docs");
    assert_eq!(outcome(&server.get("/about", &[]).await), (200, "about.html"));
    server.rules("site:docs", &[("", json!({"files": {"try": []}}))]);
    assert_eq!(server.get("/about", &[]).await.status, 404);
    server.write("about/.html", b"hidden");
    for source in server.sources() {
        server.rules(&source, &[("", json!({"files": {"try": ["{path}.html", "/old/{path}", "/shell.html"]}}))]);
        for (target, file) in [
            ("/about?a=1", "about.html"),
            ("/about/te%61m", "about/team.html"),
            ("/a", "a"),
            ("/d/", "d/index.html"),
            ("/b", "old/b"),
            ("/about/", "shell.html"),
        ] {
            assert_eq!(outcome(&server.get(target, &[]).await), (200, file), "{source} {target}");
        }
        assert_eq!(server.get("/about", &[]).await.header("content-type"), Some("text/html; charset=utf-8"));
    }
}

#[tokio::test]
async fn a_tried_file_has_the_guards_of_its_own_path() {
    let server = named(&["pay.html", "open.html", "old/b", "caf\u{e9} 1.html"]);
    let files = json!({"try": ["{path}.html", "/old{path}"]});
    for source in server.sources() {
        for guard in [json!({"allow_clients": []}), json!({"respond": {"status": 404}}), json!({"rate_limit": "1/h"})] {
            for (prefix, guarded_at, rule) in [
                ("", "", json!({"files": files, "auth": "none"})),
                ("/docs", "/docs", json!({"files": files, "strip_prefix": true})),
                ("/p", "", json!({"files": files, "rewrite": {"from": "^/p/([^./]+)$", "to": "/$1"}})),
            ] {
                let paths = ["/pay.html", "/old/", "/caf%C3%A9%201.html"].map(|path| format!("{guarded_at}{path}"));
                let guarded = paths.iter().map(|path| (path.as_str(), guard.clone()));
                server.rules(&source, &guarded.chain([(prefix, rule)]).collect::<Vec<_>>());
                for target in ["/pay", "/p%61y?x", "/b", "/caf%c3%a9%201"] {
                    let response = server.get(&format!("{prefix}{target}"), &[]).await;
                    assert_eq!(outcome(&response), (400, "ambiguous-path"), "{source} {guard} {prefix}{target}");
                }
                assert_eq!(outcome(&server.get(&format!("{prefix}/open"), &[]).await), (200, "open.html"));
            }
        }
    }
}

#[tokio::test]
async fn a_page_has_the_restriction_of_its_clean_url() {
    let server = named(&["admin.html", "admin.css", "open.html"]);
    server.write("admin.html.gz", b"variant");
    let files = json!({"try": ["{path}.html"], "list": true});
    let (open, closed) = (json!({"files": files}), json!({"files": files, "allow_clients": []}));
    let status = async |target| server.get(target, &[]).await.status;
    let mounted = json!({"files": files, "strip_prefix": true});
    for source in server.sources() {
        server.rules(&source, &[("", open.clone()), ("/admin", closed.clone()), ("/copy", mounted.clone())]);
        for target in ["/admin.html", "/%61dmin%2Eht%6Dl?x", "/copy/admin.html"] {
            assert_eq!(outcome(&server.get(target, &[]).await), (400, "ambiguous-path"), "{source} {target}");
        }
        assert_ne!(status("/admin.html.gz").await, 200, "{source}");
        assert_eq!([status("/admin.css").await, status("/open.html").await], [200, 200], "{source}");
        let listing = server.get("/", &[]).await;
        assert!(outcome(&listing).1.contains("open.html") && !outcome(&listing).1.contains("admin.html"), "{source}");

        let by_pattern = json!({"match": {"regex": r"\.html$"}, "no_inherit": true});
        for rules in [
            // The restricted rule does not serve the page.
            vec![("", open.clone()), ("/admin", json!({"files": {"try": []}, "allow_clients": []}))],
            vec![("", open.clone()), ("/admin", json!({"to": "site:other", "allow_clients": []}))],
            // The page is open on purpose.
            vec![("/admin.html", open.clone()), ("/admin", closed.clone())],
            vec![("/;pages", by_pattern), ("", closed.clone())],
        ] {
            server.rules(&source, &rules);
            assert_eq!(status("/admin.html").await, 200, "{source} {rules:?}");
        }
    }
    server.rules("site:docs", &[("", json!({})), ("/admin", json!({"allow_clients": []}))]);
    assert_eq!(status("/admin.html").await, 400);
    server.rules("site:docs", &[("", json!({})), ("/admin", json!({"to": null, "respond": {"status": 404}}))]);
    assert_eq!([status("/admin.html").await, status("/admin.css").await], [400, 200]);
}

#[tokio::test]
async fn deep_links_get_the_fallback_and_missing_assets_do_not() {
    let server = named(&["index.html"]);
    for source in server.sources() {
        server.rules(&source, &[("", json!({"files": {"fallback": "/index.html"}}))]);
        for (accept, targets, status) in [
            ("*/*", "/products/42 /v1.2/notes/ /a%2Fb /a?file=b.js", 200),
            ("text/html", "/a%2Fb /a//b /tags/.net /users/a.b", 200),
            ("*/*", "/a.js /.git/config /.well-known/nodeinfo", 404),
            ("application/json", "/products/42", 404),
        ] {
            for target in targets.split(' ') {
                assert_eq!(
                    server.get(target, &[("accept", accept)]).await.status,
                    status,
                    "{source} {accept} {target}"
                );
            }
        }
    }
}

#[tokio::test]
async fn only_successes_get_a_long_lifetime() {
    const YEAR: &str = "max-age=31536000, immutable";
    let server = named(&["assets/index.html", "assets/a.js", "assets2/a.js", "404.html"]);
    let get = async |target, headers| {
        let response = server.get(target, headers).await;
        (response.status, response.header("cache-control") == Some(YEAR))
    };
    let by_field = json!({"files": {"immutable": "/assets/", "fallback": "/assets/index.html"}});
    let by_header = json!({"headers": {"response": {"set": {"cache-control": YEAR}}}});
    for source in server.sources() {
        for rule in [&by_header, &by_field] {
            server.rules("site:unpublished", &[("", rule.clone())]);
            assert_eq!(get("/assets/a.js", &[]).await, (503, false));
            server.rules(&source, &[("", rule.clone())]);
            assert_eq!(get("/assets/a.js", &[]).await, (200, true));
            assert_eq!(get("/assets/a.js", &[("range", "bytes=0-0")]).await, (206, true));
            assert_eq!(get("/assets/a.js", &[("if-none-match", "*")]).await, (304, true));
            assert_eq!(get("/assets/a.js", &[("range", "bytes=99-")]).await, (416, false));
            assert_eq!(get("/assets/b.js", &[]).await, (404, false));
        }
        assert_eq!(get("/assets/b.js", AS_BROWSER).await, (200, false));
        assert_eq!(get("/assets2/a.js", &[]).await, (200, false));
    }
}

#[tokio::test]
async fn media_types_are_added_by_extension_or_path() {
    let expected = [
        ("a.GPX", "a/gpx"),
        ("agpx", "application/octet-stream"),
        ("a.ts", "a/ts"),
        ("a.d.ts", "a/d"),
        ("b/a.d.ts", "a/path"),
        (".well-known/matrix/server", "application/json"),
    ];
    let server = named(&expected.map(|(path, _)| path));
    for source in server.sources() {
        let types = json!({"gpx": "a/gpx", ".ts": "a/ts", "d.ts": "a/d", "/b/a.d.ts": "a/path"});
        server.rules(&source, &[("", json!({"files": {"types": types}}))]);
        for (path, media_type) in expected {
            assert_eq!(server.get(&format!("/{path}"), &[]).await.header("content-type"), Some(media_type), "{path}");
        }
    }
}

#[tokio::test]
async fn a_listing_stops_at_its_limit_and_says_so() {
    const ENTRIES_MAX: usize = 10_000;
    let server = named(&[".hidden"]);
    let names: Vec<String> = (0..=ENTRIES_MAX).map(|number| number.to_string()).collect();
    for added in [0..ENTRIES_MAX, ENTRIES_MAX..ENTRIES_MAX + 1] {
        let files: Vec<(&str, &[u8])> = names[..added.end].iter().map(|name| (name.as_str(), &b""[..])).collect();
        server.publish(Site::new(site_files(&files)));
        for name in &names[added] {
            std::fs::hard_link(server.path(".hidden"), server.path(name)).unwrap();
        }
        for source in server.sources() {
            server.rules(&source, &[("", json!({"files": {"list": true}}))]);
            let page = server.get("/", &[]).await;
            let text = outcome(&page).1;
            assert_eq!(text.matches("href=").count(), ENTRIES_MAX, "{source}");
            assert_eq!(text.contains("The list is incomplete"), files.len() > ENTRIES_MAX, "{source}");
        }
    }
}

#[tokio::test]
async fn a_listing_has_names_as_text_and_nothing_hidden_or_protected() {
    let server = named(&["<i>/\"&<b>#", "a:b", "d/index.html", ".env", "team/x", "gone", "pay.json", "pay.json.gz"]);
    server.write("../outside", b"");
    server.write("private", b"");
    symlink("../outside", server.path("link")).unwrap();
    let filter = ListingFilter { hides_entries_of: |_| false, hides_name: |file| file.ends_with("private") };
    server.bench.control.filter_listings(filter);
    let links = |page: &Response| -> Vec<String> {
        outcome(page).1.split("href=\"").skip(1).map(|rest| rest.split('"').next().unwrap().to_owned()).collect()
    };
    for source in server.sources() {
        server.route(&source);
        assert_eq!(server.get("/", &[]).await.status, 404);
        let rules = [
            ("/f/", json!({"files": {"list": true}, "strip_prefix": true})),
            ("/f/team/", json!({"allow_clients": []})),
            ("/f/pay.json", json!({"allow_clients": []})),
            ("/f/gone", json!({"respond": {"status": 404}})),
        ];
        server.rules(&source, &rules);
        assert_eq!(links(&server.get("/f/", &[]).await), ["%3Ci%3E/", "d/", "a%3Ab"], "{source}");
        let page = server.get("/f/%3Ci%3E/", &[]).await;
        let text = outcome(&page).1;
        assert!(text.contains("\"&amp;&lt;b&gt;#") && !text.contains("<b>") && !text.contains("<i>"), "{text}");
        assert_eq!(page.header("content-type"), Some("text/html; charset=utf-8"));
        assert_eq!(server.get(&format!("/f/%3Ci%3E/{}", links(&page)[1]), &[]).await.status, 200);
        assert_eq!(server.get("/f/%3Ci%3E", &[]).await.header("location"), Some("./%3Ci%3E/"));
        assert_eq!(outcome(&server.get("/f/d/", &[]).await), (200, "d/index.html"));
        assert_eq!(server.get("/f/none/", &[]).await.status, 404);
    }
}

#[tokio::test]
async fn php_source_is_sent_only_if_its_type_is_named() {
    let sources = ["wp-config.php", "db.PHP.bak", "db.php.gz", "tool.phar"];
    let others = ["function.phpinfo.html", "mode.php.js", "logo.php.png", "php-8.tar.gz", "tool.zip"];
    let server = named(&[&sources[..], &others].concat());
    for source in server.sources() {
        server.rules(&source, &[("", json!({"files": {"list": true}}))]);
        for name in sources {
            assert_eq!(outcome(&server.get(&format!("/{name}"), &[]).await), (404, "file-not-found"), "{source}");
        }
        for name in others {
            assert_eq!(outcome(&server.get(&format!("/{name}"), &[]).await), (200, name), "{source}");
        }
        assert!(server.explained("/tool.phar").await.contains("name its extension in files.types"));
        assert!(!outcome(&server.get("/", &[]).await).1.contains("wp-config"));

        server.rules(&source, &[("", json!({"files": {"types": {"phar": "application/octet-stream"}}}))]);
        assert_eq!(server.get("/tool.phar", &[]).await.status, 200);
        assert_eq!(server.get("/wp-config.php", &[]).await.status, 404);
    }
}

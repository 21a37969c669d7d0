//! A path that ends in a dot segment has two readings. RFC 3986 resolves `/api/.` to `/api/`, and Go's `path.Clean` to `/api`.

use serde_json::json;

use super::{expect, open, protected, public, start, to};
use crate::bench::Bench;
use crate::upstream::Upstream;

const AMBIGUOUS: &str = "400 ambiguous-path";
const SPELLINGS: [&str; 5] = ["/api/.", "/api/x/..", "/api/%2e", "/api//.", "/api/x%2F.."];

#[tokio::test]
async fn a_final_dot_segment_avoids_no_guard_of_the_path_without_a_slash() {
    let (bench, web) = (Bench::start(), Upstream::echo("web").await);
    let exactly_api = json!({"exact": "/api"});

    for guarded in [
        to(&web, json!({"match": exactly_api, "allow_clients": []})),
        to(&web, json!({"match": {"regex": "^/api$"}, "allow_clients": []})),
        to(&web, json!({"match": {"prefix": "/api"}, "allow_clients": []})),
        to(&web, json!({"match": exactly_api, "rate_limit": "1/h"})),
        json!({"match": exactly_api, "respond": {"status": 404}}),
    ] {
        for cleans_paths in [false, true] {
            bench.only_routes(&[
                ("shop.test:http", to(&web, json!({"clean_paths": cleans_paths})).to_string()),
                ("shop.test:http/;1", to(&web, json!({"match": {"regex": "^/api/"}, "auth": "none"})).to_string()),
                ("shop.test:http/;2", guarded.to_string()),
            ]);
            for path in SPELLINGS {
                expect(&bench, &[(&format!("GET {path}"), AMBIGUOUS)]).await;
            }
            expect(&bench, &[("GET /api/", "web /api/"), ("GET /api/x/.", "web /api/x/.")]).await;
        }
    }
}

#[tokio::test]
async fn redirects_and_rewrites_read_a_final_dot_segment_as_a_slash() {
    let web = Upstream::echo("web").await;
    let rewrites = json!([{"from": "^/([a-z]+)$", "to": "/$1.php"}, {"from": "^/([a-z]+)/$", "to": "/$1/index.php"}]);
    let adds_slash = json!({"match": {"exact": "/docs"}, "redirect": {"to": "/docs/"}});

    for (rules, expected) in [
        (vec![("shop.test:http", to(&web, json!({"rewrite": rewrites})))], "web /docs/index.php"),
        (vec![("shop.test:http", open(&web)), ("shop.test:http/;1", adds_slash)], "web /docs/."),
    ] {
        expect(&start(&rules), &[("GET /docs/.", expected)]).await;
    }
}

#[tokio::test]
async fn a_final_dot_segment_is_forwarded_if_neither_reading_has_a_guard() {
    let web = Upstream::echo("web").await;
    let protect_exactly = |path| to(&web, json!({"match": {"exact": path}, "allow_clients": []}));

    for rules in [
        vec![("shop.test:http", open(&web))],
        vec![("shop.test:http", open(&web)), ("shop.test:http/admin", protected(&web))],
        vec![("shop.test:http", protected(&web)), ("shop.test:http/files", public(&web))],
        vec![("shop.test:http", open(&web)), ("shop.test:http/;1", protect_exactly("/files/a/secret"))],
        vec![("shop.test:http", open(&web)), ("shop.test:http/;1", protect_exactly("/"))],
    ] {
        let bench = start(&rules);
        for path in ["/files/.", "/files/a/..", "/files/a/.", "/files/a.", "/files/.env", "/files/a..b"] {
            expect(&bench, &[(&format!("GET {path}"), &format!("web {path}"))]).await;
        }
    }
}

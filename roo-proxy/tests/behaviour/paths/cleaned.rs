//! A path that Roo hides stays hidden when it is spelled with `//` or dot segments.

use super::*;

const SPELLINGS: [&str; 6] = ["//admin", "/x/../admin", "/./admin", "/x/%2e%2e/admin", "/x/..%2fadmin", "//admin/../x"];

#[tokio::test]
async fn redirects_rewrites_and_trap_paths_match_the_cleaned_path() {
    let (bench, web) = (Bench::start(), Upstream::echo("web").await);
    for (fields, expected) in [
        (json!({"redirect": {"from": "^http://shop.test/admin.*", "to": "/", "status": 302}}), "302 /"),
        (json!({"redirect": {"from": "^/admin", "to": "/", "status": 302}}), "302 /"),
        (json!({"rewrite": {"from": "^/admin.*", "to": "/gone"}}), "web /gone"),
        (json!({"ban": {"paths": "/admin"}}), "403 trap-path"),
    ] {
        bench.only_routes(&[("shop.test:http", to(&web, fields).to_string())]);
        for path in SPELLINGS {
            expect(&bench, &[(&format!("GET {path}"), expected)]).await;
        }
        expect(&bench, &[("GET /a//b%2Fadmin", "web /a//b%2Fadmin")]).await;
    }
}

#[tokio::test]
async fn no_spelling_avoids_a_rule_that_responds_itself() {
    let (bench, web) = (Bench::start(), Upstream::echo("web").await);
    for (hiding, in_upper_case) in [
        (json!({"redirect": {"to": "/"}}), "web"),
        (json!({"respond": "nothing here"}), "web"),
        (json!({"respond": {"status": 404}}), "400 ambiguous-path"),
    ] {
        bench.only_routes(&[("shop.test:http", web.url()), ("shop.test:http/admin", hiding.to_string())]);
        for path in SPELLINGS {
            expect(&bench, &[(&format!("GET {path}"), "400 ambiguous-path")]).await;
        }
        expect(&bench, &[("GET /a//b", "web /a//b"), ("GET /ADMIN", in_upper_case)]).await;
    }
}

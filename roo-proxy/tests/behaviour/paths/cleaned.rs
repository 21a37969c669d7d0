//! A path that Roo hides stays hidden when it is spelled with `//`, dot segments or `%2F`.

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
async fn an_escaped_slash_avoids_no_redirect_rewrite_or_trap_path() {
    let (bench, web) = (Bench::start(), Upstream::echo("web").await);
    for (prefix, fields, expected) in [
        ("", json!({"redirect": {"from": "^/old/(.*)", "to": "/new/$1", "status": 302}}), "302 /new/x"),
        ("", json!({"rewrite": {"from": "^/old/(.*)", "to": "/new/$1"}}), "web /new/x"),
        ("", json!({"ban": {"paths": "/old"}}), "403 trap-path"),
        ("/old", json!({"redirect": {"to": "/"}}), "400 ambiguous-path"),
    ] {
        let rule = format!("shop.test:http{prefix}");
        let mut routes = vec![(rule.as_str(), to(&web, fields).to_string())];
        routes.extend((!prefix.is_empty()).then(|| ("shop.test:http", web.url())));
        bench.only_routes(&routes);
        expect(&bench, &[("GET /a%2Fold", "web /a%2Fold"), ("GET /old%2Fx", expected), ("GET /%6Fld%2fx", expected)])
            .await;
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

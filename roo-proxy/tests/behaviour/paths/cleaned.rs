//! A path that Roo hides stays hidden when it is spelled with `//`, dot segments or `%2F`.

use roo_proxy::ExplainRequest;
use roo_route::Scheme;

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

#[tokio::test]
async fn with_clean_paths_conditions_test_the_cleaned_path_and_guards_still_hold() {
    let (bench, web, api) = (Bench::start(), Upstream::echo("web").await, Upstream::echo("api").await);
    let rewrite = json!({"match": {"regex": "^/@v1/"}, "rewrite": {"from": "^/@v1/", "to": "/"}, "auth": "none"});
    for is_on in [false, true] {
        bench.only_routes(&[
            ("shop.test:http/;1", to(&api, json!({"match": {"prefix": "/api"}})).to_string()),
            ("shop.test:http/;2", to(&api, rewrite.clone()).to_string()),
            ("shop.test:http/;3", to(&web, json!({"match": {"prefix": "/admin"}, "allow_clients": []})).to_string()),
            ("shop.test:http", to(&web, json!({"clean_paths": is_on})).to_string()),
        ]);
        for (path, without, with) in [
            ("//api/x", "web //api/x", "api //api/x"),
            ("/api%2Fx", "web /api%2Fx", "api /api%2Fx"),
            ("/api/../x", "api /api/../x", "web /api/../x"),
            ("/api/a//b", "api /api/a//b", "api /api/a//b"),
            ("/%40v1/x", "web /%40v1/x", "api /x"),
            ("/x/../admin", "400 ambiguous-path", "403"),
            ("/admin/../x", "403", "400 ambiguous-path"),
        ] {
            expect(&bench, &[(&format!("GET {path}"), if is_on { with } else { without })]).await;
        }
    }
}

#[tokio::test]
async fn only_with_clean_paths_do_redirects_and_rewrites_decode_reserved_characters() {
    let (bench, web) = (Bench::start(), Upstream::echo("web").await);
    let document = |fields: Value| fields.to_string().parse().unwrap();
    let fields = json!({
        "redirect": {"from": "^/a/@old", "to": "/new", "status": 302},
        "rewrite": [{"from": "^/a/@v1/", "to": "/a/"}, {"from": "^/a/@staff/", "to": "/admin/"}],
    });
    let rules = [("shop.test:http/a", to(&web, fields)), ("shop.test:http/admin", protected(&web))];
    let mut edited = table(&rules);
    for (root, is_on) in [
        (open(&web), false),
        (to(&web, json!({"clean_paths": true})), true),
        (open(&web), false),
        (json!({"closed": "for now", "clean_paths": true}), true),
    ] {
        let mut rebuilt = table(&rules);
        for routes in [&mut edited, &mut rebuilt] {
            routes.set_rule(&key("shop.test:http"), document(root.clone()));
        }
        // Neither an edit of the root rule nor a new table may keep the other rules as they were.
        for routes in [rebuilt, edited.clone()] {
            bench.control.set_routes(routes);
            for (path, with) in
                [("/a/%40old", "302 /new"), ("/a/%40v1/x", "web /a/x"), ("/a/%40staff/x", "400 ambiguous-path")]
            {
                let expected = if is_on { with.to_owned() } else { format!("web {path}") };
                expect(&bench, &[(&format!("GET {path}"), &expected)]).await;
                let request = ExplainRequest::new(Scheme::Http, "shop.test".parse().unwrap(), None);
                let explained = bench.control.explain(&ExplainRequest { path: path.into(), ..request }).await;
                assert_eq!(explained.upstream_path.as_deref(), expected.strip_prefix("web "), "{path}");
            }
        }
    }
}

//! The documents that the converter writes. `tests/e2e/proxy_files/caddy.rs` compares their behaviour with Caddy.

#![allow(clippy::unwrap_used)]

use std::path::Path;

use serde_json::{Value, json};

use crate::fuzz::{self, Users};
use crate::import_test::specific;
use crate::{Import, ImportOptions, convert_caddy, members};

fn caddy(routes: &Value) -> Import {
    caddy_server(json!({ "routes": routes }))
}

fn caddy_server(server: Value) -> Import {
    with_tls(server, &Value::Null)
}

fn with_tls(mut server: Value, tls: &Value) -> Import {
    server["listen"] = json!([":443"]);
    let config = json!({ "apps": { "http": { "servers": { "a": server } }, "tls": tls } });
    convert_caddy(&config, Path::new("caddy.json"), "", &Users, &fuzz::options()).inspect(fuzz::check).unwrap()
}

fn proxy() -> Value {
    json!({ "handler": "reverse_proxy", "upstreams": [{ "dial": "app:1" }] })
}

/// The rules of `shop.test`, in the order in which Roo tries them.
fn rules(import: &Import) -> Vec<&Value> {
    let routes = &import.document["routes"];
    let named = members(routes).filter(|(key, _)| key.starts_with("shop.test/"));
    named.map(|(_, rule)| rule).chain([&routes["shop.test"]]).collect()
}

/// The first rule for `path`. All conditions must be alternatives for the path.
fn rule_for<'a>(import: &'a Import, path: &str) -> &'a Value {
    fn holds(condition: &Value, path: &str) -> bool {
        match members(condition).next() {
            None => true,
            Some(("regex", _)) => is_match(condition, path.as_bytes()),
            Some(("exact", own)) => own == path,
            Some((_, any)) => any.as_array().unwrap().iter().any(|it| holds(it, path)),
        }
    }
    rules(import).into_iter().find(|rule| holds(&rule["match"], path)).unwrap()
}

fn is_match(condition: &Value, text: &[u8]) -> bool {
    regex::bytes::Regex::new(condition["regex"].as_str().unwrap()).unwrap().is_match(text)
}

#[test]
fn a_host_that_caddy_picks_out_of_a_wildcard_has_its_own_rules() {
    let (site, own) = (json!([{ "host": ["*.a.test"] }]), json!([{ "host": ["admin.a.test"] }]));
    let proxy = json!({ "handler": "reverse_proxy", "upstreams": [{ "dial": "app:1" }] });
    let named = json!({
        "outer": { "handle": [{ "handler": "invoke", "name": "guard" }] },
        "guard": { "match": own, "handle": [{ "handler": "static_response", "status_code": 403 }] },
    });
    let invoking = json!({ "match": site, "handle": [{ "handler": "invoke", "name": "outer" }, proxy] });
    let certificate = json!({ "match": { "sni": ["admin.a.test"] }, "client_authentication": {} });
    for config in [
        json!({ "routes": [invoking], "named_routes": named }),
        json!({ "routes": [{ "match": [{ "host": ["*.a.test"], "not": own }], "handle": [proxy] }] }),
        json!({ "routes": [{ "match": site, "handle": [proxy] }], "tls_connection_policies": [certificate, {}] }),
    ] {
        let routes = &caddy_server(config).document["routes"];
        assert_eq!(routes["*.a.test"]["to"], "http://app:1");
        assert!(routes["admin.a.test"].is_object() && routes["admin.a.test"].get("to").is_none(), "{routes}");
    }
}

#[test]
fn a_hidden_file_is_not_reached_by_a_rewrite() {
    let files = json!({ "handler": "file_server", "root": "/srv", "hide": ["private", "*.md"] });
    for (mut rewrite, path, expected) in [
        (json!({ "uri": "/private/a" }), "/a", "404"),
        (json!({ "uri": "/not-private" }), "/private", "file:"),
        (json!({ "uri": "/private{http.request.uri}" }), "/a", "404"),
        (json!({ "uri": "/docs{http.request.uri}" }), "/a.md", "404"),
        (json!({ "uri": "/docs{http.request.uri}" }), "/a", "file:"),
        (json!({ "strip_path_prefix": "/m" }), "/mprivate", "404"),
        (json!({ "uri": "{http.request.uri.path}.md" }), "/a", "`hide` has `private`"),
        (json!({ "strip_path_suffix": ".txt" }), "/a.md.txt", "`hide` has `private`"),
        (json!({ "uri_substring": [{ "find": "x", "replace": "v" }] }), "/prixate", "`hide` has `private`"),
    ] {
        rewrite["handler"] = "rewrite".into();
        let import = caddy(&json!([{ "handle": [rewrite, files] }]));
        assert!(rule_for(&import, path).to_string().contains(expected), "{rewrite}: {import:?}");
    }
}

#[test]
fn a_header_that_caddy_has_edited_is_not_copied_from_the_client() {
    let headers = json!({ "request": { "set": { "User": ["{http.request.header.login}"] } } });
    let proxy = json!({ "handler": "reverse_proxy", "upstreams": [{ "dial": "app:1" }], "headers": headers });
    for (edit, is_closed) in [
        (json!({ "delete": ["Login"] }), true),
        (json!({ "set": { "Login": ["guest"] } }), true),
        (json!({ "delete": ["Other"] }), false),
    ] {
        let import = caddy(&json!([{ "handle": [{ "handler": "headers", "request": edit }, proxy] }]));
        assert_eq!(rules(&import)[0]["closed"].is_string(), is_closed, "{import:?}");
    }
}

#[test]
fn what_caddy_has_and_roo_lacks_closes_the_requests_that_reach_it() {
    let proxy = json!({ "handle": [{ "handler": "reverse_proxy", "upstreams": [{ "dial": "app:1" }] }] });
    let deny = json!([{ "handler": "static_response", "status_code": 403 }]);
    let path = json!(["/admin*"]);
    for route in [
        json!({ "match": [{ "path": path }], "handle": [{ "handler": "waf" }] }),
        json!({ "match": [{ "path": path }], "handle": [{ "handler": "authentication", "providers": { "jwt": {} } }] }),
        json!({ "match": [{ "path": path }], "handle": [{ "handler": "headers", "request": { "delete": ["Remote-*"] } }] }),
        json!({ "match": [{ "path": path }], "handle": [{ "handler": "request_body", "max_size": "1MB" }] }),
        json!({ "match": [{ "path": path }], "handle": [{ "handler": "file_server", "root": "/srv", "hide": "a" }] }),
        json!({ "match": [{ "path": path }], "handle": deny[0] }),
        json!({ "match": [{ "path": path, "expression": "true" }], "handle": deny }),
        json!({ "match": [{ "path": path, "not": [{ "country": ["DE"] }] }], "handle": deny }),
        json!({ "match": [{ "path": path, "not": [{ "header": { "Key": ["{env.KEY}"] } }] }], "handle": deny }),
    ] {
        let import = caddy(&json!([route, proxy]));
        let [admin, rest] = rules(&import)[..] else { panic!("{import:?}") };
        assert!(
            admin["closed"].is_string() && admin["match"]["regex"] == "(?i)^/admin" && rest["to"] == "http://app:1",
            "{import:?}"
        );
    }
}

#[test]
fn a_hidden_index_file_is_not_served_for_its_directory() {
    let import = caddy(&json!([{ "handle": [{ "handler": "file_server", "root": "/srv", "hide": ["index.*"] }] }]));
    assert_eq!(import.document["routes"]["shop.test"]["files"], json!({ "follow_links": true, "lookup": ["{path}"] }));
}

#[test]
fn a_refusal_that_follows_a_stripped_prefix_covers_that_mount() {
    let import = caddy(&json!([
        { "match": [{ "path": ["/m/*"] }], "handle": [{ "handler": "rewrite", "strip_path_prefix": "/m" }] },
        { "match": [{ "path": ["/data*"] }], "handle": [{ "handler": "static_response", "status_code": 404 }] },
        { "handle": [{ "handler": "file_server", "root": "/srv" }] },
    ]));
    assert_eq!(rules(&import)[0], &json!({ "match": { "regex": "(?i)^/m/data" }, "respond": { "status": 404 } }));
}

#[test]
fn a_pattern_without_an_exact_translation_closes_the_paths_that_it_may_match() {
    for matcher in [
        json!({ "path": ["/shop/café"] }),
        json!({ "path": ["/shop/*.док"] }),
        json!({ "path": ["/shop/{env.NAME}"] }),
        json!({ "path_regexp": { "pattern": "(?i)^/shop/é" } }),
        json!({ "path_regexp": { "pattern": "^/shop/[a-zé]" } }),
        json!({ "path": ["/shop/*"], "not": [{ "path": ["/shop/café"] }] }),
    ] {
        let import = caddy(&json!([{ "match": [matcher], "handle": [proxy()] }, { "handle": [proxy()] }]));
        assert!(rule_for(&import, "/shop/caf%C3%A9")["closed"].is_string(), "{matcher}: {import:?}");
        assert_eq!(rule_for(&import, "/other")["to"], "http://app:1", "{matcher}: {import:?}");
        assert!(import.errors[0].contains("cannot match exactly"), "{import:?}");
    }
    for matcher in
        [json!({ "path": ["/日本*"] }), json!({ "path": ["*本"] }), json!({ "path_regexp": { "pattern": "^/日." } })]
    {
        let import = caddy(&json!([{ "match": [matcher], "handle": [proxy()] }]));
        assert_eq!(rule_for(&import, "/%E6%97%A5%E6%9C%AC")["to"], "http://app:1", "{matcher}: {import:?}");
    }
}

#[test]
fn a_forwarding_header_is_left_out_only_with_its_usual_value() {
    for (name, value, expected) in [
        ("X-Real-IP", "{http.request.remote.host}", Value::Null),
        ("X-Forwarded-Proto", "{http.request.scheme}", Value::Null),
        ("X-Forwarded-Host", "{http.request.hostport}", Value::Null),
        ("X-Forwarded-Host", "{http.request.host}/office", json!("{host}/office")),
        ("X-Real-IP", "{http.request.header.CF-Connecting-IP}", json!("{header.cf-connecting-ip}")),
        ("X-Forwarded-For", "{http.request.host}", json!("{host}")),
    ] {
        let mut proxy = proxy();
        proxy["headers"]["request"]["set"][name] = json!([value]);
        let import = caddy(&json!([{ "handle": [proxy] }]));
        assert_eq!(rules(&import)[0]["headers"]["request"]["set"][name], expected, "{value}: {import:?}");
    }
}

#[test]
fn a_certificate_that_roo_obtains_in_another_way_is_reported_for_its_site() {
    let routes = json!([{ "match": [{ "host": ["a.example", "b.example"] }], "handle": [proxy()] }]);
    let automated = |mut policy: Value| {
        policy["subjects"] = json!(["a.example"]);
        with_tls(json!({ "routes": routes }), &json!({ "automation": { "policies": [policy] } }))
    };
    let own = json!([{ "match": { "sni": ["a.example"] }, "certificate_selection": { "any_tag": ["cert0"] } }, {}]);
    for (import, advice) in [
        (automated(json!({ "issuers": [{ "module": "internal" }] })), "--acme-directory internal"),
        (automated(json!({ "issuers": [{ "module": "acme", "ca": "https://ca.test/dir" }] })), "--acme-directory"),
        (automated(json!({ "on_demand": true })), "domains.ask"),
        (caddy_server(json!({ "routes": routes, "tls_connection_policies": own })), "roo cert import"),
    ] {
        assert!(import.sites["a.example"].iter().any(|warning| warning.contains(advice)), "{import:?}");
        assert!(specific(&import, "b.example").is_empty(), "{import:?}");
    }
    let import = automated(json!({ "issuers": [{ "module": "acme", "email": "a@a.example" }] }));
    assert!(import.warnings.is_empty(), "{import:?}");
    let import = caddy(&json!([{ "match": [{ "host": ["192.0.2.1"] }], "handle": [proxy()] }]));
    assert!(import.sites["192.0.2.1"].is_empty(), "{import:?}");
}

#[test]
fn a_file_matcher_on_a_header_applies_it_to_the_served_files() {
    let header = json!({ "handler": "headers", "response": { "set": { "Cache-Control": ["max-age=60"] } } });
    let cached = json!({ "match": [{ "file": {}, "path": ["*.css"] }], "handle": [header] });
    let mut files = json!({ "handler": "file_server", "root": "/srv" });
    let check = |handle: Value| {
        let import = caddy(&json!([cached, { "handle": handle }]));
        let [css, js] = ["/a.css", "/a.js"].map(|path| rule_for(&import, path));
        assert_eq!(css["files"]["headers"], json!({ "Cache-Control": "max-age=60" }), "{import:?}");
        assert!(css["headers"].is_null() && js["files"]["headers"].is_null(), "{import:?}");
        assert!(specific(&import, "shop.test").is_empty(), "{import:?}");
    };
    check(json!([files]));
    files["pass_thru"] = true.into();
    check(json!([files, proxy()]));
    let import = caddy(&json!([cached, { "handle": [proxy()] }]));
    assert!(import.sites["shop.test"].iter().any(|warning| warning.contains("left out")), "{import:?}");
}

#[test]
fn a_path_matcher_after_try_files_is_reported() {
    let file = json!({ "try_files": ["{http.request.uri.path}", "/index.html"] });
    let rewrite = json!({ "handler": "rewrite", "uri": "{http.matchers.file.relative}" });
    let tried = json!({ "match": [{ "file": file }], "handle": [rewrite] });
    let files = json!({ "handle": [{ "handler": "file_server", "root": "/srv" }] });
    for (path, handler) in [
        ("/admin/*", json!({ "handler": "static_response", "status_code": 403 })),
        ("/index.html", json!({ "handler": "headers", "response": { "set": { "X-Page": ["1"] } } })),
    ] {
        let route = json!({ "match": [{ "path": [path] }], "handle": [handler] });
        for (routes, warnings) in [(json!([tried, route, files]), 1), (json!([route, tried, files]), 0)] {
            let import = caddy(&routes);
            assert!(import.errors.is_empty() && specific(&import, "shop.test").len() == warnings, "{import:?}");
        }
    }
}

#[test]
fn a_static_fallback_before_php_is_reported() {
    let rewrite = json!([{ "handler": "rewrite", "uri": "{http.matchers.file.relative}" }]);
    let path = "{http.request.uri.path}";
    let mut upstream = proxy();
    upstream["transport"] = json!({ "protocol": "fastcgi", "split_path": [".php"] });
    for (last, warnings) in [("/index.html", 1), ("=404", 1), ("/index.php", 0)] {
        let import = caddy(&json!([
            { "handle": [{ "handler": "vars", "root": "/srv" }] },
            { "match": [{ "file": { "try_files": [path, last] } }], "handle": rewrite },
            { "match": [{ "file": { "try_files": [path, "index.php"], "split_path": [".php"] } }], "handle": rewrite },
            { "match": [{ "path": ["*.php"] }], "handle": [upstream] },
            { "handle": [{ "handler": "file_server" }] },
        ]));
        assert!(import.errors.is_empty() && specific(&import, "shop.test").len() == warnings, "{import:?}");
    }
}

#[test]
fn a_listing_with_a_template_stays_off() {
    for (browse, lists) in [(json!({}), true), (json!({ "template_file": "off" }), false)] {
        let files = json!({ "handler": "file_server", "root": "/srv", "browse": browse });
        let import = caddy(&json!([{ "match": [{ "host": ["shop.test"] }], "handle": [files] }]));
        assert_eq!(rule_for(&import, "/a/")["files"]["list"] == true, lists, "{import:?}");
        assert_eq!(import.warnings.iter().any(|it| it.contains("template")), !lists, "{import:?}");
    }
}

fn with_hosts(server: &Value, hosts: &[&str]) -> Import {
    let options = ImportOptions { hosts: hosts.iter().map(|it| (*it).into()).collect(), ..Default::default() };
    let config = json!({ "apps": { "http": { "servers": { "a": server } } } });
    convert_caddy(&config, Path::new("caddy.json"), "", &Users, &options).inspect(fuzz::check).unwrap()
}

#[test]
fn a_site_without_a_host_becomes_the_host_for_unknown_names_on_request() {
    let refusal = json!({ "handler": "static_response", "status_code": 403 });
    let routes =
        json!([{ "match": [{ "host": ["*.a.test", "localhost"] }], "handle": [refusal] }, { "handle": [proxy()] }]);
    let server = json!({ "listen": [":80"], "routes": routes });
    assert_eq!(with_hosts(&server, &["*"]).document["routes"]["*:http"]["to"], "http://app:1");
    assert!(with_hosts(&server, &[]).warnings.concat().contains("--host '*'"));
}

#[test]
fn the_redirect_to_https_keeps_the_port_of_the_site() {
    let mut server =
        json!({ "listen": [":8443"], "routes": [{ "match": [{ "host": ["a.test"] }], "handle": [proxy()] }] });
    let routes = with_hosts(&server, &[]).document["routes"].take();
    assert_eq!(routes["a.test:http"]["redirect"]["to"], "https://{host}:8443{path}", "{routes}");
    server["automatic_https"] = json!({ "disable_redirects": true });
    assert!(!with_hosts(&server, &[]).sites.contains_key("a.test:http"));
}

#[test]
fn a_repeated_header_stays_repeated() {
    let headers = json!({ "handler": "headers", "response": { "add": { "Set-Cookie": ["a=1", "b=2"] } } });
    let import = caddy(&json!([{ "handle": [headers, proxy()] }]));
    assert_eq!(rules(&import)[0]["headers"]["response"]["add"]["Set-Cookie"], json!(["a=1", "b=2"]));
}

#[test]
fn a_known_field_is_reported_if_its_value_changes_something() {
    for (field, value, count) in [
        ("canonical_uris", json!(false), 1),
        ("canonical_uris", json!(true), 0),
        ("browse", json!({ "template_file": "a" }), 1),
        ("browse", json!({}), 0),
    ] {
        let import = caddy(&json!([{ "handle": [{ "handler": "file_server", "root": "/srv", field: value }] }]));
        assert_eq!(specific(&import, "shop.test").len(), count, "{import:?}");
    }
}

#[test]
fn a_health_check_is_reported_if_roo_sends_another_request() {
    for (field, value, is_reported) in [
        ("method", json!("POST"), true),
        ("upstream", json!("other:1"), true),
        ("expect_body", json!("ok"), true),
        ("method", json!("GET"), false),
        ("passes", json!(2), false),
    ] {
        let mut handler = proxy();
        handler["health_checks"] = json!({ "active": { "uri": "/up", field: value } });
        let import = caddy(&json!([{ "handle": [handler] }]));
        assert_eq!(import.warnings.concat().contains("`health_checks`"), is_reported, "{field}: {import:?}");
    }
}

#[test]
fn the_later_upstreams_of_lb_policy_first_become_the_standby() {
    for (backups, passive, warning) in [
        (&["b:1"][..], json!({ "fail_duration": 30 }), None),
        (&["b:1", "c:1"], Value::Null, Some("share the requests")),
        (&["b:1"], json!({ "unhealthy_status": [500] }), Some("does not switch to the backup")),
    ] {
        let mut handler = proxy();
        backups.iter().for_each(|dial| crate::push(&mut handler["upstreams"], json!({ "dial": dial })));
        handler["load_balancing"] = json!({ "selection_policy": { "policy": "first" } });
        handler["health_checks"] = json!({ "passive": passive });

        let import = caddy(&json!([{ "handle": [handler] }]));
        let standby: Value = backups.iter().map(|dial| format!("http://{dial}")).collect();
        assert_eq!([&rules(&import)[0]["to"], &rules(&import)[0]["standby"]], [&json!("http://app:1"), &standby]);
        let messages = specific(&import, "shop.test");
        assert_eq!(messages.len(), usize::from(warning.is_some()), "{messages:?}");
        assert!(messages.iter().zip(warning).all(|(message, warning)| message.contains(warning)), "{messages:?}");
    }
}

#[test]
fn a_fallback_policy_is_reported_if_it_prefers_an_upstream() {
    for (policy, fallback, is_reported) in
        [("cookie", "first", true), ("header", "first", true), ("cookie", "random", false)]
    {
        let mut handler = proxy();
        let selection = json!({ "policy": policy, "field": "X-Team", "fallback": { "policy": fallback } });
        handler["load_balancing"] = json!({ "selection_policy": selection });

        let import = caddy(&json!([{ "handle": [handler] }]));
        let is_found = specific(&import, "shop.test").iter().any(|message| message.contains("`fallback` is left out"));
        assert_eq!(is_found, is_reported, "{selection}: {import:?}");
    }
}

#[test]
fn sizes_and_the_counts_of_a_health_check_are_caddys() {
    for (active, counts) in
        [(json!({ "uri": "/up" }), [1, 1]), (json!({ "uri": "/up", "passes": 2, "fails": 4 }), [2, 4])]
    {
        let mut checked = proxy();
        checked["health_checks"]["active"] = active;
        let import = caddy(&json!([{
            "match": [{ "host": ["shop.test"] }],
            "handle": [{ "handler": "request_body", "max_size": 6_000_000 }, checked],
        }]));

        let rule = &import.document["routes"]["shop.test"];
        assert_eq!([&rule["health"]["rise"], &rule["health"]["fall"]], counts);
        assert_eq!(rule["max_body_bytes"], 6_000_000);
    }
}

#[test]
fn ten_thousand_sites_fit_the_budget_of_steps() {
    let hosts: Vec<String> = (0..10_000).map(|number| format!("site{number}.test")).collect();
    let blocks: Vec<String> = hosts.iter().map(|host| format!("{host} {{\nreverse_proxy app:1\n}}\n")).collect();
    let handle = json!([{ "handler": "subroute", "routes": [{ "handle": [proxy()] }] }]);
    let route = |host: &String| json!({ "match": [{ "host": [host] }], "handle": handle, "terminal": true });
    let routes: Vec<Value> = hosts.iter().map(route).collect();
    let config = json!({ "apps": { "http": { "servers": { "a": { "listen": [":443"], "routes": routes } } } } });

    let import = convert_caddy(&config, Path::new("Caddyfile"), &blocks.concat(), &Users, &fuzz::options()).unwrap();
    assert!(import.errors.is_empty(), "{:?}", import.errors);
    assert_eq!(members(&import.document["routes"]).count(), 10_000);
}

#[test]
fn a_host_gets_every_earlier_route_that_may_match_it() {
    let site = json!({ "match": [{ "host": ["shop.test"] }], "handle": [proxy()] });
    for sets in [
        json!([{ "host": ["SHOP.test"] }]),
        json!([{ "host": ["*.test"] }]),
        json!([{ "host": ["shop.*"] }]),
        json!([{ "host": ["other.test"] }, { "protocol": "https" }]),
    ] {
        let denial = json!({ "match": sets, "handle": [{ "handler": "static_response", "status_code": 403 }] });
        let import = caddy(&json!([denial, site]));
        assert_eq!(import.document["routes"]["shop.test"]["respond"]["status"], 403, "{sets}");
    }
}

#[test]
fn an_upstream_has_no_response_timeout_unless_its_transport_has_one() {
    for (transport, expected) in [(json!({}), "7d"), (json!({ "response_header_timeout": 90_000_000_000_u64 }), "90s")]
    {
        let mut proxy = proxy();
        proxy["transport"] = transport;
        let import = caddy(&json!([{ "match": [{ "host": ["shop.test"] }], "handle": [proxy] }]));
        assert_eq!(rules(&import)[0]["response_timeout"], expected);
    }
}

#[test]
fn a_refused_matcher_names_its_placeholder() {
    for (matcher, expected) in [
        (json!({ "header": { "Authorization": ["Bearer {env.KEY}"] } }), "write {$KEY}"),
        (json!({ "not": [{ "query": { "key": ["{env.KEY}"] } }] }), "write {$KEY}"),
        (json!({ "header": { "Origin": ["{http.request.host}"] } }), "the placeholder {http.request.host}"),
    ] {
        let inner = json!({ "handler": "subroute", "routes": [{ "match": [matcher], "handle": [proxy()] }] });
        let import = caddy(&json!([{ "match": [{ "host": ["shop.test"] }], "handle": [inner] }]));
        assert!(import.errors.concat().contains(expected), "{matcher}: {:?}", import.errors);
    }
}

//! The documents that both converters write. `tests/e2e/proxy_files` compares their behaviour with the originals.

#![allow(clippy::unwrap_used)]

use std::path::Path;

use serde_json::{Value, json};

use super::fuzz::{self, Users};
use super::{Import, ImportOptions, convert_caddy, convert_nginx, members};

const CERTBOT: &str = include_str!("../../../fuzz/inputs/nginx/certbot");
const PROXY_MANAGER: &str = include_str!("../../../fuzz/inputs/nginx/proxy-manager");
const DUMP: &str = include_str!("../../../fuzz/inputs/nginx/dump");
const CADDY: &str = include_str!("../../../fuzz/inputs/caddy/site");
const PASS: &str = "proxy_pass http://app;";

fn nginx(text: &str) -> Result<Import, String> {
    convert_nginx(&[("site.conf".into(), text.into())], &Users, &fuzz::options()).inspect(fuzz::check)
}

fn server(body: &str) -> Import {
    nginx(&format!("server {{ listen 443 ssl; client_max_body_size 0;\n{body} }}")).unwrap()
}

fn caddy(routes: &Value) -> Import {
    caddy_server(json!({ "routes": routes }))
}

fn caddy_server(mut server: Value) -> Import {
    server["listen"] = json!([":443"]);
    let config = json!({ "apps": { "http": { "servers": { "a": server } } } });
    convert_caddy(&config, Path::new("caddy.json"), "", &Users, &fuzz::options()).inspect(fuzz::check).unwrap()
}

/// The rules of `shop.test`, in the order in which Roo tries them.
fn rules(import: &Import) -> Vec<&Value> {
    let routes = &import.document["routes"];
    let named = members(routes).filter(|(key, _)| key.starts_with("shop.test/"));
    named.map(|(_, rule)| rule).chain([&routes["shop.test"]]).collect()
}

#[test]
fn a_site_of_certbot_is_one_route() {
    let expected = json!({ "shop.test": { "to": "http://127.0.0.1:3000", "max_body_bytes": "20MiB" } });
    for text in
        [CERTBOT.to_owned(), CERTBOT.replace(' ', "\t "), CERTBOT.replace(";\n", " ;"), CERTBOT.replace('"', "'")]
    {
        assert_eq!(nginx(&text).unwrap().document["routes"], expected);
    }
}

#[test]
fn a_site_of_nginx_proxy_manager_keeps_its_access_list() {
    let import = nginx(PROXY_MANAGER).unwrap();
    let [office, others] = rules(&import)[..] else { panic!("{import:?}") };
    assert_eq!(office["match"], json!({ "clients": ["10.0.0.0/8"] }));
    assert_eq!(
        [&others["to"], &others["auth"]["realm"], &others["max_body_bytes"]],
        ["http://shop:3000", "Staff", "1MiB"]
    );
    assert!(import.errors.is_empty() && members(&import.document["routes"]).count() == 2);

    let text = PROXY_MANAGER.replace("letsencrypt-acme-challenge", "block-exploits");
    assert!(rules(&nginx(&text).unwrap())[0]["closed"].is_string());
    let options = ImportOptions { ignored: vec!["block-exploits.conf".into()], ..ImportOptions::default() };
    assert_eq!(convert_nginx(&[("a".into(), text)], &Users, &options).unwrap().document, import.document);
}

#[test]
fn a_directive_that_is_not_understood_closes_its_block_at_every_level() {
    for directive in [
        "auth_request /auth;",
        "auth_jwt closed;",
        "secure_link $arg_md5;",
        "limit_conn one 1;",
        "limit_req zone=missing;",
        "ssl_crl revoked.pem;",
        "access_by_lua_block { check('}') }",
        "include missing.conf;",
        "include missing/*.conf;",
        "include /missing/guard[.]conf;",
        "auth_basic a; auth_basic_user_file missing;",
        "allow office;",
        "proxy_set_header X-Role $role;",
    ] {
        for text in [
            format!("\n{directive} server {{ location / {{ {PASS} }} }}"),
            format!("server {{\n{directive} location / {{ {PASS} }} }}"),
            format!("server {{ location / {{\n{directive} location /a {{ {PASS} }} }} }}"),
        ] {
            let import = nginx(&text).unwrap();
            assert!(!import.document.to_string().contains("http://app"), "{text}: {import:?}");
            assert!(import.errors[0].starts_with("site.conf: line 2: "), "{text}: {import:?}");
        }
    }
}

#[test]
fn a_condition_that_is_not_understood_closes_all_that_it_may_cover() {
    for body in [
        "if ($country = XX) { return 403; }",
        "if (-f /maintenance) { return 503; }",
        "set $no 0; if ($args ~ select) { set $no 1; } if ($no) { return 403; }",
        r"location ~ (?<!public)\.pdf$ { deny all; }",
        "location ~ 'secret files' { deny all; }",
        r"location ~ \bsecret { deny all; }",
        "ssl_verify_client on; ssl_client_certificate missing;",
        "} server { listen 192.0.2.1:443; server_name other.test;",
    ] {
        let import = server(&format!("location / {{ {PASS} }} {body}"));
        assert!(matches!(rules(&import)[..], [only] if only["closed"].is_string()), "{body}: {import:?}");
    }
    assert!(nginx("server { listen 127.0.0.1:80; return 200; }").unwrap().errors[0].contains("`listen` is only for"));
}

#[test]
fn an_internal_location_does_not_redirect_to_its_final_slash() {
    for (internal, redirects) in [("", true), ("internal;", false)] {
        let import = server(&format!("location / {{ {internal} location /a/ {{ {PASS} }} }}"));
        assert_eq!(rules(&import).iter().any(|rule| rule.get("redirect").is_some()), redirects, "{import:?}");
    }
}

#[test]
fn a_refused_index_file_is_not_served_for_its_directory() {
    for (body, directory) in [
        ("location = /a/index.html { deny all; }", json!({ "exact": "/a/" })),
        ("index home.txt; location /home.txt { return 403; }", json!({ "exact": "/" })),
        (r"location ~ \.html$ { deny all; }", json!({ "not": { "regex": "[^/]$" } })),
    ] {
        let import = server(&format!("root /srv; {body}"));
        let expected = json!({ "match": directory, "respond": { "status": 403 } });
        assert!(rules(&import).contains(&&expected), "{body}: {import:?}");
    }
    let import = server("root /srv; location = /index.html { internal; }");
    assert_eq!((rules(&import).len(), &rule_for(&import, "/")["rewrite"]["to"]), (3, &json!("/index.html")));
}

#[test]
fn an_index_file_is_served_only_where_the_original_serves_it() {
    let off = json!({ "follow_links": true, "index": ["no-index-file"] });
    let checked = json!({ "follow_links": true, "index": ["no-index-file"], "try": ["{path}/index.html"] });
    for (body, expected) in [
        ("try_files $uri =404;", &off),
        ("index index.php;", &off),
        (r"location ~ ^/a/.*\.html$ { deny all; }", &checked),
        ("location ~ ^/a/[^/]+$ { return 404; }", &checked),
        ("if ($uri ~ ^/(a|b)/index) { return 403; }", &checked),
        ("location / { rewrite ^/b/(.*) /a/$1 break; } location = /a/index.html { deny all; }", &off),
        (r"location ~ /\. { deny all; } location ~ \.(log|sql)$ { deny all; }", &json!({ "follow_links": true })),
    ] {
        let import = server(&format!("root /srv; {body}"));
        let first = rules(&import).into_iter().find(|rule| rule.get("respond").is_none()).unwrap();
        assert_eq!(&first["files"], expected, "{body}: {import:?}");
    }
    let import = caddy(&json!([{ "handle": [{ "handler": "file_server", "root": "/srv", "hide": ["*.html"] }] }]));
    assert_eq!(import.document["routes"]["shop.test"]["files"], off);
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

#[test]
fn an_index_file_that_nginx_diverts_is_not_served_for_its_directory() {
    let import = server("root /srv; location = /a/index.html { return 302 /login; }");
    assert_eq!(rule_for(&import, "/a/")["redirect"]["to"], "/login", "{import:?}");
    for (body, diverted, served) in [
        (r"location ~ ^/(a|b)/index\.html$ { return 302 /login; }", "/b/", "/c/"),
        (r"location ~ ^/a/.*\.html$ { return 302 /login; }", "/a/b/", "/"),
        (r"location ~ ^(/a/.*)\.html$ { proxy_pass http://app; }", "/a/b/", "/b/"),
        ("location /a/ind { rewrite ^ /login redirect; }", "/a/", "/a/b/"),
        (r"rewrite ^/a/index\.html$ /login redirect;", "/a/", "/"),
        ("rewrite ^/a/(.+)$ /b/$1 permanent;", "/a/", "/b/"),
        ("if ($uri = /index.html) { return 200 soon; }", "/", "/a/"),
        ("location = / { } location /a/ { } location / { proxy_pass http://app; }", "/", "/a/"),
    ] {
        let import = server(&format!("root /srv; {body}"));
        let files = &rule_for(&import, diverted)["files"];
        assert_eq!(files, &json!({ "follow_links": true, "index": ["no-index-file"] }), "{body}: {import:?}");
        assert!(rule_for(&import, served).to_string().contains("file:/srv"), "{body}: {import:?}");
        assert_ne!(&rule_for(&import, served)["files"], files, "{body}: {import:?}");
    }
    for body in [
        "rewrite ^/old/(.*)$ /new/$1 permanent;",
        "rewrite ^/([a-z]+)$ /pages/$1 permanent;",
        r"location ~ ^/(de|en)/old\.html$ { return 301 /; }",
        r"location ~ \.html$ { if ($request_method = OPTIONS) { return 204; } }",
    ] {
        let import = server(&format!("root /srv; {body}"));
        assert!(!import.warnings.concat().contains("index file"), "{body}: {import:?}");
    }
}

#[test]
fn an_escape_does_not_avoid_a_redirect() {
    let many: String = (0..100).map(|at| format!("location /archive+{at}/ {{ return 301 /; }}")).collect();
    for (body, refused, served) in [
        ("location = /a/b:c { return 200 no; }", "/a/b%3Ac", "/b/b%3Ac"),
        ("location ~ ^/a/[0-9]+@edit { return 302 /; }", "/a/1%40edit", "/b/1%40edit"),
        ("location /@staff { return 302 /; }", "/%40staff", "/users/%40staff"),
        (&many, "/archive%2B7/x", "/a%20b"),
    ] {
        let import = server(&format!("{body} location / {{ {PASS} }}"));
        assert_eq!(rule_for(&import, refused)["respond"]["status"], 400, "{body}: {import:?}");
        assert_eq!(rule_for(&import, served)["to"], "http://app", "{body}: {import:?}");
    }
    let import = server("root /srv; location /a+b { return 302 /; }");
    assert_eq!(rule_for(&import, "/a%2Bb")["respond"]["status"], 400, "{import:?}");
}

#[test]
fn caddy_ignores_the_case_of_letters_outside_ascii() {
    for (matcher, matched, other) in [
        (json!({ "path": ["/Ärger*"] }), "/ärgerlich", "/örger"),
        (json!({ "path": ["/café"] }), "/CAFÉ", "/CAFÉS"),
        (json!({ "path": ["*.док"] }), "/a.ДоК", "/a.дом"),
        (json!({ "path": ["/*/maß"] }), "/a/MAẞ", "/a/mass"),
        (json!({ "path_regexp": { "pattern": "(?i)^/é+ b" } }), "/Éé B", "/è b"),
        (json!({ "path_regexp": { "pattern": "^/é" } }), "/é", "/É"),
    ] {
        let route = json!({ "match": [matcher], "handle": [{ "handler": "static_response", "status_code": 403 }] });
        let import = caddy(&json!([route]));
        let status = |path| &rule_for(&import, &super::pattern::encode(path))["respond"]["status"];
        assert_eq!([status(matched), status(other)], [403, 200], "{import:?}");
    }
    let import = server("root /srv; rewrite ^/a$ /é last; location = /é { deny all; }");
    assert_eq!(rule_for(&import, "/a")["respond"]["status"], 403, "{import:?}");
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
        assert_eq!(routes["*.a.test"], "http://app:1");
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

/// The `match` with which nginx's `test` and Caddy's `matcher` refuse a request.
fn refusals(test: &str, matcher: &Value) -> [Value; 2] {
    let route = json!({ "match": [matcher], "handle": [{ "handler": "static_response", "status_code": 403 }] });
    [server(&format!("{test} {{ return 403; }}")), caddy(&json!([route]))].map(|it| rules(&it)[0]["match"].clone())
}

fn is_match(condition: &Value, text: &[u8]) -> bool {
    regex::bytes::Regex::new(condition["regex"].as_str().unwrap()).unwrap().is_match(text)
}

#[test]
fn an_expression_for_the_path_reads_an_escape_as_one_character() {
    for (regex, path, expected) in [
        ("^/a.b", "/a%20b", [true, true]),
        ("^/a.b", "/a-b", [true, true]),
        ("^/a.b", "/a%C3%A9b", [false, true]),
        ("^/a...b", "/a%20b", [false, false]),
        ("^/a[^/]?b", "/a%FFb", [true, true]),
        ("^/a[^/]?b", "/a/b", [false, false]),
        ("^/a[^0-9]+b", "/a%20-b", [true, true]),
        (r"^/a\Wb", "/a%25b", [true, true]),
        (r"^/a[\s_]b", "/a%20b", [true, true]),
        (r"^/a\S+b", "/a%20b", [false, false]),
        (r"^/a%\?b", "/a%25%3Fb", [true, true]),
    ] {
        let both = refusals(&format!("location ~ {regex}"), &json!({ "path_regexp": { "pattern": regex } }));
        assert_eq!(both.each_ref().map(|it| is_match(it, path.as_bytes())), expected, "{path}: {both:?}");
    }
}

#[test]
fn an_expression_for_a_header_matches_bytes_that_are_not_utf8() {
    for regex in ["a.b", "^a.*b$", "a[^x]b", r"a\Sb", r"a\W+b"] {
        let matcher = json!({ "header_regexp": { "key": { "pattern": regex } } });
        for refusal in refusals(&format!("if ($http_key ~ {regex})"), &matcher) {
            let condition = &refusal["headers"]["key"];
            assert!(is_match(condition, b"a\xFFb") && !is_match(condition, b"a\xFFc"), "{refusal}");
        }
    }
}

#[test]
fn a_refusal_that_follows_a_stripped_prefix_covers_that_mount() {
    let import = server("root /srv; location /data { return 404; } location /m/ { rewrite ^/m(/.*) $1 last; }");
    assert!(rules(&import).iter().any(|it| it["match"]["regex"] == "^/m/" && it["closed"].is_string()), "{import:?}");
    let import = caddy(&json!([
        { "match": [{ "path": ["/m/*"] }], "handle": [{ "handler": "rewrite", "strip_path_prefix": "/m" }] },
        { "match": [{ "path": ["/data*"] }], "handle": [{ "handler": "static_response", "status_code": 404 }] },
        { "handle": [{ "handler": "file_server", "root": "/srv" }] },
    ]));
    assert_eq!(rules(&import)[0], &json!({ "match": { "regex": "(?i)^/m/data" }, "respond": { "status": 404 } }));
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
fn what_restricts_nothing_closes_nothing() {
    for body in [
        "server_name shop.test; listen [2001:db8::1]:443 ssl;",
        "add_header Content-Type 'text/plain charset=UTF-8';",
        "include /data/nginx/*.conf;",
        "more_set_headers 'No colon';",
    ] {
        let import = server(&format!("{body} return 204;"));
        assert_eq!(rules(&import)[0]["respond"]["status"], 204, "{body}: {import:?}");
    }
}

#[test]
fn a_php_root_is_never_served_as_files() {
    for php in
        [r"location ~ \.php$ { fastcgi_pass php:9000; }", "index index.php;", "location /a { fastcgi_pass php:9000; }"]
    {
        let import = server(&format!("root /srv; location ^~ /uploads/ {{ }} {php}"));
        let rules = rules(&import);
        let served: Vec<_> =
            (0..rules.len()).filter(|at| rules[*at]["to"] == "file:/srv" || rules[*at] == "file:/srv").collect();
        let refuses_source =
            |rule: &Value| rule["respond"]["status"] == 404 && rule["match"].to_string().contains("phtml");
        assert!(!served.is_empty() && served.iter().all(|at| refuses_source(rules[at - 1])), "{php}: {rules:?}");
    }
}

#[test]
fn a_front_controller_runs_only_the_scripts_that_nginx_runs() {
    for (location, scripts) in [(r"~ \.php$", r"/index\.php$"), ("= /index.php", r"^/index\.php$")] {
        let import = server(&format!(
            "root /srv; index index.php; location / {{ try_files $uri $uri/ /index.php?$args; }}
            location {location} {{ deny 10.0.0.1; fastcgi_pass php:9000; }}"
        ));
        let expected = json!({
            "to": "fastcgi://php:9000", "files": { "root": "/srv", "follow_links": true }, "fastcgi": { "scripts": scripts }, "deny_clients": ["10.0.0.1/32"],
        });
        assert_eq!(import.document["routes"]["shop.test"], expected);
    }
}

#[test]
fn index_files_and_the_index_script_keep_their_order() {
    for names in [["index.php", "index.html"], ["index.htm", "index.php"]] {
        let php = r"location / { try_files $uri $uri/ /index.php; } location ~ \.php$ { fastcgi_pass php:9000; }";
        let import = server(&format!("root /srv; index {}; {php}", names.join(" ")));
        assert_eq!(import.document["routes"]["shop.test"]["files"]["index"], json!(names), "{import:?}");
    }
}

#[test]
fn directives_become_fields() {
    for (body, field, expected) in [
        (
            "root /srv; try_files $uri $uri.html $uri/ /index.html;",
            "files",
            json!({ "follow_links": true, "try": ["{path}.html", "/index.html"] }),
        ),
        ("root /srv; allow 10.0.0.1; deny 10.0.0.0/30;", "deny_clients", json!(["10.0.0.0/32", "10.0.0.2/31"])),
        (
            "return 308 $scheme://www.$host$request_uri;",
            "redirect",
            json!({ "to": "https://www.{host}{path}", "status": 308 }),
        ),
        ("proxy_pass http://a:1;", "headers", json!({ "request": { "set": { "Host": "a:1" } } })),
        ("proxy_pass http://unix:/run/a.sock:/b/;", "rewrite", json!({ "from": "^/", "to": "/b/" })),
        ("proxy_pass https://a;", "tls", json!({ "insecure": true })),
        ("grpc_pass a:1; grpc_read_timeout 1m30s;", "response_timeout", json!("90s")),
    ] {
        let import = server(&format!("location / {{ {body} }}"));
        assert_eq!(import.document["routes"]["shop.test"][field], expected, "{body}: {import:?}");
    }
    let import = nginx(DUMP).unwrap();
    assert!(matches!(&import.errors[..], [lua] if lua.starts_with("/etc/nginx/sites/shop: line 12: ")), "{import:?}");
    assert!(import.document.to_string().contains(r#""rate_limit":[{"burst":10,"rate":"5/s"}]"#));
}

#[test]
fn bad_syntax_and_unbounded_work_are_refused() {
    let doubling: String =
        (0..20).map(|at| format!("# configuration file /{at}:\ninclude /{0}; include /{0};\n", at + 1)).collect();
    for (text, fault) in [
        ("server {\n deny all }".to_owned(), "line 2: the directive does not end"),
        ("server {\n".to_owned(), "line 1: the block does not end"),
        ("\nreturn 200 'a;".to_owned(), "line 2: the text does not end"),
        ("events {}".to_owned(), "no `server`"),
        ("a {".repeat(100_000), "nested more than 32"),
        (doubling, "more than 20000"),
    ] {
        assert!(nginx(&text).unwrap_err().contains(fault), "{fault}");
    }
    let long = format!("set $a a; {} return 200 $a;", "set $a $a$a;".repeat(64));
    assert!(server(&long).errors[0].contains("too long"));
    assert!(server("location / { rewrite ^ /a last; }").errors[0].contains("loop"));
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
            admin["closed"].is_string() && admin["match"]["regex"] == "(?i)^/admin" && rest == "http://app:1",
            "{import:?}"
        );
    }
}

#[test]
fn inputs_with_exchanged_words_give_valid_routes() {
    let mut rng = fastrand::Rng::with_seed(1);
    for (text, separator, target) in [(DUMP, " ", fuzz::nginx as fn(&[u8])), (CADDY, "\"", fuzz::caddy)] {
        for _ in 0..40 {
            let mut words: Vec<_> = text.split(separator).collect();
            let [a, b] = [(); 2].map(|()| rng.usize(..words.len() - 1) | 1);
            words.swap(a, b);
            target(words.join(separator).as_bytes());
        }
    }
}

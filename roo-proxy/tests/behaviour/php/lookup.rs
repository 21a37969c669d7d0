//! The order of files and scripts, and symbolic links.

use std::os::unix::fs::symlink;

use serde_json::{Value, json};

use super::Php;
use crate::bench::until;

const INDEX: &str = "/index.php -";
const NOT_FOUND: &str = "404 file-not-found";

impl Php {
    fn set_files(&self, mut files: Value) {
        files["root"] = json!(self.root.path());
        self.route(json!({"files": files}));
    }
}

#[tokio::test]
async fn files_and_scripts_are_tried_in_the_order_written() {
    let php = Php::start(&["both/index.php", "about.php", "api/main.php"]);
    ["docs/index.html", "both/index.html", "about.html", "a.css", "cache/a.css"]
        .iter()
        .for_each(|it| php.write(it, it));
    php.expect(&[("GET /docs/", "200 docs/index.html"), ("GET /both/", "/both/index.php -")]).await;
    php.write("index.php", super::ECHO);
    php.expect(&[("GET /docs/", INDEX)]).await;
    php.set_files(json!({"index": "index.php index.html", "try": "{path}.php {path}.html"}));
    php.expect(&[("GET /both/", "/both/index.php -"), ("GET /about", "/about.php -"), ("GET /none", INDEX)]).await;
    php.set_files(json!({"index": "index.html index.php", "try": "{path}.html {path}.php"}));
    php.expect(&[
        ("GET /both/", "200 both/index.html"),
        ("GET /about", "200 about.html"),
        ("POST /about", "/about.php -"),
    ])
    .await;
    php.set_files(json!({"lookup": "/cache{path} {path} {path}/ =404"}));
    php.expect(&[
        ("GET /a.css", "200 cache/a.css"),
        ("GET /", INDEX),
        ("GET /docs/", "200 docs/index.html"),
        ("GET /none", NOT_FOUND),
    ])
    .await;
    php.set_files(json!({"lookup": "{path} /api/main.php{path}"}));
    php.expect(&[("GET /both/", "/api/main.php /both/"), ("GET /none.php", "/api/main.php /none.php")]).await;
    php.set_files(json!({"lookup": "/index.php?q={path}"}));
    assert_eq!(php.params("GET /a&b=c?d", "").await["QUERY_STRING"], "q=/a%26b%3Dc&d");
}

#[tokio::test]
async fn slashes_and_dot_segments_are_merged_within_one_rule() {
    let php = Php::start(&["index.php", "app/login.php"]);
    php.write("app/st.pharmacy.png", "image");
    php.expect(&[
        ("GET //app/.//login.php/a//b", "/app/login.php /a//b"),
        ("GET /%2e/app//st.pharmacy.png", "200 image"),
    ])
    .await;
    php.rules(&[
        ("", json!({"to": format!("file:{}", php.root.path().display()), "files": null})),
        ("/app", json!({})),
    ]);
    php.expect(&[("GET //app/login.php", NOT_FOUND), ("GET /./app/login.php", NOT_FOUND)]).await;
}

#[tokio::test]
async fn listed_scripts_run_if_roo_has_no_files_or_only_assets() {
    let php = Php::start(&["index.php", "login.php", "other.php", "x.jpg"]);
    php.write("assets/a.css", "style");
    let fastcgi = json!({"root": php.root.path(), "scripts": r"/(index|login)\.php$"});
    for (files, asset, upload) in
        [(Value::Null, INDEX, INDEX), (json!({"root": php.root.path().join("assets")}), "200 style", NOT_FOUND)]
    {
        php.route(json!({"files": files, "fastcgi": fastcgi}));
        php.expect(&[
            ("GET /login.php/a", "/login.php /a"),
            ("GET /other.php", INDEX),
            ("GET /cart/", INDEX),
            ("GET /a.css", asset),
            ("GET /x.jpg/login.php", upload),
        ])
        .await;
    }
}

#[tokio::test]
async fn a_part_of_a_mounted_application_keeps_its_script_name() {
    let php = Php::start(&["admin/a.php"]);
    let removing = |prefix| json!({"rewrite": {"from": prefix, "to": "/"}});
    php.rules(&[
        ("/app", json!({"strip_prefix": true})),
        ("/app/admin", removing("^/app/")),
        ("/old", removing("^/old/")),
    ]);
    assert_eq!(php.params("GET /app/admin/a.php", "").await["SCRIPT_NAME"], "/app/admin/a.php");
    assert_eq!(php.params("GET /old/admin/a.php", "").await["SCRIPT_NAME"], "/admin/a.php");
}

#[tokio::test]
async fn links_are_followed_only_with_the_field_and_only_to_public_files() {
    let (php, outside) = (Php::start(&[]), tempfile::NamedTempFile::new().unwrap());
    let (top, www) = (php.root.path(), php.root.path().join("www"));
    for name in ["www/own", "lib/a.js", "lib/a.php", "lib/.env", "lib/.git/config", "lib/private", "lib/..data/a"] {
        php.write(name, "content");
    }
    php.bench.control.hide_files(|path, _| path.ends_with("private"));
    symlink("../lib", www.join("lib")).unwrap();
    symlink(outside.path(), www.join("outside")).unwrap();
    let links = [
        ("a.js", "a.js"),
        ("a.php", "a.php"),
        ("volume", "..data/a"),
        ("source", "a.php"),
        ("env", ".env"),
        ("git", ".git"),
        ("js.php", "a.js"),
    ];
    links.iter().for_each(|(name, target)| symlink(top.join("lib").join(target), www.join(name)).unwrap());
    for follows in [true, false] {
        php.route(json!({"files": {"root": www, "follow_links": follows}}));
        let public = ["GET /a.js", "GET /lib/a.js", "GET /a.php", "GET /lib/a.php/x", "GET /volume"];
        php.expect(&public.map(|request| (request, if follows { "200 content" } else { NOT_FOUND }))).await;
        let others = ["GET /outside", "GET /source", "GET /env", "GET /git/config", "GET /lib/private", "GET /js.php"];
        php.expect(&others.map(|request| (request, NOT_FOUND))).await;
    }
    php.route(json!({"to": format!("file:{}", www.display()), "files": {"follow_links": true}}));
    php.expect(&[("GET /a.js", "200 content"), ("GET /a.php", NOT_FOUND), ("GET /source", NOT_FOUND)]).await;
}

#[tokio::test]
async fn switching_a_link_switches_scripts_and_assets_together() {
    let php = Php::start(&[]);
    let top = php.root.path();
    symlink("app", top.join("mounted")).unwrap();
    let root = top.join("app/current/public");
    let in_container =
        json!({"files": {"root": root, "follow_links": true}, "fastcgi": {"root": top.join("mounted/current/public")}});
    let cached = json!({"files": {"root": root}, "cache": {"ttl": "1h"}});
    for route in [json!({"files": {"root": root}}), in_container, cached] {
        php.route(route);
        for (release, target) in [("1", "1".into()), ("2", top.join("app/2")), ("3", "3".into())] {
            php.write(&format!("app/{release}/public/index.php"), release);
            php.write(&format!("app/{release}/public/a.css"), release);
            symlink(target, top.join("next")).unwrap();
            std::fs::rename(top.join("next"), top.join("app/current")).unwrap();
            let expected = format!("200 {release}");
            php.expect(&["GET /a.css", "GET /", "GET /", "GET /"].map(|request| (request, expected.as_str()))).await;
        }
    }
}

#[tokio::test]
async fn the_first_request_notices_that_the_root_has_become_a_link() {
    for script in ["a.php", "a..b.php"] {
        let php = Php::start(&[&format!("current/{script}")]);
        let (root, release) = (php.root.path().join("current"), php.root.path().join("1"));
        php.route(json!({"files": {"root": root}}));
        let request = format!("POST /{script}");
        assert_eq!(php.params(&request, "").await["DOCUMENT_ROOT"], json!(root));
        std::fs::rename(&root, &release).unwrap();
        symlink("1", &root).unwrap();
        assert_eq!(php.params(&request, "").await["DOCUMENT_ROOT"], json!(release));
    }
}

#[tokio::test]
async fn a_script_runs_on_after_its_response() {
    let php = Php::start(&[]);
    let rest = "flush(); while (!@unlink(__DIR__ . '/go')) usleep(5000);
        for ($i = 0; $i < 20; $i++) { error_log('step'); echo 'late'; flush(); usleep(1000); } touch(__FILE__ . '.done');";
    for (name, start, expected) in [
        ("length.php", "header('Content-Length: 2'); echo 'ok';", "200 ok"),
        ("close.php", "header('Content-Length: 2'); header('Connection: close'); echo 'ok, more';", "200 ok"),
        ("empty.php", "http_response_code(204); echo 'ignored';", "204"),
    ] {
        php.write(name, &format!("<?php {start} {rest}"));
        php.expect(&[(&format!("GET /{name}"), expected)]).await;
        php.write("go", "");
        until(name, || php.root.path().join(format!("{name}.done")).exists()).await;
    }
}

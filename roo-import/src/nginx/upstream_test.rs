//! Backup servers, `limit_conn`, the settings of PHP locations, and the directories for `X-Accel-Redirect`.

#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};

use crate::Import;
use crate::import_test::{nginx, rule_for, specific};

const APP: &str = "location / { proxy_pass http://app; }";

fn site(http: &str, body: &str) -> Import {
    nginx(&format!("http {{ {http} server {{ listen 443 ssl; {body} }} }}")).unwrap()
}

/// The rule for `/`, of a site that has no warning.
fn faithful(import: &Import) -> &Value {
    assert_eq!(specific(import, "shop.test"), [""; 0]);
    rule_for(import, "/")
}

#[test]
fn backup_servers_become_the_standby() {
    let weighted = json!([{ "url": "http://b:1", "weight": 3 }, { "url": "unix:/run/c", "weight": 1 }]);
    for (servers, to, standby) in [
        ("server a:1; server b:1 backup;", "http://a:1", json!(["http://b:1"])),
        ("server a:1; server b:1 backup weight=3; server unix:/run/c backup;", "http://a:1", weighted),
        ("server a:1; server b:1 backup down;", "http://a:1", Value::Null),
        ("server a:1 down; server b:1 backup;", "http://b:1", Value::Null),
    ] {
        let import = site(&format!("upstream app {{ {servers} }}"), APP);
        assert_eq!([&faithful(&import)["to"], &faithful(&import)["standby"]], [&json!(to), &standby], "{servers}");
    }

    let import = site("upstream app { server a:1; server b:1 backup; } proxy_next_upstream error http_500;", APP);
    assert!(specific(&import, "shop.test")[0].contains("`proxy_next_upstream` is left out"), "{import:?}");
}

#[test]
fn limit_conn_by_address_becomes_the_limit_for_each_client() {
    let zones = "limit_conn_zone $binary_remote_addr zone=a:1m; limit_conn_zone $remote_addr zone=b:1m;
                 limit_conn_zone $server_name zone=site:1m;";
    for (body, max) in [
        (format!("limit_conn a 5; {APP}"), 5),
        (format!("limit_conn a 5; limit_conn b 3; {APP}"), 3),
        ("limit_conn a 5; location / { limit_conn b 9; root /srv; }".to_owned(), 9),
    ] {
        assert_eq!(faithful(&site(zones, &body))["max_in_flight_per_client"], max, "{body}");
    }

    for (limit, error) in [("limit_conn site 5;", "counts by `$server_name`"), ("limit_conn a many;", "write a number")]
    {
        let import = site(zones, &format!("{limit} {APP}"));
        assert!(rule_for(&import, "/")["closed"].as_str().is_some_and(|it| it.contains(error)), "{import:?}");
    }
}

#[test]
fn an_internal_directory_becomes_a_prefix_of_accel_redirect() {
    for (body, directory) in [
        ("location /protected/ { internal; alias /srv/private/; }", "/srv/private"),
        ("location ^~ /protected { internal; alias /srv/private; sendfile on; }", "/srv/private"),
        ("location /protected/ { internal; root /srv; }", "/srv/protected"),
        ("root /srv; deny 10.0.0.1; location /protected/ { internal; }", "/srv/protected"),
    ] {
        let import = site("", &format!("{body} {APP}"));
        assert_eq!(faithful(&import)["accel_redirect"], json!({ "/protected/": directory }), "{body}");
        assert_eq!(rule_for(&import, "/protected/a")["respond"]["status"], 404, "{body}");
        assert!(import.notes.contains(&format!("each node needs --file-roots {directory}")), "{import:?}");
    }

    let script = r"root /srv; location /p/ { internal; } location ~ \.php$ { fastcgi_pass php:9000; }";
    assert_eq!(rule_for(&site("", script), "/a.php")["accel_redirect"], json!({ "/p/": "/srv/p" }));
}

#[test]
fn an_internal_location_that_does_more_is_reported_and_gives_no_download() {
    for body in [
        format!("location /p/ {{ internal; alias /srv/p/; deny 10.0.0.1; }} {APP}"),
        format!("location /p/ {{ internal; alias /srv/p; }} {APP}"),
        format!("location /p/ {{ internal; alias /; }} {APP}"),
        format!("location ~ ^/p/(.*)$ {{ internal; alias /srv/$1; }} {APP}"),
        "deny all; location /p/ { internal; root /srv; } location / { allow all; proxy_pass http://app; }".to_owned(),
    ] {
        let import = site("", &body);
        assert_eq!(specific(&import, "shop.test").len(), 1, "{body}: {import:?}");
        assert!(!import.document.to_string().contains("accel_redirect"), "{body}: {import:?}");
    }

    let ignoring =
        site("proxy_ignore_headers X-Accel-Redirect;", &format!("root /srv; location /p/ {{ internal; }} {APP}"));
    assert_eq!(faithful(&ignoring).get("accel_redirect"), None);
}

#[test]
fn an_internal_directory_gives_no_download_if_that_would_hide_public_files() {
    let internal = "location /p/ { internal; alias /srv/media/p/; }";
    let other_site = "server { listen 443 ssl; server_name other.test; root /srv; }";
    for (http, body, is_public) in [
        (other_site, "", true),
        ("", "location /media/ { root /srv; }", true),
        ("", "location /files/ { alias /srv/media/; }", true),
        ("", r"location ~ \.png$ { root /srv/media; }", true),
        ("", "location /static/ { root /srv; }", false),
        ("", "location /static/ { alias /srv/media/static/; }", false),
        ("", "location /files/ { alias /srv/media/; } location /files/p/ { return 404; }", false),
        ("", "location /files/ { alias /srv/media/p/; }", false),
    ] {
        let import = site(http, &format!("server_name shop.test; {internal} {body} {APP}"));
        let is_reported = specific(&import, "shop.test").iter().any(|it| it.contains("also serves files of"));
        let is_translated = import.document.to_string().contains("accel_redirect");
        assert_eq!((is_reported, is_translated), (is_public, !is_public), "{http}{body}: {import:?}");
    }
}

#[test]
fn an_exact_internal_location_that_the_configuration_uses_itself_is_not_reported() {
    for body in [
        "error_page 500 /50x.html; location = /50x.html { internal; root /srv; }",
        "location /a/ { rewrite ^ /b last; } location = /b { internal; return 204; }",
    ] {
        assert_eq!(faithful(&site("", &format!("{body} {APP}")))["to"], "http://app");
    }
}

#[test]
fn internal_error_pages_are_no_downloads() {
    for body in [
        "error_page 502 /50x.html; location /50x.html { internal; }",
        "error_page 502 /errors/502.html; location /errors/ { internal; }",
        "location /404.html { internal; }",
    ] {
        let import = site("", &format!("root /srv; {body} {APP}"));
        assert!(!import.document.to_string().contains("accel_redirect"), "{body}: {import:?}");
        assert!(specific(&import, "shop.test").iter().all(|it| !it.contains("X-Accel-Redirect")), "{body}: {import:?}");
    }
}

#[test]
fn a_download_gets_the_headers_of_its_internal_location() {
    let passed = "add_header Content-Security-Policy $upstream_http_content_security_policy;";
    for (server, own, internal, headers) in [
        ("add_header X-A 1;", "", "", Value::Null),
        ("add_header X-A 1;", "add_header X-App 1;", "", json!({ "x-a": "1", "x-app": "" })),
        ("", "", "add_header X-A 1; expires 1h;", json!({ "x-a": "1", "cache-control": "max-age=3600" })),
        ("", "expires 7d;", "", json!({ "cache-control": "no-store" })),
        ("", "", "add_header Cache-Control 'public, max-age=9';", json!({ "cache-control": "private, max-age=9" })),
        ("", "", passed, Value::Null),
    ] {
        let locations =
            format!("location / {{ proxy_pass http://app; {own} }} location /p/ {{ internal; root /srv; {internal} }}");
        let import = site("", &format!("{server} {locations}"));
        assert_eq!(rule_for(&import, "/")["files"]["headers"], headers, "{server} {locations}");
        assert_eq!(import.errors, [""; 0]);
    }
}

#[test]
fn a_download_obeys_the_locations_that_take_its_path() {
    for (modifier, others, denied) in [
        ("", r"location ~ /\. { deny all; }", json!(r"/\.")),
        ("", r"location ~ /\.(?!well-known).* { deny all; }", json!(r"/\..*")),
        ("", r"location ~* \.key$ { return 404; } location = /p/a { deny all; }", json!(r"(?:(?i)\.key$)|^/p/a$")),
        ("", "location ~ ^/admin/ { deny all; } location /private/ { deny all; }", Value::Null),
        ("", "location ~ ^/(a|b)/x { deny all; } location ~ ^/(a|p)/x { deny all; }", json!("^/(a|p)/x")),
        ("", "location /p/eu/ { internal; alias /srv/eu/; }", Value::Null),
        ("^~", r"location ~ /\. { deny all; } location /p/keys/ { deny all; }", json!("^/p/keys/")),
        ("^~", r"if ($uri ~ \.bak$) { return 403; }", json!(r"\.bak$")),
    ] {
        let import = site("", &format!("location {modifier} /p/ {{ internal; root /srv; }} {others} {APP}"));
        assert_eq!(faithful(&import)["accel_deny"], denied, "{others}");
    }
}

#[test]
fn a_rule_is_closed_if_its_downloads_would_lose_a_header_or_a_denial() {
    let php = r"root /srv/www; location ~ \.php$ { fastcgi_pass php:9000; }";
    for (internal, others, path) in [
        ("add_header Content-Disposition $arg_name;", APP.to_owned(), "/"),
        ("add_header X-A 1;", format!("location /q/ {{ internal; root /srv; }} {APP}"), "/"),
        ("add_header Content-Security-Policy sandbox;", php.to_owned(), "/a.php"),
        ("", format!(r"location ~ ^/p/(a)\1 {{ deny all; }} {APP}"), "/"),
    ] {
        let import = site("", &format!("location /p/ {{ internal; root /srv; {internal} }} {others}"));
        assert!(rule_for(&import, path)["closed"].is_string(), "{internal} {others}: {import:?}");
    }
}

/// `/` runs `/index.php` in one location, and a missing file runs `/app/index.php` in another. Roo has one rule for both.
#[test]
fn two_php_locations_of_one_rule_are_reported_if_their_settings_differ() {
    let with_settings = |fallback: &str, others: &str| {
        let body = format!(
            r"root /srv; index index.php; location / {{ try_files $uri $uri/ /app/index.php?$args; }}
            location = /app/index.php {{ fastcgi_pass php:9000; {fallback} }}
            location ~ \.php$ {{ fastcgi_pass php:9000; {others} }}"
        );
        site("", &body)
    };

    for (setting, warning) in [
        ("fastcgi_hide_header X-Powered-By;", "different response headers"),
        ("fastcgi_read_timeout 300s;", "differ in the read or send timeout;"),
        ("fastcgi_connect_timeout 5s;", "differ in the connect timeout;"),
        ("gzip on;", "differ in compression;"),
    ] {
        for import in [with_settings(setting, ""), with_settings("", setting)] {
            let warnings = specific(&import, "shop.test");
            assert!(warnings.iter().any(|it| it.contains(warning)), "{setting} {warnings:?}");
        }
        assert_eq!(specific(&with_settings(setting, setting), "shop.test"), [""; 0], "{setting}");
    }

    let hidden = ["fastcgi_hide_header A; fastcgi_hide_header B;", "fastcgi_hide_header b; fastcgi_hide_header a;"];
    assert_eq!(specific(&with_settings(hidden[0], hidden[1]), "shop.test"), [""; 0]);
}

#[test]
fn the_group_of_a_php_socket_is_named() {
    for (address, is_named) in [("unix:/run/php/fpm.sock", true), ("127.0.0.1:9000", false)] {
        let php = format!("root /srv; location ~ \\.php$ {{ include fastcgi.conf; fastcgi_pass {address}; }}");
        let import = site("", &php);
        assert_eq!(format!("{import:?}").contains("SupplementaryGroups=www-data"), is_named, "{import:?}");
    }
}

//! FastCGI in route documents.

use roo_route::Route;
use roo_route::policy::NamedPolicy;
use serde_json::{Value, json};

fn parse(mut fields: Value) -> Result<Route, String> {
    let members = fields.as_object_mut().unwrap();
    members.entry("to").or_insert(json!("fastcgi://php:9000"));
    members.entry("files").or_insert(json!({"root": "/srv/shop"}));
    Route::parse_new(fields.to_string().as_bytes()).map_err(|error| error.to_string())
}

#[test]
fn the_scheme_survives_the_store_and_named_policies() {
    for (to, urls) in [
        (json!(" FastCGI://PHP:80/"), "fastcgi://php:80"),
        (json!("fastcgi+unix:///run/a.sock,fastcgi://[::1]:9000"), "fastcgi+unix:/run/a.sock fastcgi://[::1]:9000"),
        (json!([{"url": "fastcgi://php.service.roo", "weight": 5}]), "fastcgi://php.service.roo"),
    ] {
        let route = parse(json!({"to": to})).unwrap();
        assert_eq!(route.urls().collect::<Vec<_>>().join(" "), urls);
        assert_eq!(route.to_json().parse(), Ok(route));
    }
    let text = r#"{"to": "fastcgi://php:9000", "policies": "php"}"#;
    let (route, policy) = (text.parse::<Route>().unwrap(), NamedPolicy::parse(br#"{"fastcgi": {"root": "/a"}}"#));
    assert!(route.with_policies(|_| policy.as_ref().ok()).unwrap().is_fastcgi());
}

#[test]
fn an_invalid_route_is_refused_with_the_fix() {
    for (fields, expected) in [
        (json!({"to": "fastcgi://php"}), "has no port"),
        (json!({"to": "fastcgi://php:9000/var/www"}), "fastcgi.root"),
        (json!({"to": "fastcgi+unix:fpm.sock"}), "absolute path"),
        (json!({"to": ["http://app:80", "fastcgi://php:9000"]}), "\"http://app:80\", which is not FastCGI"),
        (json!({"to": "fastcgi://php:9000, app:80"}), "is not FastCGI"),
        (json!({"files": {}}), "set files.root"),
        (json!({"protocol": "h2"}), "remove it"),
        (json!({"health": {"grpc": true}}), "check a path"),
        (json!({"fastcgi": {"root": "www"}}), "absolute path"),
        (json!({"fastcgi": {"index": "avatar.jpg"}}), "ends in .php"),
        (json!({"fastcgi": {"index": "../other/index.php"}}), "without a directory"),
        (json!({"fastcgi": {"params": {"A B": "1"}}}), "APP_ENV"),
        (json!({"fastcgi": {"params": {"CONTENT_LENGTH": 0}}}), "remove it"),
    ] {
        let error = parse(fields).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!("fastcgi://php:9000".parse::<Route>().unwrap_err().to_string().contains("set files.root"));
}

#[test]
fn only_administrators_choose_the_root_and_parameters() {
    let linked = parse(json!({"files": {"root": "/srv", "follow_links": true}})).unwrap();
    assert_eq!(linked.admin_field().unwrap().path(), "files.follow_links");
    let admin_field = |fastcgi| parse(json!({"fastcgi": fastcgi})).unwrap().admin_field().map(|field| field.path());
    assert_eq!(admin_field(json!({"root": "/app"})), Some("fastcgi.root"));
    assert_eq!(admin_field(json!({"params": {"PHP_VALUE": "a=b"}})), Some("fastcgi.params"));
    assert_eq!(admin_field(json!({"index": "app.php", "scripts": "app"})), None);
}

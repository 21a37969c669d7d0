//! What a script learns about its request.

use roo_proxy::Config;
use serde_json::{Value, json};

use super::{HOST, Php};
use crate::client::{self, request2};

fn assert_has(params: &Value, expected: &Value) {
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&params[name], value, "{name} in {params}");
    }
}

#[tokio::test]
async fn a_script_gets_the_cgi_variables_after_all_policies() {
    let php = Php::start(&["index.php"]);
    let rule = json!({
        "strip_prefix": true,
        "auth": {"basic": "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="},
        "headers": {"request": {"set": {"x-user": "{user}"}, "remove": "x-debug"}},
        "fastcgi": {"params": {"front_controller_active": true, "SERVER_SOFTWARE": "other", "HTTP_X_ENV": "prod"}},
    });
    php.rules(&[("/shop", rule), ("/wiki", json!({"rewrite": {"from": "^/wiki/(.*)", "to": "/index.php?id=$1"}}))]);
    php.expect(&[("GET /shop/", "401 auth-required")]).await;
    let headers = "Authorization: Basic YW5uOnBhc3N3b3Jk\r\nX-Debug: 1\r\nX-Env: dev\r\nContent-Type: text/plain\r\n";
    let expected = json!({
        "GATEWAY_INTERFACE": "CGI/1.1", "REDIRECT_STATUS": "200", "SERVER_PROTOCOL": "HTTP/1.0", "REQUEST_METHOD": "PUT",
        "DOCUMENT_ROOT": php.root.path(), "SCRIPT_FILENAME": php.root.path().join("index.php"),
        "SCRIPT_NAME": "/shop/index.php", "PATH_INFO": "/a b", "PHP_SELF": "/shop/index.php/a b",
        "REQUEST_URI": "/shop/index.php/a%20b?c=%20", "QUERY_STRING": "c=%20", "CONTENT_TYPE": "text/plain",
        "REQUEST_SCHEME": "http", "HTTPS": null, "SERVER_NAME": HOST, "HTTP_HOST": HOST, "SERVER_PORT": "80",
        "REMOTE_ADDR": "127.0.0.1", "REMOTE_USER": "ann", "HTTP_X_USER": "ann", "HTTP_X_DEBUG": null,
        "front_controller_active": "true", "SERVER_SOFTWARE": "other", "HTTP_X_ENV": "prod",
    });
    assert_has(&php.params("PUT /shop/index.php/a%20b?c=%20", headers).await, &expected);
    let expected = json!({"SCRIPT_NAME": "/index.php", "REQUEST_URI": "/wiki/a?b", "QUERY_STRING": "id=a&b"});
    assert_has(&php.params("GET /wiki/a?b", "").await, &expected);
}

#[tokio::test]
async fn a_client_cannot_forge_a_parameter() {
    let php = Php::start(&["index.php"]);
    let names = "Proxy X_User X.User Content_Type X-Forwarded-For X_Real_IP";
    let headers: String = names.split(' ').map(|name| format!("{name}: 192.0.2.66\r\n")).collect();
    let params = php.params("GET /", &format!("X-User: ann\r\n{headers}X-Forwarded-Proto: https\r\n")).await;
    assert!(!params.to_string().contains("192.0.2.66"), "{params}");
    assert_has(&params, &json!({"HTTP_X_USER": "ann", "HTTPS": null}));
    // PHP itself keeps `HTTP_PROXY` out of `$_SERVER`, but not out of this list.
    php.write("headers.php", "<?php echo json_encode(getallheaders());");
    assert_has(&php.params("GET /headers.php", &headers).await, &json!({"Host": HOST, "Proxy": null}));
}

#[tokio::test]
async fn a_trusted_proxy_names_the_client_and_its_scheme() {
    let config = Config { trusted_proxies: vec!["127.0.0.1/32".parse().unwrap()], ..Config::default() };
    let php = Php::with(config, &["index.php"]);
    let params = php.params("GET /", "X-Forwarded-For: 192.0.2.7\r\nX-Forwarded-Proto: https\r\n").await;
    assert_has(&params, &json!({"REMOTE_ADDR": "192.0.2.7", "HTTPS": "on", "SERVER_PORT": "443"}));
}

#[tokio::test]
async fn repeated_headers_are_joined_and_large_ones_fill_several_records() {
    let (php, large) = (Php::start(&["index.php"]), "x".repeat(8000));
    let params: serde_json::Map<_, _> = (0..5).map(|n| (format!("P{n}"), json!(large))).collect();
    php.route(json!({"fastcgi": {"params": params}}));
    let mut request = request2("GET", HOST, &format!("/?{large}"));
    for (name, value) in [("cookie", "a=1"), ("x-tag", &large), ("cookie", "b=2"), ("x-tag", &large)] {
        request.headers_mut().append(name, value.parse().unwrap());
    }
    let params = client::json(php.bench.https2(HOST).await.send_request(request).await.unwrap()).await;
    let expected = json!({
        "HTTP_COOKIE": "a=1; b=2", "HTTP_X_TAG": format!("{large}, {large}"), "QUERY_STRING": large, "P4": large,
        "SERVER_PROTOCOL": "HTTP/2.0", "HTTPS": "on", "REQUEST_SCHEME": "https",
    });
    assert_has(&params, &expected);
}

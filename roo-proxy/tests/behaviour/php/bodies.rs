//! Request and response bodies.

use http_body::Frame;
use http_body_util::BodyExt;
use serde_json::{Value, json};

use super::{HOST, Php};
use crate::bench::until;
use crate::client::{self, Body, Raw, field, full, request1, request2, status, streamed};
use crate::http3;

fn without_length(content: &str) -> Body {
    let (sender, body) = streamed();
    sender.try_send(Frame::data(content.to_owned().into())).unwrap();
    body
}

#[tokio::test]
async fn a_body_arrives_with_its_length_over_every_protocol() {
    let php = Php::start(&["index.php"]);
    let by_socket = json!({"to": format!("fastcgi+unix:{}", php.fpm.socket.display())});
    for (fields, length) in
        [(json!({}), 3), (json!({}), 600_000), (json!({"buffer": false}), 600_000), (by_socket, 600_000)]
    {
        php.route(fields);
        let content: String = std::iter::repeat_with(fastrand::alphanumeric).take(length).collect();
        let mut seen: Vec<Value> = Vec::new();
        for body in [without_length, |content: &str| full(content.to_owned())] {
            let mut request = request1("POST", HOST, "/").map(|_| body(&content));
            // Other routes never buffer this type.
            request.headers_mut().insert("content-type", "text/event-stream".parse().unwrap());
            seen.push(client::json(php.bench.http1().await.send_request(request).await.unwrap()).await);
            let request = request2("POST", HOST, "/").map(|_| body(&content));
            seen.push(client::json(php.bench.https2(HOST).await.send_request(request).await.unwrap()).await);
        }
        let frames =
            [http3::client::request("POST", HOST, "/", &[]), http3::client::frame(http3::client::DATA, &content)];
        let response = http3::connect(&php.bench, HOST).await.unwrap().send(&frames.concat()).await;
        seen.push(serde_json::from_slice(&response.body).unwrap());
        for (case, params) in seen.iter().enumerate() {
            assert_eq!(params["CONTENT_LENGTH"], length.to_string(), "{case}");
            assert!(params["body"] == content, "{case}");
        }
    }
    php.route(json!({"max_body_bytes": 2}));
    let request = request1("POST", HOST, "/").map(|_| without_length("abc"));
    assert_eq!(php.bench.http1().await.send_request(request).await.unwrap().status(), 413);
}

#[tokio::test]
async fn no_client_holds_one_of_the_two_workers() {
    let php = Php::start(&["index.php"]);
    php.write("large.php", "<?php echo str_repeat('x', 24 << 20); touch(__DIR__ . '/sent' . $_GET['n']);");
    let mut clients = Vec::new();
    for n in 0..2 {
        for (request, headers, awaited) in [
            ("GET /", "", "X-Ran"),
            ("POST /", "Content-Length: 1000000\r\nExpect: 100-continue\r\n", "100 Continue"),
            ("GET /large.php", "", "xxx"),
        ] {
            let mut client = Raw::connect(php.bench.http).await;
            client.send(&format!("{request}?n={n} HTTP/1.1\r\nHost: {HOST}\r\n{headers}\r\n")).await;
            client.read_until(awaited).await;
            clients.push(client);
        }
        until("the response is read ahead", || php.root.path().join(format!("sent{n}")).exists()).await;
    }
    php.expect(&[("GET /", "/index.php -")]).await;
}

#[tokio::test]
async fn output_is_streamed_and_a_crash_truncates_it() {
    let php = Php::start(&[]);
    let wait = "echo 'first'; flush(); while (!@unlink(__DIR__ . '/go')) usleep(5000);";
    php.write("ends.php", &format!("<?php {wait} echo 'last';"));
    php.write("crashes.php", &format!("<?php {wait} posix_kill(getmypid(), 9);"));
    let mut client = php.bench.http1().await;
    for (path, rest) in [("/ends.php", Some("last".into())), ("/crashes.php", None)] {
        client.ready().await.unwrap();
        let mut body = client.send_request(request1("GET", HOST, path)).await.unwrap().into_body();
        assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), "first");
        php.write("go", "");
        assert_eq!(body.collect().await.ok().map(|rest| rest.to_bytes()), rest);
    }
}

#[tokio::test]
async fn a_response_keeps_its_status_and_passes_the_policies() {
    let php = Php::start(&[]);
    php.write(
        "index.php",
        "<?php http_response_code(201); setcookie('a', 1); setcookie('b', 2); echo str_repeat('x', 5000);",
    );
    php.route(json!({"compress": true, "headers": {"response": {"set": {"x-env": "prod"}}}}));
    let response = php.send("GET /", "Accept-Encoding: gzip\r\n").await;
    assert_eq!((status(&response), response.matches("Set-Cookie: ").count()), (201, 2), "{response}");
    let headers = ["content-encoding", "x-env", "status"].map(|name| field(&response, name));
    assert_eq!(headers, [Some("gzip"), Some("prod"), None]);
    let response = php.send("HEAD /", "").await;
    assert_eq!((status(&response), field(&response, "content-length")), (201, None));
}

//! Which rule takes a request.

use futures_util::{SinkExt, StreamExt};
use http::Request;
use hyper_util::rt::TokioIo;
use roo_proxy::Config;
use roo_route::Route;
use serde_json::json;
use tokio_tungstenite::tungstenite::handshake::server;
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::{WebSocketStream, accept_hdr_async, client_async};

use super::{expect, key, open, protected, start, table, to};
use crate::bench::Bench;
use crate::client::{full, request1, request2, text};
use crate::upstream::Upstream;

#[tokio::test]
async fn the_longest_prefix_wins_by_whole_segments() {
    let (web, api, v2) = (Upstream::echo("web").await, Upstream::echo("api").await, Upstream::echo("v2").await);
    let bench = start(&[
        ("shop.test:http", open(&web)),
        ("shop.test:http/api", open(&api)),
        ("shop.test:http/api/v2", open(&v2)),
        ("shop.test:http/caf\u{e9}", open(&v2)),
    ]);
    let cases = [
        ("GET /", "web"),
        ("GET /api", "api"),
        ("GET /api?x=/api/v2", "api"),
        ("GET /api/", "api"),
        ("GET /apix", "web"),
        ("GET /API", "web"),
        ("GET /api/v2x", "api"),
        ("GET /api/v2/a/b", "v2"),
        ("GET /%61pi/%7e", "api /%61pi/%7e"),
        ("GET /api%2Fv2", "web /api%2Fv2"),
        ("GET /caf%c3%a9/menu", "v2"),
        ("GET http://shop.test/api/v2", "v2"),
        ("OPTIONS *", "web"),
    ];
    expect(&bench, &cases).await;
}

#[tokio::test]
async fn conditions_are_tried_by_priority_and_name_and_fall_through() {
    let (web, a, b) = (Upstream::echo("web").await, Upstream::echo("a").await, Upstream::echo("b").await);
    let when = |upstream, conditions| to(upstream, json!({"match": conditions}));
    let bench = start(&[
        ("shop.test:http", open(&web)),
        ("shop.test:http/p;exact", when(&a, json!({"exact": "/p/one"}))),
        ("shop.test:http/p;regex", when(&b, json!({"regex": r"\.png$"}))),
        ("shop.test:http/m;read", when(&a, json!({"methods": "get, delete"}))),
        ("shop.test:http/h;a", when(&a, json!({"headers": {"X-Beta": "1", "X-Old": false}}))),
        ("shop.test:http/h;b", when(&b, json!({"headers": {"X-Beta": {"regex": "^[0-9]$"}}}))),
        ("shop.test:http/h;z", to(&b, json!({"match": {"query": {"debug": true}}, "priority": 1}))),
        ("shop.test:http/q;a", when(&a, json!({"query": {"full name": "a b&c"}}))),
        ("shop.test:http/c;far", when(&a, json!({"clients": "10.0.0.0/8"}))),
        ("shop.test:http/c;near", when(&b, json!({"clients": "127.0.0.1"}))),
        (
            "shop.test:http/l;a",
            when(&a, json!({"any": [{"prefix": "/l/x"}, {"methods": "PUT"}], "not": {"exact": "/l/x/no"}})),
        ),
    ]);
    let cases = [
        ("GET /p/one?x=1", "a"),
        ("GET /p/%6fne", "a"),
        ("GET /p/one/", "web"),
        ("GET /p/a.png?x", "b"),
        ("GET /p/a?x=.png", "web"),
        ("DELETE /m", "a"),
        ("POST /m", "web"),
        ("GET /h\nx-beta: 1", "a"),
        ("GET /h\nX-Beta: no\r\nX-Beta: 1", "a"),
        ("GET /h\nX-Beta: 1\r\nX-Old: y", "b"),
        ("GET /h\nX-Beta: 2", "b"),
        ("GET /h?debug\nX-Beta: 1", "b"),
        ("GET /h\nX-Beta: 22", "web"),
        ("GET /q?x=1&full+name=a%20b%26c", "a"),
        ("GET /q?full+name=a+b&c", "web"),
        ("GET /c\nX-Forwarded-For: 10.0.0.1", "b"),
        ("GET /l/x/1", "a"),
        ("PUT /l/y", "a"),
        ("GET /l/y", "web"),
        ("PUT /l/x/no", "web"),
    ];
    expect(&bench, &cases).await;
    assert!(super::send(&bench, "HEAD /m").await.to_lowercase().contains("x-upstream: a"));
}

#[tokio::test]
async fn no_match_never_falls_to_a_wildcard_or_another_port() {
    let (web, api) = (Upstream::echo("web").await, Upstream::echo("api").await);
    let bench =
        start(&[("*.test:http", open(&web)), ("shop.test:81:http", open(&web)), ("shop.test:http/api", open(&api))]);
    expect(&bench, &[("GET /api", "api"), ("GET /", "404 unknown-path")]).await;
}

#[tokio::test]
async fn each_request_of_a_connection_is_matched_on_its_own() {
    let web = Upstream::echo("web").await;
    let bench = start(&[("shop.test:https", open(&web))]);
    let (mut one, mut two) = (bench.https1("shop.test").await, bench.https2("shop.test").await);
    let mut statuses = async |path| {
        one.ready().await.unwrap();
        let first = one.send_request(request1("GET", "shop.test", path)).await.unwrap();
        let second = two.send_request(request2("GET", "shop.test", path)).await.unwrap();
        let statuses = [first.status().as_u16(), second.status().as_u16()];
        text(first).await;
        statuses
    };
    assert_eq!(statuses("/admin").await, [200; 2]);
    bench.control.set_routes(table(&[("shop.test:https", open(&web)), ("shop.test:https/admin", protected(&web))]));
    for (path, status) in [("/", 200), ("/admin", 403), ("/", 200), ("/x/../admin", 400), ("/admin/x", 403)] {
        assert_eq!(statuses(path).await, [status; 2], "{path}");
    }
    bench.control.set_routes(table(&[("shop.test:https", open(&web))]));
    assert_eq!(statuses("/admin").await, [200; 2]);
}

#[tokio::test]
async fn a_trusted_balancer_gets_the_https_rules() {
    let (web, api) = (Upstream::echo("web").await, Upstream::echo("api").await);
    let bench = Bench::with(Config { trusted_proxies: vec!["127.0.0.0/8".parse().unwrap()], ..Config::default() });
    bench.control.set_routes(table(&[
        ("shop.test:http", open(&web)),
        ("shop.test:https/api", open(&api)),
        ("shop.test:https/api;office", to(&web, json!({"match": {"clients": "10.0.0.0/8"}}))),
        ("shop.test:https/api/admin", protected(&api)),
    ]));
    let cases = [
        ("GET /api\nX-Forwarded-Proto: https", "api"),
        ("GET /api\nX-Forwarded-Proto: https\r\nX-Forwarded-For: 10.0.0.1", "web"),
        ("GET /api/admin\nX-Forwarded-Proto: https", "403"),
        ("GET /api//admin\nX-Forwarded-Proto: https", "400 ambiguous-path"),
        ("GET /other\nX-Forwarded-Proto: https", "404 unknown-path"),
    ];
    expect(&bench, &cases).await;
}

#[tokio::test]
async fn http_is_redirected_with_its_whole_path_where_no_http_rule_matches() {
    let web = Upstream::echo("web").await;
    let stripping = ("shop.test:https/app", to(&web, json!({"strip_prefix": true})));
    let bench = start(std::slice::from_ref(&stripping));
    let redirect = format!("308 https://shop.test:{}/app/a?b", bench.https.port());
    expect(&bench, &[("GET /app/a?b", &redirect)]).await;
    bench.control.set_routes(table(&[stripping, ("shop.test:http/hook", open(&web))]));
    expect(&bench, &[("GET /app/a?b", &redirect), ("POST /hook", "web")]).await;
    bench.control.set_routes(table(&[("shop.test:https/app", protected(&web)), ("*.test:http", open(&web))]));
    expect(&bench, &[("GET /app/a?b", &redirect)]).await;
}

#[tokio::test]
async fn a_closed_rule_holds_its_place() {
    let web = Upstream::echo("web").await;
    let mut rules = table(&[
        ("*.test:http", open(&web)),
        ("shop.test:http", open(&web)),
        ("shop.test:http/a/open", open(&web)),
        ("shop.test:http/b;early", to(&web, json!({"match": {"methods": "GET"}, "priority": 9}))),
        ("shop.test:http/d", to(&web, json!({"policies": "office"}))),
    ]);
    rules.set_rule(&key("shop.test:http/a"), Route::closed("the secret reason"));
    rules.set_rule(&key("shop.test:http/b;late"), Route::closed_from(br#"{"match": {"future": 1}, "weight": 1}"#, "x"));
    rules.set_rule(
        &key("shop.test:http/c;post"),
        Route::closed_from(br#"{"match": {"methods": "POST"}, "future": 1}"#, "x"),
    );
    let bench = start(&[]);
    bench.control.set_routes(rules.clone());
    let closed = "503 route-not-understood";
    let cases = [
        ("GET /a/x", closed),
        ("GET /a/open", "web"),
        ("GET /A", "400"),
        ("GET /b", closed),
        ("POST /c", closed),
        ("GET /c", "web"),
        ("GET /d", closed),
    ];
    expect(&bench, &cases).await;
    assert!(!super::send(&bench, "GET /a").await.contains("secret"));

    let office = "office".parse().unwrap();
    rules.set_policy(&office, roo_route::policy::NamedPolicy::parse(br#"{"strip_prefix": true}"#).unwrap());
    rules.set_rule(&key("shop.test:http"), Route::closed("x"));
    bench.control.set_routes(rules.clone());
    expect(&bench, &[("GET /d/x", "web /x"), ("GET /", closed)]).await;
    rules.remove_policy(&office);
    bench.control.set_routes(rules);
    expect(&bench, &[("GET /d/x", closed)]).await;
}

#[tokio::test]
async fn client_certificates_are_required_for_the_whole_origin() {
    let web = Upstream::echo("web").await;
    let bench = start(&[("shop.test:https", open(&web))]);
    let mut before = bench.https2("shop.test").await;
    assert_eq!(before.send_request(request2("GET", "shop.test", "/")).await.unwrap().status(), 200);
    let mutual = to(&web, json!({"client_tls": {"ca": bench.authority.pem()}}));
    bench.control.set_routes(table(&[("shop.test:https", open(&web)), ("shop.test:https/admin", mutual)]));
    assert_eq!(before.send_request(request2("GET", "shop.test", "/admin")).await.unwrap().status(), 421);
    // With TLS 1.3 the client learns of the refusal only when it reads.
    let mut after = bench.tls("shop.test", &[b"http/1.1"]).await.unwrap();
    let error = tokio::io::AsyncReadExt::read_u8(&mut after).await.unwrap_err();
    assert!(error.to_string().contains("CertificateRequired"), "{error}");
}

#[tokio::test]
#[allow(clippy::result_large_err, reason = "the callback's type is the library's")]
async fn websockets_follow_the_rules() {
    let chat = Upstream::listen(|socket| async move {
        let mut target = String::new();
        let note = |request: &server::Request, response| {
            target = request.uri().to_string();
            Ok(response)
        };
        let mut socket = accept_hdr_async(socket, note).await.unwrap();
        socket.send(target.into()).await.unwrap();
        socket.next().await;
    })
    .await;
    let stripping = to(&chat, json!({"strip_prefix": true, "match": {"methods": "GET"}, "auth": "none"}));
    let bench = start(&[
        ("shop.test:http/chat", stripping.clone()),
        ("shop.test:https/chat", stripping),
        ("shop.test:https/chat/admin", protected(&chat)),
    ]);
    let plain = tokio::net::TcpStream::connect(bench.http).await.unwrap();
    let (mut plain, _) = client_async("ws://shop.test/chat/room?a", plain).await.unwrap();
    assert_eq!(plain.next().await.unwrap().unwrap().to_text().unwrap(), "/room?a");

    let mut sender = bench.https2("shop.test").await;
    // Its response comes after the settings that allow CONNECT.
    assert_eq!(sender.send_request(request2("GET", "shop.test", "/")).await.unwrap().status(), 404);
    for (path, status) in [("/chat/admin", 403), ("/chat/x/../admin", 400), ("/chat/room", 200)] {
        let request = Request::connect(format!("https://shop.test{path}")).header("sec-websocket-version", "13");
        let request = request.extension(hyper::ext::Protocol::from_static("websocket")).body(full("")).unwrap();
        let response = sender.send_request(request).await.unwrap();
        assert_eq!(response.status(), status, "{path}");
        if status == 200 {
            let tunnel = TokioIo::new(hyper::upgrade::on(response).await.unwrap());
            let mut socket = WebSocketStream::from_raw_socket(tunnel, Role::Client, None).await;
            assert_eq!(socket.next().await.unwrap().unwrap().to_text().unwrap(), "/room");
        }
    }
}

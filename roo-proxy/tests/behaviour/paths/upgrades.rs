//! Rules for WebSockets match them in every HTTP version and spelling.

use super::*;
use crate::client::full;
use crate::http3;

#[tokio::test]
async fn every_websocket_meets_the_rule_for_upgrades() {
    let (bench, web) = (http3::start(roo_proxy::Config::default()), Upstream::echo("web").await);
    for headers in [json!({"Upgrade": "websocket"}), json!({"Connection": "Upgrade"})] {
        let guard = to(&web, json!({"match": {"headers": headers}, "allow_clients": []})).to_string();
        let (http, https) = (("shop.test:http", web.url()), ("shop.test:https", web.url()));
        bench.routes(std::slice::from_ref(&https));
        bench.only_routes(&[http, https, ("shop.test:http/;ws", guard.clone()), ("shop.test:https/;ws", guard)]);
        let cases = [
            ("GET /", "web"),
            ("GET /\nConnection: upgrade\r\nUpgrade: WebSocket", "403"),
            ("GET /\nConnection: te, Upgrade\r\nUpgrade: chat, websocket", "403"),
        ];
        expect(&bench, &cases).await;

        let connect =
            http::Request::connect("https://shop.test/").extension(hyper::ext::Protocol::from_static("websocket"));
        let response = bench.https2("shop.test").await.send_request(connect.body(full("")).unwrap()).await.unwrap();
        assert_eq!(response.status(), 403, "{headers}");

        let connect = http3::client::request("CONNECT", "shop.test", "/", &[(":protocol", "websocket")]);
        let client = http3::connect(&bench, "shop.test").await.unwrap();
        assert_eq!(client.open(&connect).await.head().await.status, 403, "{headers}");
    }
}

#[tokio::test]
async fn no_name_of_http2_is_passed_on() {
    let web = Upstream::echo("web").await;
    let bench = start(&[("shop.test:http", open(&web))]);
    for name in ["h2", "H2C-14", "h2-16", "HTTP-draft-04/2.0", "websocket, h2", "SPDY/3.1"] {
        let seen = echoed(&send(&bench, &format!("GET /\nConnection: upgrade\r\nUpgrade: {name}")).await);
        assert_eq!(seen["headers"]["upgrade"].is_string(), name == "SPDY/3.1", "{name}");
    }
}

//! Fixed responses, and the other policies of a rule that has no upstream.

use roo_proxy::ExplainRequest;
use roo_route::Scheme;

use super::*;

#[tokio::test]
async fn respond_gives_a_fixed_status_type_and_body() {
    let server = Server::start(&[]);
    let (robots, matrix) = ("User-agent: *\nDisallow: /{path} $1 \u{e9}\n", r#"{"m.server": "shop.test:443"}"#);
    let rules = [
        ("/robots.txt", json!({"respond": robots}), 200, robots, Some("text/plain; charset=utf-8")),
        (
            "/matrix",
            json!({"respond": {"body": matrix, "type": "application/json"}}),
            200,
            matrix,
            Some("application/json"),
        ),
        ("/gone", json!({"respond": {"status": 410}}), 410, "", None),
        ("/ping", json!({"respond": {"status": 204, "body": "x", "type": "a/b"}}), 204, "", Some("a/b")),
    ];
    let without_to = |(path, document, ..): &(&'static str, Value, u16, &str, Option<&str>)| {
        (*path, json!({"to": null, "respond": document["respond"]}))
    };
    server.rules("", &rules.iter().map(without_to).collect::<Vec<_>>());
    for (path, _, status, body, media_type) in rules {
        for (protocol, method) in PROTOCOLS.into_iter().zip(["GET", "POST", "GET"]) {
            let response = server.send(protocol, method, path, &[]).await;
            assert_eq!(
                (outcome(&response), response.header("content-type")),
                ((status, body), media_type),
                "{protocol:?}"
            );
        }
        assert_eq!(outcome(&server.send(Protocol::Http2, "HEAD", path, &[]).await), (status, ""));
    }
}

#[tokio::test]
async fn policies_apply_as_on_a_proxied_route() {
    let server = Server::start(&[("a.txt", b"content"), ("404.html", &noise(40_000))]);
    let [site, disk] = server.sources();
    let ann = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
    for base in [json!({"to": site}), json!({"to": disk}), json!({"to": null, "respond": "content"})] {
        let set = |settings: Value| {
            let mut document = base.clone();
            document.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
            server.rules("", &[("", document)]);
        };
        for (settings, expected) in [
            (json!({"auth": {"basic": [ann]}}), (401, "auth-required")),
            (json!({"allow_clients": "192.0.2.0/24"}), (403, "client-denied")),
            (json!({"maintenance": true}), (503, "maintenance")),
            (json!({"policies": "missing"}), (503, "route-not-understood")),
            (json!({"redirect": {"from": "^/a", "to": "/b"}}), (302, "")),
            (json!({"redirect": {"from": "^/b", "to": "/a"}}), (200, "content")),
            (json!({"error_pages": {"html": "page", "status": 404}}), (200, "content")),
            (json!({"error_pages": {"html": "page"}}), (200, "content")),
            (json!({"rate_limit": "1/h"}), (200, "content")),
        ] {
            set(settings.clone());
            assert_eq!(outcome(&server.get("/a.txt", &[]).await), expected, "{base} {settings}");
        }
        assert_eq!(outcome(&server.get("/a.txt", &[]).await), (429, "rate-limited"));

        set(json!({
            "auth": {"basic": [ann]},
            "rewrite": {"from": "^/b", "to": "/a"},
            "cors": {"origins": "https://app.test"},
            "headers": {"response": {"set": {"cache-control": "max-age=60"}}},
            "error_pages": {"html": "page", "status": 404},
        }));
        let headers = [("authorization", "Basic YW5uOnBhc3N3b3Jk"), ("origin", "https://app.test")];
        let response = server.get("/b.txt", &headers).await;
        assert_eq!(outcome(&response), (200, "content"), "{base}");
        let edited = ["cache-control", "access-control-allow-origin"].map(|name| response.header(name));
        assert_eq!(edited, [Some("private, max-age=60"), Some("https://app.test")]);
        let expected = if base["respond"].is_null() { ("files", (404, "page")) } else { ("respond", (200, "content")) };
        assert_eq!(outcome(&server.get("/none", &headers).await), expected.1);

        let asked = ExplainRequest::new(Scheme::Http, HOST.parse().unwrap(), None);
        let explained = server.bench.control.explain(&asked).await;
        assert!(explained.policies.iter().any(|effect| effect.policy == expected.0), "{explained:?}");
    }
}

//! CORS.

use serde_json::json;

use super::{VERSIONS, header, mirror, proxy};

const APP: &str = "https://app.test";
const ALLOW_ORIGIN: &str = "access-control-allow-origin";
const ALLOW_CREDENTIALS: &str = "access-control-allow-credentials";

#[tokio::test]
async fn a_preflight_needs_no_password_and_a_refusal_has_the_headers() {
    let upstream = mirror().await;
    let cors = json!({"origins": [APP], "methods": ["GET", "PUT"], "headers": ["authorization"], "credentials": true, "max_age": 600});
    let auth = json!({"basic": ["alice:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="]});
    let bench = proxy(json!({"to": upstream.url(), "cors": cors, "auth": auth}));
    for version in VERSIONS {
        let asked = [("origin", APP), ("access-control-request-method", "PUT")];
        let preflight = version.send(&bench, "OPTIONS /", &asked).await;
        assert_eq!(preflight.status(), 204);
        assert_eq!(header(&preflight, "access-control-allow-methods"), "GET, PUT");
        assert_eq!(header(&preflight, "access-control-allow-headers"), "authorization");
        assert_eq!(header(&preflight, "access-control-max-age"), "600");
        // Without the requested method it is an ordinary request.
        let refusal = version.send(&bench, "OPTIONS /", &[("origin", APP)]).await;
        assert_eq!(refusal.status(), 401);
        for response in [preflight, refusal] {
            assert_eq!([ALLOW_ORIGIN, ALLOW_CREDENTIALS].map(|name| header(&response, name)), [APP, "true"]);
            assert!(header(&response, "vary").contains("Origin"));
        }
        let foreign = version.send(&bench, "OPTIONS /", &[("origin", "https://other.test"), asked[1]]).await;
        assert_eq!((foreign.status().as_u16(), header(&foreign, ALLOW_ORIGIN)), (403, String::new()));
        assert_eq!(header(&foreign, "roo-error"), "cors-origin-denied");
    }
    assert_eq!(upstream.connections(), 0);
}

#[tokio::test]
async fn only_listed_origins_are_allowed_whatever_the_service_says() {
    let upstream = mirror().await;
    let cors = json!({"origins": [APP, "https://*.shop.test"], "expose_headers": ["x-total"]});
    let bench = proxy(json!({"to": upstream.url(), "cors": cors}));
    let lax = [("reply-access-control-allow-origin", "*"), ("reply-access-control-allow-credentials", "true")];
    for version in VERSIONS {
        for (origin, is_allowed) in [
            (APP, true),
            ("https://a.shop.test", true),
            ("http://app.test", false),
            ("https://app.test:8443", false),
            ("https://app.test.other.test", false),
            ("https://myshop.test", false),
            ("https://other.test/.shop.test", false),
            ("null", false),
        ] {
            let response =
                version.send(&bench, "GET /", &[("origin", origin), ("reply-vary", "Cookie"), lax[0], lax[1]]).await;
            assert_eq!(header(&response, ALLOW_ORIGIN), if is_allowed { origin } else { "" }, "{origin}");
            assert_eq!(header(&response, "access-control-expose-headers"), if is_allowed { "x-total" } else { "" });
            assert_eq!(
                (header(&response, ALLOW_CREDENTIALS), header(&response, "vary")),
                ("".into(), "Cookie | Origin".into())
            );
        }
        assert_eq!(header(&version.send(&bench, "GET /", &[]).await, "vary"), "Origin");
        let (handshake, is_open) = version.websocket(&bench, &[("origin", APP)]).await;
        assert!(is_open && header(&handshake, ALLOW_ORIGIN) == APP);
    }
}

#[tokio::test]
async fn any_origin_is_never_combined_with_credentials() {
    let upstream = mirror().await;
    let with_credentials = json!({"to": upstream.url(), "cors": {"origins": ["*"], "credentials": true}});
    assert!(with_credentials.to_string().parse::<roo_route::Route>().is_err());
    let bench = proxy(json!({"to": upstream.url(), "cors": {"origins": ["*"]}}));
    for version in VERSIONS {
        let response =
            version.send(&bench, "GET /", &[("origin", APP), ("reply-access-control-allow-credentials", "true")]).await;
        assert_eq!([ALLOW_ORIGIN, ALLOW_CREDENTIALS].map(|name| header(&response, name)), ["*", ""]);
        let asked = [
            ("origin", APP),
            ("access-control-request-method", "PATCH"),
            ("access-control-request-headers", "x-a,x-b"),
        ];
        let preflight = version.send(&bench, "OPTIONS /", &asked).await;
        assert_eq!(header(&preflight, "access-control-allow-methods"), "PATCH");
        assert_eq!(header(&preflight, "access-control-allow-headers"), "x-a,x-b");
    }
}

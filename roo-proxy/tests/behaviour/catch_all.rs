//! The host `*`.

use std::time::Duration;

use futures_util::FutureExt;
use roo_proxy::{CATCH_ALL_CERTIFICATE, Certificates, Config, Event, Explanation, RouteTable};
use roo_route::Scheme;
use serde_json::json;

use crate::bench::Bench;
use crate::client::{Raw, field, get, raw, status};
use crate::default_sni::ask;
use crate::http3;

fn respond(status: u16) -> String {
    json!({"respond": {"status": status, "body": "fixed"}}).to_string()
}

async fn get_path(bench: &Bench, host: &str, path: &str) -> String {
    raw(bench.http, &format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n")).await
}

/// Installs the certificate of `*`. It is also valid for `other.test` and `plain.test`, so that the clients accept it.
fn set_certificates(bench: &Bench, name: &str) {
    let (names, key) = bench.authority.issue(&[name, "other.test", "plain.test"]);
    bench
        .control
        .set_certificates(Certificates::new([(names[..1].to_vec(), key), bench.authority.issue(&["shop.test"])]));
}

#[tokio::test]
async fn it_takes_unknown_names_and_addresses_with_paths_and_policies() {
    let bench = Bench::start();
    let guarded = json!({"respond": "admin", "deny_clients": "127.0.0.0/8"}).to_string();
    bench.only_routes(&[("*:http", respond(410)), ("*:http/admin/", guarded), ("shop.test:http", respond(200))]);
    for host in ["other.test", "a.b.other.test:8080", "single", "192.0.2.1", "[2001:db8::1]:80"] {
        assert_eq!(status(&get(bench.http, host).await), 410, "{host}");
        assert_eq!(status(&get_path(&bench, host, "/admin/x").await), 403, "{host}");
    }
    assert_eq!(status(&get(bench.http, "shop.test").await), 200);
    assert_eq!(status(&get(bench.http, "*").await), 400);
    let explained = bench.explain(Scheme::Http, "other.test", None).await;
    assert!(matches!(explained, Explanation::Forward(route) if route.origin == "*:http"));
}

#[tokio::test]
async fn it_never_takes_a_known_host() {
    let bench = Bench::start();
    bench.only_routes(&[
        ("*:http", respond(410)),
        ("closed.test:http", json!({"closed": "not yet"}).to_string()),
        ("paused.test:http", json!({"maintenance": true}).to_string()),
        ("secure.test:https", respond(200)),
        ("*.wild.test:https", respond(200)),
        ("port.test:9:http", respond(200)),
        ("path.test:http/api/", respond(200)),
        ("db.test:443:tcp", "tcp://127.0.0.1:9".to_owned()),
    ]);
    let expected =
        [("closed", 503), ("paused", 503), ("secure", 308), ("a.wild", 308), ("port", 404), ("path", 404), ("db", 404)];
    for (host, expected) in expected {
        assert_eq!(status(&get(bench.http, &format!("{host}.test")).await), expected, "{host}");
    }
}

#[tokio::test]
async fn health_checks_and_challenges_come_first_on_every_request_of_a_connection() {
    let bench = Bench::start();
    bench.only_routes(&[("*:http", respond(410))]);
    let mut client = Raw::connect(bench.http).await;
    client.send("GET / HTTP/1.1\r\nHost: 192.0.2.1\r\n\r\n").await;
    assert_eq!(status(&client.read_until("fixed").await), 410);
    client.send("GET /.roo/health HTTP/1.1\r\nHost: 192.0.2.1\r\nConnection: close\r\n\r\n").await;
    assert_eq!(status(&client.rest().await), 200);
    assert_eq!(status(&get_path(&bench, "other.test", "/.well-known/acme-challenge/token").await), 404);
}

#[tokio::test]
async fn a_customer_domain_is_asked_for_first() {
    let bench = Bench::start();
    let mut table = RouteTable::default();
    let asking = json!({"respond": "app", "domains": {"ask": "http://127.0.0.1:9/ask"}}).to_string();
    for (rule, route) in [("*:http", respond(410)), ("app.test:https", asking)] {
        table.set_rule(&rule.parse().unwrap(), route.parse().unwrap());
    }
    let (sender, mut requests) = tokio::sync::mpsc::channel(4);
    bench.control.send_domain_requests_to(sender);
    bench.control.set_routes(table.clone());
    let control = bench.control.clone();
    tokio::spawn(async move {
        while let Some(request) = requests.recv().await {
            if request.name().as_str() == "customer.test" {
                table.set_alias(request.name().clone(), "app.test".parse().unwrap());
                control.set_routes(table.clone());
            }
        }
    });
    assert_eq!(status(&get(bench.http, "customer.test").await), 308);
    assert_eq!(status(&get(bench.http, "other.test").await), 410);
}

#[tokio::test]
async fn over_tls_all_unknown_names_share_one_certificate() {
    let bench = http3::start(Config::default());
    bench.only_routes(&[
        ("*:https", respond(410)),
        ("shop.test:https", respond(200)),
        ("plain.test:http", respond(200)),
    ]);
    set_certificates(&bench, CATCH_ALL_CERTIFICATE);
    for sends_sni in [true, false] {
        assert_eq!(ask(&bench, "other.test", sends_sni, "other.test").await, Some(410));
    }
    assert_eq!(http3::connect(&bench, "other.test").await.unwrap().get("other.test", "/").await.status, 410);
    assert_eq!(
        field(&get(bench.http, "other.test").await, "location").map(|url| &url[..18]),
        Some("https://other.test")
    );
    assert_eq!(ask(&bench, "plain.test", true, "plain.test").await, None, "it has a route for HTTP");
    assert_eq!(ask(&bench, "other.test", true, "plain.test").await, Some(404));
    assert_eq!(ask(&bench, "other.test", true, "shop.test").await, Some(200));
    assert_eq!(ask(&bench, "shop.test", true, "other.test").await, Some(421));
}

#[tokio::test]
async fn the_default_sni_gives_its_certificate_and_no_name_is_ordered() {
    let config = Config { default_sni: Some("default.test".parse().unwrap()), ..Config::default() };
    let mut bench = Bench::with(Config { certificate_wait: Duration::from_millis(50), ..config });
    bench.only_routes(&[("*:https", respond(410))]);
    assert_eq!(ask(&bench, "other.test", true, "other.test").await, None);
    let wanted = std::iter::from_fn(|| bench.events.next().now_or_never()?).filter_map(|event| match event {
        Event::CertificateWanted { name } => Some(name.to_string()),
        _ => None,
    });
    assert_eq!(wanted.collect::<Vec<_>>(), ["default.test"]);
    set_certificates(&bench, "default.test");
    assert_eq!(ask(&bench, "other.test", true, "other.test").await, Some(410));
}

#[tokio::test]
async fn client_certificates_hold_for_it_and_against_it() {
    let bench = Bench::start();
    let guarded = json!({"respond": "secret", "client_tls": {"ca": bench.authority.pem()}}).to_string();
    set_certificates(&bench, CATCH_ALL_CERTIFICATE);
    bench.only_routes(&[("*:https", respond(410)), ("shop.test:https", guarded.clone())]);
    assert_eq!(ask(&bench, "other.test", true, "shop.test").await, Some(421));
    bench.only_routes(&[("*:https", guarded), ("shop.test:https", respond(200))]);
    assert_eq!(ask(&bench, "other.test", true, "other.test").await, None);
    assert_eq!(ask(&bench, "shop.test", true, "other.test").await, Some(421));
}

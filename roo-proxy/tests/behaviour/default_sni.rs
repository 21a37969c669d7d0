//! Clients that send no SNI, or one that has no route.

use std::sync::Arc;

use roo_proxy::trust::{Roots, server_verifier};
use roo_proxy::{Certificates, Config};
use rustls::ClientConfig;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::bench::{Authority, Bench, SOON};
use crate::client::status;
use crate::upstream::Upstream;

/// The status of a request for `host`, by a client that expects a certificate for `name`. `None` if the handshake fails.
pub(crate) async fn ask(bench: &Bench, name: &'static str, sends_sni: bool, host: &str) -> Option<u16> {
    ask_with(bench, name, sends_sni, host, None).await
}

/// As [`ask`], by a client that may have a certificate.
async fn ask_with(
    bench: &Bench,
    name: &'static str,
    sends_sni: bool,
    host: &str,
    certificate: Option<Arc<CertifiedKey>>,
) -> Option<u16> {
    let ca = roo_route::parse::PemBundle::parse(bench.authority.pem()).unwrap();
    let mut config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(server_verifier(&ca.certificates, Roots::Listed).unwrap())
        .with_no_client_auth();
    config.enable_sni = sends_sni;
    if let Some(certificate) = certificate {
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certificate));
    }
    let asking = async {
        let socket = TcpStream::connect(bench.https).await.unwrap();
        let mut stream = TlsConnector::from(Arc::new(config)).connect(name.try_into().unwrap(), socket).await.ok()?;
        stream
            .write_all(format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").as_bytes())
            .await
            .ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok()?;
        Some(status(&response))
    };
    tokio::time::timeout(SOON, asking).await.unwrap()
}

fn bench(default_sni: &str) -> Bench {
    Bench::with(Config { default_sni: Some(default_sni.parse().unwrap()), ..Config::default() })
}

#[tokio::test]
async fn an_address_is_served_without_sni_also_behind_nat() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("a").await);
    let serve = |bench: &Bench, hosts: &[&str]| {
        let origins: Vec<_> = hosts.iter().map(|host| format!("{host}:https")).collect();
        bench.routes(&origins.iter().map(|origin| (origin.as_str(), upstream.url())).collect::<Vec<_>>());
    };
    // The client and the listener are at 127.0.0.1. Any other address stands for the one in front of a published port.
    for (hosts, expected) in [
        (&["shop.test", "127.0.0.1", "127.0.0.2"][..], "127.0.0.1"),
        (&["shop.test", "192.168.1.10"], "192.168.1.10"),
        (&["126.0.0.1", "192.168.1.10"], "192.168.1.10"),
        (&["10.0.0.1", "127.0.9.9", "192.168.1.10"], "127.0.9.9"),
    ] {
        serve(&bench, hosts);
        assert_eq!(ask(&bench, expected, false, expected).await, Some(200), "{hosts:?}");
        assert_eq!(ask(&bench, "unknown.test", true, expected).await, None, "{hosts:?}");
    }
    // The certificates stay.
    bench.only_routes(&[("shop.test:https", upstream.url())]);
    assert_eq!(ask(&bench, "127.0.9.9", false, "127.0.9.9").await, None);
    let guarded = json!({"to": upstream.url(), "client_tls": {"ca": bench.authority.pem()}}).to_string();
    bench.only_routes(&[("127.0.9.9:https", upstream.url()), ("10.0.0.1:https", guarded.clone())]);
    assert_eq!(ask(&bench, "127.0.9.9", false, "10.0.0.1").await, Some(421));
    bench.only_routes(&[("127.0.9.9:https", guarded)]);
    assert_eq!(ask(&bench, "127.0.9.9", false, "127.0.9.9").await, None);

    let with_default = self::bench("shop.test");
    serve(&with_default, &["shop.test", "192.168.1.10"]);
    assert_eq!(ask(&with_default, "shop.test", false, "192.168.1.10").await, Some(200));
    serve(&with_default, &["shop.test", "127.0.0.1"]);
    assert_eq!(ask(&with_default, "127.0.0.1", false, "shop.test").await, Some(200));
}

#[tokio::test]
async fn the_default_certificate_serves_every_host_that_needs_no_client_certificate() {
    let (bench, upstream) = (bench("shop.test"), Upstream::echo("a").await);
    let guarded = json!({"to": upstream.url(), "client_tls": {"ca": bench.authority.pem()}}).to_string();
    bench.only_routes(&[
        ("shop.test:https", upstream.url()),
        ("blog.test:https", upstream.url()),
        ("admin.test:https", guarded),
    ]);
    let (names, key) = bench.authority.issue(&["shop.test", "localhost"]);
    bench
        .control
        .set_certificates(Certificates::new([(names[..1].to_vec(), key), bench.authority.issue(&["blog.test"])]));
    for (name, sends_sni) in [("shop.test", false), ("localhost", true)] {
        for (host, expected) in [("shop.test", 200), ("blog.test", 200), ("admin.test", 421), ("other.test", 404)] {
            assert_eq!(ask(&bench, name, sends_sni, host).await, Some(expected), "{name}, {host}");
        }
    }
    assert_eq!(ask(&bench, "blog.test", true, "blog.test").await, Some(200));
    assert_eq!(ask(&bench, "shop.test", true, "blog.test").await, Some(421), "a client that names it is held to it");
}

#[tokio::test]
async fn the_client_authentication_of_the_default_name_applies() {
    let (bench, upstream) = (bench("admin.test"), Upstream::echo("a").await);
    let guarded = json!({"to": upstream.url(), "client_tls": {"ca": bench.authority.pem()}}).to_string();
    bench.routes(&[("admin.test:https", guarded)]);

    // The clients differ only in their certificates, so the handshakes fail for no other reason.
    let (_, known) = bench.authority.issue(&["ann.test"]);
    let (_, foreign) = Authority::new().issue(&["ann.test"]);
    for (certificate, expected) in [(None, None), (Some(foreign), None), (Some(known), Some(200))] {
        assert_eq!(upstream.connections(), 0);
        assert_eq!(ask_with(&bench, "admin.test", false, "admin.test", certificate).await, expected);
    }
}

#[tokio::test]
async fn a_default_name_without_a_route_needs_a_certificate() {
    let (bench, upstream) = (bench("default.test"), Upstream::echo("a").await);
    bench.routes(&[("shop.test:https", upstream.url())]);
    assert_eq!(ask(&bench, "default.test", false, "shop.test").await, None);
    bench.control.set_certificates(Certificates::new([bench.authority.issue(&["default.test"])]));
    assert_eq!(ask(&bench, "default.test", false, "shop.test").await, Some(200));
}

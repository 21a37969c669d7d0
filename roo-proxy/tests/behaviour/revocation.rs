//! Revocation lists for client certificates.

use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod, KeyPair,
    RevokedCertParams, date_time_ymd,
};
use roo_proxy::{Certificates, Config, RouteTable, certified_key};
use roo_route::Route;
use roo_route::parse::revocation_list::has_older_list;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, SupportedProtocolVersion};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::bench::{Bench, SOON, until};
use crate::client::status;
use crate::ports::{at, free};
use crate::upstream::Upstream;

const TLS12: &SupportedProtocolVersion = &rustls::version::TLS12;
const TLS13: &SupportedProtocolVersion = &rustls::version::TLS13;

struct Ca {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

fn params(name: &str, serial: u64) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(serial.into());
    params
}

impl Ca {
    fn new(name: &str, serial: u64, parent: Option<&Ca>) -> Ca {
        let (mut params, key) = (params(name, serial), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let own = parent.map_or_else(|| params.self_signed(&key), |parent| params.signed_by(&key, &parent.issuer));
        Ca { pem: own.unwrap().pem(), issuer: Issuer::new(params, key) }
    }

    /// A client's key, with `chain` after its certificate, and the certificate alone.
    fn client(&self, serial: u64, chain: &str) -> (Arc<CertifiedKey>, String) {
        let key = KeyPair::generate().unwrap();
        let own = params("client", serial).signed_by(&key, &self.issuer).unwrap().pem();
        (certified_key(&format!("{own}{chain}"), &key.serialize_pem()).unwrap(), own)
    }

    fn list(&self, serials: &[u64], expires: i32) -> String {
        self.numbered_list(serials, expires, 1)
    }

    fn numbered_list(&self, serials: &[u64], expires: i32, number: u64) -> String {
        let this_update = date_time_ymd(2001, 1, 1);
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: this_update,
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update,
            next_update: date_time_ymd(expires, 1, 1),
            crl_number: number.into(),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer).unwrap().pem().unwrap()
    }
}

fn config(bench: &Bench, version: &'static SupportedProtocolVersion, key: &Arc<CertifiedKey>) -> TlsConnector {
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(bench.authority.roots())
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key.clone())));
    Arc::new(config).into()
}

async fn connect(client: &TlsConnector, port: u16) -> Option<TlsStream<TcpStream>> {
    client.connect("a.shop.test".try_into().unwrap(), TcpStream::connect(at(port)).await.unwrap()).await.ok()
}

/// The status of a `HEAD` request; `None` if the connection ends.
async fn ask(stream: &mut TlsStream<TcpStream>, host: &str) -> Option<u16> {
    stream.write_all(format!("HEAD / HTTP/1.1\r\nHost: {host}\r\n\r\n").as_bytes()).await.ok()?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(tokio::time::timeout(SOON, stream.read_u8()).await.unwrap().ok()?);
    }
    Some(status(&String::from_utf8(head).unwrap()))
}

async fn is_admitted(client: &TlsConnector, port: u16) -> bool {
    let Some(mut stream) = connect(client, port).await else { return false };
    ask(&mut stream, "a.shop.test").await == Some(200)
}

/// Waits until Roo closes the idle connection.
async fn ends(stream: &mut TlsStream<TcpStream>) {
    assert!(tokio::time::timeout(SOON, stream.read_u8()).await.expect("it should be closed").is_err());
}

fn start() -> Bench {
    let bench = Bench::with(Config { opens_ports: true, ..Config::default() });
    bench.control.set_certificates(Certificates::new([bench.authority.issue(&["*.shop.test"])]));
    bench
}

fn route(upstream: &Upstream, client_tls: Value) -> String {
    json!({"to": upstream.url(), "client_tls": client_tls}).to_string()
}

#[tokio::test]
async fn a_revoked_certificate_is_refused_however_it_is_trusted() {
    let (bench, upstream, root) = (start(), Upstream::echo("a").await, Ca::new("root", 1, None));
    let (team, other) = (Ca::new("team", 2, Some(&root)), Ca::new("other", 3, None));
    let (anna, bob) = (root.client(10, ""), root.client(0x80, ""));
    let (with_chain, without_chain, same_serial) =
        (team.client(11, &team.pem), team.client(12, ""), other.client(0x80, ""));
    let (list, cas) = (root.list(&[0x80], 3000), [&*root.pem, &team.pem, &other.pem].concat());
    let of_root_and =
        |ca: &Ca, serials: &[u64]| json!({"ca": root.pem, "crl": root.list(&[], 3000) + &ca.list(serials, 3000)});
    let clients = [&anna, &bob, &with_chain, &without_chain, &same_serial];
    for (client_tls, expected) in [
        (json!({"ca": cas}), [true; 5]),
        (json!({"ca": cas, "crl": list}), [true, false, true, true, true]),
        (json!({"ca": cas, "crl": list, "optional": true}), [true, false, true, true, true]),
        (json!({"ca": format!("{list}{cas}")}), [true, false, true, true, true]),
        (json!({"ca": cas, "crl": root.list(&[0x80], 2002)}), [true, false, true, true, true]),
        (json!({"ca": format!("{cas}{list}"), "crl": team.list(&[12], 3000)}), [true, false, true, false, true]),
        (json!({"ca": cas, "crl": root.list(&[2], 3000)}), [true, true, false, false, true]),
        (json!({"ca": root.pem, "crl": root.list(&[2], 3000)}), [true, true, false, false, false]),
        (of_root_and(&team, &[]), [true, true, true, false, false]),
        (of_root_and(&team, &[11]), [true, true, false, false, false]),
        (of_root_and(&Ca::new("team", 2, Some(&root)), &[]), [true, true, false, false, false]),
        (json!({"ca": format!("{}{}", anna.1, bob.1), "crl": list}), [true, false, false, false, false]),
    ] {
        bench.only_routes(&[("a.shop.test:https", route(&upstream, client_tls.clone()))]);
        for version in [TLS12, TLS13] {
            let mut admitted = Vec::new();
            for (key, _) in clients {
                admitted.push(is_admitted(&config(&bench, version, key), bench.https.port()).await);
            }
            assert_eq!(admitted, expected, "{client_tls}");
        }
    }
}

#[tokio::test]
async fn a_list_revokes_only_the_clients_of_its_own_key() {
    let (bench, upstream, root) = (start(), Upstream::echo("a").await, Ca::new("root", 1, None));
    let roots = [Ca::new("ca", 1, None), Ca::new("ca", 1, None)];
    let teams = [Ca::new("team", 2, Some(&root)), Ca::new("team", 3, Some(&root))];
    let lists = |[old, new]: &[Ca; 2]| old.list(&[10], 3000) + &new.list(&[11], 3000);
    let both = |[old, new]: &[Ca; 2]| format!("{}{}", old.pem, new.pem);
    let by_list = [false, true, true, false];
    for (cas, sends_ca, client_tls, expected) in [
        (&roots, false, json!({"ca": both(&roots), "crl": lists(&roots)}), by_list),
        (&roots, true, json!({"ca": both(&roots) + &lists(&roots)}), by_list),
        (&teams, true, json!({"ca": root.pem, "crl": root.list(&[], 3000) + &lists(&teams)}), by_list),
        (&teams, false, json!({"ca": both(&teams), "crl": root.list(&[2], 3000)}), [false, false, true, true]),
    ] {
        bench.only_routes(&[("a.shop.test:https", route(&upstream, client_tls.clone()))]);
        let mut admitted = Vec::new();
        for (ca, serial) in cas.iter().flat_map(|ca| [(ca, 10), (ca, 11)]) {
            let (key, _) = ca.client(serial, if sends_ca { &ca.pem } else { "" });
            admitted.push(is_admitted(&config(&bench, TLS13, &key), bench.https.port()).await);
        }
        assert_eq!(admitted, expected, "{client_tls}");
    }
}

#[tokio::test]
async fn a_new_list_ends_the_connections_and_sessions_of_revoked_clients_only() {
    let (bench, upstream, ca, port) = (start(), Upstream::echo("a").await, Ca::new("root", 1, None), free());
    let serve = |client_tls: Value| {
        let tcp = json!({"to": upstream.url().replace("http", "tcp"), "terminate_tls": true, "client_tls": client_tls});
        let rule = format!("a.shop.test:{port}:tcp");
        bench.only_routes(&[("a.shop.test:https", route(&upstream, client_tls)), (&rule, tcp.to_string())]);
    };
    for (port, version) in [(bench.https.port(), TLS12), (bench.https.port(), TLS13), (port, TLS13)] {
        serve(json!({"ca": ca.pem}));
        until("the port is open", || bench.control.stream_ports().iter().any(|own| own.error.is_none())).await;
        let [anna, bob] = [10, 11].map(|serial| config(&bench, version, &ca.client(serial, "").0));
        let (mut kept, mut ended) = (connect(&anna, port).await.unwrap(), connect(&bob, port).await.unwrap());
        assert_eq!([ask(&mut kept, "a.shop.test").await, ask(&mut ended, "a.shop.test").await], [Some(200); 2]);
        serve(json!({"ca": ca.pem, "crl": ca.list(&[11], 3000)}));
        ends(&mut ended).await;
        assert_eq!(ask(&mut kept, "a.shop.test").await, Some(200));
        // With the sessions that their connectors have kept.
        assert!(is_admitted(&anna, port).await && !is_admitted(&bob, port).await);
    }
}

#[tokio::test]
async fn the_connection_of_another_host_avoids_no_list() {
    let (bench, upstream, ca) = (start(), Upstream::echo("a").await, Ca::new("root", 1, None));
    let serve = |revoked: &[u64]| {
        bench.only_routes(&[
            ("a.shop.test:https", route(&upstream, json!({"ca": ca.pem}))),
            ("b.shop.test:https", route(&upstream, json!({"ca": ca.pem, "crl": ca.list(revoked, 3000)}))),
        ]);
    };
    serve(&[]);
    let bob = config(&bench, TLS13, &ca.client(11, "").0);
    let mut before = connect(&bob, bench.https.port()).await.unwrap();
    assert_eq!(ask(&mut before, "b.shop.test").await, Some(200));
    serve(&[11]);
    ends(&mut before).await;
    let mut after = connect(&bob, bench.https.port()).await.unwrap();
    assert_eq!([ask(&mut after, "a.shop.test").await, ask(&mut after, "b.shop.test").await], [Some(200), Some(421)]);
}

#[test]
fn a_list_that_would_have_no_effect_is_refused_and_an_expired_one_is_reported() {
    let (ca, other) = (Ca::new("root", 1, None), Ca::new("other", 1, None));
    let text = |client_tls: Value| json!({"to": "http://a", "client_tls": client_tls}).to_string();
    let (list, foreign) = (ca.list(&[5], 3000), other.list(&[5], 3000));
    let damaged = list.replacen('\n', "\nAAAA", 1);
    for (client_tls, cause) in [
        (json!({"crl": list}), "without client_tls.ca"),
        (json!({"ca": ca.pem, "crl": ca.pem}), "has no X509 CRL"),
        (json!({"ca": ca.pem, "crl": foreign}), "CN=other"),
        (json!({"ca": ca.pem, "crl": damaged}), "is damaged"),
        (json!({"ca": format!("{}{foreign}", ca.pem)}), "CN=other"),
        (json!({"ca": format!("{}{damaged}", ca.pem)}), "is damaged"),
    ] {
        let (is_appended, text) = (client_tls["crl"].is_null(), text(client_tls));
        let message = Route::parse_new(text.as_bytes()).unwrap_err().to_string();
        assert!(message.contains(cause), "{message}");
        // Earlier releases stored whatever was appended.
        assert_eq!(Route::parse(text.as_bytes()).is_ok(), is_appended, "{text}");
    }
    let expired = ca.list(&[5], 2002);
    for (crl, is_reported) in [(list.clone(), false), (expired.clone(), true), (expired + &list, false)] {
        let mut table = RouteTable::default();
        table.set_rule(&"a.test:https".parse().unwrap(), text(json!({"ca": ca.pem, "crl": crl})).parse().unwrap());
        let warnings = table.origin_warnings(None);
        assert_eq!(
            warnings.iter().any(|one| one.message.contains("expired at 2002-01-01")),
            is_reported,
            "{warnings:?}"
        );
    }
}

fn written(client_tls: &Value) -> Result<Route, String> {
    let text = json!({"to": "http://a", "client_tls": client_tls}).to_string();
    Route::parse_new(text.as_bytes()).map_err(|error| error.to_string())
}

#[test]
fn the_list_of_a_namesake_is_refused_when_new_and_reported_when_stored() {
    let (ca, namesake) = (Ca::new("Easy-RSA CA", 1, None), Ca::new("Easy-RSA CA", 1, None));
    let list = namesake.list(&[5], 3000);
    for client_tls in [json!({"ca": ca.pem, "crl": list}), json!({"ca": format!("{}{list}", ca.pem)})] {
        assert!(written(&client_tls).unwrap_err().contains("signature"));
        let mut table = RouteTable::default();
        let stored = json!({"to": "http://a", "client_tls": client_tls}).to_string().parse().unwrap();
        table.set_rule(&"a.test:https".parse().unwrap(), stored);
        assert!(matches!(&table.findings(None)[..], [one] if one.problem.contains("has not signed")));
    }
}

#[test]
fn a_newer_list_replaces_only_that_of_its_own_ca() {
    let (ca, namesake) = (Ca::new("root", 1, None), Ca::new("root", 1, None));
    let (old, new, other) =
        (ca.numbered_list(&[5], 3000, 1), ca.numbered_list(&[6], 3000, 2), namesake.list(&[7], 3000));
    let (cas, both) = (format!("{}{}", ca.pem, namesake.pem), format!("{other}{new}"));
    for client_tls in [
        json!({"ca": format!("{cas}{new}"), "crl": format!("{old}{other}")}),
        json!({"ca": format!("{cas}{old}"), "crl": both}),
    ] {
        assert_eq!(written(&client_tls), written(&json!({"ca": cas, "crl": both})));
    }
    for (after, is_older) in [
        ((&cas, &both), false),
        ((&cas, &format!("{other}{old}")), true),
        ((&cas, &new), true),
        ((&ca.pem, &new), false),
    ] {
        assert_eq!(has_older_list((&cas, &both), (after.0, after.1)), is_older);
    }
    assert!(!has_older_list((&cas, &old), (&cas, &new)));
}

#[test]
fn long_lists_and_those_of_an_intermediate_need_feature_level_7() {
    let root = Ca::new("root", 1, None);
    let (team, short) = (Ca::new("team", 2, Some(&root)), root.list(&[5], 3000));
    let long = root.list(&Vec::from_iter((0..10_000).map(|number| u64::MAX - number)), 3000);
    for crl in [&short, &long, &format!("{short}{}", team.list(&[5], 3000))] {
        let route = written(&json!({"ca": root.pem, "crl": crl})).unwrap();
        assert_eq!(route.to_json().parse(), Ok(route));
    }
    assert!(
        written(&json!({"ca": root.pem, "crl": long.repeat(3)})).unwrap_err().contains("with its revocation lists")
    );
    let padded = json!({"to": "http://a", "source": "x".repeat(70_000), "client_tls": {"ca": root.pem, "crl": long}});
    assert!(padded.to_string().parse::<Route>().unwrap_err().to_string().contains("more than 65536"));
    let closed = Route::closed_from(padded.to_string().as_bytes(), "too long");
    assert!(closed.client_tls.ca.is_some(), "the other rules of the origin rely on it");
}

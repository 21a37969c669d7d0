//! Draws stored certificates, and compares what a real handshake gets with what the node reports.

#![allow(clippy::unwrap_used)]

use std::net::SocketAddr;
use std::time::Duration;

use fastrand::Rng;
use jiff::SignedDuration;
use roo_acme::{IMPORTED, LETS_ENCRYPT_PRODUCTION, Reason, Revoked};
use roo_proxy::{Config, Listeners, Proxy, RouteTable};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::*;

const NAME: &str = "git.corp.example";
const WILDCARD: &str = "*.corp.example";

/// The client trusts it at any time. Only its stored facts are drawn.
struct Signed {
    name: &'static str,
    key: Arc<CertifiedKey>,
    facts: Facts,
}

impl Signed {
    fn new(name: &'static str) -> Signed {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let chain = made.cert.pem();
        let key = made.signing_key.serialize_pem();

        let facts = roo_acme::Certificate::import(&chain, &key).unwrap().facts();
        Signed { name, key: roo_proxy::certified_key(&chain, &key).unwrap(), facts }
    }

    fn stored(&self, facts: Facts) -> CertificateUpdate {
        let opened = Opened { pattern: self.name.parse().unwrap(), facts, key: self.key.clone(), second: None };
        CertificateUpdate { name: self.name.to_owned(), opened: Some(Ok(opened)) }
    }

    fn imported_until(&self, left: SignedDuration) -> CertificateUpdate {
        self.stored(Facts { not_after: clock::now() + left, managed: Managed::Import, ..self.facts.clone() })
    }

    fn draw(&self, random: &mut Rng) -> Option<CertificateUpdate> {
        let now = clock::now();
        let not_after = now + SignedDuration::from_hours(random.choice([-9000, -1, 0, 1, 24, 9000])?);
        let not_before = not_after - SignedDuration::from_hours(10_000);

        let authority = random.choice([IMPORTED, LETS_ENCRYPT_PRODUCTION, Authority::Internal.id()?])?.to_owned();
        let managed = if authority == IMPORTED { Managed::Import } else { Managed::Automatic };
        let revoked =
            (random.u8(..5) == 0).then(|| Revoked { at: now, reason: Reason::Unspecified, renew: random.bool() });

        let facts = Facts { not_before, not_after, authority, managed, revoked, ..self.facts.clone() };
        (random.u8(..4) > 0).then(|| self.stored(facts))
    }
}

struct Site {
    proxy: Proxy,
    address: SocketAddr,
    client: TlsConnector,
    signed: [Signed; 2],
}

impl Site {
    fn start(certificate_wait: Duration) -> Site {
        let loopback = "127.0.0.1:0".parse().unwrap();
        let listeners = Listeners::bind(loopback, loopback, 1).unwrap();
        let address = listeners.https();
        let (proxy, _) = Proxy::start(listeners, Config { certificate_wait, ..Config::default() }).unwrap();

        let signed = [NAME, WILDCARD].map(Signed::new);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(signed.iter().map(|signed| signed.key.cert[0].clone()));

        let builder = ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
        let mut config =
            builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots).with_no_client_auth();
        config.resumption = rustls::client::Resumption::disabled();

        Site { proxy, address, client: Arc::new(config).into(), signed }
    }

    fn serve(&self, host: &str, stored: Vec<CertificateUpdate>) -> Inventory {
        let mut routes = RouteTable::default();
        routes.set(&format!("{host}:https").parse().unwrap(), "http://127.0.0.1:1".parse().unwrap());
        self.proxy.control().set_routes(routes);

        let mut known = Known::default();
        known.apply(true, stored);
        self.proxy.control().set_certificates(known.for_proxy());
        known.facts
    }

    /// The name under which the served certificate is stored.
    async fn handshake(&self) -> Option<&'static str> {
        let socket = TcpStream::connect(self.address).await.unwrap();
        let connecting = self.client.connect(NAME.try_into().unwrap(), socket);
        let stream = tokio::time::timeout(Duration::from_secs(120), connecting).await.unwrap().ok()?;

        let chain = stream.get_ref().1.peer_certificates()?;
        self.signed.iter().find(|signed| signed.key.cert == chain).map(|signed| signed.name)
    }
}

fn book(stored: &Inventory, authority: Authority) -> CertificateBook {
    fn fixed<T>(value: T) -> watch::Receiver<T> {
        watch::channel(value).1
    }

    let mut wanted = Names::default();
    wanted.insert_mut(NAME.to_owned(), None);
    CertificateBook::new(
        fixed(stored.clone()),
        fixed(wanted),
        fixed(Default::default()),
        fixed(Default::default()),
        authority,
        false,
    )
}

#[tokio::test]
async fn a_handshake_gets_the_certificate_that_is_reported() {
    let mut random = Rng::with_seed(std::env::var("ROO_SEED").map_or(1, |seed| seed.parse().unwrap()));
    let site = Site::start(Duration::ZERO);

    for _ in 0..300 {
        let drawn = site.signed.iter().filter_map(|signed| signed.draw(&mut random)).collect();
        let stored = site.serve(random.choice([NAME, WILDCARD]).unwrap(), drawn);
        let book = book(&stored, if random.bool() { Authority::Internal } else { Authority::Off });
        let case = format!("{:?}", Vec::from_iter(stored.iter()));

        let served = site.handshake().await;
        let facts = served.and_then(|name| stored.get(name));
        let is_valid = facts.is_some_and(|facts| facts.not_after > clock::now());

        let mut usable = stored.values().filter(|facts| facts.revoked.is_none_or(|revoked| revoked.renew)).peekable();
        assert_eq!(served.is_some(), usable.peek().is_some(), "{case}");
        assert_eq!(is_valid, usable.any(|facts| facts.not_after > clock::now()), "{case}");

        let is_trusted = is_valid && facts.is_some_and(|facts| facts.revoked.is_none());
        assert_eq!(book.reported_as_served(NAME).as_deref(), served.filter(|_| is_trusted), "{case}");
    }
}

#[tokio::test]
async fn a_wildcard_takes_over_when_an_import_expires() {
    let site = Site::start(Duration::ZERO);
    let [own, wildcard] = &site.signed;
    let left = SignedDuration::from_millis(200);
    site.serve(NAME, vec![own.imported_until(left), wildcard.imported_until(SignedDuration::from_hours(1))]);

    tokio::time::sleep(left.unsigned_abs()).await;
    assert_eq!(site.handshake().await, Some(WILDCARD));
}

#[tokio::test]
async fn no_handshake_waits_for_the_replacement_of_an_expired_import() {
    let site = Site::start(Duration::from_hours(1));

    for host in [NAME, WILDCARD] {
        for signed in &site.signed {
            site.serve(host, vec![signed.imported_until(SignedDuration::from_hours(-1))]);
            assert_eq!(site.handshake().await, Some(signed.name), "{host}");
        }
    }
}

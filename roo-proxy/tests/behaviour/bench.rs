//! A running proxy with a certificate authority of its own.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use roo_proxy::{
    Certificates, Config, Control, Events, ExplainRequest, Explanation, Listeners, Proxy, RouteTable, Timeouts,
    certified_key,
};
use roo_route::{HostPattern, Scheme};
use rustls::RootCertStore;
use rustls::sign::CertifiedKey;

/// Nothing that is waited for may take longer.
pub(crate) const SOON: Duration = Duration::from_secs(20);

pub(crate) struct Bench {
    pub(crate) proxy: Proxy,
    pub(crate) events: Events,
    pub(crate) control: Control,
    pub(crate) http: SocketAddr,
    pub(crate) https: SocketAddr,
    pub(crate) authority: Authority,
}

impl Bench {
    pub(crate) fn start() -> Bench {
        Bench::with(Config::default())
    }

    /// One that may serve the files below `root`.
    pub(crate) fn with_file_root(root: &Path) -> Bench {
        Bench::with(Config { file_roots: [root.to_owned()].into(), ..Config::default() })
    }

    /// One that soon counts a client as gone that has closed its side.
    pub(crate) fn quick_to_notice_hangups(mut config: Config) -> Bench {
        config.timeouts.half_closed = Duration::from_millis(200);
        Bench::with(config)
    }

    pub(crate) fn with(config: Config) -> Bench {
        Bench::with_workers(config, 1)
    }

    pub(crate) fn with_workers(config: Config, workers: usize) -> Bench {
        Bench::on(Listeners::bind(loopback(), loopback(), workers).unwrap(), config)
    }

    pub(crate) fn on(listeners: Listeners, mut config: Config) -> Bench {
        config.resolver.get_or_insert_with(denying_dns);
        let (http, https) = (listeners.http(), listeners.https());
        let (proxy, events) = Proxy::start(listeners, config).unwrap();
        let control = proxy.control();
        Bench { proxy, events, control, http, https, authority: Authority::new() }
    }

    /// Sets the routes, and certificates for all of their https names.
    pub(crate) fn routes<R: AsRef<str>>(&self, routes: &[(&str, R)]) {
        self.only_routes(routes);
        let names = routes.iter().filter_map(|(origin, _)| {
            let origin: roo_route::Origin = origin.parse().unwrap();
            (origin.scheme == Scheme::Https).then(|| origin.host.to_string())
        });
        let certificates: Vec<_> = names.map(|name| self.authority.issue(&[&name])).collect();
        self.control.set_certificates(Certificates::new(certificates));
    }

    /// Where `GET /` would go.
    pub(crate) async fn explain(&self, scheme: Scheme, host: &str, port: Option<u16>) -> Explanation {
        self.control.explain(&ExplainRequest::new(scheme, host.parse().unwrap(), port)).await.explanation
    }

    /// Sets the routes alone.
    pub(crate) fn only_routes<R: AsRef<str>>(&self, routes: &[(&str, R)]) {
        let mut table = RouteTable::new([]);
        for (rule, route) in routes {
            table.set_rule(&rule.parse().unwrap(), route.as_ref().parse().unwrap());
        }
        self.control.set_routes(table);
    }
}

/// A DNS server on loopback that denies every name, so that no test asks the system's resolver.
fn denying_dns() -> SocketAddr {
    static ADDRESS: OnceLock<SocketAddr> = OnceLock::new();
    *ADDRESS.get_or_init(|| {
        let socket = std::net::UdpSocket::bind(loopback()).unwrap();
        let address = socket.local_addr().unwrap();
        std::thread::spawn(move || {
            let mut message = [0; 512];
            while let Ok((length, peer)) = socket.recv_from(&mut message) {
                // The query itself, marked as a response with NXDOMAIN (RFC 1035 §4.1.1).
                message[2..4].copy_from_slice(&[0x81, 0x83]);
                let _ = socket.send_to(&message[..length], peer);
            }
        });
        address
    })
}

/// Timeouts of a moment each, but for those that must not strike.
pub(crate) fn hasty() -> Timeouts {
    let moment = Duration::from_millis(300);
    Timeouts { header: moment, idle: moment, body: moment, tunnel: moment, ..Timeouts::default() }
}

pub(crate) fn loopback() -> SocketAddr {
    ([127, 0, 0, 1], 0).into()
}

/// Waits for a condition, up to [`SOON`].
pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(SOON, waiting).await.unwrap_or_else(|_| panic!("waited in vain until {what}"));
}

/// As [`until`], for a condition that awaits.
pub(crate) async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = std::time::Instant::now() + SOON;
    while !condition().await {
        assert!(std::time::Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Signs certificates that [`Authority::roots`] trusts.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: rcgen::Certificate,
}

impl Authority {
    pub(crate) fn new() -> Authority {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key).unwrap();
        Authority { issuer: Issuer::new(params, key), certificate }
    }

    pub(crate) fn pem(&self) -> String {
        self.certificate.pem()
    }

    pub(crate) fn roots(&self) -> Arc<RootCertStore> {
        let mut roots = RootCertStore::empty();
        roots.add(self.certificate.der().clone()).unwrap();
        Arc::new(roots)
    }

    pub(crate) fn issue(&self, names: &[&str]) -> (Vec<HostPattern>, Arc<CertifiedKey>) {
        let (chain, key) = self.issue_pem(names);
        (names.iter().map(|name| name.parse().unwrap()).collect(), certified_key(&chain, &key).unwrap())
    }

    /// A certificate and its key, both PEM.
    pub(crate) fn issue_pem(&self, names: &[&str]) -> (String, String) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let params = CertificateParams::new(names.iter().map(|name| name.to_string()).collect::<Vec<_>>()).unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        (certificate.pem(), key.serialize_pem())
    }
}

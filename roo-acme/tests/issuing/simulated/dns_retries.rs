//! dns-01 on a private server: a failing provider, a CA that misses the record, and a LAN's resolver.

use std::time::Duration;

use hickory_proto::rr::RData;
use hickory_proto::rr::rdata::{A, NS, SOA};
use roo_acme::{Attempts, Challenge, Challenges, DnsConfig, DnsHook, DnsProvider, DnsWriter, Item, OrderErrorKind};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::HOUR;
use super::dns_waits::Setup;
use crate::eventually;

const NAME: &str = "shop.example";
const SECOND: Duration = Duration::from_secs(1);

impl Setup {
    async fn failure(&self, number: u32) -> Attempts {
        eventually("a failure", async || self.world.cluster.attempts(NAME).filter(|it| it.failures >= number)).await
    }

    fn skip_backoff(&self, attempts: &Attempts) {
        self.skip(Duration::try_from(attempts.next_at.duration_since(self.world.now())).unwrap_or_default());
    }

    async fn propagate_write(&self, number: usize) {
        eventually("a write", async || (self.calls("present", NAME).len() >= number).then_some(())).await;
        self.propagate(NAME, &self.zone).await;
    }

    /// What is left of the automatic delay, once the order waits for it.
    async fn automatic_delay(&self) -> Duration {
        self.waits(NAME, "all locations").await;
        let order = self.world.cluster.item(&Item::Order { name: NAME.to_owned() }).unwrap();
        let text = roo_acme::order_waits_for(&order).unwrap();
        let end: jiff::Timestamp = text.rsplit(' ').next().unwrap().parse().unwrap();
        end.duration_since(self.world.now()).unsigned_abs()
    }
}

#[tokio::test]
async fn a_failing_provider_is_retried_first_and_more_often_than_the_closed_ports() {
    let mut setup = Setup::new().await;
    let down = setup.dir.path().join("down");
    std::fs::write(&down, "").unwrap();
    setup.world.ca.block(&["http-01", "tls-alpn-01"]);
    setup.start(Challenges::default().with_dns(DnsConfig { wait: Duration::ZERO, ..setup.dns(&[]) }), &[NAME]);

    let mut attempts = setup.failure(1).await;
    while attempts.refusals < 4 {
        setup.skip_backoff(&attempts);
        attempts = setup.failure(attempts.failures + 1).await;
        assert_eq!(attempts.error_kinds[0], (Some(Challenge::Dns01), OrderErrorKind::DnsProvider));
    }
    assert!(attempts.failures > 8 && attempts.next_at <= attempts.last_at + HOUR / 4, "{attempts:?}");
    assert_eq!(setup.calls("present", NAME).len(), attempts.failures as usize);

    std::fs::remove_file(down).unwrap();
    setup.skip_backoff(&attempts);
    setup.issued(NAME).await;
    assert_eq!(setup.world.ca.kinds(NAME), ["http-01", "tls-alpn-01", "http-01", "tls-alpn-01", "dns-01"]);
}

/// A PowerDNS API without any zone.
async fn provider_without_zones() -> DnsProvider {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let _ = socket.read(&mut [0; 4096]).await;
            let _ = socket.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").await;
            let _ = tokio::io::copy(&mut socket, &mut tokio::io::sink()).await;
        }
    });

    let variables = |name: &str| Ok(matches!(name, "PDNS_API_URL" | "PDNS_API_KEY").then(|| url.clone()));
    DnsProvider::configure("pdns", &variables).unwrap()
}

#[tokio::test]
async fn a_zone_that_the_provider_lacks_keeps_the_long_backoff() {
    let mut setup = Setup::new().await;
    setup.world.ca.block(&["http-01", "tls-alpn-01"]);
    let server = || "ns.example.".parse().unwrap();
    setup.resolver.add("shop.example.", RData::SOA(SOA::new(server(), server(), 1, 60, 60, 60, 60)));
    let writer = DnsWriter::Provider(provider_without_zones().await);
    setup.start(Challenges::default().with_dns(DnsConfig { writer, ..setup.dns(&[]) }), &[NAME]);

    let mut attempts = setup.failure(1).await;
    while attempts.next_at <= attempts.last_at + HOUR / 4 {
        assert!(attempts.failures < 10, "the name is retried as in an outage of the provider: {attempts:?}");
        setup.skip_backoff(&attempts);
        attempts = setup.failure(attempts.failures + 1).await;
    }

    assert!(attempts.error_kinds.contains(&(Some(Challenge::Dns01), OrderErrorKind::DnsZone)), "{attempts:?}");
}

#[tokio::test]
async fn a_provider_that_is_added_later_gets_the_next_attempt() {
    let mut setup = Setup::new().await;
    setup.world.ca.block(&["http-01", "tls-alpn-01"]);
    setup.start(Challenges::default(), &[NAME]);
    for number in 1..=2 {
        setup.skip_backoff(&setup.failure(number).await);
    }
    setup.failure(3).await;

    setup.world.challenges = Challenges::default().with_dns(DnsConfig { wait: Duration::ZERO, ..setup.dns(&[]) });
    setup.restart().await;
    setup.issued(NAME).await;
    assert_eq!(setup.world.ca.kinds(NAME)[3..], ["dns-01"]);
}

#[tokio::test]
async fn a_waiting_order_writes_its_record_at_the_new_provider() {
    let mut setup = Setup::by_dns(&[NAME]).await;
    setup.waits(NAME, "the TXT record").await;

    let program = setup.dir.path().join("another-provider");
    std::os::unix::fs::symlink("hook", &program).unwrap();
    let dns = DnsConfig { writer: DnsWriter::Hook(DnsHook { program, timeout: HOUR }), ..setup.dns(&[&setup.zone]) };
    setup.world.challenges = Challenges::new([Challenge::Dns01]).with_dns(dns);
    setup.restart().await;

    setup.propagate_write(2).await;
    setup.issued(NAME).await;
    assert_eq!(setup.world.ca.tally(NAME).orders, 1);
}

#[tokio::test]
async fn each_missed_record_lengthens_the_delay() {
    let mut setup = Setup::new().await;
    setup.world.ca.fail(NAME, 4);
    setup.start(Challenges::default().with_dns(setup.dns(&[&setup.zone])), &[NAME]);
    setup.propagate_write(1).await;

    for (misses, expected) in [(1, SECOND..=60 * SECOND), (2, 61 * SECOND..=180 * SECOND)] {
        setup.skip_backoff(&setup.failure(2 * misses - 1).await);
        setup.skip_backoff(&setup.failure(2 * misses).await);
        setup.propagate_write(misses as usize + 1).await;

        let delay = setup.automatic_delay().await;
        assert!(expected.contains(&delay), "{delay:?} after {misses} misses");
        assert_eq!(setup.world.ca.kinds(NAME).len(), 2 * misses as usize);
        setup.skip(delay + 2 * SECOND);
    }
    setup.issued(NAME).await;
    assert_eq!(setup.world.ca.kinds(NAME), ["dns-01", "http-01", "dns-01", "tls-alpn-01", "dns-01"]);
}

#[tokio::test]
async fn an_explicit_delay_does_not_grow_and_the_error_names_it() {
    let mut setup = Setup::new().await;
    setup.world.ca.fail(NAME, 2);
    setup.start(setup.challenges(Challenge::Dns01, &[&setup.zone]).with_dns_delay(Duration::ZERO), &[NAME]);

    for number in 1..=2 {
        setup.propagate_write(number as usize).await;
        let attempts = setup.failure(number).await;
        assert!(attempts.last_error.contains("--acme-dns-delay"), "{attempts:?}");
        setup.skip_backoff(&attempts);
    }

    // The automatic delay would now be longer than the test's deadline.
    setup.propagate_write(3).await;
    setup.issued(NAME).await;
}

#[tokio::test]
async fn a_denial_without_the_aa_flag_is_no_answer() {
    let mut setup = Setup::new().await;
    setup.resolver.add(NAME, RData::NS(NS("ns.example.".parse().unwrap())));
    setup.resolver.add("ns.", RData::A(A::new(127, 0, 0, 1)));
    setup.start(setup.challenges(Challenge::Dns01, &[]), &[NAME]);

    setup.waits(NAME, "no name server responds").await;
    setup.skip(HOUR);
    setup.issued(NAME).await;
}

#[tokio::test]
async fn a_resolver_that_hides_the_zone_is_named() {
    let mut setup = Setup::new().await;
    let registry = || "ns.example.".parse().unwrap();
    setup.resolver.add("example.", RData::SOA(SOA::new(registry(), registry(), 1, 60, 60, 60, 60)));
    let variables =
        |name: &str| Ok(matches!(name, "PDNS_API_URL" | "PDNS_API_KEY").then(|| "http://127.0.0.1:1".to_owned()));
    let writer = DnsWriter::Provider(DnsProvider::configure("pdns", &variables).unwrap());
    setup.start(Challenges::new([Challenge::Dns01]).with_dns(DnsConfig { writer, ..setup.dns(&[]) }), &[NAME]);

    let error = setup.failure(1).await.last_error;
    assert!(error.contains("the resolver 127.0.0.1") && error.contains("--acme-resolver"), "{error}");
}

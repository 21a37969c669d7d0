//! Orders that wait for the DNS. The sockets are real, so time runs, and the tests set the wall clock forward.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hickory_proto::op::ResponseCode::{NoError, Refused, ServFail};
use hickory_proto::rr::RData;
use hickory_proto::rr::rdata::{A, NS, TXT};
use roo_acme::{Challenge, Challenges, Clock, DnsConfig, DnsHook, DnsWriter, Item, ProbeConfig, order_waits_for};
use tempfile::TempDir;

use super::ca::{Ca, Rules};
use super::name_server::NameServer;
use super::{DAY, HOUR, World};
use crate::answers::Answers;
use crate::eventually;

const NAME: &str = "shop.example";
const WILDCARD: &str = "*.shop.example";
const MINUTE: Duration = Duration::from_mins(1);

/// Logs its calls, and has no zone `other.example`. A removal hangs while the file `hang` exists.
/// A write fails while the file `down` exists.
const HOOK: &str = r#"#!/bin/sh
cd "${0%/*}"
echo "$ROO_DNS_NAME $3" >> "$1"
case $2 in *.other.example) echo no such zone; exit 1 ;; esac
if [ "$1" = present ] && [ -e down ]; then echo the API is down; exit 1; fi
while [ "$1" = cleanup ] && [ -e hang ]; do sleep 0.5; done
"#;

pub(super) struct Setup {
    pub(super) world: World,
    skipped: Arc<Mutex<Duration>>,
    pub(super) resolver: NameServer,
    pub(super) zone: NameServer,
    pub(super) dir: TempDir,
}

impl Setup {
    pub(super) async fn new() -> Self {
        let (skipped, base) = (Arc::<Mutex<Duration>>::default(), super::clock());
        let offset = skipped.clone();
        let clock = Clock::new(move || base.now() + *offset.lock().unwrap());
        let rules = Rules { life: 90 * DAY, latency: Duration::ZERO, gives_advice: false, limits: &[] };
        let world = World { clock: clock.clone(), ..World::new(0, |_| Ca::new(rules, clock)) };
        let dir = tempfile::tempdir().unwrap();
        crate::dns::write_program(&dir.path().join("hook"), HOOK);
        Self { world, skipped, resolver: NameServer::start(NoError).await, zone: NameServer::start(NoError).await, dir }
    }

    pub(super) fn challenges(&self, kind: Challenge, servers: &[&NameServer]) -> Challenges {
        Challenges::new([kind]).with_dns(self.dns(servers))
    }

    pub(super) fn dns(&self, servers: &[&NameServer]) -> DnsConfig {
        DnsConfig {
            writer: DnsWriter::Hook(DnsHook { program: self.dir.path().join("hook"), timeout: HOUR }),
            resolver: Some(self.resolver.address),
            servers: servers.iter().map(|server| server.address).collect(),
            port: self.zone.address.port(),
            wait: 20 * MINUTE,
        }
    }

    pub(super) fn start(&mut self, challenges: Challenges, names: &[&str]) {
        self.world.challenges = challenges;
        self.world.cluster.want(names);
        self.world.start_node();
    }

    pub(super) async fn by_dns(names: &[&str]) -> Self {
        let mut setup = Self::new().await;
        setup.start(setup.challenges(Challenge::Dns01, &[&setup.zone]), names);
        setup
    }

    pub(super) async fn restart(&mut self) {
        self.world.nodes.pop().unwrap().stop().await;
        self.world.start_node();
    }

    pub(super) fn skip(&self, time: Duration) {
        *self.skipped.lock().unwrap() += time;
        // Wakes the issuer.
        self.world.cluster.want(&[]);
    }

    /// The values with which the hook was called for `name`.
    pub(super) fn calls(&self, action: &str, name: &str) -> Vec<String> {
        let log = std::fs::read_to_string(self.dir.path().join(action)).unwrap_or_default();
        log.lines().filter_map(|line| Some(line.strip_prefix(name)?.trim().to_owned())).collect()
    }

    pub(super) async fn propagate(&self, name: &str, server: &NameServer) {
        let value = eventually("a record", async || self.calls("present", name).pop()).await;
        server.add("", RData::TXT(TXT::try_from(value).unwrap()));
    }

    pub(super) async fn waits(&self, name: &str, what: &str) {
        let order = || self.world.cluster.item(&Item::Order { name: name.to_owned() });
        eventually(what, async || order_waits_for(&order()?).filter(|text| text.contains(what))).await;
    }

    pub(super) async fn issued(&self, name: &str) {
        eventually(name, async || self.world.cluster.certificate(name)).await;
    }
}

#[tokio::test]
async fn slow_propagation_holds_no_order_slot_and_outlasts_a_restart_and_a_timeout() {
    let slow = ["a.example", "b.example", "c.example", "d.example"];
    let mut setup = Setup::by_dns(&slow).await;
    for name in slow {
        setup.waits(name, &setup.zone.address.to_string()).await;
    }
    setup.restart().await;
    setup.skip(15 * MINUTE);
    setup.world.cluster.want(&[NAME]);
    setup.propagate(NAME, &setup.zone).await;
    setup.issued(NAME).await;
    assert_eq!((setup.world.cluster.failures_ever(), setup.world.ca.requests("challenge")), (0, 1));

    setup.world.cluster.unwant(slow[1]);
    eventually("the removal of an unused record", async || setup.calls("cleanup", slow[1]).pop()).await;
    setup.skip(6 * MINUTE);
    eventually("a timeout", async || setup.world.cluster.attempts(slow[0])).await;
    assert_eq!(setup.calls("cleanup", slow[0]).len(), 0);
    setup.propagate(slow[0], &setup.zone).await;
    setup.skip(MINUTE);
    setup.issued(slow[0]).await;
    let calls = ["present", "cleanup"].map(|action| setup.calls(action, slow[0]).len());
    assert_eq!((calls, setup.world.ca.tally(slow[0]).orders), ([1, 1], 1));
}

#[tokio::test]
async fn name_servers_that_report_an_error_do_not_count() {
    let (mut setup, refusing, failing) =
        (Setup::new().await, NameServer::start(Refused).await, NameServer::start(ServFail).await);
    setup.start(setup.challenges(Challenge::Dns01, &[&refusing, &setup.zone, &failing]), &[NAME]);
    setup.propagate(NAME, &setup.zone).await;
    setup.issued(NAME).await;
}

#[tokio::test]
async fn without_a_name_server_the_resolver_or_the_timeout_ends_the_wait() {
    let mut setup = Setup::new().await;
    setup.start(setup.challenges(Challenge::Dns01, &[&NameServer::start(Refused).await]), &[NAME, "a.example"]);
    setup.waits("a.example", "no name server responds").await;
    setup.propagate(NAME, &setup.resolver).await;
    setup.issued(NAME).await;
    assert_eq!(setup.world.ca.requests("challenge"), 1);
    setup.skip(20 * MINUTE);
    setup.issued("a.example").await;
}

#[tokio::test]
async fn a_fixed_delay_replaces_the_name_servers() {
    let mut setup = Setup::new().await;
    setup.start(setup.challenges(Challenge::Dns01, &[]).with_dns_delay(5 * MINUTE), &[NAME]);
    setup.waits(NAME, "--acme-dns-delay").await;
    assert_eq!(setup.world.ca.requests("challenge"), 0);
    setup.skip(5 * MINUTE);
    setup.issued(NAME).await;
}

#[tokio::test]
async fn a_removal_that_hangs_does_not_hold_back_the_certificate() {
    let setup = Setup::by_dns(&[NAME]).await;
    std::fs::write(setup.dir.path().join("hang"), "").unwrap();
    setup.propagate(NAME, &setup.zone).await;
    setup.issued(NAME).await;
    assert_eq!((setup.calls("cleanup", NAME).len(), setup.world.cluster.failures_ever()), (1, 0));
}

#[tokio::test]
async fn a_name_and_its_wildcard_are_validated_when_both_values_are_visible() {
    let setup = Setup::by_dns(&[NAME, WILDCARD]).await;
    setup.world.ordered(WILDCARD).await;
    setup.propagate(NAME, &setup.zone).await;
    setup.waits(NAME, "the TXT value of *.shop.example").await;
    assert_eq!(setup.world.ca.requests("challenge"), 0);
    setup.propagate(WILDCARD, &setup.zone).await;
    setup.issued(NAME).await;
    setup.issued(WILDCARD).await;
}

#[tokio::test]
async fn a_later_order_at_the_same_record_name_waits_out_the_ttl_on_any_node() {
    let mut setup = Setup::by_dns(&[NAME]).await;
    setup.propagate(NAME, &setup.zone).await;
    setup.issued(NAME).await;
    setup.restart().await;
    setup.world.cluster.want(&[WILDCARD]);
    setup.propagate(WILDCARD, &setup.zone).await;
    setup.waits(WILDCARD, "the CA's cache").await;
    setup.skip(5 * MINUTE);
    setup.issued(WILDCARD).await;
}

#[tokio::test]
async fn the_certificate_follows_a_dns_switch_that_the_resolver_has_not_seen_yet() {
    // Nothing listens at the second address, as without hairpin NAT.
    for address in [A::new(127, 0, 0, 1), A::new(127, 0, 0, 2)] {
        let mut setup = Setup::new().await;
        let (cluster, ca) = (setup.world.cluster.clone(), setup.world.ca.clone());
        let answers = Answers::start(&cluster).await;
        setup.resolver.add(NAME, RData::NS(NS("ns.example.".parse().unwrap())));
        setup.resolver.add("ns.", RData::A(A::new(127, 0, 0, 1)));
        ca.fail(NAME, usize::MAX);
        let probe = ProbeConfig { resolver: Some(setup.resolver.address), http_port: answers.port };
        setup.start(setup.challenges(Challenge::Http01, &[]).with_probe(probe), &[NAME]);
        for count in 1..=7 {
            setup.skip(DAY);
            eventually("a failure", async || cluster.attempts(NAME).filter(|attempts| attempts.failures >= count))
                .await;
        }
        setup.restart().await;
        // Each round of checks takes the issuer lock.
        let claims = cluster.claims_ever();
        eventually("some checks", async || {
            setup.skip(MINUTE / 6);
            (cluster.claims_ever() > claims + 5).then_some(())
        })
        .await;
        assert!(cluster.attempts(NAME).unwrap().waits_for().unwrap().contains("no address"));
        assert_eq!(ca.tally(NAME).orders, 7, "the checks order nothing");

        ca.fail(NAME, 0);
        setup.zone.add(NAME, RData::A(address));
        let switched_at = setup.world.now();
        setup.skip(MINUTE);
        setup.issued(NAME).await;
        assert!(cluster.certificate(NAME).unwrap().not_before < switched_at + 2 * MINUTE);
        assert_eq!(ca.tally(NAME).orders, 8);
    }
}

#[tokio::test]
async fn the_certificate_follows_a_dns_switch_although_dns_01_failed_last() {
    let mut setup = Setup::new().await;
    let (cluster, ca) = (setup.world.cluster.clone(), setup.world.ca.clone());
    let answers = Answers::start(&cluster).await;
    ca.fail(NAME, usize::MAX);
    let probe = ProbeConfig { resolver: Some(setup.resolver.address), http_port: answers.port };
    let dns = DnsConfig { wait: Duration::ZERO, ..setup.dns(&[]) };
    setup.start(Challenges::new([Challenge::Dns01, Challenge::Http01]).with_dns(dns).with_probe(probe), &[NAME]);
    for (count, backoff) in [(1, MINUTE), (2, HOUR), (3, Duration::ZERO)] {
        eventually("a failure", async || cluster.attempts(NAME).filter(|attempts| attempts.failures >= count)).await;
        setup.skip(backoff);
    }
    let attempts = cluster.attempts(NAME).unwrap();
    assert_eq!(attempts.challenge, Some(Challenge::Dns01));
    assert!(attempts.waits_for().unwrap().contains("no address"));

    ca.fail(NAME, 0);
    setup.resolver.add(NAME, RData::A(A::new(127, 0, 0, 1)));
    eventually("a certificate", async || {
        setup.skip(MINUTE / 6);
        cluster.certificate(NAME)
    })
    .await;
    assert_eq!(ca.tally(NAME).orders, 4);
}

#[tokio::test]
async fn a_new_name_starts_with_dns_01_where_its_zone_has_it() {
    let mut setup = Setup::new().await;
    let (cluster, ca) = (setup.world.cluster.clone(), setup.world.ca.clone());
    let dns = DnsConfig { wait: Duration::ZERO, ..setup.dns(&[]) };
    cluster.want_rationed(&["customer.example"]);
    setup.start(Challenges::default().with_dns(dns), &[NAME, "other.example"]);
    for (name, kind) in [(NAME, "dns-01"), ("other.example", "http-01"), ("customer.example", "http-01")] {
        setup.issued(name).await;
        cluster.wish(name, roo_acme::Wish { at: setup.world.now(), revoke: None });
        eventually("a renewal", async || {
            setup.skip(MINUTE);
            (cluster.issued(name) > 1).then_some(())
        })
        .await;
        assert_eq!((ca.kinds(name), ca.tally(name).orders), (vec![kind.to_owned(); 2], 2), "{name}");
    }
    assert_eq!((cluster.failures_ever(), setup.calls("present", "other.example").len()), (0, 1));

    ca.fail("www.other.example", usize::MAX);
    cluster.want(&["www.other.example"]);
    let error = eventually("a failure", async || cluster.attempts("www.other.example")).await.last_error;
    assert!(
        error.starts_with("dns-01: ") && error.contains("; http-01: ") && error.contains("no such zone"),
        "{error}"
    );
}

#[tokio::test]
async fn a_new_name_starts_with_http_01_if_the_probe_reaches_it_as_the_ca_would() {
    for (address, is_public_ca, kind) in [(1, false, "http-01"), (2, false, "dns-01"), (1, true, "dns-01")] {
        let mut setup = Setup::new().await;
        let answers = Answers::start(&setup.world.cluster).await;
        setup.resolver.add(NAME, RData::A(A::new(127, 0, 0, address)));
        if !is_public_ca {
            setup.world.configure = |config| config.extra_roots_pem = Some(Vec::new());
        }
        let probe = ProbeConfig { resolver: Some(setup.resolver.address), http_port: answers.port };
        let dns = DnsConfig { wait: Duration::ZERO, ..setup.dns(&[]) };
        setup.start(Challenges::default().with_dns(dns).with_probe(probe), &[NAME]);
        setup.issued(NAME).await;
        assert_eq!(setup.world.ca.kinds(NAME), [kind], "127.0.0.{address}, public CA: {is_public_ca}");
    }
}

#[tokio::test]
async fn a_closed_port_is_not_reported_while_dns_01_works() {
    let mut setup = Setup::new().await;
    setup.resolver.add(NAME, RData::A(A::new(127, 0, 0, 2)));
    setup.world.ca.drop_first_order();
    let (cluster, item) = (setup.world.cluster.clone(), Item::Probe { name: NAME.to_owned() });
    let probe = ProbeConfig { resolver: Some(setup.resolver.address), http_port: 1 };
    let dns = DnsConfig { wait: Duration::ZERO, ..setup.dns(&[]) };
    setup.start(Challenges::default().with_dns(dns).with_probe(probe), &[NAME]);
    eventually("a failure to sign", async || cluster.attempts(NAME)).await;
    eventually("a certificate", async || {
        setup.skip(MINUTE / 60);
        cluster.certificate(NAME)
    })
    .await;
    assert_eq!((cluster.item(&item), setup.world.ca.kinds(NAME)), (None, vec!["dns-01".to_owned(); 2]));
}

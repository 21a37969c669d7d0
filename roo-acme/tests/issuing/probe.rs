//! What is told about names that can't be proven, seen at a real name server.

use roo_acme::{AcmeConfig, Challenge, Challenges, Item, Probe, ProbeConfig, Wish};

use crate::answers::Answers;
use crate::dns::free_port;
use crate::eventually;
use crate::knot::Knot;
use crate::limits::{Answer, Ca};
use crate::node::Node;
use crate::pebble::Site;
use crate::vault::Cluster;

fn probe(cluster: &Cluster, name: &str) -> Option<Probe> {
    let bytes = cluster.item(&Item::Probe { name: name.to_owned() })?;
    Some(Probe::decode(&bytes).unwrap())
}

#[tokio::test]
async fn what_is_wrong_with_a_name_is_told_beside_its_orders() {
    let (cluster, nobody, dir) = (Cluster::new(), Cluster::new(), tempfile::tempdir().unwrap());
    let records = "elsewhere 60 A 127.0.0.1\nnowhere 60 TXT \"no address\"";
    let knot = Knot::start(dir.path(), free_port(), &[("shop.example", records)]).unwrap();
    // A web server that is none of the cluster's.
    let answers = Answers::start(&nobody).await;
    let site = Site::new();
    let _pebble = site.start_with_dns(knot.address, answers.port).await;
    let looks = |http_port| ProbeConfig { resolver: Some(knot.address), http_port };
    let by_http = Challenges::new([Challenge::Http01]);
    let node = Node::start(&cluster, site.authority_by(by_http.clone().with_probe(looks(answers.port))));
    cluster.want(&["elsewhere.shop.example", "nowhere.shop.example", "missing.shop.example"]);
    for (name, expected) in [
        ("elsewhere.shop.example", "resolves to 127.0.0.1, where another server responds"),
        ("nowhere.shop.example", "neither an A nor an AAAA record"),
        ("missing.shop.example", "NXDOMAIN"),
    ] {
        let found = eventually(name, async || probe(&cluster, name)).await;
        assert!(found.findings[0].contains(expected) && found.findings[0].contains(name), "{found:?}");
        assert_eq!(found.findings.len(), 1, "{found:?}");
        // The order was made all the same.
        eventually("a failure", async || cluster.attempts(name)).await;
    }
    node.stop().await;

    let node = Node::start(&cluster, site.authority_by(by_http.with_probe(looks(1))));
    knot.update("shop.example", "add closed.shop.example. 60 A 127.0.0.1").unwrap();
    cluster.want(&["closed.shop.example"]);
    let found = eventually("a finding", async || probe(&cluster, "closed.shop.example")).await;
    assert!(found.findings[0].contains("port 1 does not respond"), "{found:?}");
    node.stop().await;
}

#[tokio::test]
async fn a_stale_aaaa_record_is_reported_although_ipv4_works() {
    let (cluster, dir) = (Cluster::new(), tempfile::tempdir().unwrap());
    // Only 127.0.0.1 has a listener. The AAAA record names another loopback address.
    let records = "dual 60 A 127.0.0.1\ndual 60 AAAA ::ffff:127.0.0.2\ntwo 60 A 127.0.0.1\ntwo 60 A 127.0.0.2";
    let knot = Knot::start(dir.path(), free_port(), &[("shop.example", records)]).unwrap();
    let answers = Answers::start(&cluster).await;
    let body = r#"{"type":"urn:ietf:params:acme:error:rejectedIdentifier"}"#;
    let ca = Ca::start(Answer { status: 400, retry_after: "", body }).await;
    let looks = ProbeConfig { resolver: Some(knot.address), http_port: answers.port };
    let challenges = Challenges::new([Challenge::Http01]).with_probe(looks);
    let node = Node::start(&cluster, AcmeConfig { challenges, ..ca.config.clone() }.into());
    cluster.want(&["dual.shop.example", "two.shop.example"]);
    for (name, expected) in [("dual.shop.example", "AAAA record"), ("two.shop.example", "does not respond")] {
        let found = eventually(name, async || probe(&cluster, name)).await;
        assert!(
            matches!(&found.findings[..], [only] if only.contains("127.0.0.2") && only.contains(expected)),
            "{found:?}"
        );
    }
    node.stop().await;
}

#[tokio::test]
async fn caa_records_that_forbid_the_ca_are_told() {
    let (cluster, dir) = (Cluster::new(), tempfile::tempdir().unwrap());
    let records = "@ 60 CAA 0 issue \"another.example\"\n@ 60 CAA 0 issuewild \"ca.example\"\n\
                   here 60 A 127.0.0.1\nours 60 A 127.0.0.1\nours 1 CAA 0 issue \"ca.example; a=b\"";
    let knot = Knot::start(dir.path(), free_port(), &[("shop.example", records)]).unwrap();
    let answers = Answers::start(&cluster).await;
    let body = r#"{"type":"urn:ietf:params:acme:error:caa","detail":"CAA forbids"}"#;
    let ca = Ca::start(Answer { status: 403, retry_after: "", body }).await;
    let looks = ProbeConfig { resolver: Some(knot.address), http_port: answers.port };
    let challenges = Challenges::new([Challenge::Http01]).with_probe(looks);
    let node = Node::start(&cluster, AcmeConfig { challenges, ..ca.config.clone() }.into());
    cluster.want(&["here.shop.example", "ours.shop.example"]);
    let found = eventually("a finding", async || probe(&cluster, "here.shop.example")).await;
    let expected = "the CAA records of shop.example. allow another.example only, and this CA is ca.example";
    assert_eq!(found.findings, [expected]);
    let name = "ours.shop.example";
    let failures = |count: u32| cluster.attempts(name).filter(|attempts| attempts.failures >= count);
    eventually("a failure", async || failures(1)).await;
    assert_eq!(probe(&cluster, name), None);
    // Names that have failed are looked at after each failure, and not before.
    knot.update("shop.example", &format!("delete {name}. CAA")).unwrap();
    cluster.wish(name, Wish { at: jiff::Timestamp::now(), revoke: None });
    eventually("another failure", async || failures(2)).await;
    let found = eventually("what was found after it", async || probe(&cluster, name)).await;
    assert_eq!(found.findings, [expected]);

    let account = ca.config.directory.replace("directory", "account/1");
    for (label, uri) in [("pinned", account.as_str()), ("foreign", "https://ca.example/account/7")] {
        let name = format!("{label}.shop.example");
        knot.update("shop.example", &format!("add {name}. 60 A 127.0.0.1")).unwrap();
        knot.update("shop.example", &format!("add {name}. 60 CAA 0 issue \"ca.example; accounturi={uri}\"")).unwrap();
        let stale = Probe { at: jiff::Timestamp::now(), findings: vec!["stale".to_owned()] };
        cluster.put_item(Item::Probe { name: name.clone() }, stale.encode());
        cluster.want(&[&name]);
        let found =
            eventually(&name, async || Some(probe(&cluster, &name)).filter(|it| it.as_ref() != Some(&stale))).await;
        let expected =
            format!("the CAA records of {name}. allow only the account {uri}: add one with accounturi={account}");
        assert_eq!(found.map(|found| found.findings), (uri != account).then(|| vec![expected]));
    }
    node.stop().await;
}

#[tokio::test]
async fn nothing_is_told_of_a_name_that_leads_here() {
    let (cluster, dir) = (Cluster::new(), tempfile::tempdir().unwrap());
    let knot = Knot::start(dir.path(), free_port(), &[("shop.example", "here 60 A 127.0.0.1")]).unwrap();
    let answers = Answers::start(&cluster).await;
    let site = Site::new();
    let pebble = site.start_with_dns(knot.address, answers.port).await;
    let looks = ProbeConfig { resolver: Some(knot.address), http_port: answers.port };
    // As an earlier look had found it.
    let name = "here.shop.example";
    let old = Probe { at: jiff::Timestamp::now(), findings: vec!["something".to_owned()] };
    cluster.put_item(Item::Probe { name: name.to_owned() }, old.encode());
    let node = Node::start(&cluster, site.authority_by(Challenges::new([Challenge::Http01]).with_probe(looks)));
    cluster.want(&[name]);
    eventually("a certificate", async || cluster.certificate(name)).await;
    eventually("no finding", async || probe(&cluster, name).is_none().then_some(())).await;
    node.stop().await;
    assert_eq!(pebble.orders(), 1);
}

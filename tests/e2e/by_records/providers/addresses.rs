//! `--failover-dns` through the providers' APIs. 127.0.0.1 serves, 127.0.0.2 does not, and 127.0.0.9 is not Roo's.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use futures_util::future::try_join_all;
use http::Response;
use http_body_util::Full;

use super::apis::CREDENTIAL;
use super::mock::Mock;
use super::moto::Moto;
use crate::support::cluster::{Node, Start};
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// A healthy node, and the number of its health checks.
async fn counting_checks() -> Result<(Upstream, Arc<AtomicUsize>)> {
    let checks = Arc::new(AtomicUsize::new(0));
    let counted = checks.clone();
    let healthy = Upstream::serve(move |_| {
        counted.fetch_add(1, SeqCst);
        async { Response::new(Full::default()) }
    })
    .await?;
    Ok((healthy, checks))
}

/// Starts a node, and waits until it has withdrawn 127.0.0.2. Returns the number of health checks too.
async fn withdraw(start: Start, credentials: &str) -> Result<(Node, Upstream, Arc<AtomicUsize>)> {
    withdraw_at("edge.shop.example", start, credentials).await
}

async fn withdraw_at(name: &str, start: Start, credentials: &str) -> Result<(Node, Upstream, Arc<AtomicUsize>)> {
    let (healthy, checks) = counting_checks().await?;
    let start = credentials.split(' ').fold(start, |start, name| start.environment(name, CREDENTIAL));
    let node = start.args(["--failover-dns", &format!("{name}={},127.0.0.2:9", healthy.address)]).spawn().await?;
    until("the address is withdrawn", async || {
        let found = node.api.status().await?["dns_failover"].take();
        ensure!(found[0]["address"] == "127.0.0.2" && found[0]["withdrawn"] == true, "{found}");
        Ok(())
    })
    .await?;
    Ok((node, healthy, checks))
}

#[tokio::test]
async fn six_providers_keep_other_addresses_and_are_written_only_on_a_change() -> Result<()> {
    let mock = Mock::start("addresses", &[("shop.example", "")]).await?;
    let cases = [
        ("cloudflare", "CF_DNS_API_TOKEN", "127.0.0.1/1 127.0.0.9/3600"),
        ("desec", "DESEC_TOKEN", "127.0.0.1/60 127.0.0.9/60"),
        ("pdns", "PDNS_API_KEY", "127.0.0.1/3600 127.0.0.9/3600"),
        ("digitalocean", "DO_AUTH_TOKEN", "127.0.0.1/30 127.0.0.9/3600"),
        ("hetzner", "HETZNER_API_TOKEN", "127.0.0.1/60 127.0.0.9/60"),
        ("ovh", "OVH_APPLICATION_KEY OVH_APPLICATION_SECRET OVH_CONSUMER_KEY", "127.0.0.1/60 127.0.0.9/3600"),
    ];
    let check = async |(provider, credentials, expected): (&str, &str, &str)| {
        let (_node, _healthy, checks) = withdraw(
            mock.node(provider).environment("OVH_ENDPOINT", "ovh-eu").environment("PDNS_API_URL", "https://pdns.test"),
            credentials,
        )
        .await?;
        let prefix = format!("{provider} has ");
        let writes = || {
            Vec::from_iter(mock.apis.output().lines().filter_map(|line| Some(line.strip_prefix(&prefix)?.to_owned())))
        };
        let (before, rounds) = (writes(), checks.load(SeqCst));
        ensure!(before.last().is_some_and(|last| last == expected), "{provider}: {before:?}");
        until("two more rounds have begun", async || {
            ensure!(checks.load(SeqCst) >= rounds + 2);
            Ok(())
        })
        .await?;
        ensure!(writes() == before, "{provider}: {:?}", writes());
        Ok(())
    };
    try_join_all(cases.map(check)).await.map(drop)
}

#[tokio::test]
async fn an_apex_fails_over_at_providers_that_spell_it_differently() -> Result<()> {
    let mock = Mock::start("addresses", &[("shop.example", "")]).await?;
    for (provider, credentials, expected) in [
        ("infomaniak", "INFOMANIAK_ACCESS_TOKEN", "127.0.0.1/300 127.0.0.9/3600"),
        ("scaleway", "SCW_SECRET_KEY", "127.0.0.1/60 127.0.0.9/3600"),
    ] {
        let _running = withdraw_at("shop.example", mock.node(provider), credentials).await?;
        let output = mock.apis.output();
        let last = output.lines().rev().find_map(|line| line.strip_prefix(&format!("{provider} has ")));
        ensure!(last == Some(expected), "{output}");
    }
    Ok(())
}

#[tokio::test]
async fn the_provider_is_not_called_while_the_name_servers_have_the_planned_records() -> Result<()> {
    let mock = Mock::start("refuse", &[("shop.example", "edge 60 A 127.0.0.1")]).await?;
    let (healthy, checks) = counting_checks().await?;
    let start = mock.node("desec").environment("DESEC_TOKEN", CREDENTIAL);
    let _node = start.args(["--failover-dns", &format!("edge.shop.example={}", healthy.address)]).spawn().await?;
    until("the third round has begun", async || {
        ensure!(checks.load(SeqCst) >= 3);
        Ok(())
    })
    .await?;
    ensure!(!mock.apis.output().contains("/api/v1/"), "{}", mock.apis.output());
    Ok(())
}

#[tokio::test]
async fn route53_replaces_a_failing_address() -> Result<()> {
    let mock = Mock::start("refuse", &[("shop.example", "")]).await?;
    let (moto, _process) = Moto::start(&mock.context).await?;
    let zone = moto.create_zone("shop.example.", false).await?;
    moto.create_record(&zone, "edge.shop.example.", "A", "127.0.0.2").await?;
    let start = mock.node("route53").environment("AWS_ENDPOINT_URL_ROUTE_53", format!("http://{}", moto.address));
    withdraw(start, "AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY").await?;
    assert_eq!(moto.values(&zone, "edge.shop.example.", "A").await?, ["127.0.0.1"]);
    Ok(())
}

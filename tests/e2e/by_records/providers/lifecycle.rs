//! Providers issue a name with its wildcard, renew both, and leave only the values of other programs behind.

use std::os::unix::fs::PermissionsExt;

use anyhow::Context as _;
use futures_util::future::try_join_all;

use super::apis::{CREDENTIAL, order};
use super::mock::Mock;
use crate::support::cli::{self, ok};
use crate::support::cluster::{Node, tail};
use crate::support::process::python;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const OTHER: &str = "_acme-challenge 60 TXT other";
const HOW_TO: &str = include_str!("../../../../docs/how-to/dns-providers.md");

/// Waits until the names have certificates, and the challenge's name has only the values in `kept`.
async fn wait_until_clean(mock: &Mock, node: &Node, names: &[&str], kept: &[&str]) -> Result<()> {
    until("the certificates are issued, and their values removed", async || {
        for name in names {
            let certificate = node.api.get(&format!("/roo/v1/certs/{name}")).await?.json()?;
            ensure!(certificate["state"] == "ready", "{certificate}");
        }
        let left = mock.knot.texts(&format!("_acme-challenge.{}", names[0]))?;
        ensure!(left == kept, "{left:?}");
        Ok(())
    })
    .await
    .with_context(|| format!("{}: {}", names[0], tail(&mock.apis.output())))
}

async fn issues_renews_and_cleans_up(mock: &Mock, provider: &str, domain: &str, kept: &[&str]) -> Result<()> {
    let names = [domain, &format!("*.{domain}")];
    let node = order(mock, provider, &names).await?;
    wait_until_clean(mock, &node, &names, kept).await?;

    ok(&node, &["cert", "renew", names[1]]).await?;
    wait_until_clean(mock, &node, &names, kept).await?;

    let log = node.process.output();
    let unwanted = log.lines().find(|line| line.contains("dns-01: ") || line.contains(CREDENTIAL));
    ensure!(unwanted.is_none(), "{provider}: {unwanted:?}\n{}", tail(&mock.apis.output()));
    Ok(())
}

#[tokio::test]
async fn the_most_used_providers() -> Result<()> {
    // Cloudflare's zone is bücher.example. DuckDNS has only one value.
    let cases = [
        ("azuredns", "azuredns.example", OTHER),
        ("cloudflare", "xn--bcher-kva.example", OTHER),
        ("desec", "desec.example", OTHER),
        ("digitalocean", "digitalocean.example", OTHER),
        ("duckdns", "shop.duckdns.org", ""),
        ("gcloud", "gcloud.example", OTHER),
        ("godaddy", "godaddy.example", OTHER),
        ("hetzner", "hetzner.example", OTHER),
        ("namecheap", "namecheap.example", OTHER),
        ("ovh", "ovh.example", OTHER),
        ("porkbun", "porkbun.example", OTHER),
    ];
    let mock = Mock::start("serve", &cases.map(|(_, zone, records)| (zone, records))).await?;

    let check = async |(provider, zone, records): (&str, &str, &str)| {
        let kept: &[&str] = if records.is_empty() { &[] } else { &["other"] };
        issues_renews_and_cleans_up(&mock, provider, zone, kept).await
    };
    try_join_all(cases.map(check)).await.map(drop)
}

#[tokio::test]
async fn the_providers_whose_clients_need_a_workaround() -> Result<()> {
    let providers =
        ["autodns", "bunny", "dnsimple", "dnsmadeeasy", "gandiv5", "hostinger", "ipv64", "netcup", "websupport"];
    let domains = providers.map(|provider| format!("{provider}.example"));
    let mut zones: Vec<_> = domains.iter().map(|domain| (domain.as_str(), "")).collect();
    // Bunny's name servers have an SOA record at every name.
    zones.push(("_acme-challenge.bunny.example", ""));
    let mock = Mock::start("serve", &zones).await?;

    let check = async |provider: &str| match provider {
        "ipv64" => issues_renews_and_cleans_up(&mock, provider, "home.ipv64.example", &[]).await,
        _ => issues_renews_and_cleans_up(&mock, provider, &format!("{provider}.example"), &["other"]).await,
    };
    try_join_all(providers.map(check)).await.map(drop)
}

#[tokio::test]
async fn a_zone_with_other_name_servers_is_not_written_into_its_parent() -> Result<()> {
    let zones = [("bunny.example", ""), ("sub.bunny.example", "@ 60 NS ns2\nns2 60 A 127.0.0.2")];
    let mock = Mock::start("serve", &zones).await?;
    let node = order(&mock, "bunny", &["*.sub.bunny.example"]).await?;

    until("the order fails for the missing zone", async || {
        let certificate = node.api.get("/roo/v1/certs/*.sub.bunny.example").await?.json()?;
        ensure!(certificate.to_string().contains("cannot update the zone sub.bunny.example"), "{certificate}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn the_manuals_hook_calls_lexicon() -> Result<()> {
    let zone = "example.org";
    let mock = Mock::start("serve", &[(zone, OTHER)]).await?;
    let recipe = HOW_TO.split("```").find(|block| block.contains(" lexicon ")).context("no recipe")?;
    let (_, script) = recipe.split_once('\n').context("no script")?;
    let hook = mock.context.path("lexicon-hook");
    std::fs::write(&hook, script)?;
    std::fs::set_permissions(&hook, std::fs::Permissions::from_mode(0o755))?;

    // Lexicon asks the system's resolver for the zone's name. Python imports this module at its start.
    let resolver = format!(
        "import dns.resolver\n\
         knot = dns.resolver.default_resolver = dns.resolver.Resolver(configure=False)\n\
         knot.nameservers, knot.port = ['{}'], {}\n",
        mock.knot.address.ip(),
        mock.knot.address.port()
    );
    std::fs::write(mock.context.path("sitecustomize.py"), resolver)?;

    let start = mock
        .node_with("lexicon", &format!("hook:{}", hook.display()))
        .environment("PATH", format!("{}:/usr/bin:/bin", python().with_file_name("").display()))
        .environment("PYTHONPATH", mock.context.dir())
        .environment("HOME", mock.context.dir())
        .environment("REQUESTS_CA_BUNDLE", mock.context.path("mock-ca.pem"))
        .environment("LEXICON_PROVIDER", "digitalocean")
        .environment("LEXICON_DIGITALOCEAN_AUTH_TOKEN", CREDENTIAL);
    let node = start.spawn().await?;
    node.ready().await?;

    let names = [zone, "*.example.org"];
    for name in names {
        node.route(&format!("{name}:https"), "http://127.0.0.1:9").await?;
    }
    wait_until_clean(&mock, &node, &names, &["other"]).await
}

/// For this zone, the mock reports success and deletes nothing.
#[tokio::test]
async fn doctor_names_a_value_that_stays_and_the_next_order_removes_it_again() -> Result<()> {
    let zone = "keeping.example";
    let mock = Mock::start("serve", &[(zone, OTHER)]).await?;
    let start = mock.node("digitalocean").args(["--acme-dns-wait", "3s"]).environment("DO_AUTH_TOKEN", CREDENTIAL);
    let node = start.spawn().await?;
    node.ready().await?;
    node.route(&format!("{zone}:https"), "http://127.0.0.1:9").await?;

    let findings = async || -> Result<Vec<String>> {
        let output = String::from_utf8(cli::roo(Some(&node), &["doctor", "--skip", "dns"]).await?.stdout)?;
        Ok(output.lines().filter(|line| line.contains("still has TXT values")).map(str::to_owned).collect())
    };
    let own_value = until("doctor names the value", async || {
        let served = mock.knot.texts(&format!("_acme-challenge.{zone}"))?;
        let own = served.into_iter().find(|value| value != "other").context("no value")?;
        let named = findings().await?.concat();
        ensure!(named.contains(&own) && !named.contains("other"), "{named}");
        Ok(own)
    })
    .await?;

    // Otherwise the end of the first order could answer the request for a renewal.
    until("the certificate is issued", async || {
        let certificate = node.api.get(&format!("/roo/v1/certs/{zone}")).await?.json()?;
        ensure!(certificate["state"] == "ready", "{certificate}");
        Ok(())
    })
    .await?;
    ok(&node, &["cert", "renew", zone]).await?;
    until("the first value is deleted a second time", async || {
        let log = mock.apis.output();
        ensure!(log.matches("DELETE /v2/domains/keeping.example/records/1 ").count() == 2, "{log}");
        Ok(())
    })
    .await?;

    mock.knot.update(zone, &format!("del _acme-challenge.{zone}. TXT \"{own_value}\""))?;
    ensure!(!findings().await?.concat().contains(&own_value));
    Ok(())
}

#[tokio::test]
async fn a_provider_whose_client_is_faulty_is_refused_with_the_ways_that_work() -> Result<()> {
    let context = crate::support::context::Context::new();
    for provider in ["constellix", "easydns", "edgedns", "hostingde", "Joker", "ultradns"] {
        let start = crate::support::cluster::Start::new(&context, "node").without_authority();
        let refusal =
            start.args(["--acme-directory", "https://127.0.0.1:9/dir", "--acme-dns", provider]).refused().await?;
        ensure!(
            ["not supported", "CNAME", "acme-dns:URL", "hook:"].iter().all(|part| refusal.contains(part)),
            "{refusal}"
        );
    }
    Ok(())
}

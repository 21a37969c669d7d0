//! `certificate_issuer`, and the issuer that a name gets without it.

use std::net::Ipv4Addr;

use anyhow::Context as _;
use serde_json::{Value, json};

use crate::pebble::{LOCAL_ONLY, common_port, ordering_at};
use crate::support::cluster::{Node, Start, tail};
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::pebble::Pebble;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

async fn route(node: &Node, host: &str, issuer: Option<&str>) -> Result<()> {
    let mut route = json!({ "respond": "app" });
    if let Some(issuer) = issuer {
        route["certificate_issuer"] = issuer.into();
    }
    node.route(&format!("{host}:https"), &route.to_string()).await
}

async fn served(node: &Node, client: &Https, host: &str) -> Result<()> {
    let attempt = async || {
        ensure!(client.get(node.https, host, "/").await?.text() == "app");
        Ok(())
    };
    until(host, attempt).await.with_context(|| tail(&node.process.output()))
}

async fn shown(node: &Node, name: &str) -> Result<Value> {
    node.api.get(&format!("/roo/v1/certs/{name}")).await?.json()
}

#[tokio::test]
async fn a_route_chooses_its_issuer_and_a_private_name_stays_at_its_own_ca() -> Result<()> {
    let (context, port) = (Context::new(), common_port()?);
    let pebble = Pebble::start(&context, port, Ipv4Addr::LOCALHOST).await?;
    let (directory, acme) = (pebble.directory(), Https::trusting(&pebble.root().await?)?);
    let start = || Start::new(&context, "node").without_authority().http(port).args(["--acme-challenge", "http-01"]);

    // As earlier releases did without a CA file.
    let mut node = ordering_at(start(), &directory, &pebble.ca_file).spawn().await?;
    node.ready().await?;
    route(&node, "old.lan", None).await?;
    served(&node, &acme, "old.lan").await?;
    node.stop().await?;

    // Trusted like a public CA: by the system's roots.
    let start = start().args(["--acme-directory", &directory]).args(LOCAL_ONLY);
    let node = start.environment("SSL_CERT_FILE", &pebble.ca_file).spawn().await?;
    node.ready().await?;
    route(&node, "nas.lan", None).await?;
    let internal = node.https_client().await?;
    for (host, issuer, client) in [
        ("nas.lan", None, &internal),
        ("secret.example", Some("internal"), &internal),
        ("127.0.0.1", None, &internal),
        ("127.0.0.1", Some("acme"), &acme),
        ("wiki.lan", Some("acme"), &acme),
        ("wiki.lan", Some("internal"), &internal),
    ] {
        route(&node, host, issuer).await?;
        served(&node, client, host).await?;
    }
    ensure!(!pebble.log().contains("nas.lan") && !pebble.log().contains("secret.example"), "{}", tail(&pebble.log()));

    let before = shown(&node, "old.lan").await?;
    let renewed = cli::ok(&node, &["cert", "renew", "old.lan"]).await;
    let after = shown(&node, "old.lan").await?;
    renewed.with_context(|| format!("{after}\n{}\n{}", tail(&node.process.output()), tail(&pebble.log())))?;
    ensure!(after["source"] == directory.as_str() && after["serial"] != before["serial"], "{before} {after}");
    Ok(())
}

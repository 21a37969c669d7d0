//! What clients see of the old proxy and of Roo, before and after the switch.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use http::Method;
use rustls_pki_types::CertificateDer;
use serde_json::Value;

use super::page::Page;
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::support::api::{request, send};
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::pebble::Pebble;
use crate::support::wait::until;
use crate::{deploy, image};

/// Where the pages publish Roo's HTTPS port until the switch.
const SIDE_PORT: u16 = 8443;
/// A host that the old proxy has no certificate for.
const NEW_HOST: &str = "new.example";

/// A request over HTTPS, and the response that both proxies must give.
pub struct Probe {
    pub host: &'static str,
    pub path: &'static str,
    pub authorization: Option<&'static str>,
    pub status: u16,
    /// The path that the service gets, which it returns as the body. `None` if the proxy responds itself.
    pub forwarded: Option<&'static str>,
}

impl Probe {
    pub const fn forwarded(host: &'static str, path: &'static str, to: &'static str) -> Self {
        Self { host, path, authorization: None, status: 200, forwarded: Some(to) }
    }

    pub const fn refused(host: &'static str, path: &'static str, status: u16) -> Self {
        Self { host, path, authorization: None, status, forwarded: None }
    }

    /// Checks the response, and returns the certificate that is served for the host.
    async fn send(&self, https: &Https, address: SocketAddr) -> Result<CertificateDer<'static>> {
        let mut request = request(Method::GET, self.host, self.path, "");
        if let Some(value) = self.authorization {
            request.headers_mut().insert("authorization", value.parse()?);
        }
        let answer = https.send(address, self.host, request).await?;
        let is_expected = answer.status == self.status && self.forwarded.is_none_or(|path| answer.text() == path);
        ensure!(is_expected, "{answer:?}");
        let stream = https.connect(address, self.host, &["http/1.1"]).await?;
        stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned().context("no certificate")
    }
}

/// Pebble, in place of Let's Encrypt for the whole fleet. Every name resolves to the first node.
pub async fn start_ca(context: &Context, fleet: &Fleet) -> Result<Pebble> {
    Pebble::start_on(context, fleet.own_address(), fleet.node(1).address).await
}

/// The clients of the old proxy, and the certificates that it served them.
pub struct Cutover<'a> {
    nodes: &'a [Engine],
    ca: &'a Pebble,
    https: Https,
    probes: &'static [Probe],
    certificates: Vec<CertificateDer<'static>>,
}

impl<'a> Cutover<'a> {
    /// Waits until the old proxy passes the probes with certificates under `root`, which the page's `curl` then trusts too.
    pub async fn begin(
        fleet: &'a Fleet,
        page: &mut Page<'_>,
        ca: &'a Pebble,
        root: &str,
        probes: &'static [Probe],
    ) -> Result<Self> {
        let root_file = fleet.node(1).path("root.pem");
        std::fs::write(&root_file, root)?;
        page.export("CURL_CA_BUNDLE", root_file.display().to_string());
        // A deployment that names no CA must not default to Let's Encrypt.
        page.export("ROO_ACME_DIRECTORY", ca.directory());
        let https = Https::trusting(root)?;
        let mut cutover = Self { nodes: fleet.nodes(), ca, https, probes, certificates: Vec::new() };
        step("the old proxy serves");
        cutover.certificates = until("the old proxy serves", async || cutover.probe(fleet.node(1), 443).await).await?;
        Ok(cutover)
    }

    /// Waits until `roo status` shows `ready` and the routes, as the pages ask, and lets Roo trust the CA after the switch.
    pub async fn roo_is_ready(&self, page: &mut Page<'_>, service: &str) -> Result<()> {
        for node in self.nodes {
            let container = until("Roo is ready", async || {
                let container = node.container(service).await?;
                let status = node.docker(&["exec", &container, image::PROGRAM, "status", "--json"]).await?;
                let status: Value = serde_json::from_str(&status)?;
                ensure!(status["state"] == "ready" && status["routes"].as_u64() > Some(0), "{status}");
                Ok(container)
            })
            .await?;
            node.docker(&["cp", &self.ca.ca_file.to_string_lossy(), &format!("{container}:/data/pebble.pem")]).await?;
        }
        page.export("ROO_ACME_CA_FILE", "/data/pebble.pem".to_owned());
        Ok(())
    }

    /// Roo serves on its other port, and the old proxy still has the public ones.
    pub async fn both_serve(&self) -> Result<()> {
        self.is_served(SIDE_PORT).await?;
        self.old_proxy_serves().await
    }

    pub async fn old_proxy_serves(&self) -> Result<()> {
        self.has_public_ports(false).await
    }

    /// Roo has the public ports. It orders a certificate for a new host, and none for the imported ones.
    pub async fn roo_serves(&self, orders_before: usize) -> Result<()> {
        self.has_public_ports(true).await?;
        let first = &self.nodes[0];
        until("the cluster takes a route", async || {
            deploy::verb(first, &["route", "add", NEW_HOST, "http://tasks.unused:80"]).await
        })
        .await?;
        let https = Https::trusting(&self.ca.root().await?)?;
        until("a new host gets a certificate", async || {
            https.connect((first.address, 443).into(), NEW_HOST, &["http/1.1"]).await.map(drop)
        })
        .await?;
        ensure!(self.ca.orders() == orders_before + 1, "an imported certificate was ordered again:\n{}", self.ca.log());
        self.is_served(443).await
    }

    async fn has_public_ports(&self, is_roo: bool) -> Result<()> {
        let Probe { host, path, .. } = self.probes[0];
        for node in self.nodes {
            let get = async |host, path| send((node.address, 80).into(), request(Method::GET, host, path, "")).await;
            until("the proxy has port 80 and redirects to HTTPS", async || {
                let unknown = get("unknown.example", "/").await?;
                ensure!(unknown.headers.contains_key("roo-error") == is_roo, "the other proxy responds: {unknown:?}");
                let redirect = get(host, path).await?;
                ensure!(redirect.header("location") == format!("https://{host}{path}"), "{redirect:?}");
                Ok(())
            })
            .await?;
        }
        self.is_served(443).await?;
        step(if is_roo { "Roo has the public ports" } else { "the old proxy has the public ports" });
        Ok(())
    }

    /// Waits until every node passes the probes on a port, with the old proxy's certificates.
    async fn is_served(&self, port: u16) -> Result<()> {
        for node in self.nodes {
            let certificates = until("the responses match", async || self.probe(node, port).await).await?;
            ensure!(certificates == self.certificates, "node {} serves other certificates on {port}", node.number);
        }
        Ok(())
    }

    async fn probe(&self, node: &Engine, port: u16) -> Result<Vec<CertificateDer<'static>>> {
        let (address, mut certificates) = (SocketAddr::from((node.address, port)), Vec::new());
        for probe in self.probes {
            let sent = probe.send(&self.https, address).await;
            certificates.push(sent.with_context(|| format!("{}{} at {address}", probe.host, probe.path))?);
        }
        Ok(certificates)
    }
}

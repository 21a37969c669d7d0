//! A single node with a movable clock, and a TLS client that shares that clock.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use anyhow::Context as _;
use http::Method;
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, UnixTime};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{DAY, day, with_clock};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::pki::Issued;
use crate::support::wait::until;
use crate::support::{Result, ensure, shim};

pub const SITE: &str = r#"{"respond": "here"}"#;

pub struct Machine {
    pub node: Node,
    start: Start,
    clock: shim::Control,
    /// In days from now.
    pub today: i64,
    has_extra_route: bool,
}

#[derive(Debug)]
struct Day(i64);

impl TimeProvider for Day {
    fn current_time(&self) -> Option<UnixTime> {
        day(self.0).duration_since(UNIX_EPOCH).ok().map(UnixTime::since_unix_epoch)
    }
}

impl Machine {
    pub async fn start(context: &Context, start: Start) -> Result<Self> {
        let (start, clock) = with_clock(context, start)?;
        let node = start.spawn().await?;
        node.ready().await?;
        Ok(Self { node, start, clock, today: 0, has_extra_route: false })
    }

    /// Sets the clock of the running node.
    pub fn set_day(&mut self, day: i64) -> Result<()> {
        self.today = day;
        self.clock.shift_clock(day * DAY)
    }

    /// Also changes a route, since the issuer otherwise checks the time only once a minute.
    pub async fn go_to(&mut self, day: i64) -> Result<()> {
        self.set_day(day)?;
        self.has_extra_route = !self.has_extra_route;
        let method = if self.has_extra_route { Method::PUT } else { Method::DELETE };
        let body = if self.has_extra_route { r#"{"respond": "here", "certificate_issuer": "internal"}"# } else { "" };
        let response = self.node.api.call(method, "/roo/v1/kv/com.roo.host:extra.test:https", body).await?;
        ensure!(response.status.is_success(), "{}", response.text());
        Ok(())
    }

    /// Stops the node, and starts it on that day.
    pub async fn restart_on(&mut self, day: i64) -> Result<()> {
        self.node.stop().await?;
        self.set_day(day)?;
        self.node = self.start.spawn().await?;
        self.node.ready().await
    }

    /// `path` is that of the server certificates, or of one client certificate.
    pub async fn upload(&self, path: &str, issued: &Issued) -> Result<()> {
        let body = json!({ "certificate": issued.chain(), "key": issued.key }).to_string();
        let response = self.node.api.call(Method::PUT, &format!("/roo/v1/{path}"), body).await?;
        ensure!(response.status.is_success(), "{}", response.text());
        Ok(())
    }

    pub async fn get(&self, path: &str) -> Result<Value> {
        self.node.api.get(&format!("/roo/v1/{path}")).await?.json()
    }

    pub async fn internal_root(&self) -> Result<String> {
        Ok(self.node.api.get("/roo/v1/ca").await?.text())
    }

    /// Fails unless `name` has a certificate from `root` that is valid today.
    pub async fn handshake(&self, name: &str, root: &str) -> Result<()> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(root.as_bytes())?)?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_details(provider, Arc::new(Day(self.today)))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let stream = TcpStream::connect(self.node.https).await?;
        let connected = TlsConnector::from(Arc::new(config)).connect(name.to_owned().try_into()?, stream).await;
        connected.map(drop).with_context(|| format!("{name} on day {}", self.today))
    }

    pub async fn serves(&self, name: &str, root: &str) -> Result<()> {
        until("the certificate is valid", async || self.handshake(name, root).await).await
    }

    /// The doctor's findings about what expires, each as `severity subject`.
    pub async fn findings(&self) -> Result<BTreeSet<String>> {
        let diagnosis = self.get("doctor?skip=dns,instances").await?;
        let all = diagnosis["findings"].as_array().context("findings")?.iter();
        let own = all.filter(|finding| finding["check"] == "certificate" || finding["check"] == "expiry");
        let line =
            |finding: &Value| Some(format!("{} {}", finding["severity"].as_str()?, finding["subject"].as_str()?));
        Ok(own.filter_map(line).collect())
    }

    /// Waits until the doctor has exactly these [findings](Self::findings).
    pub async fn reports(&self, expected: &[&str]) -> Result<()> {
        let expected: BTreeSet<String> = expected.iter().map(ToString::to_string).collect();
        until(&format!("on day {}, the doctor reports {expected:?}", self.today), async || {
            let found = self.findings().await?;
            ensure!(found == expected, "{found:?}");
            Ok(())
        })
        .await
    }

    /// Waits until the response to `path` has a text that `holds` accepts.
    pub async fn shows(&self, path: &str, holds: impl Fn(&str) -> bool) -> Result<()> {
        until(path, async || {
            let text = self.node.api.get(path).await?.text();
            ensure!(holds(&text), "{text}");
            Ok(())
        })
        .await
    }
}

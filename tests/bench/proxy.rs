//! The proxy half: CPU time per request of Roo and its peers in front of the same service.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use http::Method;

use crate::certificate::Certificate;
use crate::contest::{self, Report};
use crate::cpu;
use crate::haproxy::Buffers;
use crate::load;
use crate::nginx::{self, Service};
use crate::options::Options;
use crate::peers::Peer;
use crate::server::Server;
use crate::support::api::{request, send};
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::wait::until;
use crate::{caddy, haproxy, idle, latency, traefik};

/// The name that clients ask for. The load generators look it up, and every system has it.
pub const HOST: &str = "localhost";
/// The answer of the service, 100 bytes.
pub const BODY: &str =
    "A short answer of just one hundred bytes, such as the services behind a proxy often give to clients.";
/// The answer at [`LARGE_PATH`].
pub const LARGE_BYTES: usize = 1 << 20;
pub const LARGE_PATH: &str = "/large";
/// The core of the load generator and of the service. The proxies have core 0.
pub const LOAD_CORE: usize = 1;
pub const PROXY_CORE: usize = 0;

/// Whether the proxies write a line for each request to a file of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Logs {
    Off,
    On,
}

/// A running proxy with a route for [`HOST`].
pub struct Front {
    pub name: &'static str,
    pub version: String,
    pub server: Server,
    pub http: SocketAddr,
    pub https: SocketAddr,
    /// What a client must trust, in PEM.
    pub roots: String,
}

/// How clients come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    Plain,
    Tls,
    H2,
    H3,
    /// A connection for each request, none of them resumed.
    Handshake,
    /// Answers of [`LARGE_BYTES`].
    Large,
}

impl Case {
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain HTTP/1.1",
            Self::Tls => "HTTP/1.1 over TLS",
            Self::H2 => "HTTP/2 over TLS",
            Self::H3 => "HTTP/3",
            Self::Handshake => "full handshake per request",
            Self::Large => "1 MiB responses over TLS",
        }
    }
}

/// How the proxies are set up, which decides the peers and the cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setup {
    Default,
    AccessLog,
    Http3,
}

impl Setup {
    fn peers(self) -> &'static [Peer] {
        match self {
            Self::Default => &Peer::ALL,
            Self::AccessLog => &[Peer::Nginx, Peer::CondaNginx, Peer::Haproxy],
            // The packaged nginx and HAProxy are built without QUIC.
            Self::Http3 => &[Peer::Traefik, Peer::Caddy],
        }
    }

    fn cases(self) -> &'static [Case] {
        match self {
            Self::Default => &[Case::Plain, Case::Tls, Case::H2, Case::Handshake, Case::Large],
            // A log costs the same for each request: where there are few, it does not show.
            Self::AccessLog => &[Case::Plain, Case::Tls, Case::H2],
            Self::Http3 => &[Case::H3],
        }
    }
}

/// Starts Roo and then the selected peers of `setup` on their core, and waits until they serve.
pub async fn start(options: &Options, context: &Context, service: &Service, setup: Setup) -> Result<Vec<Front>> {
    let (certificate, upstream) = (Certificate::make(context, HOST)?, service.address);
    let (logs, http3) = (if setup == Setup::AccessLog { Logs::On } else { Logs::Off }, setup == Setup::Http3);
    let mut fronts = Vec::new();
    for build in options.builds() {
        let start = build.start_logging(context, logs)?.args(http3.then_some("--http3"));
        fronts.push(build.spawn_front(start, upstream).await?);
    }
    for peer in setup.peers().iter().filter(|peer| options.peers.has(**peer)) {
        fronts.push(match peer {
            Peer::Nginx | Peer::CondaNginx => nginx::start(*peer, context, upstream, &certificate, logs)?,
            Peer::Haproxy => haproxy::start(Buffers::Default, context, upstream, &certificate, logs, "")?,
            Peer::Traefik => traefik::start(context, upstream, &certificate, http3)?,
            Peer::Caddy => caddy::start(context, upstream, &certificate, http3)?,
        });
    }
    if setup == Setup::Default && options.peers.has(Peer::Haproxy) {
        fronts.push(haproxy::start(Buffers::Large, context, upstream, &certificate, logs, "")?);
    }
    cpu::pin(&[service.server.id()?], LOAD_CORE)?;
    for front in &fronts {
        until(&format!("{} answers", front.name), async || probe(front).await)
            .await
            .with_context(|| front.server.output())?;
        cpu::pin(&[front.server.id()?], PROXY_CORE)?;
    }
    Ok(fronts)
}

/// Measures; gives a section in Markdown.
pub async fn run(options: &Options, setup: Setup) -> Result<String> {
    let context = Context::new();
    let service = Service::start(&context)?;
    let fronts = start(options, &context, &service, setup).await?;
    let idle = if setup == Setup::Default { idle::run(options, &fronts).await? } else { String::new() };
    let mut report = Report::default();
    for &case in setup.cases() {
        let load = async |front: &Front| load::run(case, front, options.round()).await;
        report.add(case.name(), contest::measure(options, case.name(), &fronts, load).await?);
    }
    let section = format!("{}\n{}", introduction(&fronts, setup), report.cpu("request"));
    match setup {
        Setup::Default => Ok(section + &latency::run(options, &context, &fronts).await? + &idle),
        Setup::AccessLog => ensure_lines(&context, &fronts).map(|()| section),
        Setup::Http3 => Ok(section),
    }
}

/// Checks that each proxy has written its log.
fn ensure_lines(context: &Context, fronts: &[Front]) -> Result<()> {
    for name in fronts.iter().map(|front| front.name) {
        let bytes = std::fs::metadata(log_file(context, name)).map_or(0, |file| file.len());
        ensure!(bytes > 100_000, "{name} has written {bytes} bytes to its log");
    }
    Ok(())
}

/// Where the proxy of this name writes its log.
pub fn log_file(context: &Context, name: &str) -> PathBuf {
    context.path(&format!("{name}.access"))
}

fn introduction(fronts: &[Front], setup: Setup) -> String {
    let (title, logging) = match setup {
        Setup::Default => ("Proxy", "write no access log"),
        Setup::Http3 => ("HTTP/3", "write no access log"),
        Setup::AccessLog => (
            "Proxy with an access log",
            "write an access log to a file (Roo as JSON, nginx combined with a buffer of 64 KiB, HAProxy httplog)",
        ),
    };
    let proxies: Vec<String> = fronts.iter().map(|front| format!("{} {}", front.name, front.version)).collect();
    let loads: Vec<String> =
        setup.cases().iter().map(|case| format!("{}: {}", case.name(), load::describe(*case))).collect();
    format!(
        "\n### {title}\n\n{}. Each proxy has one worker on core {PROXY_CORE}; load and service (nginx, {} bytes) are on core \
         {LOAD_CORE}. All keep connections on both sides, set Host, X-Real-IP, X-Forwarded-For and X-Forwarded-Proto, and \
         {logging}; TLS 1.3 with P-256. Load for {}. CPU is user and system time of the whole process \
         tree, handshakes of a round's connections included; lower is better. Requests/s are for information.\n",
        proxies.join(", "),
        BODY.len(),
        loads.join("; "),
    )
}

/// Checks that a proxy gives the service's answer over http and https.
async fn probe(front: &Front) -> Result<()> {
    let plain = send(front.http, request(Method::GET, HOST, "/", "")).await?;
    let over_tls = Https::trusting(&front.roots)?.get(front.https, HOST, "/").await?;
    for answer in [plain, over_tls] {
        ensure!(answer.status == 200 && answer.body == BODY, "{answer:?}");
    }
    Ok(())
}

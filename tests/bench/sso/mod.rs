//! CPU time per request with a single sign-on session, beside a bare route and Traefik with oauth2-proxy.

mod provider;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tokio::process::Command;

use self::provider::{CLIENT, DOMAIN, log_in};
use crate::contest::{self, Contender, Report};
use crate::load::Answers;
use crate::nginx::Service;
use crate::options::Options;
use crate::peers::Peer;
use crate::proxy::{LOAD_CORE, PROXY_CORE};
use crate::server::Server;
use crate::support::api::send;
use crate::support::cluster::Node;
use crate::support::context::Context;
use crate::support::process::Process;
use crate::support::wait::until;
use crate::{cpu, load, ports, program, traefik};

const BARE_HOST: &str = "bare.localhost";
const SSO_HOST: &str = "sso.localhost";
const PROBE: Duration = Duration::from_secs(1);

struct Load {
    name: &'static str,
    processes: Vec<u32>,
    address: SocketAddr,
    host: &'static str,
    cookie: String,
}

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let context = Context::new();
    let (service, provider) = (Service::start(&context)?, provider::start().await?);
    let mut servers = Vec::new();
    let mut bare = Vec::new();
    let mut with_session = Vec::new();
    for build in options.builds() {
        let node = build.start(&context).spawn().await?;
        let [without_login, with_login] = roo(build.name, &node, service.address, &provider.url()).await?;
        bare.push(without_login);
        with_session.push(with_login);
        servers.push(Server::from(node.process));
    }
    if options.peers.has(Peer::Traefik) {
        let (processes, load) = traefik_with_oauth2_proxy(&context, service.address, &provider.url()).await?;
        servers.extend(processes);
        with_session.push(load);
    }

    let loads: Vec<&Load> = bare.iter().chain(&with_session).collect();
    cpu::pin(&[service.server.id()?], LOAD_CORE)?;
    for load in &loads {
        cpu::pin(&load.processes, PROXY_CORE)?;
        until(load.name, async || load.run(PROBE).await).await?;
    }
    for load in &with_session {
        ensure!(load::with_cookie(load.address, load.host, "", PROBE).await.is_err(), "{} needs no session", load.name);
    }
    let figures = contest::measure(options, "sso", loads, async |load| load.run(options.round()).await).await?;

    let (bare_figures, session_figures) = figures.split_at(bare.len());
    let mut report = Report::default();
    report.add("bare route", bare_figures.to_vec());
    report.add("with a session", session_figures.to_vec());
    let cookies: Vec<_> = with_session.iter().map(|load| format!("{} {}", load.name, load.cookie.len())).collect();
    Ok(format!(
        "\n### Single sign-on\n\nHTTP/1.1 over TLS on one core, with one session that is renewed every 5 minutes. Traefik \
         asks oauth2-proxy by `forwardAuth`, and their column is the sum of both processes. Bytes of the cookie: {}. \
         Roo with a session / bare route: {}.\n\n{}",
        cookies.join(", "),
        session_figures[0].cpu.over(&bare_figures[0].cpu),
        report.cpu("request"),
    ))
}

impl Load {
    async fn run(&self, duration: Duration) -> Result<Answers> {
        load::with_cookie(self.address, self.host, &self.cookie, duration).await
    }
}

impl Contender for Load {
    fn name(&self) -> &'static str {
        self.name
    }

    fn processes(&self) -> Result<Vec<u32>> {
        Ok(self.processes.clone())
    }
}

async fn roo(name: &'static str, node: &Node, service: SocketAddr, issuer: &str) -> Result<[Load; 2]> {
    node.ready().await?;
    let to = format!("http://{service}");
    let oidc = json!({ "issuer": issuer, "client_id": CLIENT, "client_secret": "secret", "allow": { "domains": DOMAIN }, "refresh": "5m" });
    for (host, route) in [(BARE_HOST, json!({ "to": to })), (SSO_HOST, json!({ "to": to, "auth": { "oidc": oidc } }))] {
        until("the route is accepted", async || node.route(&format!("{host}:https"), &route.to_string()).await).await?;
    }
    let (client, address, id) = (node.https_client().await?, node.https, node.process.id().context("Roo has ended")?);
    let send = async |request| client.send(address, SSO_HOST, request).await;
    let cookie =
        until("Roo logs in", async || log_in(SSO_HOST, ["/.roo/oidc/login", "/.roo/oidc/callback"], &send).await)
            .await?;
    Ok([
        Load { name, processes: vec![id], address, host: BARE_HOST, cookie: String::new() },
        Load { name, processes: vec![id], address, host: SSO_HOST, cookie },
    ])
}

async fn traefik_with_oauth2_proxy(
    context: &Context,
    service: SocketAddr,
    issuer: &str,
) -> Result<([Server; 2], Load)> {
    let [address, auth] = ports::free()?;
    let mut command = Command::new(program::path("oauth2-proxy"));
    command.env("GOMAXPROCS", "1").arg(format!("--http-address={auth}"));
    command.args(["--provider=oidc", "--oidc-issuer-url", issuer, "--insecure-oidc-skip-nonce=false"]);
    command.args(["--client-id", CLIENT, "--client-secret=secret", "--email-domain", DOMAIN]);
    command.args(["--cookie-secret=0123456789abcdef0123456789abcdef", "--cookie-refresh=5m"]);
    command.args(["--reverse-proxy", "--set-xauthrequest", "--upstream=static://202", "--request-logging=false"]);
    let oauth2_proxy = Server::from(Process::spawn(command, &context.path("oauth2-proxy.log"))?);
    let config = json!({ "http": {
        "routers": { "sso": { "rule": format!("Host(`{SSO_HOST}`)"), "service": "service", "middlewares": ["sso"], "tls": {} } },
        "services": traefik::services(service),
        "middlewares": { "sso": { "forwardAuth": {
            "address": format!("http://{auth}/oauth2/auth"),
            "authResponseHeaders": ["X-Auth-Request-User", "X-Auth-Request-Email"],
        } } },
    } });
    let traefik = traefik::spawn(context, &config, &[format!("--entryPoints.websecure.address={address}")])?;
    let login = async || {
        log_in(SSO_HOST, ["/oauth2/start", "/oauth2/callback"], async |request| send(auth, request).await).await
    };
    let cookie = until("oauth2-proxy logs in", login).await.with_context(|| oauth2_proxy.output())?;
    let processes = vec![traefik.id()?, oauth2_proxy.id()?];
    Ok((
        [traefik, oauth2_proxy],
        Load { name: "Traefik with oauth2-proxy", processes, address, host: SSO_HOST, cookie },
    ))
}

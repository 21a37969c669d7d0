//! CPU time per request on routes with policies, beside nginx and Traefik.

mod peers;
pub mod rules;

use anyhow::{Result, ensure};

use self::rules::Targets;
use crate::contest::{self, Proxy, Report};
use crate::load::Target;
use crate::nginx::Service;
use crate::options::Options;
use crate::peers::Peer;
use crate::support::context::Context;
use crate::table::Table;
use crate::{cpu, proxy};

/// The rows that the peers can serve too. The last row is for a JWT.
const COMMON_ROWS: [&str; 3] = ["bare route", "50 path rules", "basic auth"];

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let context = Context::new();
    let service = Service::start(&context)?;
    let mut proxies = Vec::new();
    let mut targets = Vec::new();
    for build in options.builds() {
        let node = build.start(&context).spawn().await?;
        node.ready().await?;
        targets.push(rules::write(&node, service.address).await?);
        proxies.push(build.proxy(node));
    }
    // conda-forge's nginx cannot check a bcrypt hash, and its newer OpenSSL does not matter for plain HTTP.
    if options.peers.has(Peer::Nginx) {
        proxies.push(peers::nginx(&context, service.address)?);
    }
    if options.peers.has(Peer::Traefik) {
        proxies.push(peers::traefik(&context, service.address)?);
    }

    let Targets { bare, rules, basic, .. } = &targets[0];
    let mut loads = Vec::new();
    for target in [bare, rules, basic] {
        loads.extend(proxies.iter().map(|proxy| (proxy, target)));
    }
    // Each node accepts only the JWT that was made for it.
    loads.extend(proxies.iter().zip(targets.iter().map(|targets| &targets.jwt)));
    contest::wait_until_served(&loads).await?;
    for proxy in &proxies {
        check_policies(proxy, rules, basic).await?;
    }
    cpu::pin(&[service.server.id()?], proxy::LOAD_CORE)?;
    // All rows alternate, so that each can be compared with the bare route too.
    let figures = contest::measure_plain(options, "policies", &loads).await?;

    let mut report = Report::default();
    let mut to_bare = Table::new(["CPU time of Roo", "/ bare route"]);
    for (name, row) in COMMON_ROWS.into_iter().chain(["JWT"]).zip(figures.chunks(proxies.len())) {
        report.add(name, row.to_vec());
        if name != COMMON_ROWS[0] {
            to_bare.row([name.to_owned(), row[0].cpu.over(&figures[0].cpu).to_string()]);
        }
    }
    let table = report.cpu("request");
    Ok(format!(
        "\n### Policies\n\nPlain HTTP/1.1, and each proxy has one worker. Every path rule has two header edits, a \
         client list and a rate limit. All requests of a row carry the same credentials: a password (bcrypt) or a token \
         (RS256).\n\n{table}\n{to_bare}"
    ))
}

/// Checks that the policies are in effect.
async fn check_policies(proxy: &Proxy, rules: &Target, basic: &Target) -> Result<()> {
    let (name, value) = rules::RESPONSE_HEADER;
    let response = rules.send(proxy.address).await?;
    ensure!(response.header(name) == value, "{} does not set {name}: {response:?}", proxy.name);
    let response = Target::new(basic.host, basic.path).send(proxy.address).await?;
    ensure!(response.status == 401, "{} asks for no password: {response:?}", proxy.name);
    Ok(())
}

//! CPU time per request on routes with policies, beside nginx and Traefik.

mod peers;
pub mod rules;

use anyhow::{Result, ensure};

use crate::contest::{self, Proxy, Report};
use crate::load::Target;
use crate::nginx::{self, Service};
use crate::options::Options;
use crate::peers::Peer;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::table::Table;
use crate::{cpu, proxy, traefik};

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let context = Context::new();
    let service = Service::start(&context)?;
    let node = Start::new(&context, "roo").spawn().await?;
    node.ready().await?;
    let rules::Targets { bare, rules, basic, jwt } = rules::write(&node, service.address).await?;
    let roo = Proxy { name: "Roo", server: node.process.into(), address: node.http };
    let (mut all, mut versions) = (vec![roo], Vec::new());
    if options.peers.has(Peer::Nginx) {
        all.push(peers::nginx(&context, service.address)?);
        versions.push(format!("nginx {}", nginx::version()));
    }
    if options.peers.has(Peer::Traefik) {
        all.push(peers::traefik(&context, service.address)?);
        versions.push(format!("Traefik {}", traefik::version()));
    }
    let mut loads: Vec<_> =
        [&bare, &rules, &basic].iter().flat_map(|target| all.iter().map(|proxy| (proxy, *target))).collect();
    loads.push((&all[0], &jwt));
    contest::wait_until_served(&loads).await?;
    for proxy in &all {
        check_policies(proxy, &rules, &basic).await?;
    }
    cpu::pin(&[service.server.id()?], proxy::LOAD_CORE)?;
    // All rows alternate, so that each can be compared with the bare route too.
    let figures = contest::measure_plain(options, "policies", &loads).await?;

    let (mut report, mut to_bare) = (Report::default(), Table::new(["CPU time of Roo", "/ bare route"]));
    let names = ["bare route", "50 path rules", "basic auth", "JWT"];
    for (name, row) in names.into_iter().zip(figures.chunks(all.len())) {
        report.add(name, row.to_vec());
        if name != names[0] {
            to_bare.row([name.to_owned(), row[0].cpu.over(&figures[0].cpu).to_string()]);
        }
    }
    let table = report.cpu("request");
    Ok(format!(
        "\n### Policies\n\nPlain HTTP/1.1 beside {}, each with one worker. Every path rule has two header edits, a \
         client list and a rate limit. All requests of a row carry the same credentials: a password (bcrypt) or a token \
         (RS256).\n\n{table}\n{to_bare}",
        versions.join(" and "),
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

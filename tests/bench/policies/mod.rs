//! CPU time per request on routes with policies, beside nginx and Traefik.

mod peers;
pub mod rules;

use anyhow::{Result, ensure};

use crate::contest::{self, Proxy};
use crate::load::Target;
use crate::nginx::{self, Service};
use crate::options::Options;
use crate::peers::Peer;
use crate::series::Series;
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
        versions.push(format!("nginx {}", nginx::version(&nginx::system())));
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
    let figures = contest::cpu_per_request(options, &loads).await?;

    let head =
        ["CPU ms per 1,000 requests"].into_iter().chain(all.iter().map(|proxy| proxy.name)).chain(["Roo / bare"]);
    let mut table =
        Table::new(head.map(str::to_owned).chain(all[1..].iter().map(|peer| format!("Roo / {}", peer.name))));
    let names = ["bare route", "50 path rules with policies", "basic auth, bcrypt", "JWT, RS256"];
    for (name, row) in names.into_iter().zip(figures.chunks(all.len())) {
        let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "–".to_owned());
        let cpu = |column: usize| or_dash(row.get(column).map(|series| format!("{:.1}", series.median())));
        let over = |other: Option<&Series>| or_dash(other.map(|other| row[0].over(other).to_string()));
        let ratios = [figures.first()].into_iter().chain((1..all.len()).map(|column| row.get(column))).map(over);
        table.row([name.to_owned()].into_iter().chain((0..all.len()).map(cpu)).chain(ratios));
    }
    Ok(format!(
        "\n### Policies\n\nPlain HTTP/1.1 beside {}, each with one worker. Every path rule has two header edits, a \
         client list and a rate limit. All requests of a row carry the same credentials.\n\n{table}",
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

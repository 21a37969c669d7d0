//! CPU time of TCP forwarding, per GB and per connection, beside HAProxy.

use std::net::SocketAddr;

use anyhow::Result;
use tokio::process::Command;

use crate::contest::{self, Proxy};
use crate::load::{IN_FLIGHT, Target};
use crate::nginx::Service;
use crate::options::Options;
use crate::peers::Peer;
use crate::proxy::{HOST, LARGE_BYTES, LARGE_PATH, LOAD_CORE};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::process::Process;
use crate::support::wait::until;
use crate::table::Table;
use crate::{cpu, ports, program};

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let context = Context::new();
    let service = Service::start(&context)?;
    let proxies = [
        roo(&context, service.address).await?,
        haproxy(&context, service.address, "HAProxy", "")?,
        haproxy(&context, service.address, "HAProxy with splice", "option splice-response")?,
    ];
    let (download, connection) = (Target::new(HOST, LARGE_PATH), Target { closes: true, ..Target::new(HOST, "/") });
    let loads = [&download, &connection].map(|target| proxies.each_ref().map(|proxy| (proxy, target))).concat();
    contest::wait_until_served(&loads).await?;
    cpu::pin(&[service.server.id()?], LOAD_CORE)?;
    let figures = contest::cpu_per_request(options, &loads).await?;

    let mut table =
        Table::new(["CPU ms", "Roo", "HAProxy", "with `splice-response`", "Roo / HAProxy", "Roo / with splice"]);
    let rows = [("per GB", 1e9 / LARGE_BYTES as f64), ("per 1,000 connections", 1e3)];
    for ((name, requests), row) in rows.into_iter().zip(figures.chunks(proxies.len())) {
        let cpu = |column: usize| format!("{:.1}", row[column].median() * requests / 1e3);
        let over = |column: usize| row[0].over(&row[column]).to_string();
        table.row([name.to_owned(), cpu(0), cpu(1), cpu(2), over(1), over(2)]);
    }
    Ok(format!(
        "\n### TCP\n\nBeside HAProxy {} in TCP mode, each with one worker. {IN_FLIGHT} connections download 1 MiB responses, or carry one \
         small request each.\n\n{table}",
        program::version(&Peer::Haproxy.path(), "-v"),
    ))
}

async fn roo(context: &Context, service: SocketAddr) -> Result<Proxy> {
    let node = Start::new(context, "roo").spawn().await?;
    node.ready().await?;
    let [address] = ports::free()?;
    let (key, route) = (format!("*:{}:tcp", address.port()), format!("tcp://{service}"));
    until("the route is accepted", async || node.route(&key, &route).await).await?;
    Ok(Proxy { name: "Roo", server: node.process.into(), address })
}

fn haproxy(context: &Context, service: SocketAddr, name: &'static str, option: &str) -> Result<Proxy> {
    let [address] = ports::free()?;
    let config = format!(
        "global
  maxconn 4096
  nbthread 1
listen clients
  mode tcp
  {option}
  timeout connect 5s
  timeout client 60s
  timeout server 60s
  bind {address}
  server one {service}
"
    );
    let file = context.path(&format!("haproxy-{}.cfg", address.port()));
    std::fs::write(&file, config)?;
    let mut command = Command::new(Peer::Haproxy.path());
    command.arg("-db").arg("-f").arg(&file);
    Ok(Proxy { name, server: Process::spawn(command, &file.with_extension("log"))?.into(), address })
}

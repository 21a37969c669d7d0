//! CPU time of TCP forwarding, per GB and per connection, beside HAProxy.

use std::net::SocketAddr;

use anyhow::Result;
use tokio::process::Command;

use crate::contest::{self, Proxy, Report};
use crate::load::{IN_FLIGHT, Target};
use crate::nginx::Service;
use crate::options::Options;
use crate::peers::Peer;
use crate::proxy::{HOST, LARGE_PATH, LOAD_CORE};
use crate::roo::Build;
use crate::support::context::Context;
use crate::support::process::Process;
use crate::support::wait::until;
use crate::{cpu, ports};

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let context = Context::new();
    let service = Service::start(&context)?;
    let mut proxies = Vec::new();
    for build in options.builds() {
        proxies.push(roo(&build, &context, service.address).await?);
    }
    if options.peers.has(Peer::Haproxy) {
        proxies.push(haproxy(&context, service.address, "HAProxy", "")?);
        proxies.push(haproxy(&context, service.address, "HAProxy with splice", "option splice-response")?);
    }
    let (download, connection) = (Target::new(HOST, LARGE_PATH), Target { closes: true, ..Target::new(HOST, "/") });
    cpu::pin(&[service.server.id()?], LOAD_CORE)?;
    let mut report = Report::default();
    for (row, target) in [("download of 1 MiB", &download), ("connection with one small request", &connection)] {
        let loads: Vec<_> = proxies.iter().map(|proxy| (proxy, target)).collect();
        contest::wait_until_served(&loads).await?;
        report.add(row, contest::measure_plain(options, row, &loads).await?);
    }
    let table = report.cpu("request");
    Ok(format!(
        "\n### TCP\n\nEach proxy has one worker, and HAProxy is in TCP mode. {IN_FLIGHT} connections download 1 MiB responses, or carry one \
         small request each.\n\n{table}"
    ))
}

async fn roo(build: &Build, context: &Context, service: SocketAddr) -> Result<Proxy> {
    let node = build.start(context).spawn().await?;
    node.ready().await?;
    let [address] = ports::free()?;
    let (key, route) = (format!("*:{}:tcp", address.port()), format!("tcp://{service}"));
    until("the route is accepted", async || node.route(&key, &route).await).await?;
    Ok(Proxy { address, ..build.proxy(node) })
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

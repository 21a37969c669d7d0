//! CPU time, latency and bytes per response of everyday traffic, beside nginx, HAProxy and Caddy.

mod bursts;
mod servers;
pub mod visitors;
mod workloads;

use anyhow::{Context as _, Result};

use crate::contest::{self, Report};
use crate::cpu;
use crate::options::Options;
use crate::proxy::{Front, LOAD_CORE, PROXY_CORE};
use crate::support::context::Context;
use crate::support::wait::until;

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let context = Context::new();
    let (service, fronts) = servers::start(options, &context).await?;
    for front in &fronts {
        for workload in workloads::ALL.iter().filter(|workload| workload.is_served_by(front)) {
            let what = format!("{} serves {}", front.name, workload.name);
            until(&what, async || workload.probe(front).await).await.with_context(|| front.server.output())?;
        }
        cpu::pin(&[front.server.id()?], PROXY_CORE)?;
    }
    cpu::pin(&[service.server.id()?], LOAD_CORE)?;
    let (mut report, log) = (Report::default(), context.path("latencies"));
    for workload in &workloads::ALL {
        let serving = || fronts.iter().filter(|front| workload.is_served_by(front));
        let load = async |front: &Front| workload.run(front, options.round(), &log).await;
        let mut row = contest::measure(options, workload.name, serving(), load).await?;
        if workload.is_compressed() {
            for (figures, front) in row.iter_mut().zip(serving()) {
                figures.is_incomparable = front.name == "HAProxy";
                figures.bytes.push(workload.probe(front).await? as f64);
            }
        }
        report.add(workload.name, row);
    }
    let proxies: Vec<_> = fronts.iter().map(|front| format!("{} {}", front.name, front.version)).collect();
    let mut section = format!(
        "\n### Everyday traffic\n\n{}. Each proxy has one worker on core {PROXY_CORE}; load and service are on core {LOAD_CORE}. Unless \
         stated, requests use TLS, HTTP/1.1 has 32 connections, and HTTP/2 has 8 of 8 streams. The page is 60 KB of program \
         text, and is compressed for each request. Each proxy compresses at its default level; the ratios for compression leave out HAProxy, whose output is much \
         larger. For `site:`, nginx has `open_file_cache`.\n",
        proxies.join(", ")
    );
    if cfg!(debug_assertions) {
        section.push_str(
            "\n**The client for bursts is not optimised, so their latency is too high. Use `make bench`.**\n",
        );
    }
    let bytes = report.table("body bytes per response", |figures| &figures.bytes);
    Ok(format!("{section}\n{}\n{}\n{bytes}", report.cpu("request"), report.latencies()))
}

//! CPU time, latency and memory of application traffic, beside nginx, HAProxy and Caddy: forms, uploads, gRPC, WebSockets and events.

mod clients;
mod events;
mod proxies;
pub mod service;
pub mod workloads;

use anyhow::{Context as _, Result};

use crate::certificate::Certificate;
use crate::contest::{self, Figures, Report};
use crate::load::IN_FLIGHT;
use crate::options::Options;
use crate::proxy::{Front, HOST, LOAD_CORE, PROXY_CORE};
use crate::series::Series;
use crate::support::context::Context;
use crate::support::wait::until;
use crate::{cpu, idle};

/// nginx counts both sides of each towards its 4,096 connections.
const IDLE_WEBSOCKETS: usize = 1_500;
/// These are opened before the memory is first measured. A quick run counts as many.
const FIRST_WEBSOCKETS: usize = 100;

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let context = Context::new();
    let certificate = Certificate::make(&context, HOST)?;
    let service = service::Service::start(&certificate)?;
    let fronts = proxies::start(options, &context, &service, &certificate).await?;
    // First, since any load leaves the proxies memory to use again.
    let (mut memory, count) = (Vec::new(), if options.quick { FIRST_WEBSOCKETS } else { IDLE_WEBSOCKETS });
    for front in &fronts {
        let what = format!("{} serves", front.name);
        until(&what, async || clients::websockets(front, 1).await).await.with_context(|| front.server.output())?;
        cpu::pin(&[front.server.id()?], PROXY_CORE)?;
        let _first = clients::websockets(front, FIRST_WEBSOCKETS).await?;
        let before = idle::memory(front)?;
        let _counted = clients::websockets(front, count).await?;
        let each = idle::memory(front)?.saturating_sub(before) as f64 / count as f64;
        memory.push(Figures { bytes: Series::from_iter([each]), ..Figures::new(front) });
    }
    let mut report = Report::default();
    report.add(&format!("each of {count} idle WebSockets"), memory);
    for workload in &workloads::ALL {
        let load = async |front: &Front| workload.run(front, options, &context).await;
        report.add(workload.name, contest::measure(options, workload.name, &fronts, load).await?);
    }
    events::measure(options, &fronts, &mut report).await?;
    let proxies: Vec<_> = fronts.iter().map(|front| format!("{} {}", front.name, front.version)).collect();
    let mut section = format!(
        "\n### Application traffic\n\n{}. Each proxy has one worker on core {PROXY_CORE}; load and service are on core {LOAD_CORE}. \
         Clients use TLS. The service reads each body and responds with 2 KB. Roo reads a form before it forwards \
         the form, and the peers stream it. Small requests use 32 connections or streams, and large ones four \
         connections. Each stream has 50 events a second, and an event's latency is its age on arrival. The clients that open TLS \
         connections make {IN_FLIGHT} full handshakes at once, every {} ms.\n",
        proxies.join(", "),
        events::BURST_INTERVAL.as_millis(),
    );
    if cfg!(debug_assertions) {
        section.push_str("\n**The service and some clients are not optimised. Use `make bench`.**\n");
    }
    let memory = report.table("bytes of resident memory", |figures| &figures.bytes);
    Ok(format!("{section}\n{}\n{}\n{memory}", report.cpu("operation"), report.latencies()))
}

//! CPU time, latency and bytes per response of everyday traffic, beside nginx, HAProxy and Caddy.

mod bursts;
mod servers;
mod workloads;

use std::fmt::Write as _;

use anyhow::{Context as _, Result};

use crate::cpu;
use crate::options::Options;
use crate::proxy::{Front, LOAD_CORE, PROXY_CORE};
use crate::series::Series;
use crate::support::context::Context;
use crate::support::wait::until;
use crate::table::Table;
use workloads::Workload;

const QUANTITIES: [&str; 4] = ["CPU µs per request", "p50 latency, µs", "p99 latency, µs", "body bytes per response"];

/// Those of one proxy in one workload; `None` if it cannot serve that.
type Figures = Option<[Series; QUANTITIES.len()]>;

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
    let names = || fronts.iter().map(|front| front.name);
    let mut tables = QUANTITIES.map(|first| Table::new([first].into_iter().chain(names()).chain(["Roo / best peer"])));
    for workload in &workloads::ALL {
        let figures = measure(options, &context, workload, &fronts).await?;
        for (quantity, table) in tables.iter_mut().enumerate() {
            let series: Vec<_> = figures.iter().map(|own| Some(&own.as_ref()?[quantity])).collect();
            table.row(row(workload, &fronts, &series));
        }
    }
    let proxies: Vec<_> = fronts.iter().map(|front| format!("{} {}", front.name, front.version)).collect();
    let mut section = format!(
        "\n### Everyday traffic\n\n{}. Each proxy has one worker on core {PROXY_CORE}; load and service are on core {LOAD_CORE}. All \
         requests use TLS. HTTP/1.1 has 32 connections unless stated, and HTTP/2 has 8 of 8 streams. The page is 60 KB of program \
         text. Each proxy compresses at its default level; the ratios for compression leave out HAProxy, whose output is much \
         larger. For `site:`, nginx has `open_file_cache`.\n",
        proxies.join(", ")
    );
    if cfg!(debug_assertions) {
        section.push_str(
            "\n**The client for bursts is not optimised, so their latency is too high. Use `make bench`.**\n",
        );
    }
    tables.iter().try_for_each(|table| write!(section, "\n{table}"))?;
    Ok(section)
}

async fn measure(options: &Options, context: &Context, workload: &Workload, fronts: &[Front]) -> Result<Vec<Figures>> {
    let mut all: Vec<Figures> =
        fronts.iter().map(|front| workload.is_served_by(front).then(Default::default)).collect();
    let log = context.path("latencies");
    for round in 1..=options.rounds {
        for (front, figures) in fronts.iter().zip(&mut all) {
            let Some(figures) = figures else { continue };
            let (what, roots) = (format!("{}, round {round}, {}", workload.name, front.name), [front.server.id()?]);
            let before = cpu::spent(&roots)?;
            let latencies = workload.run(front, options.round(), &log).await.context(what.clone())?;
            let micros = (cpu::spent(&roots)? - before).as_secs_f64() * 1e6 / latencies.len() as f64;
            let latencies = Series::from_iter(latencies);
            let values = [micros, latencies.median(), latencies.p99(), workload.probe(front).await? as f64];
            eprintln!("{what}: {values:.0?}");
            figures.iter_mut().zip(values).for_each(|(series, value)| series.push(value));
        }
    }
    Ok(all)
}

fn row(workload: &Workload, fronts: &[Front], series: &[Option<&Series>]) -> Vec<String> {
    let peers = fronts.iter().zip(series).skip(1).filter_map(|(front, series)| Some((front.name, (*series)?)));
    let comparable = peers.filter(|(name, _)| !workload.is_compressed() || *name != "HAProxy");
    let best = comparable.min_by(|(_, a), (_, b)| a.median().total_cmp(&b.median()));
    let ratio = series[0].zip(best).map(|(roo, (name, best))| format!("{}, {name}", roo.over(best)));
    let cells = series.iter().map(|series| series.map(|series| format!("{:.0}", series.median()))).chain([ratio]);
    [workload.name.to_owned()].into_iter().chain(cells.map(|cell| cell.unwrap_or_else(|| "–".to_owned()))).collect()
}

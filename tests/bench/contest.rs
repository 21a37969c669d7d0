//! Measures several proxies in alternating rounds, and formats the tables that compare them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};

use crate::cpu;
use crate::load::{self, Answers, Target};
use crate::options::Options;
use crate::proxy::{Front, PROXY_CORE};
use crate::roo::BASELINE;
use crate::series::{Series, figure};
use crate::server::Server;
use crate::support::wait::until;
use crate::table::Table;

/// A proxy under load.
pub trait Contender {
    /// The heading of its column.
    fn name(&self) -> &'static str;
    /// The roots of the process trees whose CPU time counts.
    fn processes(&self) -> Result<Vec<u32>>;
}

impl Contender for Front {
    fn name(&self) -> &'static str {
        self.name
    }

    fn processes(&self) -> Result<Vec<u32>> {
        Ok(vec![self.server.id()?])
    }
}

/// A running proxy with one plain listener.
pub struct Proxy {
    pub name: &'static str,
    pub server: Server,
    pub address: SocketAddr,
}

impl Contender for (&Proxy, &Target) {
    fn name(&self) -> &'static str {
        self.0.name
    }

    fn processes(&self) -> Result<Vec<u32>> {
        Ok(vec![self.0.server.id()?])
    }
}

/// The rounds of one proxy in one row. A quantity that the row does not measure is empty.
#[derive(Debug, Clone, Default)]
pub struct Figures {
    pub name: &'static str,
    /// Shown, but never taken as the best peer, since it does different work.
    pub is_incomparable: bool,
    /// Microseconds per request.
    pub cpu: Series,
    /// Requests per second.
    pub rate: Series,
    /// Microseconds.
    pub p50: Series,
    pub p99: Series,
    pub bytes: Series,
}

impl Figures {
    pub fn new(contender: &impl Contender) -> Self {
        Self { name: contender.name(), ..Self::default() }
    }

    /// Adds a round: runs `load`, and counts the CPU time of `contender` meanwhile.
    pub async fn record(
        &mut self,
        row: &str,
        contender: &impl Contender,
        load: impl Future<Output = Result<Answers>>,
    ) -> Result<()> {
        let (what, processes) = (format!("{row}, {}", self.name), contender.processes()?);
        let before = thread_nanos(&processes)?;
        let answers = load.await.context(what.clone())?;
        let spent = |(thread, nanos): (&_, &u64)| nanos.saturating_sub(before.get(thread).copied().unwrap_or(0));
        let micros = thread_nanos(&processes)?.iter().map(spent).sum::<u64>() as f64 / 1e3 / answers.count;
        eprintln!("{what}: {micros:.1} µs, {:.0}/s", answers.per_second);
        self.cpu.push(micros);
        self.rate.push(answers.per_second);
        self.record_latencies(answers.latencies);
        Ok(())
    }

    pub fn record_latencies(&mut self, micros: Vec<f64>) {
        if !micros.is_empty() {
            let latencies = Series::from_iter(micros);
            self.p50.push(latencies.median());
            self.p99.push(latencies.p99());
        }
    }
}

/// The CPU time of each thread of the process trees. [`cpu::spent`] counts ticks of 10 ms, which are too coarse for a
/// short round of a mostly idle proxy.
fn thread_nanos(roots: &[u32]) -> Result<BTreeMap<std::path::PathBuf, u64>> {
    let threads = cpu::tree(roots)?.into_iter().flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task")));
    let times = threads.flatten().flatten().filter_map(|thread| {
        // A thread may have ended since it was listed.
        let line = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
        Some((thread.path(), line.split(' ').next()?.parse().ok()?))
    });
    let times: BTreeMap<_, _> = times.collect();
    ensure!(times.values().any(|nanos| *nanos > 0), "no CPU time in /proc/PID/task/*/schedstat for {roots:?}");
    Ok(times)
}

/// Loads the contenders one after the other, round by round.
pub async fn measure<'a, C: Contender + 'a>(
    options: &Options,
    row: &str,
    contenders: impl IntoIterator<Item = &'a C>,
    load: impl AsyncFn(&C) -> Result<Answers>,
) -> Result<Vec<Figures>> {
    let mut all: Vec<_> = contenders.into_iter().map(|contender| (contender, Figures::new(contender))).collect();
    for round in 1..=options.rounds {
        for (contender, figures) in &mut all {
            figures.record(&format!("{row}, round {round}"), *contender, load(contender)).await?;
        }
    }
    Ok(all.into_iter().map(|(_, figures)| figures).collect())
}

/// Waits until each proxy responds to its request with 200.
pub async fn wait_until_served(loads: &[(&Proxy, &Target)]) -> Result<()> {
    for (proxy, target) in loads {
        let what = format!("{} serves {}{}", proxy.name, target.host, target.path);
        let served = until(&what, async || {
            let response = target.send(proxy.address).await?;
            ensure!(response.status == 200, "{} {}", response.status, response.text());
            Ok(())
        });
        served.await.with_context(|| proxy.server.output())?;
    }
    Ok(())
}

/// As [`measure`], over plain HTTP/1.1. Pins the proxies to their core.
pub async fn measure_plain(options: &Options, row: &str, loads: &[(&Proxy, &Target)]) -> Result<Vec<Figures>> {
    for load in loads {
        cpu::pin(&load.processes()?, PROXY_CORE)?;
    }
    measure(options, row, loads, async |(proxy, target)| load::plain(proxy.address, target, options.round()).await)
        .await
}

/// The rows of a part. Roo is the first in each, and a peer may be missing from some. The baseline does not count as a peer.
#[derive(Default)]
pub struct Report {
    rows: Vec<(String, Vec<Figures>)>,
}

impl Report {
    pub fn add(&mut self, row: &str, figures: Vec<Figures>) {
        self.rows.push((row.to_owned(), figures));
    }

    /// CPU time, and the rates of Roo and of the fastest peer.
    pub fn cpu(&self, unit: &str) -> Table {
        let rates = |row: &[Figures]| {
            let fastest = peers(row).map(|peer| peer.rate.median()).fold(f64::NAN, f64::max);
            vec![figure(row[0].rate.median()), figure(fastest)]
        };
        self.table_with(
            &format!("CPU µs per {unit}"),
            |figures| &figures.cpu,
            &["requests/s: Roo", "fastest peer"],
            rates,
        )
    }

    /// The tables of p50 and p99.
    pub fn latencies(&self) -> String {
        let p50 = self.table("p50 latency, µs", |figures| &figures.p50);
        format!("{p50}\n{}", self.table("p99 latency, µs", |figures| &figures.p99))
    }

    /// A quantity of which less is better, in the rows that measure it.
    pub fn table(&self, title: &str, of: fn(&Figures) -> &Series) -> Table {
        self.table_with(title, of, &[], |_| Vec::new())
    }

    fn table_with(
        &self,
        title: &str,
        of: fn(&Figures) -> &Series,
        more_headings: &[&str],
        more_cells: impl Fn(&[Figures]) -> Vec<String>,
    ) -> Table {
        let mut names = Vec::new();
        for figures in self.rows.iter().flat_map(|(_, row)| row) {
            if !names.contains(&figures.name) {
                names.push(figures.name);
            }
        }
        let has_baseline = names.contains(&BASELINE);
        let ratio_headings: &[&str] =
            if has_baseline { &["Roo / baseline", "Roo / best peer"] } else { &["Roo / best peer"] };
        let mut table = Table::new([&[title], &names[..], ratio_headings, more_headings].concat());
        for (name, row) in self.rows.iter().filter(|(_, row)| !of(&row[0]).median().is_nan()) {
            let cells = names.iter().map(|name| {
                let figures = row.iter().find(|figures| figures.name == *name);
                figures.map(|figures| figure(of(figures).median())).unwrap_or_default()
            });
            let ratio_to = |other: Option<&Series>| other.map(|other| of(&row[0]).over(other).to_string());
            let baseline = row.iter().find(|figures| figures.name == BASELINE).map(of);
            let best = peers(row).map(of).min_by(|a, b| a.median().total_cmp(&b.median()));
            let mut ratios = Vec::new();
            if has_baseline {
                ratios.push(ratio_to(baseline).unwrap_or_default());
            }
            ratios.push(ratio_to(best).unwrap_or_default());
            table.row([name.clone()].into_iter().chain(cells).chain(ratios).chain(more_cells(row)));
        }
        table
    }
}

fn peers(row: &[Figures]) -> impl Iterator<Item = &Figures> {
    row.iter().skip(1).filter(|figures| !figures.is_incomparable && figures.name != BASELINE)
}

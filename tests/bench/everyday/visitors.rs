//! The latency of new visitors while established clients keep the proxy's core full.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http::Method;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::servers;
use crate::contest::{Figures, Report};
use crate::options::Options;
use crate::proxy::{Front, HOST, LARGE_PATH, LOAD_CORE, PROXY_CORE};
use crate::series::figure;
use crate::support::api::{request, send};
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::wait::until;
use crate::table::Table;
use crate::{cpu, load, program};

const VISITORS_PER_SECOND: u32 = 100;
/// The load runs alone for so long, and the visitors then arrive during a round.
const WARM_UP: Duration = Duration::from_secs(3);
/// A visitor who gets no response counts with this latency.
const TIMEOUT: Duration = Duration::from_secs(10);

const GZIP: &str = "-Haccept-encoding: gzip";
const PAGE: &str = "/compressed/page.html";

/// How the visitors connect.
#[derive(Clone, Copy)]
enum Scheme {
    Http,
    Https,
}

/// The name of a load, its path, the arguments of h2load, and the visitors' scheme.
const LOADS: [(&str, &str, &[&str], Scheme); 6] = [
    ("100 bytes, 200 connections", "/", &["--h1", "-c200"], Scheme::Https),
    ("100 bytes by HTTP/2, 50 connections with 8 streams", "/", &["-c50", "-m8"], Scheme::Https),
    ("the page by gzip, 200 connections", PAGE, &["--h1", "-c200", GZIP], Scheme::Https),
    ("the same, and visitors by plain HTTP", PAGE, &["--h1", "-c200", GZIP], Scheme::Http),
    ("the page by gzip and HTTP/2, 25 connections with 8 streams", PAGE, &["-c25", "-m8", GZIP], Scheme::Https),
    ("1 MiB downloads, 100 connections", LARGE_PATH, &["--h1", "-c100"], Scheme::Https),
];

#[derive(Clone)]
enum Visitor {
    Http(SocketAddr),
    Https(Https, SocketAddr),
}

impl Visitor {
    fn of(front: &Front, scheme: Scheme) -> Result<Visitor> {
        Ok(match scheme {
            Scheme::Http => Visitor::Http(front.http),
            Scheme::Https => Visitor::Https(Https::trusting_by_x25519(&front.roots)?, front.https),
        })
    }

    /// Makes one request on a new connection.
    async fn visit(&self) -> Result<()> {
        match self {
            Visitor::Http(address) => ensure!(send(*address, request(Method::GET, HOST, "/", "")).await?.status == 200),
            Visitor::Https(client, address) => {
                client.handshake(*address, HOST).await?;
            }
        }
        Ok(())
    }
}

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let context = Context::new();
    let (service, mut fronts) = servers::start(options, &context).await?;
    fronts.retain(|front| front.name != "Caddy");
    for front in &fronts {
        let client = Https::trusting_by_x25519(&front.roots)?;
        let served = until("the proxy serves", async || client.handshake(front.https, HOST).await).await;
        served.with_context(|| front.server.output())?;
        cpu::pin(&[front.server.id()?], PROXY_CORE)?;
    }
    cpu::pin(&[service.server.id()?], LOAD_CORE)?;
    let mut report = Report::default();
    let mut rates = Table::new(["the others' requests/s"].into_iter().chain(fronts.iter().map(|front| front.name)));
    for (name, path, arguments, scheme) in LOADS {
        let mut row: Vec<_> = fronts.iter().map(Figures::new).collect();
        for _ in 0..options.rounds {
            for (front, figures) in fronts.iter().zip(&mut row) {
                let measured = round(front, path, arguments, scheme, options.round()).await;
                let (rate, latencies) = measured.with_context(|| format!("{name}, {}", front.name))?;
                figures.rate.push(rate);
                figures.record_latencies(latencies);
                eprintln!("{name}, {}: {rate:.0}/s, p50 so far {:.0} ms", front.name, figures.p50.median());
            }
        }
        rates.row([name.to_owned()].into_iter().chain(row.iter().map(|figures| figure(figures.rate.median()))));
        report.add(name, row);
    }
    Ok(format!(
        "\n### A full core\n\nh2load keeps the proxy's core full. After {WARM_UP:?}, {VISITORS_PER_SECOND} new visitors arrive each \
         second, each with a new connection, one request for 100 bytes and a timeout of {TIMEOUT:?}.\n\n{}\n{}\n{rates}",
        report.table("a visitor's p50, ms", |figures| &figures.p50),
        report.table("a visitor's p99, ms", |figures| &figures.p99),
    ))
}

/// The others' rate from the first visitor on, and the visitors' latencies in milliseconds.
async fn round(
    front: &Front,
    path: &str,
    arguments: &[&str],
    scheme: Scheme,
    duration: Duration,
) -> Result<(f64, Vec<f64>)> {
    // The end of the load would serve the visitors who still wait.
    let measured = duration + TIMEOUT;
    let mut command = Command::new(program::path("taskset"));
    command.arg("-c").arg(LOAD_CORE.to_string()).arg(program::path("h2load")).args(arguments);
    command.arg(format!("--warm-up-time={}", WARM_UP.as_secs())).arg(format!("-D{}", measured.as_secs()));
    command.arg(format!("--connect-to={}", front.https)).arg(format!("https://{HOST}:{}{path}", front.https.port()));
    let visits = visit(Visitor::of(front, scheme)?, duration, measured);
    let (others, latencies) =
        tokio::try_join!(load::count(command, WARM_UP + measured, load::h2load), load::on_load_core(visits))?;
    Ok((others.per_second, latencies))
}

/// Visitors arrive for as long as the others' rate is `measured`. Those of the first `duration` count, since the load outlasts
/// their timeout.
async fn visit(visitor: Visitor, duration: Duration, measured: Duration) -> Result<Vec<f64>> {
    sleep(WARM_UP).await;
    let (began, mut visits) = (Instant::now(), JoinSet::new());
    let offsets = (0..).map(|number| Duration::from_secs(number) / VISITORS_PER_SECOND);
    for offset in offsets.take_while(|offset| *offset < measured) {
        let visitor = visitor.clone();
        let due = began + offset;
        sleep_until(due).await;
        visits.spawn(async move {
            let is_served = matches!(timeout_at(due + TIMEOUT, visitor.visit()).await, Ok(Ok(())));
            (offset < duration).then(|| if is_served { due.elapsed() } else { TIMEOUT })
        });
    }
    Ok(visits.join_all().await.into_iter().flatten().map(|latency| latency.as_secs_f64() * 1e3).collect())
}

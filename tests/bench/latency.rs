//! How long requests take at a load that the peers bear: seven tenths of what nginx can do at most.
//!
//! At a given rate h2load looks every ten milliseconds what is due and asks for that one by one; all clients of one
//! process look at the same moment, and so measure how long the proxy takes for as many requests at once. Hence each
//! client is a process of its own, which looks when it happens to.

use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use futures_util::future::try_join_all;
use tokio::process::Command;

use crate::contest::{self, Report};
use crate::load::Answers;
use crate::options::Options;
use crate::peers::Peer;
use crate::program;
use crate::proxy::{Front, HOST, LOAD_CORE};
use crate::series::{Series, figure};
use crate::support::context::Context;

const CLIENTS: u32 = 32;
/// The part of nginx's maximum that is asked for.
const LOAD: f64 = 0.7;
/// Finds that maximum with the same clients. They take more CPU time than one process with as many connections, and above their own
/// maximum, the latency is only that of the queue on their core.
const UNREACHABLE_RATE: f64 = 10_000.0;

/// The clients start on the upstream's core, so until all of them run, a request mostly waits for their start-up.
const WARM_UP: Duration = Duration::from_secs(2);

/// A request that succeeded.
struct Timing {
    start: SystemTime,
    micros: u64,
}

/// Measures all proxies but Traefik and Caddy, which cannot sustain this load; gives a part of a section in Markdown.
pub async fn run(options: &Options, context: &Context, fronts: &[Front]) -> Result<String> {
    let Some(nginx) = fronts.iter().find(|front| front.name == Peer::Nginx.name()) else {
        return Ok("\nLatency is left out: it needs nginx.\n".to_owned());
    };
    let fronts = fronts.iter().filter(|front| ![Peer::Traefik.name(), Peer::Caddy.name()].contains(&front.name));
    let mut most = Series::default();
    for _ in 0..3 {
        most.push(paced(nginx, UNREACHABLE_RATE, Duration::from_secs(1), context).await?.len() as f64);
    }
    let rate = (most.median() * LOAD / f64::from(CLIENTS)).max(1.0).round();
    let row = format!("HTTP/1.1 over TLS at {} requests/s", figure(rate * f64::from(CLIENTS)));
    let figures = contest::measure(options, &row, fronts, async |front| {
        let times = paced(front, rate, options.round(), context).await?;
        Answers::timed(times.into_iter().map(|micros| micros as f64).collect(), options.round())
    });
    let mut report = Report::default();
    report.add(&row, figures.await?);
    Ok(format!(
        "\nAt {LOAD} of nginx's maximum, from {CLIENTS} times h2load with a connection each:\n\n{}",
        report.latencies()
    ))
}

/// Asks `front` at a `rate` of requests a second from each client; how long each took, in microseconds.
async fn paced(front: &Front, rate: f64, duration: Duration, context: &Context) -> Result<Vec<u64>> {
    let arguments = ["-c1".to_owned(), format!("--rps={rate}")];
    let logs: Vec<_> = (0..CLIENTS).map(|client| context.path(&format!("latencies.{client}"))).collect();

    let warm = SystemTime::now() + WARM_UP;
    let clients = logs.iter().map(|log| load(front, &arguments, WARM_UP + duration, log));
    let requests = try_join_all(clients).await?.into_iter().flatten();

    let measured = warm..warm + duration;
    Ok(requests.filter(|request| measured.contains(&request.start)).map(|request| request.micros).collect())
}

/// Asks `front` by one h2load with these arguments.
async fn load(front: &Front, arguments: &[String], duration: Duration, log: &Path) -> Result<Vec<Timing>> {
    if log.exists() {
        std::fs::remove_file(log)?;
    }
    let mut command = Command::new(program::path("taskset"));
    command.arg("-c").arg(LOAD_CORE.to_string()).arg(program::path("h2load")).arg("--h1").args(arguments);
    command.arg(format!("-D{}", seconds(duration))).arg(format!("--log-file={}", log.display()));
    command.arg(format!("--connect-to={}", front.https)).arg(format!("https://{HOST}:{}/", front.https.port()));
    let output = tokio::time::timeout(duration + Duration::from_secs(30), command.kill_on_drop(true).output());
    let output = output.await.context("the load generator does not end")?.context("the load generator")?;
    ensure!(output.status.success(), "h2load: {}", String::from_utf8_lossy(&output.stderr));
    let lines = std::fs::read_to_string(log)?;
    let times: Vec<Timing> = lines.lines().filter_map(timing).collect();
    // The end cuts what is under way.
    let failed = lines.lines().count() - times.len();
    ensure!(!times.is_empty() && failed <= CLIENTS as usize, "{failed} requests to {} failed", front.name);
    Ok(times)
}

fn timing(line: &str) -> Option<Timing> {
    let (start, _) = line.split_once('\t')?;
    let start = SystemTime::UNIX_EPOCH + Duration::from_micros(start.parse().ok()?);
    Some(Timing { start, micros: answered(line)? })
}

fn seconds(duration: Duration) -> u64 {
    duration.as_secs().max(1)
}

/// How long a request took that succeeded, of a line of h2load's log: when it began, its status, its time.
pub fn answered(line: &str) -> Option<u64> {
    let fields: Vec<&str> = line.split('\t').collect();
    let [_, "200", time, ..] = fields.as_slice() else { return None };
    time.parse().ok()
}

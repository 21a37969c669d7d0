//! What a request costs Roo in instructions of its own, counted by callgrind. Unlike time it is the same on every
//! machine, so that a change for the worse shows, and ends the benchmark with an error.
//!
//! The profile of each row stays in `target/tmp/instructions`, for `callgrind_annotate`.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures_util::FutureExt as _;
use tokio::process::Command;

use crate::load::Target;
use crate::nginx::Service;
use crate::policies::rules::{self, Targets};
use crate::program;
use crate::proxy::{Front, HOST, Logs};
use crate::roo;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::wait::until;
use crate::table::Table;

/// Requests of the shorter of two counts; their difference is free of what there is once.
const REQUESTS: usize = 2_000;

/// How long a node is watched that is asked nothing.
const AT_REST: Duration = Duration::from_secs(3);

/// One way of a request through the proxy.
struct Way {
    name: &'static str,
    scheme: &'static str,
    /// What h2load is told.
    load: &'static [&'static str],
    target: fn(&Targets) -> &Target,
    /// More instructions than this are an error.
    limit: f64,
}

/// With room for what processors differ by: the C library has other ways to copy on each.
const WAYS: [Way; 6] = [
    PLAIN,
    Way { name: "HTTP/1.1 over TLS", scheme: "https", limit: 18_000.0, ..PLAIN },
    Way { name: "HTTP/2 over TLS", scheme: "https", load: &["-c8", "-m4"], limit: 36_000.0, ..PLAIN },
    Way { name: "50 path rules with policies", target: |targets| &targets.rules, limit: 16_500.0, ..PLAIN },
    Way { name: "basic auth, cached", target: |targets| &targets.basic, limit: 21_000.0, ..PLAIN },
    Way { name: "JWT, cached", target: |targets| &targets.jwt, limit: 16_500.0, ..PLAIN },
];

const PLAIN: Way = Way {
    name: "plain HTTP/1.1",
    scheme: "http",
    load: &["--h1", "-c8"],
    target: |targets| &targets.bare,
    limit: 11_500.0,
};

/// The same with an access log.
const LOGGED_WAYS: [Way; 1] = [Way { name: "plain HTTP/1.1 with an access log", limit: 15_000.0, ..PLAIN }];

/// Counts; gives a section in Markdown.
///
/// # Errors
///
/// If a way costs more than its limit, or callgrind can't be had.
pub async fn run() -> Result<String> {
    let mut table = Table::new(["user instructions per request", "Roo", "limit"]);
    let is_within =
        count_all(&WAYS, Logs::Off, &mut table).await? & count_all(&LOGGED_WAYS, Logs::On, &mut table).await?;
    ensure!(is_within, "a request costs more instructions than its limit:\n{table}");
    Ok(format!(
        "\n### Instructions of a request\n\nIn user space, by callgrind, of the whole process less what it does at rest, everything on that is on \
         by default; one proxy thread, the service as above.\n\n{table}"
    ))
}

/// Returns whether all are within their limits.
async fn count_all(ways: &[Way], logs: Logs, table: &mut Table) -> Result<bool> {
    let context = Context::new();
    let service = Service::start(&context)?;
    let counts = context.path("counts");
    // It runs one thread at a time, and one of sled's that spins for another could keep its turn for ever.
    let tool = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes"].map(str::to_owned);
    let start = Start::new(&context, "roo")
        .under(tool.into_iter().chain([format!("--callgrind-out-file={}", counts.display())]));
    let node = roo::logging(start, &context, logs)?.spawn().await?;
    node.ready().await?;
    let targets = rules::write(&node, service.address).await?;
    node.route(&format!("{HOST}:https"), &format!("http://{}", service.address)).await?;
    let front = roo::front(node).await?;
    let https = Https::trusting(&front.roots)?;
    until("Roo serves", async || {
        ensure!(https.get(front.https, HOST, "/").await?.status == 200, "not yet");
        Ok(())
    })
    .await?;
    let counter = Counter { pid: front.server.id()?.to_string(), file: counts };
    let mut is_within = true;
    for way in ways {
        let count = counter.per_request(way, (way.target)(&targets), &front).await?;
        eprintln!("{}: {count:.0} instructions", way.name);
        is_within &= count <= way.limit;
        table.row([way.name.to_owned(), format!("{count:.0}"), format!("{:.0}", way.limit)]);
    }
    Ok(is_within)
}

/// A process under callgrind.
struct Counter {
    pid: String,
    /// What it writes its counts to, with a number behind it.
    file: PathBuf,
}

impl Counter {
    async fn per_request(&self, way: &Way, target: &Target, front: &Front) -> Result<f64> {
        load(way, target, front, REQUESTS / 4).await?;
        self.control(&["-i", "on"]).await?;
        let (fewer, shorter, _) = self.count(load(way, target, front, REQUESTS)).await?;
        let (more, longer, profile) = self.count(load(way, target, front, 2 * REQUESTS)).await?;
        let (at_rest, rested, _) = self.count(tokio::time::sleep(AT_REST).map(Ok)).await?;
        self.control(&["-i", "off"]).await?;
        let profiles = Path::new(env!("CARGO_TARGET_TMPDIR")).join("instructions");
        std::fs::create_dir_all(&profiles)?;
        std::fs::write(profiles.join(way.name.replace(|c: char| !c.is_alphanumeric(), "-")), profile)?;
        // The store's clocks tick on, however slow callgrind and the machine make the requests.
        let anyway = at_rest / rested * (longer - shorter);
        Ok((more - fewer - anyway) / REQUESTS as f64)
    }

    /// Instructions, seconds and the profile of some work.
    async fn count(&self, work: impl Future<Output = Result<()>>) -> Result<(f64, f64, String)> {
        let before = dumps(&self.file)?;
        self.control(&["-z"]).await?;
        let began = Instant::now();
        work.await?;
        self.control(&["-d"]).await?;
        let seconds = began.elapsed().as_secs_f64();
        let new =
            dumps(&self.file)?.into_iter().find(|dump| !before.contains(dump)).context("callgrind wrote no counts")?;
        let text = std::fs::read_to_string(new)?;
        let total = text.lines().rev().find_map(|line| line.strip_prefix("totals: ")).context("there is no total")?;
        Ok((total.trim().parse().context("the total is no number")?, seconds, text))
    }

    async fn control(&self, arguments: &[&str]) -> Result<()> {
        let mut command = Command::new(program::path("callgrind_control"));
        let output = command.args(arguments).arg(&self.pid).output().await?;
        ensure!(output.status.success(), "callgrind_control: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}

/// The files that callgrind has written.
fn dumps(file: &Path) -> Result<Vec<PathBuf>> {
    let directory = file.parent().context("the file is in a directory")?;
    let name = format!("{}.", file.file_name().context("the file has a name")?.to_string_lossy());
    let entries = std::fs::read_dir(directory)?.filter_map(Result::ok);
    Ok(entries
        .map(|entry| entry.path())
        .filter(|path| path.file_name().is_some_and(|own| own.to_string_lossy().starts_with(&name)))
        .collect())
}

async fn load(way: &Way, target: &Target, front: &Front, requests: usize) -> Result<()> {
    let address = if way.scheme == "http" { front.http } else { front.https };
    let mut command = Command::new(program::path("h2load"));
    command.args(way.load).arg(format!("-n{requests}")).arg(format!("--connect-to={address}"));
    command.args(target.header_arguments());
    command.arg(format!("{}://{}:{}{}", way.scheme, target.host, address.port(), target.path));
    let output = command.kill_on_drop(true).output().await?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(text.contains(&format!("{requests} succeeded")), "not every request succeeded:\n{text}");
    Ok(())
}

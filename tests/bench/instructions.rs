//! What a request costs Roo in instructions of its own, counted by callgrind. Unlike time it is the same on every
//! machine, so that a change for the worse shows, and ends the benchmark with an error.
//!
//! Threads that do not work for the requests are left out, and the lowest of several counts is taken, so that a busy machine
//! changes little.
//!
//! The profile of the busiest thread of each row stays in `target/tmp/instructions`, for `callgrind_annotate`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures_util::FutureExt as _;
use tokio::process::Command;

use crate::load::Target;
use crate::nginx::Service;
use crate::policies::rules::{self, Targets};
use crate::program;
use crate::proxy::{HOST, Logs};
use crate::roo;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::wait::until;
use crate::table::Table;

/// On a busy machine, each wake-up serves fewer requests, which only adds instructions.
const ROUNDS: usize = 3;

/// A thread works for the requests if it executes so many times more instructions per second than at rest.
const ACTIVE_FACTOR: f64 = 5.0;

/// How long a node is watched that is asked nothing.
const AT_REST: Duration = Duration::from_secs(3);

/// One way of a request through the proxy.
struct Way {
    name: &'static str,
    scheme: &'static str,
    /// What h2load is told.
    load: &'static [&'static str],
    target: fn(&Targets) -> &Target,
    /// Requests of the shorter of two counts; their difference is free of what there is once.
    requests: usize,
    /// More instructions than this are an error.
    limit: f64,
}

/// Each limit is 3 % above the count of commit 4b42354. A busy machine exceeds it.
const WAYS: [Way; 6] = [
    PLAIN,
    Way { name: "HTTP/1.1 over TLS", scheme: "https", limit: 16_080.0, ..PLAIN },
    Way { name: "HTTP/2 over TLS", scheme: "https", load: &["-c8", "-m4"], limit: 31_400.0, ..PLAIN },
    Way { name: "50 path rules with policies", target: |targets| &targets.rules, limit: 13_920.0, ..PLAIN },
    Way { name: "basic auth, cached", target: |targets| &targets.basic, limit: 17_740.0, ..PLAIN },
    Way { name: "JWT, cached", target: |targets| &targets.jwt, limit: 12_620.0, ..PLAIN },
];

const PLAIN: Way = Way {
    name: "plain HTTP/1.1",
    scheme: "http",
    load: &["--h1", "-c8"],
    target: |targets| &targets.bare,
    requests: 2_000,
    limit: 10_240.0,
};

/// A durable write of 100 bytes through the API. With one client, each is a log entry of its own.
const WRITE: Way =
    Way { name: "store write", load: &["--h1", "-c1", "-H:method: PUT"], requests: 300, limit: 153_250.0, ..PLAIN };

/// The same with an access log.
const LOGGED_WAYS: [Way; 1] = [Way { name: "plain HTTP/1.1 with an access log", limit: 14_260.0, ..PLAIN }];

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
        "\n### Instructions of a request\n\nIn user space, by callgrind, of the active threads less what they do at rest, everything on that is on \
         by default; one proxy thread, the service as above.\n\n{table}"
    ))
}

/// Returns whether all are within their limits.
async fn count_all(ways: &[Way], logs: Logs, table: &mut Table) -> Result<bool> {
    let context = Context::new();
    let service = Service::start(&context)?;
    let counts = context.path("counts");
    // It runs one thread at a time, and one of sled's that spins for another could keep its turn for ever.
    let tool = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes", "--separate-threads=yes"]
        .map(str::to_owned);
    let start = Start::new(&context, "roo")
        .under(tool.into_iter().chain([format!("--callgrind-out-file={}", counts.display())]));
    let node = roo::logging(start, &context, logs)?.spawn().await?;
    node.ready().await?;
    let targets = rules::write(&node, service.address).await?;
    node.route(&format!("{HOST}:https"), &format!("http://{}", service.address)).await?;
    let api = node.api.clone();
    let front = roo::front(node).await?;
    let https = Https::trusting(&front.roots)?;
    until("Roo serves", async || {
        ensure!(https.get(front.https, HOST, "/").await?.status == 200, "not yet");
        Ok(())
    })
    .await?;
    let counter = Counter { pid: front.server.id()?.to_string(), file: counts };
    let address = |way: &Way| if way.scheme == "http" { front.http } else { front.https };
    let mut loads: Vec<_> =
        ways.iter().map(|way| (way, arguments(way, (way.target)(&targets), address(way)))).collect();
    if matches!(logs, Logs::Off) {
        let value = context.path("value");
        std::fs::write(&value, [b'v'; 100])?;
        let authorization = api.token.map(|token| format!("Bearer {token}"));
        let target = Target { authorization, ..Target::new("localhost", "/roo/v1/kv/bench") };
        let mut arguments = arguments(&WRITE, &target, api.address);
        arguments.push(format!("--data={}", value.display()));
        loads.push((&WRITE, arguments));
    }
    let mut is_within = true;
    for (way, arguments) in loads {
        let count = counter.per_request(way, &arguments).await?;
        eprintln!("{}: {count:.0} instructions", way.name);
        is_within &= count <= way.limit;
        table.row([way.name.to_owned(), format!("{count:.0}"), format!("{:.0}", way.limit)]);
    }
    Ok(is_within)
}

/// A process under callgrind.
struct Counter {
    pid: String,
    /// What it writes its counts to, with the numbers of the dump and the thread behind it.
    file: PathBuf,
}

/// The instructions of each thread during some work.
struct Counts {
    threads: BTreeMap<String, f64>,
    seconds: f64,
    /// Of the busiest thread.
    profile: String,
}

impl Counts {
    /// Of the active threads, less what they execute at rest: the store's timers run however slow the requests are.
    fn above(&self, rest: &Counts) -> f64 {
        let of_thread = |(thread, count): (&String, &f64)| {
            let idle = rest.threads.get(thread).unwrap_or(&0.0) / rest.seconds * self.seconds;
            if *count > ACTIVE_FACTOR * idle { count - idle } else { 0.0 }
        };
        self.threads.iter().map(of_thread).sum()
    }
}

impl Counter {
    async fn per_request(&self, way: &Way, arguments: &[String]) -> Result<f64> {
        load(arguments, way.requests / 4).await?;
        self.control(&["-i", "on"]).await?;
        let rest = self.count(tokio::time::sleep(AT_REST).map(Ok)).await?;
        let (mut fewer, mut more, mut profile) = (f64::MAX, f64::MAX, String::new());
        for _ in 0..ROUNDS {
            fewer = fewer.min(self.count(load(arguments, way.requests)).await?.above(&rest));
            let counts = self.count(load(arguments, 2 * way.requests)).await?;
            (more, profile) = (more.min(counts.above(&rest)), counts.profile);
        }
        self.control(&["-i", "off"]).await?;
        let profiles = Path::new(env!("CARGO_TARGET_TMPDIR")).join("instructions");
        std::fs::create_dir_all(&profiles)?;
        std::fs::write(profiles.join(way.name.replace(|c: char| !c.is_alphanumeric(), "-")), profile)?;
        Ok((more - fewer) / way.requests as f64)
    }

    async fn count(&self, work: impl Future<Output = Result<()>>) -> Result<Counts> {
        self.control(&["-z"]).await?;
        let began = Instant::now();
        work.await?;
        self.control(&["-d"]).await?;
        let mut counts =
            Counts { threads: BTreeMap::new(), seconds: began.elapsed().as_secs_f64(), profile: String::new() };
        for dump in dumps(&self.file)? {
            let text = std::fs::read_to_string(&dump)?;
            std::fs::remove_file(dump)?;
            let field = |name| text.lines().find_map(|line| line.strip_prefix(name)).context("a dump is incomplete");
            let (thread, total) = (field("thread: ")?.to_owned(), field("totals: ")?.trim().parse()?);
            if counts.threads.values().all(|other| *other < total) {
                counts.profile = text;
            }
            counts.threads.insert(thread, total);
        }
        ensure!(!counts.threads.is_empty(), "callgrind wrote no counts");
        Ok(counts)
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

/// For h2load.
fn arguments(way: &Way, target: &Target, address: SocketAddr) -> Vec<String> {
    let url = format!("{}://{}:{}{}", way.scheme, target.host, address.port(), target.path);
    let options = way.load.iter().map(ToString::to_string).chain(target.header_arguments());
    options.chain([format!("--connect-to={address}"), url]).collect()
}

async fn load(arguments: &[String], requests: usize) -> Result<()> {
    let mut command = Command::new(program::path("h2load"));
    command.arg(format!("-n{requests}")).args(arguments);
    let output = command.kill_on_drop(true).output().await?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(text.contains(&format!("{requests} succeeded")), "not every request succeeded:\n{text}");
    Ok(())
}

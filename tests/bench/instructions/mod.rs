//! What a request costs Roo in instructions of its own and in system calls, counted by callgrind. Unlike time it is the same on
//! every machine, so that a change for the worse shows, and ends the benchmark with an error.
//!
//! Threads that do not work for the requests are left out, and the lowest of several counts is taken, so that a busy machine
//! changes little.
//!
//! The profile of the busiest thread of each row stays in `target/tmp/instructions`, for `callgrind_annotate`.

pub mod callgrind;
mod rows;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tokio::process::Command;

use self::callgrind::{Cost, Counter, Dump};
use self::rows::{Row, Setup, Upstreams};
use crate::proxy::Logs;
use crate::roo::Build;
use crate::series::figure;
use crate::support::context::Context;
use crate::support::wait::until;
use crate::table::Table;
use crate::{load, program};

/// On a busy machine, each wake-up serves fewer requests, which only adds instructions.
const ROUNDS: usize = 3;

/// How long a node is watched that gets no requests.
const AT_REST: Duration = Duration::from_secs(3);

/// Counts, and returns a section in Markdown.
///
/// # Errors
///
/// If a row exceeds a limit, after printing the section. Also if callgrind fails.
pub async fn run() -> Result<String> {
    let mut table =
        Table::new(["per request, by callgrind", "user-space instructions", "limit", "system calls", "limit"]);
    let mut exceeded = Vec::new();
    for setup in [Setup::Proxy, Setup::AccessLog, Setup::Store] {
        for (Row { name, limit, .. }, cost) in count_all(setup).await? {
            let [instructions, calls] = [cost.instructions, cost.system_calls].map(figure);
            table.row([name.to_owned(), instructions, figure(limit.instructions), calls, figure(limit.system_calls)]);
            if cost.instructions > limit.instructions || cost.system_calls > limit.system_calls {
                exceeded.push(name);
            }
        }
    }
    let section = format!(
        "\n### Instructions and system calls\n\nOf the active threads, less what they do at rest, with one worker and the default \
         settings. Reading the clock does not count as a system call.\n\n{table}"
    );
    if !exceeded.is_empty() {
        println!("{section}");
        bail!("these rows exceed a limit: {}", exceeded.join("; "));
    }
    Ok(section)
}

async fn count_all(setup: Setup) -> Result<Vec<(Row, Cost)>> {
    let context = Context::new();
    let (upstreams, file) = (Upstreams::start(&context)?, context.path("counts"));
    let build = Build::under_test();
    let logs = if setup == Setup::AccessLog { Logs::On } else { Logs::Off };
    let start = upstreams.php.allow(build.start_logging(&context, logs)?)?.under(callgrind::command(&file));
    let start = match setup {
        // The work of jemalloc's background thread depends on the time, and would count as the store's.
        Setup::Store => start.slow_timers()?.environment("MALLOC_CONF", "background_thread:false"),
        Setup::Proxy | Setup::AccessLog => start,
    };
    let node = start.spawn().await?;
    node.ready().await?;
    let rows = rows::prepare(&context, &node, &upstreams, setup).await?;
    for row in &rows {
        until(&format!("Roo serves `{}`", row.name), async || send(row, 32).await).await?;
    }
    let front = build.front(node).await?;
    let mut counter = Counter::start(front.server.id()?, file).await?;
    counter.dump().await?;
    tokio::time::sleep(AT_REST).await;
    let (rest, mut counted) = (counter.dump().await?, Vec::new());
    for row in rows {
        let cost = per_request(&mut counter, &rest, &row).await?;
        eprintln!("{}: {:.0} instructions, {:.2} system calls", row.name, cost.instructions, cost.system_calls);
        counted.push((row, cost));
    }
    Ok(counted)
}

/// The difference between a longer and a shorter load, which is free of the cost of connecting.
async fn per_request(counter: &mut Counter, rest: &Dump, row: &Row) -> Result<Cost> {
    let (mut lowest, mut profile) = ([Cost { instructions: f64::MAX, system_calls: f64::MAX }; 2], String::new());
    for _ in 0..ROUNDS {
        for (lowest, requests) in lowest.iter_mut().zip([row.requests / 4, row.requests / 4 + row.requests]) {
            send(row, requests).await?;
            let dump = counter.dump().await?;
            (*lowest, profile) = (lowest.zip(dump.above(rest), f64::min), dump.profile);
        }
    }
    let profiles = Path::new(env!("CARGO_TARGET_TMPDIR")).join("instructions");
    std::fs::create_dir_all(&profiles)?;
    std::fs::write(profiles.join(row.name.replace(|c: char| !c.is_alphanumeric(), "-")), profile)?;
    Ok(lowest[1].zip(lowest[0], |more, fewer| (more - fewer) / row.requests as f64))
}

async fn send(row: &Row, requests: usize) -> Result<()> {
    let mut command = Command::new(program::path("h2load"));
    command.arg(format!("-n{requests}")).args(&row.arguments);
    let answers = load::count(command, Duration::from_mins(5), load::h2load).await?;
    ensure!(answers.count == requests as f64, "{} of {requests} requests succeeded", answers.count);
    Ok(())
}

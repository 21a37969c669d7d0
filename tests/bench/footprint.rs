//! The memory and the idle cost of Roo and its peers at rest, with one route and its certificate.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::process::Command;

use crate::nginx::Service;
use crate::options::Options;
use crate::proxy::{self, Front, Setup};
use crate::support::context::Context;
use crate::table::Table;
use crate::{cpu, machine};

/// Long enough for allocators to return what the start has freed.
const REST: Duration = Duration::from_secs(20);
const QUICK_REST: Duration = Duration::from_secs(1);

/// Includes the work that is done once a minute.
const IDLE: Duration = Duration::from_mins(1);

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let context = Context::new();
    let service = Service::start(&context)?;
    let fronts = proxy::start(options, &context, &service, Setup::Default).await?;
    let rest = if options.quick { QUICK_REST } else { REST };
    tokio::time::sleep(rest).await;
    let mut table = Table::new(["MiB", "resident", "anonymous"]);
    for front in &fronts {
        let processes = cpu::tree(&[front.server.id()?])?;
        let mib = |of: fn(u32) -> Result<u64>| -> Result<String> {
            Ok(format!("{:.1}", processes.iter().copied().map(of).sum::<Result<u64>>()? as f64 / machine::MIB))
        };
        table.row([
            format!("{} {}", front.name, front.version),
            mib(machine::memory)?,
            mib(machine::anonymous_memory)?,
        ]);
    }

    let idle = idle_cost(&fronts, if options.quick { QUICK_REST } else { IDLE }).await?;
    Ok(format!(
        "\n### Memory at rest\n\nOne worker, one host on HTTP and HTTPS, {} s after one request to each. Sums over the process tree; \
         anonymous memory is the part that no file backs.\n\n{table}{idle}",
        rest.as_secs()
    ))
}

/// A section with the wake-ups, the CPU time and the syncs during `period`.
async fn idle_cost(fronts: &[Front], period: Duration) -> Result<String> {
    let seconds = period.as_secs().to_string();
    let mut command = Command::new("python3");
    command.args([concat!(env!("CARGO_MANIFEST_DIR"), "/bench/idle_cost.py"), &seconds]);
    for front in fronts {
        let processes: Vec<String> = cpu::tree(&[front.server.id()?])?.iter().map(u32::to_string).collect();
        command.arg(format!("{}={}", front.name, processes.join(",")));
    }

    let output = command.output().await?;
    ensure!(output.status.success(), "idle_cost.py: {}", String::from_utf8_lossy(&output.stderr));
    let table = String::from_utf8(output.stdout)?;
    Ok(format!(
        "\n### Idle cost\n\nScaled from {seconds} s. A wake-up is a voluntary context switch of any thread.\n\n{table}"
    ))
}

//! The memory of Roo and its peers at rest, with one route and its certificate.

use std::time::Duration;

use anyhow::Result;

use crate::nginx::Service;
use crate::options::Options;
use crate::proxy::{self, Setup};
use crate::support::context::Context;
use crate::table::Table;
use crate::{cpu, machine};

/// Long enough for allocators to return what the start has freed.
const REST: Duration = Duration::from_secs(20);
const QUICK_REST: Duration = Duration::from_secs(1);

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
    Ok(format!(
        "\n### Memory at rest\n\nOne worker, one host on HTTP and HTTPS, {} s after one request to each. Sums over the process tree; \
         anonymous memory is the part that no file backs.\n\n{table}",
        rest.as_secs()
    ))
}

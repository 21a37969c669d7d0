//! Checks the fragments of stack files in the manual.

use super::repository::{files, read};
use crate::support::page::{Block, blocks};
use crate::support::{Result, ensure};

/// Whether a block sets up the service `roo`, and the text since the last heading or block names no `docker compose`.
fn extends_the_stack(page: &str, block: &Block) -> bool {
    let before: Vec<&str> = page.lines().take(block.line - 1).collect();
    let mut introduction = before.iter().rev().take_while(|line| !line.starts_with('#') && !line.starts_with("```"));
    let is_for_compose = introduction.any(|line| line.contains("docker compose"));

    block.body.contains("services:\n") && block.body.contains("\n  roo:\n") && !is_for_compose
}

/// `docker stack deploy` refuses to merge files of different versions.
#[test]
fn files_that_extend_the_stack_have_its_version() -> Result<()> {
    let stack = read("roo-docker-compose.yml")?;
    let version = stack.lines().find(|line| line.starts_with("version:"));
    for page in files("docs")? {
        let text = read(&page)?;
        for block in blocks(&text)?.iter().filter(|block| extends_the_stack(&text, block)) {
            ensure!(block.body.lines().any(|line| Some(line) == version), "{page}:{} lacks {version:?}", block.line);
        }
    }
    Ok(())
}

/// Swarm stops an unhealthy task, and goes on with an update at the first check that passes.
#[test]
fn the_health_check_tolerates_three_slow_minutes_and_passes_early() -> Result<()> {
    for (file, start, separator) in
        [("roo-docker-compose.yml", "healthcheck:", ": "), ("Dockerfile", "HEALTHCHECK", "=")]
    {
        let text = read(file)?;
        let check = text.split_once(start).unwrap_or_default().1;
        let number = |name: &str| -> Result<u32> {
            let value = check.split_once(&format!("{name}{separator}")).unwrap_or_default().1;
            Ok(value.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default().parse()?)
        };
        let (interval, timeout, retries) = (number("interval")?, number("timeout")?, number("retries")?);
        ensure!(interval <= 3 && timeout >= 30 && interval * retries >= 180, "{file}: {interval} {timeout} {retries}");
    }
    Ok(())
}

#[test]
fn the_first_deployment_on_swarm_keeps_the_default_lock() -> Result<()> {
    for page in ["README.md", "docs/tutorials/docker-swarm.md"] {
        let text = read(page)?;
        let mut deployments = text.lines().filter(|line| line.contains("docker stack deploy")).peekable();
        ensure!(deployments.peek().is_some() && deployments.all(|line| !line.contains("ROO_API_LOCKED")), "{page}");
        ensure!(text.contains("Authorization: Bearer"), "{page} shows no call with a token");
    }
    Ok(())
}

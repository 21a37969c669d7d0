//! Checks that the scenarios in `tests/swarm/` that follow one page, which only `make soak` runs, match their pages.

use super::repository::{between, files, read};
use super::swarm::{commands, without_stack_variables};
use crate::support::page::{blocks, swarm_sections};
use crate::support::{Result, ensure};

/// Each page that has a scenario, with the scenario's source.
pub fn scenarios() -> Result<Vec<(String, String)>> {
    let mut found = Vec::new();
    for file in files("tests/swarm")? {
        let code = read(&file)?;
        if let Ok(page) = between(&code, "const PAGE: &str = \"", "\"") {
            found.push((page.to_owned(), code.clone()));
        }
    }
    Ok(found)
}

#[test]
fn the_scenarios_run_every_swarm_block_of_their_pages_in_order() -> Result<()> {
    let scenarios = scenarios()?;
    ensure!(scenarios.len() == 4, "expected three migrations and the dashboard, found {}", scenarios.len());
    for (page, code) in scenarios {
        let text = read(&page)?;
        let sections = swarm_sections(&text)?;
        let mut headings: Vec<&str> = sections.iter().map(|(heading, _)| *heading).collect();
        headings.dedup();
        let code = code.replace("page.output(", "page.run(");
        let run: Vec<&str> = code.split("page.run(\"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
        ensure!(headings == run, "{page} has blocks under {headings:?}, but its scenario runs {run:?}");
        for line in sections.iter().flat_map(|(_, block)| commands(&block.body)) {
            without_stack_variables(&line)?;
        }
        // `tests/e2e/docker/traefik.rs` runs the `roo check` examples.
        for block in blocks(&text)?.iter().filter(|block| block.fence == "console") {
            ensure!(block.body.starts_with("$ roo check "), "{page}:{}: nothing runs this block", block.line);
        }
    }
    Ok(())
}

//! Checks every response that a test receives against the manual's tables of errors and metrics.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use anyhow::{Context as _, Result, ensure};

use super::api::Answer;

/// The cells after the first, by the code in the first.
pub type Table = BTreeMap<String, Vec<String>>;

pub static PROXY_ERRORS: LazyLock<Table> = LazyLock::new(|| table("errors.md", "## Proxy errors"));
pub static API_ERRORS: LazyLock<Table> = LazyLock::new(|| table("errors.md", "## API errors"));
pub static METRICS: LazyLock<Table> = LazyLock::new(|| table("metrics.md", "## All metrics"));

fn table(page: &str, section: &str) -> Table {
    let path = format!("{}/../../docs/reference/{page}", env!("CARGO_MANIFEST_DIR"));
    parse_table(&std::fs::read_to_string(path).expect(page), section).expect(section)
}

/// The rows in a section of a page whose first cell is code.
pub fn parse_table(page: &str, section: &str) -> Result<Table> {
    let (_, rest) = page.split_once(section).with_context(|| format!("there is no `{section}`"))?;
    let row = |line: &str| {
        let mut cells = line.trim_matches('|').split(" | ").map(|cell| cell.trim().to_owned());
        Some((cells.next()?.strip_prefix('`')?.split('`').next()?.to_owned(), cells.collect()))
    };
    Ok(rest
        .lines()
        .take_while(|line| !line.starts_with("## "))
        .filter(|line| line.starts_with("| `"))
        .filter_map(row)
        .collect())
}

/// Fails if the response has an error code, a status for it or a metric that the manual lacks.
pub fn check(answer: &Answer) -> Result<()> {
    let error = |table: &Table, code: &str| {
        let cells = table.get(code).with_context(|| format!("docs/reference/errors.md lacks `{code}`"))?;
        let is_documented = cells[0] == answer.status.as_str() || cells[1].contains("the status may be");
        ensure!(is_documented, "docs/reference/errors.md has `{code}` as {}, not {}", cells[0], answer.status);
        Ok(())
    };
    if answer.headers.contains_key("roo-error") {
        return error(&PROXY_ERRORS, answer.header("roo-error"));
    }
    if answer.status.as_u16() >= 400
        && let Ok(body) = answer.json()
        && let Some(code) = body["code"].as_str().filter(|_| body.get("hint").is_some())
    {
        return error(&API_ERRORS, code);
    }
    if answer.body.starts_with(b"# ") {
        for name in answer.text().lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()) {
            ensure!(
                METRICS.contains_key(name) || !name.starts_with("roo_"),
                "docs/reference/metrics.md lacks `{name}`"
            );
        }
    }
    Ok(())
}

//! Compares the references for API errors and metrics with the code.

use std::collections::BTreeSet;

use super::repository::{names, quoted_after, rows, sources, status_numbers};
use crate::support::{Result, ensure};

#[test]
fn every_code_of_the_api_is_documented_with_its_status() -> Result<()> {
    let numbers = status_numbers();
    let mut due: BTreeSet<(String, String)> = BTreeSet::new();
    for code in sources("roo")? {
        due.extend(quoted_after(&code, "bad_request(\"").into_iter().map(|name| (name, "400".to_owned())));
        for part in code.split("StatusCode::").skip(1) {
            let Some((constant, rest)) = part.split_once(", \"") else { continue };
            if let (Some(number), Some((name, _))) = (numbers.get(constant), rest.split_once('"'))
                && number.as_str() >= "400"
            {
                due.insert((name.to_owned(), number.clone()));
            }
        }
    }
    let rows = rows("docs/reference/errors.md", "## API errors")?;
    let documented: BTreeSet<(String, String)> =
        rows.iter().map(|(name, cells)| (name.clone(), cells[0].clone())).collect();
    let differences: Vec<_> = due.symmetric_difference(&documented).collect();
    ensure!(due.len() > 15 && differences.is_empty(), "only in the code or only on the page: {differences:?}");
    Ok(())
}

#[test]
fn every_metric_is_documented() -> Result<()> {
    let mut due = BTreeSet::new();
    for name in ["roo", "roo-acme", "roo-discovery", "roo-docker", "roo-kv", "roo-proxy"] {
        let records = |code: &&String| ["counter!(", "gauge!(", "histogram!("].iter().any(|call| code.contains(call));
        for code in sources(name)?.iter().filter(records) {
            let name = |rest: String| format!("roo_{}", rest.split('{').next().unwrap_or_default());
            due.extend(quoted_after(code, "\"roo_").into_iter().map(name));
        }
    }
    let documented = names(&rows("docs/reference/metrics.md", "## All metrics")?);
    let differences: Vec<_> = due.symmetric_difference(&documented).collect();
    ensure!(due.len() > 20 && differences.is_empty(), "only in the code or only on the page: {differences:?}");
    Ok(())
}

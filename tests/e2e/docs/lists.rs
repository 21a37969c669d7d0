//! Checks that lists in the prose of the reference are complete.

use std::process::Command;

use roo_route::fields::{self, Field};

use super::repository::{between, read};
use crate::support::cluster::Start;
use crate::support::context::{Context, roo_bin};
use crate::support::{Result, ensure};

/// Fails unless the text of a reference page between two marks has each name as code.
fn check<'a>(page: &str, from: &str, to: &str, names: impl IntoIterator<Item = &'a str>) -> Result<()> {
    let text = read(&format!("docs/reference/{page}"))?;
    let (list, names) = (between(&text, from, to)?, Vec::from_iter(names));
    let missing: Vec<_> = names.iter().filter(|name| !list.contains(&format!("`{name}`"))).collect();
    ensure!(!names.is_empty() && missing.is_empty(), "{page} lacks {missing:?} after `{from}`");
    Ok(())
}

fn fields_that(holds: fn(&Field) -> bool) -> impl Iterator<Item = &'static str> {
    fields::all().iter().filter(move |field| holds(field)).map(Field::path)
}

#[test]
fn the_fields_that_replace_a_destination_are_listed() -> Result<()> {
    check("route-document.md", "`to` is required, except with", ". ", fields_that(Field::replaces_to))
}

#[test]
fn the_secret_fields_are_listed() -> Result<()> {
    check("authentication.md", "The secret fields are", ". ", fields_that(Field::is_secret))
}

#[test]
fn the_checks_of_the_doctor_are_listed() -> Result<()> {
    let output = Command::new(roo_bin()).args(["doctor", "--skip", "none"]).env_clear().output()?;
    let error = String::from_utf8(output.stderr)?;
    check("monitoring.md", "## `roo doctor`", "\n## ", between(&error, "use one of ", "\n")?.split(", "))
}

/// Compares the manual with the columns `notifies` and `acceptable` of the table of checks.
#[tokio::test]
async fn the_checks_that_notify_or_can_be_accepted_are_listed_and_no_others() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    let table = node.api.get("/roo/v1/checks").await?.json()?;
    let rows = table["checks"].as_array().map_or(&[][..], Vec::as_slice);
    ensure!(!rows.is_empty(), "{table}");

    let page = read("docs/reference/monitoring.md")?;
    let notifying = between(&page, "names the check that found the problem:", "\n\nRoo sends")?;
    let notifying: String = notifying.lines().filter_map(|line| line.strip_prefix("- ")?.split(": ").next()).collect();
    let acceptable = between(&page, "### Accepted findings", "\n## ")?;
    let acceptable: String =
        acceptable.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next()).collect();

    for row in rows {
        let name = row["check"].as_str().unwrap_or_default();
        for (column, list) in [("notifies", &notifying), ("acceptable", &acceptable)] {
            let is_listed = ['`', '-', ':'].iter().any(|end| list.contains(&format!("`{name}{end}")));
            ensure!(is_listed == (row[column] != "none"), "monitoring.md differs from `{column}` of {row}");
        }
    }
    Ok(())
}

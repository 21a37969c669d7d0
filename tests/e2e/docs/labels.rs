//! Generates the tables of the label reference, and checks the labels in the manual's YAML examples.

use roo_docker::{Description, label_table, read_labels};
use roo_route::fields;

use super::repository::{absolute, between, read};
use crate::support::{Result, ensure};

const PAGE: &str = "docs/reference/labels.md";
const HEAD: &str = "| label | default | meaning |\n|---|---|---|\n";
const STREAM_HEAD: &str = "| prefix | names |\n|---|---|\n";

/// A row that only repeats the help of a route field is left out: the route document's reference has that field with its
/// label. The TCP and UDP labels of such fields are listed by name.
#[test]
fn the_label_reference_is_current() -> Result<()> {
    let (mut rows, mut both, mut tcp) = (Vec::new(), Vec::new(), Vec::new());
    let table = label_table();
    for row in table.lines().skip(2) {
        let label = between(row, "`", "`")?;
        let is_field = fields::all().iter().any(|field| {
            let is_own = field.label() == label.split(".<").next() || label.starts_with("roo.tcp.");
            is_own && row.ends_with(&format!("| {} |", field.help()))
        });
        match label.strip_prefix("roo.tcp.") {
            _ if !is_field => rows.push(row),
            Some(name) if row.contains(", `roo.udp.") => both.push(name),
            Some(name) => tcp.push(name),
            None => {}
        }
    }
    let streams =
        format!("| `roo.tcp.`, `roo.udp.` | `{}` |\n| `roo.tcp.` | `{}` |", both.join("`, `"), tcp.join("`, `"));
    let mut generated = read(PAGE)?;
    for (head, rows) in [(HEAD, rows.join("\n")), (STREAM_HEAD, streams)] {
        let present = between(&generated, head, "\n\n")?;
        generated = generated.replace(&format!("{head}{present}"), &format!("{head}{rows}"));
    }
    if std::env::var_os("ROO_WRITE_DOCS").is_some() {
        std::fs::write(absolute(PAGE), &generated)?;
    }
    ensure!(read(PAGE)? == generated, "{PAGE} is out of date; run this test with ROO_WRITE_DOCS=1");
    Ok(())
}

/// Fails if a line of YAML sets a label that looks like Roo's but does not exist.
pub fn check_is_known(line: &str) -> Result<()> {
    let Some((label, _)) = line.trim().trim_start_matches('"').split_once([' ', '"']) else { return Ok(()) };
    let service_labels = [(label.trim_end_matches(':').to_owned(), "1".to_owned())].into();
    let (_, problems) = read_labels(vec![Description { service_labels, ..Description::default() }]);
    ensure!(!problems.iter().any(|problem| problem.message.contains("is not a known label")), "{problems:?}");
    Ok(())
}

#[test]
fn a_label_that_does_not_exist_is_found() {
    assert!(check_is_known("  roo.routes.admin.port: 80").is_ok() && check_is_known("  image: shop").is_ok());
    assert!(check_is_known("  roo.routes.admin.prot: 80").is_err());
}

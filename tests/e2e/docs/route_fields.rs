//! Keeps the tables of the route document's reference equal to the table of fields.

use anyhow::Context;
use roo_route::fields::{self, Field, Kind, Section};

use super::repository::{absolute, read};
use crate::support::{Result, ensure};

const PAGE: &str = "docs/reference/route-document.md";
const HEAD: &str = "| field | default | meaning | label | flag |\n|---|---|---|---|---|\n";
/// In the order of the page.
const SECTIONS: [Section; 4] = [Section::Forwarding, Section::Stream, Section::Rule, Section::Policy];

fn row(field: &Field) -> String {
    let mut meaning = field.help().to_owned();
    if let Some(child) = field.shorthand() {
        meaning += &format!("; may be just the value of `{}`", child.name());
    }
    if field.is_repeated() {
        meaning += &format!("; may be a list of up to {}", field.items_max());
    }
    if field.kind() == Kind::Switch {
        meaning += "; `true`, `false` or an object";
    }
    let entry = field.entry_name().map(|name| format!(".<{name}>")).unwrap_or_default();
    let transport = if field.applies_to("tcp") { "tcp" } else { "udp" };
    let label = field.label().map(str::to_owned).or_else(|| Some(format!("roo.{transport}.{}", field.stream_label()?)));
    let label = label.map(|label| format!(" `{label}{entry}`")).unwrap_or_default();
    let flag = field.flag().map(|flag| format!(" `--{flag}`")).unwrap_or_default();
    let default = if field.kind() == Kind::Object { String::new() } else { format!(" {}", field.default_text()) };
    format!("| `{}` |{default} | {meaning} |{label} |{flag} |\n", field.path())
}

#[test]
fn the_field_reference_is_current() -> Result<()> {
    let page = read(PAGE)?;
    let mut parts = page.split(HEAD);
    let mut generated = parts.next().unwrap_or_default().to_owned();
    for section in SECTIONS {
        let part = parts.next().with_context(|| format!("{PAGE} has no table for {section:?}"))?;
        generated += HEAD;
        generated.extend(fields::all().iter().filter(|field| field.section() == section).map(row));
        generated.extend(part.split_inclusive('\n').skip_while(|line| line.starts_with('|')));
    }
    ensure!(fields::all().iter().all(|field| SECTIONS.contains(&field.section())), "a section has no table");
    if std::env::var_os("ROO_WRITE_DOCS").is_some() {
        std::fs::write(absolute(PAGE), &generated)?;
    }
    ensure!(read(PAGE)? == generated, "{PAGE} is out of date; run this test with ROO_WRITE_DOCS=1");
    Ok(())
}

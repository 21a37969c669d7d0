//! Prints what an apply changes.

use std::fmt::Write;

use clap::builder::styling::AnsiColor;
use serde_json::Value;

use crate::cli::output::{self, printable};
use crate::features::routes::apply::model::{Applied, EntryChange, FieldChange};

/// The most characters of a value. Certificates and error pages have more.
const VALUE_CHARS_MAX: usize = 200;

/// The changes on stdout, and their numbers on stderr.
pub(super) fn print(applied: &Applied, is_dry_run: bool) {
    let [green, yellow, red] = [AnsiColor::Green, AnsiColor::Yellow, AnsiColor::Red]
        .map(|colour| output::styled(&std::io::stdout(), colour.on_default()));
    let (mut text, mut counts) = (String::new(), [0; 3]);
    for EntryChange { kind, name, action, fields } in &applied.changes {
        let (index, sign, style) = match action.as_str() {
            "add" => (0, '+', green),
            "remove" => (2, '-', red),
            _ => (1, '~', yellow),
        };
        counts[index] += 1;
        let note = if action == "adopt" { " (was manual)" } else { "" };
        let _ = writeln!(text, "{style}{sign} {kind} {}{note}{style:#}", printable(name));
        for FieldChange { field, from, to } in fields {
            let change = match sign {
                '+' => shown(to),
                '-' => shown(from),
                _ if from == to => format!("{} (a secret changes)", shown(to)),
                _ => format!("{} -> {}", shown(from), shown(to)),
            };
            let _ = writeln!(text, "    {}: {change}", printable(field));
        }
    }
    print!("{text}");
    let ([added, changed, removed], Applied { name, unchanged, .. }) = (counts, applied);
    let note = if is_dry_run { " (dry run)" } else { "" };
    output::report(format_args!(
        "set {name}: {added} added, {changed} changed, {removed} removed, {unchanged} unchanged{note}"
    ));
}

fn shown(value: &Value) -> String {
    let text = match output::cell(value) {
        _ if value.is_null() => "(unset)".to_owned(),
        text if text.is_empty() => value.to_string(),
        text => text,
    };
    match text.char_indices().nth(VALUE_CHARS_MAX) {
        Some((end, _)) => printable(&text[..end]) + "…",
        None => printable(&text),
    }
}

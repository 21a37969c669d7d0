//! What commands print: tables and JSON on stdout; reports, warnings and errors on stderr.
//!
//! Control characters are escaped here, so that stored data and arguments cannot control the terminal.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use clap::builder::styling::{AnsiColor, Style};
use comfy_table::{Table, presets};
use serde_json::Value;

pub(crate) use crate::input::printable;

/// Prints rows under a header, with aligned columns. Long cells are shortened, except in the first column.
pub(crate) fn table(header: &[&str], rows: &[Vec<String>]) {
    let stdout = io::stdout();
    let (lines, shortened) = render(header, rows, stdout.is_terminal());
    let bold = styled(&stdout, Style::new().bold());
    let mut lines = lines.iter();
    if let Some(header) = lines.next() {
        println!("{bold}{header}{bold:#}");
    }
    for line in lines {
        println!("{line}");
    }
    if shortened {
        report("long values are shortened; --json prints them in full");
    }
}

/// The lines of a table, and whether a cell was shortened.
fn render(header: &[&str], rows: &[Vec<String>], on_terminal: bool) -> (Vec<String>, bool) {
    let mut shortened = false;
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header);
    for row in rows {
        let cells = row.iter().enumerate().map(|(column, text)| {
            // The first column names the row. The last one may be a message, which a terminal wraps.
            let is_narrow = on_terminal && (column + 1 < header.len() || header.last() == Some(&"VALUE"));
            let short = match (column, is_narrow) {
                (0, _) => None,
                (_, true) => shorten(text, SHORT_CELL_CHARS),
                (_, false) => shorten(text, CELL_CHARS_MAX),
            };
            shortened |= short.is_some();
            printable(short.as_deref().unwrap_or(text))
        });
        table.add_row(cells.collect::<Vec<_>>());
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    (table.lines().map(|line| line.trim_end().to_owned()).collect(), shortened)
}

/// The start of `text`, if it has more than `limit` characters.
fn shorten(text: &str, limit: usize) -> Option<String> {
    text.chars().nth(limit)?;
    Some(text.chars().take(SHORT_CELL_CHARS - 1).chain(['…']).collect())
}

/// A JSON value as a cell; the items of a list are separated by spaces.
pub(crate) fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(" "),
        other => other.to_string(),
    }
}

/// Prints `name: value` lines with aligned values. Nothing is shortened.
pub(crate) fn details(lines: &[(String, String)]) {
    let width = lines.iter().map(|(name, _)| name.len() + 1).max().unwrap_or(0);
    for (name, value) in lines {
        println!("{:width$} {}", printable(name) + ":", printable(value));
    }
}

/// `1 byte`, `2 bytes`.
pub(crate) fn counted(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Prints a JSON value.
pub(crate) fn json(value: &Value) {
    println!("{value:#}");
}

/// Prints on stderr what a command did, such as `added route shop.example:https`.
pub(crate) fn report(message: impl Display) {
    to_stderr("", Style::new(), &message);
}

/// Prints a warning on stderr.
pub(crate) fn warn(message: impl Display) {
    to_stderr("roo: warning: ", AnsiColor::Yellow.on_default().bold(), &message);
}

/// Prints an error on stderr.
pub(crate) fn error(message: impl Display) {
    to_stderr("roo: ", AnsiColor::Red.on_default().bold(), &message);
}

fn to_stderr(prefix: &str, style: Style, message: &dyn Display) {
    let mut stderr = io::stderr().lock();
    let style = styled(&stderr, style);
    for line in message.to_string().lines() {
        // A closed stderr must not change the exit code of a write that succeeded.
        let _ = writeln!(stderr, "{style}{prefix}{style:#}{}", printable(line));
    }
}

/// `style` if `stream` is a terminal and the user has not turned colour off (<https://no-color.org>).
pub(crate) fn styled(stream: &impl IsTerminal, style: Style) -> Style {
    let is_off = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
        || std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    if stream.is_terminal() && !is_off { style } else { Style::new() }
}

/// The length of a shortened cell, and the limit on a terminal.
const SHORT_CELL_CHARS: usize = 60;
/// The limit for messages and for output that a script may parse.
const CELL_CHARS_MAX: usize = 1000;

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(header: &[&str], rows: &[&[&str]], on_terminal: bool) -> (Vec<String>, bool) {
        let rows: Vec<Vec<String>> = rows.iter().map(|row| row.iter().map(|&cell| cell.to_owned()).collect()).collect();
        render(header, &rows, on_terminal)
    }

    #[test]
    fn columns_are_aligned_and_harmless() {
        let (lines, _) = lines(&["K", "V"], &[&["a", "long"], &["bcd\x1b", "x"]], false);
        assert_eq!(lines, ["K          V", "a          long", "bcd\\u{1b}  x"]);
    }

    #[test]
    fn wide_characters_and_line_breaks_keep_the_alignment() {
        let (lines, _) = lines(&["K", "V"], &[&["日本", "a\nb"], &["x", "\u{202e}"]], false);
        assert_eq!(lines, ["K     V", "日本  a\\nb", "x     \\u{202e}"]);
    }

    #[test]
    fn a_table_without_rows_has_its_header() {
        assert_eq!(lines(&["K", "V"], &[], false).0, ["K  V"]);
    }

    #[test]
    fn long_cells_are_shortened_but_not_the_first() {
        let (key, value) = ("k".repeat(4096), "é".repeat(1 << 16));
        let (lines, shortened) = lines(&["KEY", "VALUE"], &[&[&key, &value]], false);
        assert_eq!((&lines[1], shortened), (&format!("{key}  {}…", "é".repeat(59)), true));
    }

    #[test]
    fn a_terminal_gets_shorter_cells_than_a_script_but_whole_messages() {
        let long = "x".repeat(200);
        let row: &[&str] = &["a", &long, &long];
        assert!(!lines(&["NAME", "TO", "ERROR"], &[row], false).1);
        assert_eq!(lines(&["NAME", "TO", "ERROR"], &[row], true).0[1], format!("a     {}…  {long}", &long[..59]));
    }
}

//! `roo man`: man pages and the CLI reference, generated from the help texts.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::{Arg, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use roo_route::fields;

use super::{EXIT_CODES, GROUPS, about, examples, walk};
use crate::cli::client::CONNECTION;
use crate::cli::output;
use crate::error::Failure;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The directory for the man pages; it is created if needed
    #[arg(required_unless_present_any = ["markdown", "settings"])]
    dir: Option<PathBuf>,
    /// Print a reference of all commands in Markdown instead
    #[arg(long, conflicts_with = "dir")]
    markdown: bool,
    /// Print the table of a node's settings in Markdown instead
    #[arg(long, conflicts_with_all = ["dir", "markdown"])]
    settings: bool,
}

pub(crate) fn run(args: &Args) -> Result<(), Failure> {
    let mut root = super::command().disable_help_subcommand(true);
    root.build();
    let Some(dir) = &args.dir else {
        print!("{}", if args.settings { crate::config::reference::markdown() } else { markdown(&root) });
        return Ok(());
    };
    let count = write_pages(&root, dir).map_err(|error| {
        Failure::Failed(format!("cannot write man pages to {}: {error}; choose a writable directory", dir.display()))
    })?;
    output::report(format_args!("wrote {count} man pages to {}", dir.display()));
    Ok(())
}

fn write_pages(root: &Command, dir: &Path) -> io::Result<usize> {
    fs::create_dir_all(dir)?;
    let commands: Vec<_> = walk(root, "").into_iter().filter(|(_, command)| !command.is_hide_set()).collect();
    for (path, command) in &commands {
        let man = Man::new((*command).clone().after_help(None::<&str>))
            .source(concat!("roo ", env!("CARGO_PKG_VERSION")))
            .manual("Roo Manual");
        let mut page = Vec::new();
        man.render(&mut page)?;
        page.extend(closing_sections(path).to_roff().into_bytes());
        fs::write(dir.join(man.get_filename()), page)?;
    }
    Ok(commands.len())
}

fn closing_sections(path: &str) -> Roff {
    let mut roff = Roff::new();
    roff.control("SH", ["EXAMPLES"]).control("nf", []);
    for example in examples::of(path) {
        roff.text([roman(example)]);
    }
    roff.control("fi", []).control("SH", ["EXIT STATUS"]).text([roman(EXIT_CODES)]);
    roff
}

fn markdown(root: &Command) -> String {
    let mut page = format!("{INTRODUCTION}\n{EXIT_CODES}\n\n## {CONNECTION}\n\n{CONNECTION_INTRODUCTION}\n");
    for option in root.get_arguments().filter(|arg| arg.get_help_heading() == Some(CONNECTION)) {
        let _ = writeln!(page, "- {}", argument(option));
    }
    for (title, names) in GROUPS {
        let _ = writeln!(page, "\n## {title}");
        for top in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let _ = writeln!(page, "\n### roo {}\n", top.get_name());
            let commands = walk(top, top.get_name());
            for (path, command) in commands.iter().filter(|(_, command)| !command.is_subcommand_required_set()) {
                page.push_str(&entry(path, command));
            }
        }
    }
    page
}

/// A list item for a command, with a nested item for each argument.
fn entry(path: &str, command: &Command) -> String {
    let positionals: String = command.get_positionals().map(|arg| format!(" {}", placeholder(arg))).collect();
    let example = examples::own(path).first().copied().unwrap_or_default();
    let mut text = format!("- `roo {path}{positionals}`: {}.", escaped(&about(command)));
    if example != format!("roo {path}") {
        let _ = write!(text, " Example: `{example}`");
    }
    text.push('\n');
    if matches!(path, "run" | "dev") {
        return text + "  - The flags are listed in [Configuration](configuration.md).\n";
    }
    let is_own = |arg: &&Arg| arg.get_help_heading() != Some(CONNECTION) && arg.get_id() != "help";
    let is_field =
        |arg: &Arg| arg.get_long().is_some_and(|long| fields::all().iter().any(|it| it.flag() == Some(long)));
    let fields = match path {
        "route add" => Some("[route fields](route-document.md#fields)"),
        "policy add" => Some("[policy fields](route-document.md#policy-fields)"),
        _ => None,
    };
    for arg in command.get_arguments().filter(is_own).filter(|arg| arg.get_help().is_some() && !arg.is_hide_set()) {
        if !(fields.is_some() && is_field(arg)) {
            let _ = writeln!(text, "  - {}", argument(arg));
        }
    }
    if let Some(fields) = fields {
        let _ = writeln!(text, "  - The flags in the table of {fields}.");
    }
    text
}

fn argument(arg: &Arg) -> String {
    let takes_value = arg.get_action().takes_values();
    let name = match arg.get_long() {
        Some(long) if arg.is_require_equals_set() => format!("--{long}[={}]", value_name(arg)),
        Some(long) if takes_value => format!("--{long} {}", value_name(arg)),
        Some(long) => format!("--{long}"),
        None => value_name(arg),
    };
    let mut text = format!("`{name}`: {}", escaped(&arg.get_help().map(ToString::to_string).unwrap_or_default()));
    let values: Vec<_> = arg.get_possible_values().iter().map(|value| format!("`{}`", value.get_name())).collect();
    if !values.is_empty() && !arg.is_hide_possible_values_set() {
        let _ = write!(text, " ({})", values.join(", "));
    }
    if let Some(default) = arg.get_default_values().first().filter(|default| takes_value && !default.is_empty()) {
        let _ = write!(text, " [default: {}]", default.to_string_lossy());
    }
    text
}

/// `NAME`, `[NAME]` if it is optional, and `NAME...` if it repeats.
fn placeholder(arg: &Arg) -> String {
    let dots = if arg.get_num_args().is_some_and(|range| range.max_values() > 1) { "..." } else { "" };
    if arg.is_required_set() { format!("{}{dots}", value_name(arg)) } else { format!("[{}{dots}]", value_name(arg)) }
}

fn value_name(arg: &Arg) -> String {
    arg.get_value_names().and_then(<[_]>::first).map_or_else(|| arg.get_id().to_string(), ToString::to_string)
}

/// Escapes what Markdown would take for emphasis or HTML outside code spans.
fn escaped(text: &str) -> String {
    let escape = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('*', "\\*").replace('<', "\\<"),
        _ => part.to_owned(),
    };
    text.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}

const INTRODUCTION: &str = "\
# CLI reference

This page is generated by `roo man --markdown`. `roo COMMAND --help` and `man roo-COMMAND` show the same text, and list every flag with the form of its value.

Subcommands have aliases: `ls` or `list`; `rm`, `del`, `delete` or `remove`; `show`, `get` or `inspect`. Commands that can
list also have a plural, and the plural alone lists: `roo routes` is `roo route ls`. `roo config.json` is `roo run config.json`.

Results go to stdout. Reports of what a write did, warnings and progress bars go to stderr. Tables shorten long cells, so
use `--json` in scripts. Colour is used only on a terminal, and `NO_COLOR` turns it off.
";

const CONNECTION_INTRODUCTION: &str =
    "Commands that call a node's API take these options, before or after the command.\n";

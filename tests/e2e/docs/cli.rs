//! Keeps the CLI reference equal to the output of `roo man --markdown`, and the short help short.

use std::process::Command;

use super::repository::{absolute, read};
use crate::support::context::roo_bin;
use crate::support::{Result, ensure};

const PAGE: &str = "docs/reference/cli.md";

#[test]
fn the_cli_reference_is_current() -> Result<()> {
    let output = Command::new(roo_bin()).args(["man", "--markdown"]).env_clear().output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let generated = String::from_utf8(output.stdout)?;
    if std::env::var_os("ROO_WRITE_DOCS").is_some() {
        std::fs::write(absolute(PAGE), &generated)?;
    }
    ensure!(read(PAGE)? == generated, "{PAGE} is out of date; run `roo man --markdown > {PAGE}`");
    Ok(())
}

fn help(command: &str, flag: &str) -> Result<String> {
    let output = Command::new(roo_bin()).args(command.split(' ')).arg(flag).env_clear().output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn the_overview_names_the_importers_and_all_exit_codes() -> Result<()> {
    let output = Command::new(roo_bin()).arg("--help").env_clear().output()?;
    let overview = String::from_utf8(output.stdout)?;
    let line = |start: &str| overview.lines().find(|line| line.trim_start().starts_with(start)).unwrap_or_default();
    ensure!(["nginx", "Caddy", "Traefik"].iter().all(|name| line("apply ").contains(name)), "{overview}");
    ensure!((0..=4).all(|code| line("Exit codes:").contains(&format!(" {code} "))), "{overview}");
    Ok(())
}

#[test]
fn the_short_help_fits_on_a_screen_and_the_long_help_has_all_flags() -> Result<()> {
    let rows = |text: &str| text.lines().map(|line| line.chars().count().div_ceil(100).max(1)).sum::<usize>();
    for command in ["route add", "policy add", "route set", "policy set", "run", "dev"] {
        let short = help(command, "-h")?;
        ensure!(rows(&short) <= 40, "{short}");
    }
    for (command, rare) in [("route add", "--cors-max-age"), ("policy add", "--cors-max-age"), ("run", "--voters-max")]
    {
        let (short, long) = (help(command, "-h")?, help(command, "--help")?);
        ensure!(rows(&short) == short.lines().count(), "a line is wider than 100 columns:\n{short}");
        ensure!(short.contains(&format!("`roo {command} --help`")) && long.contains(rare), "{short}");
        let all: Vec<&str> = long.split([' ', '[', '\n']).collect();
        for flag in short.split_whitespace().filter(|word| word.starts_with("--") && *word != "--help`") {
            ensure!(all.contains(&flag), "`roo {command}` has no {flag}");
        }
    }
    Ok(())
}

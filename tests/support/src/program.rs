//! The other programs that a run needs.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::find_program;

/// What installs everything a run needs, on Debian.
const INSTALL: &str = "misc/install.sh bench";

/// Checks that the programs are there; the error tells how to get them.
pub fn check(names: &[&str]) -> Result<(), String> {
    let missing: Vec<&str> = names.iter().copied().filter(|name| find_program(name).is_none()).collect();
    if missing.is_empty() { Ok(()) } else { Err(format!("missing: {}. Run: {INSTALL}", missing.join(", "))) }
}

/// The path of a program that [`check`] has found.
pub fn path(name: &str) -> PathBuf {
    find_program(name).unwrap_or_else(|| name.into())
}

/// As [`try_version`], with `?` for none.
pub fn version(program: &Path, flag: &str) -> String {
    try_version(program, flag).unwrap_or_else(|| "?".to_owned())
}

/// The first number of the form `1.2.3` that `program` prints for `argument`.
pub fn try_version(program: &Path, argument: &str) -> Option<String> {
    let output = Command::new(program).arg(argument).output().ok()?;
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text);
    // The loader's message about a missing library has numbers too, but its exit code is 127.
    let mut words = text.split(|c: char| !c.is_ascii_digit() && c != '.').filter(|_| output.status.code() != Some(127));
    words.find(|word| word.contains('.') && word.starts_with(|c: char| c.is_ascii_digit())).map(str::to_owned)
}

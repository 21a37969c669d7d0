//! The other programs that a run needs.

use std::path::{Path, PathBuf};

use crate::peers::{self, Peer, Places};
use crate::support::process::find_program;

/// What installs everything a run needs, on Debian.
const INSTALL: &str = "misc/install.sh bench";

/// Checks that the programs are there; the error tells how to get them.
pub fn check(names: &[&str]) -> Result<(), String> {
    let missing: Vec<&str> = names.iter().copied().filter(|name| find_program(name).is_none()).collect();
    if missing.is_empty() { Ok(()) } else { Err(format!("missing: {}. Run: {INSTALL}", missing.join(", "))) }
}

/// The path of a program that [`check`] has found. Of a peer, it is the newest copy.
pub fn path(name: &str) -> PathBuf {
    let newest = Peer::of_program(name).and_then(|peer| Places::of_this_machine().copies(peer).pop());
    newest.map(|copy| copy.path).or_else(|| find_program(name)).unwrap_or_else(|| name.into())
}

/// The first number of the form `1.2.3` in what `program` prints when asked by `flag`.
pub fn version(program: &Path, flag: &str) -> String {
    peers::version(program, flag).unwrap_or_else(|| "?".to_owned())
}

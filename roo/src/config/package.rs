//! The settings of the Debian package's node, for a command in a shell. They name the data directory. The credentials count only
//! while the node does not run, since a running node tells them itself.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use super::source::Surroundings;
use crate::input::text::ReadError;

/// The data directory in the systemd unit.
const DATA_DIR: &str = "/var/lib/roo";
/// The unit's `EnvironmentFile`.
const ENVIRONMENT_FILE: &str = "/etc/default/roo";

/// The environment of the package's node, with the files of this machine.
pub(super) struct Package<'a> {
    variables: BTreeMap<String, String>,
    machine: &'a dyn Surroundings,
}

impl<'a> Package<'a> {
    /// `None` if the package is not installed.
    pub(super) fn find(machine: &'a dyn Surroundings) -> Option<Self> {
        let text = machine.read(Path::new(ENVIRONMENT_FILE)).ok().flatten();
        if text.is_none() && !Path::new(DATA_DIR).is_dir() {
            return None;
        }

        let mut variables = BTreeMap::from([("ROO_DATA_DIR".to_owned(), DATA_DIR.to_owned())]);
        let assignments = text.iter().flat_map(|text| text.lines()).filter_map(|line| line.trim().split_once('='));
        for (name, value) in assignments.filter(|(name, _)| name.starts_with("ROO_")) {
            variables.insert(name.trim().to_owned(), unescaped(value.trim()));
        }
        Some(Self { variables, machine })
    }
}

/// A value of an `EnvironmentFile` as systemd reads it (systemd.exec(5)).
fn unescaped(value: &str) -> String {
    let between = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    if let Some(literal) = between('\'') {
        return literal.to_owned();
    }

    let quoted = between('"');
    let mut characters = quoted.unwrap_or(value).chars().peekable();
    let mut text = String::new();
    while let Some(character) = characters.next() {
        let escaped = characters.next_if(|next| character == '\\' && (quoted.is_none() || "\"\\`$".contains(*next)));
        text.push(escaped.unwrap_or(character));
    }
    text
}

impl Surroundings for Package<'_> {
    fn env(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }

    fn roo_names(&self) -> Vec<String> {
        self.variables.keys().cloned().collect()
    }

    fn read(&self, path: &Path) -> io::Result<Option<String>> {
        self.machine.read(path)
    }

    fn read_bytes(&self, path: &Path) -> Result<Vec<u8>, ReadError> {
        self.machine.read_bytes(path)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn values_are_unescaped_as_by_systemd() {
        for (written, value) in [(r#""a\$b\\c\d""#, r"a$b\c\d"), (r"a\$b\\c\d", r"a$b\cd"), (r"'a\$b'", r"a\$b")] {
            assert_eq!(super::unescaped(written), value);
        }
    }
}

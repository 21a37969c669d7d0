//! The settings of the Debian package's node. systemd gives them to the node, but a command in a shell lacks them.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use super::source::{Surroundings, unquoted};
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
            variables.insert(name.trim().to_owned(), unquoted(value.trim()).to_owned());
        }
        Some(Self { variables, machine })
    }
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

//! The settings of the process that takes over from a running node.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::setting::by_name;
use super::source::is_roo_name;
use super::{Config, Process, Surroundings};
use crate::input::text::ReadError;

/// The environment of another process, with the files of this machine.
pub(crate) struct Variables<'a>(pub(crate) &'a BTreeMap<OsString, OsString>);

impl Surroundings for Variables<'_> {
    fn env(&self, name: &str) -> Option<String> {
        self.0.get(OsStr::new(name))?.to_str().map(str::to_owned)
    }

    fn roo_names(&self) -> Vec<String> {
        self.0.keys().filter_map(|name| name.to_str()).filter(|name| is_roo_name(name)).map(str::to_owned).collect()
    }

    fn read(&self, path: &Path) -> io::Result<Option<String>> {
        Process.read(path)
    }

    fn read_bytes(&self, path: &Path) -> Result<Vec<u8>, ReadError> {
        Process.read_bytes(path)
    }

    fn is_unreadable(&self, name: &str) -> bool {
        self.0.get(OsStr::new(name)).is_some_and(|value| value.to_str().is_none())
    }
}

/// The settings that a handover cannot change, because the next process takes over the listening sockets and the store.
#[derive(Clone)]
pub(crate) struct RestartSettings {
    data_dir: PathBuf,
    /// By the name of the setting. A listener that is off has no address.
    listeners: [(&'static str, Vec<SocketAddr>); 6],
}

impl RestartSettings {
    pub(crate) fn of(config: &Config) -> Self {
        let listeners = [
            ("http", config.http.clone()),
            ("https", config.https.clone()),
            ("api", vec![config.api]),
            ("raft", vec![config.raft]),
            ("dns-listen", Vec::from_iter(config.discovery.dns_listen)),
            ("dispatch", Vec::from_iter(config.discovery.dispatch.listen)),
        ];
        Self { data_dir: config.data_dir.clone(), listeners }
    }

    /// # Errors
    /// Names each of these settings that `next` changes. A handover can turn a listener on or off.
    pub(crate) fn check(&self, next: &Config) -> Result<(), String> {
        let next = Self::of(next);
        let mut changes = Vec::new();
        if self.data_dir != next.data_dir {
            changes.push(change("data-dir", &self.data_dir.to_string_lossy(), &next.data_dir.to_string_lossy()));
        }
        for ((name, old), (_, new)) in self.listeners.iter().zip(&next.listeners) {
            if old != new && !old.is_empty() && !new.is_empty() {
                changes.push(change(name, &listed(old), &listed(new)));
            }
        }

        if changes.is_empty() { Ok(()) } else { Err(format!("only a restart can change {}", changes.join(", and "))) }
    }
}

fn change(name: &str, old: &str, new: &str) -> String {
    format!("--{name} ({}) from {old} to {new}", by_name(name).env())
}

fn listed(addresses: &[SocketAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

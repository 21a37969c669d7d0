//! Selects the proxies that Roo is compared with: the newest installed copy of each. `tests/e2e/bench_peers.rs` tests this.

use std::path::{Path, PathBuf};

use super::program;

/// A proxy that Roo is compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    Nginx,
    Haproxy,
    Traefik,
    Caddy,
}

impl Peer {
    pub const ALL: [Self; 4] = [Self::Nginx, Self::Haproxy, Self::Traefik, Self::Caddy];

    /// The peer whose program has this name.
    pub fn of_program(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|peer| peer.program() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Nginx => "nginx",
            Self::Haproxy => "HAProxy",
            Self::Traefik => "Traefik",
            Self::Caddy => "Caddy",
        }
    }

    pub fn program(self) -> String {
        self.name().to_lowercase()
    }

    /// The newest copy on this machine.
    pub fn path(self) -> PathBuf {
        Places::of_this_machine().copies(self).pop().map_or_else(|| self.program().into(), |copy| copy.path)
    }

    fn version_argument(self) -> &'static str {
        match self {
            Self::Nginx | Self::Haproxy => "-v",
            Self::Traefik | Self::Caddy => "version",
        }
    }

    /// Whether `misc/install.sh bench` gets it from conda-forge.
    fn is_on_conda_forge(self) -> bool {
        self != Self::Haproxy
    }
}

/// Where programs are installed.
pub struct Places {
    /// In the order of `PATH`.
    pub system: Vec<PathBuf>,
    /// Holds a conda-forge environment for each program.
    pub tools: PathBuf,
}

impl Places {
    pub fn of_this_machine() -> Self {
        let path = std::env::var_os("PATH").unwrap_or_default();
        Self {
            system: std::env::split_paths(&path).chain([PathBuf::from("/usr/sbin")]).collect(),
            tools: std::env::home_dir().unwrap_or_default().join(".cache/roo/tools"),
        }
    }

    /// The working copies of `peer`, oldest first.
    pub fn copies(&self, peer: Peer) -> Vec<Installed> {
        let name = peer.program();
        let installed = |directory: &Path, is_conda_forge| {
            let path = directory.join(&name);
            Some(Installed {
                peer,
                version: program::try_version(&path, peer.version_argument())?,
                path,
                is_conda_forge,
            })
        };
        let system = self.system.iter().find_map(|directory| installed(directory, false));
        let conda_forge = installed(&self.tools.join(&name).join("bin"), true);
        let mut copies: Vec<Installed> = conda_forge.into_iter().chain(system).collect();
        copies.sort_by_key(|copy| numbers(&copy.version));
        copies
    }
}

/// One copy of a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Installed {
    pub peer: Peer,
    pub path: PathBuf,
    pub version: String,
    is_conda_forge: bool,
}

impl Installed {
    fn describe(&self) -> String {
        let source = if self.is_conda_forge { "conda-forge" } else { "system" };
        format!("{} {} ({source})", self.peer.name(), self.version)
    }
}

/// The peers of a run, and what it leaves out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Selection {
    selected: Vec<Installed>,
    /// Each with its reason.
    left_out: Vec<String>,
}

impl Selection {
    /// Selects all peers that are installed, except those in `without`.
    pub fn new(places: &Places, without: &[Peer]) -> Self {
        let (mut selected, mut left_out) = (Vec::new(), Vec::new());
        for peer in Peer::ALL {
            if without.contains(&peer) {
                left_out.push(format!("{}: by --without", peer.name()));
                continue;
            }
            let mut copies = places.copies(peer);
            if peer.is_on_conda_forge() && !copies.iter().any(|copy| copy.is_conda_forge) {
                left_out.push(format!("{} from conda-forge: not installed ({INSTALL} with micromamba)", peer.name()));
            } else if copies.is_empty() {
                left_out.push(format!("{}: not installed ({INSTALL})", peer.name()));
            }
            selected.extend(copies.pop());
            left_out.extend(copies.iter().map(|copy| format!("{}: not the newest", copy.describe())));
        }
        Self { selected, left_out }
    }

    pub fn has(&self, peer: Peer) -> bool {
        self.selected.iter().any(|copy| copy.peer == peer)
    }

    /// Two items of a Markdown list.
    pub fn report(&self) -> String {
        let or_none = |text: String| if text.is_empty() { "none".to_owned() } else { text };
        let selected: Vec<String> = self.selected.iter().map(Installed::describe).collect();
        format!("- Peers: {}\n- Left out: {}\n", or_none(selected.join(", ")), or_none(self.left_out.join("; ")))
    }
}

const INSTALL: &str = "run `misc/install.sh bench`";

/// The parts of a version, which compare in the order of releases.
pub fn numbers(version: &str) -> Vec<u32> {
    version.split('.').map_while(|part| part.parse().ok()).collect()
}

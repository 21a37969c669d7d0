//! Selects the proxies that Roo is compared with: the newest installed copy of each. nginx runs twice, as a build without
//! `--with-debug` and as conda-forge's build. `tests/e2e/bench_peers.rs` tests this.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::program;

/// A proxy that Roo is compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    /// A build without `--with-debug`. It is also the upstream.
    Nginx,
    /// conda-forge's nginx. It is a debug build, but newer than Debian's, and its current OpenSSL makes TLS cheaper.
    CondaNginx,
    Haproxy,
    Traefik,
    Caddy,
}

impl Peer {
    pub const ALL: [Self; 5] = [Self::Nginx, Self::CondaNginx, Self::Haproxy, Self::Traefik, Self::Caddy];

    /// The peers whose program has this name.
    pub fn of_program(name: &str) -> Vec<Self> {
        Self::ALL.into_iter().filter(|peer| peer.program() == name).collect()
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Nginx => "nginx",
            Self::CondaNginx => "conda-nginx",
            Self::Haproxy => "HAProxy",
            Self::Traefik => "Traefik",
            Self::Caddy => "Caddy",
        }
    }

    pub fn program(self) -> &'static str {
        match self {
            Self::Nginx | Self::CondaNginx => "nginx",
            Self::Haproxy => "haproxy",
            Self::Traefik => "traefik",
            Self::Caddy => "caddy",
        }
    }

    /// The newest copy on this machine. Without one, this path does not exist: a bare name could find a debug build on `PATH`.
    pub fn path(self) -> PathBuf {
        let places = Places::of_this_machine();
        places.copies(self).pop().map_or_else(|| places.tools.join("missing").join(self.program()), |copy| copy.path)
    }

    fn version_argument(self) -> &'static str {
        match self {
            Self::Nginx | Self::CondaNginx | Self::Haproxy => "-v",
            Self::Traefik | Self::Caddy => "version",
        }
    }

    /// Whether `misc/install.sh bench` gets it from conda-forge.
    fn is_on_conda_forge(self) -> bool {
        matches!(self, Self::CondaNginx | Self::Traefik | Self::Caddy)
    }
}

/// Where programs are installed.
pub struct Places {
    /// In the order of `PATH`.
    pub system: Vec<PathBuf>,
    /// Holds a conda-forge environment for each program, and the nginx that `misc/install.sh bench` builds.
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

    /// The working copies of `peer`, oldest first. Those of [`Peer::Nginx`] are no debug builds.
    pub fn copies(&self, peer: Peer) -> Vec<Installed> {
        self.installed(peer).into_iter().filter(|copy| !copy.is_debug).collect()
    }

    /// Checks that there is an nginx to measure; the error says how to get one.
    pub fn check_nginx(&self) -> Result<(), String> {
        if !self.copies(Peer::Nginx).is_empty() {
            return Ok(());
        }
        let refused = self.installed(Peer::Nginx).into_iter().map(|copy| format!("{} is {DEBUG}; ", copy.describe()));
        Err(format!("missing: nginx without `--with-debug` ({}{INSTALL})", refused.collect::<String>()))
    }

    fn installed(&self, peer: Peer) -> Vec<Installed> {
        let name = peer.program();
        let installed = |directory: &Path, source| {
            let path = directory.join(name);
            let version = program::try_version(&path, peer.version_argument())?;
            Some(Installed { peer, version, source, is_debug: peer == Peer::Nginx && is_debug_nginx(&path), path })
        };
        let from_conda_forge = || installed(&self.tools.join(name).join("bin"), CONDA_FORGE);
        let from_system = || self.system.iter().find_map(|directory| installed(directory, "system"));
        let from_source = || installed(&self.tools.join(format!("{name}-release/bin")), "built from source");
        let found = match peer {
            Peer::Nginx => vec![from_system(), from_source()],
            Peer::CondaNginx => vec![from_conda_forge()],
            Peer::Haproxy | Peer::Traefik | Peer::Caddy => vec![from_conda_forge(), from_system(), from_source()],
        };
        let mut copies: Vec<Installed> = found.into_iter().flatten().collect();
        copies.sort_by_key(|copy| numbers(&copy.version));
        copies
    }
}

/// Such a build checks for debug logging at every step of a request, even if that logging is off.
fn is_debug_nginx(path: &Path) -> bool {
    let output = Command::new(path).arg("-V").output();
    output.map_or(true, |output| String::from_utf8_lossy(&output.stderr).contains("--with-debug"))
}

/// One copy of a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Installed {
    pub peer: Peer,
    pub path: PathBuf,
    pub version: String,
    source: &'static str,
    is_debug: bool,
}

impl Installed {
    fn describe(&self) -> String {
        format!("{} {} ({})", self.peer.name(), self.version, self.source)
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
                left_out.push(format!("{}: on request", peer.name()));
                continue;
            }
            let (debug, mut copies): (Vec<_>, Vec<_>) =
                places.installed(peer).into_iter().partition(|copy| copy.is_debug);
            left_out.extend(debug.iter().map(|copy| format!("{}: {DEBUG}", copy.describe())));
            if peer.is_on_conda_forge() && !copies.iter().any(|copy| copy.source == CONDA_FORGE) {
                left_out.push(format!("{} from conda-forge: not installed ({INSTALL} with micromamba)", peer.name()));
            } else if copies.is_empty() {
                left_out.push(format!("{}: not installed ({INSTALL})", peer.name()));
            }
            selected.extend(copies.pop());
            left_out.extend(copies.iter().map(|copy| format!("{}: not the newest", copy.describe())));
        }
        Self { selected, left_out }
    }

    /// The selected builds of nginx.
    pub fn nginx_builds(&self) -> Vec<Peer> {
        Peer::of_program("nginx").into_iter().filter(|peer| self.has(*peer)).collect()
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
const CONDA_FORGE: &str = "conda-forge";
const DEBUG: &str = "a debug build";

/// The parts of a version, which compare in the order of releases.
pub fn numbers(version: &str) -> Vec<u32> {
    version.split('.').map_while(|part| part.parse().ok()).collect()
}

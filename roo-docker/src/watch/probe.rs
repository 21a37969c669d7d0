//! Tells a stopped Docker daemon from one that runs but cannot be read. Only a running daemon reassigns addresses.

use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use tokio::net::TcpStream;

use crate::engine::Engine;
use crate::peers::own_container;
use crate::watch::config::Config;

/// The DNS server that the daemon runs inside each container of a user-defined network.
const EMBEDDED_DNS: &str = "127.0.0.11";
const TIMEOUT: Duration = Duration::from_secs(2);

/// Why the daemon's containers cannot be listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DaemonStatus {
    /// It does not run. With `live-restore`, its containers run on and keep their addresses.
    Stopped,
    /// It may be running.
    Unknown,
    /// It runs, but has replaced the socket file that is mounted into this container. A restart mounts the new one.
    SocketReplaced,
}

/// Checks on a daemon whose containers cannot be listed.
#[derive(Debug)]
pub struct DaemonProbe {
    config: Config,
    has_embedded_dns: bool,
    has_restart_policy: bool,
}

impl DaemonProbe {
    /// Call this while the daemon responds.
    pub async fn new(config: Config) -> Self {
        let is_resolver = std::fs::read_to_string("/etc/resolv.conf").is_ok_and(|text| text.contains(EMBEDDED_DNS));
        let has_restart_policy = match (own_container(), Engine::connect(config.host.as_deref(), config.tls.as_ref())) {
            (Some(id), Ok(engine)) => engine.has_restart_policy(&id).await.unwrap_or(false),
            _ => false,
        };
        Self { config, has_embedded_dns: is_resolver && embedded_dns_listens().await, has_restart_policy }
    }

    /// Whether this process is in a container that Docker restarts when it exits.
    #[must_use]
    pub fn has_restart_policy(&self) -> bool {
        self.has_restart_policy
    }

    /// The daemon's status now. Takes at most two seconds.
    pub async fn status(&self) -> DaemonStatus {
        let socket = Engine::socket(self.config.host.as_deref());
        let is_unlinked = socket.is_some_and(|path| std::fs::metadata(path).is_ok_and(|file| file.nlink() == 0));
        if self.has_embedded_dns {
            return match (embedded_dns_listens().await, is_unlinked) {
                (false, _) => DaemonStatus::Stopped,
                (true, true) => DaemonStatus::SocketReplaced,
                (true, false) => DaemonStatus::Unknown,
            };
        }
        // A TCP address and an unlinked socket may be silent while the daemon runs.
        if socket.is_none() || is_unlinked {
            return DaemonStatus::Unknown;
        }
        match Engine::connect(socket, None) {
            Ok(engine) if engine.ping(TIMEOUT).await.is_ok() => DaemonStatus::Unknown,
            _ => DaemonStatus::Stopped,
        }
    }
}

async fn embedded_dns_listens() -> bool {
    matches!(tokio::time::timeout(TIMEOUT, TcpStream::connect((EMBEDDED_DNS, 53))).await, Ok(Ok(_)))
}

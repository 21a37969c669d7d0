//! The other tasks of the service that this process is a task of.
//!
//! Each engine of a swarm hears from all the others which task of which service has which endpoint on the networks it is
//! part of itself, and tells whoever inspects such a network with `verbose`, on a worker as on a manager. Containers that
//! belong to no service stand there under no name, whatever aliases they were given. The id of an endpoint is a random
//! number of 256 bits that only engines know: neither the DNS nor the network shows it.
//!
//! Each of two tasks reads both endpoint IDs from its own Docker daemon. The proof is an HMAC over the TLS exporter
//! (RFC 8446, 7.5), so the IDs themselves are never sent, and an attacker cannot relay the proof to another connection.

use std::collections::{BTreeSet, HashMap};
use std::{fs, time::Duration};

use tokio::time::timeout;

use crate::engine::model::{Endpoint, OwnService};
use crate::engine::published::{Publication, Relay};
use crate::engine::tls::Tls;
use crate::engine::{Engine, EngineError};

/// The tasks of one service as seen from one of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kin {
    /// The service's full name.
    pub service: String,
    /// What is seen on each network that this task is in.
    pub networks: Vec<KinNetwork>,
}

/// Tasks on one network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KinNetwork {
    /// This task.
    pub own: Endpoint,
    /// All others that run and, if they have a health check, are healthy.
    pub others: Vec<Endpoint>,
}

/// Why the others are not known. Each text is what is waited for.
#[derive(Debug, thiserror::Error)]
#[error("{}: {}", self.reason(), self.fix())]
pub enum KinError {
    /// The process is in no container that the engine knows.
    NoContainer,
    /// Its container belongs to no service.
    NoTask(String),
    /// No network has its tasks in it.
    NoNetwork,
    /// The engine did not tell.
    Engine(String),
}

impl KinError {
    /// What the task waits for. It continues "waiting for".
    #[must_use]
    pub fn reason(&self) -> String {
        let cause = match self {
            Self::NoContainer => {
                "this process does not run in a container of the Docker daemon, so peer tasks cannot attest it"
            }
            Self::NoTask(id) => {
                &format!("the container {id} is not a task of a Swarm service, so peer tasks cannot attest it")
            }
            Self::NoNetwork => "this task has no address on a network shared with its peer tasks",
            Self::Engine(error) => {
                return format!("the Docker daemon to list the peer tasks ({error}), or for a secret");
            }
        };
        format!("a secret, because {cause}")
    }

    /// What the operator can do.
    #[must_use]
    pub fn fix(&self) -> &'static str {
        "create the Docker secret roo_secret and add it to the service, or set ROO_SECRET"
    }
}

impl From<EngineError> for KinError {
    fn from(error: EngineError) -> Self {
        Self::Engine(error.to_string())
    }
}

/// Asks the engine at `host`, by TLS if it is given (see [`crate::Config`]), who the other tasks of this process's service are.
/// Takes four seconds at most, and milliseconds as a rule. The future may be dropped.
///
/// # Errors
/// [`KinError`], whose text says what is waited for or missing.
pub async fn kin(host: Option<&str>, tls: Option<&Tls>) -> Result<Kin, KinError> {
    within(kin_of(&Engine::connect(host, tls)?)).await
}

/// How many tasks this process's service is meant to have, by the engine at `host`; `None` on a worker, which is not told. As
/// [`kin`] else.
///
/// # Errors
/// As [`kin`].
pub async fn meant(host: Option<&str>, tls: Option<&Tls>) -> Result<Option<usize>, KinError> {
    let engine = Engine::connect(host, tls)?;
    within(async {
        let (own, _) = own(&engine).await?;
        match engine.meant_tasks(&own.id).await {
            Ok(count) => Ok(Some(count)),
            Err(EngineError::NotManager { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    })
    .await
}

/// Where this process's service runs and is meant to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    /// The id of the service.
    pub service: String,
    /// The id of this Swarm node.
    pub node: String,
    /// The ids of the nodes on which Swarm wants a task of the service; empty if the service was removed. `None` on a worker.
    pub wanted: Option<BTreeSet<String>>,
}

/// Asks the daemon at `host` where this process's service is meant to run. Bounded as [`kin`] is.
///
/// # Errors
/// As [`kin`].
pub async fn placement(host: Option<&str>, tls: Option<&Tls>) -> Result<Placement, KinError> {
    let engine = Engine::connect(host, tls)?;
    within(async {
        let id = own_container().ok_or(KinError::NoContainer)?;
        let container = engine.container(&id).await?.ok_or(KinError::NoContainer)?;
        let (service, node) = container.service.zip(container.node).ok_or(KinError::NoTask(id))?;
        let wanted = match engine.wanted_nodes(&service.id).await {
            Ok(nodes) => Some(nodes),
            Err(EngineError::Refused { status: 404, .. }) => Some(BTreeSet::new()),
            Err(EngineError::NotManager { .. }) => None,
            Err(error) => return Err(error.into()),
        };
        Ok(Placement { service: service.id, node, wanted })
    })
    .await
}

/// The TCP and UDP ports that this process's service publishes. `None` if it is no task, uses the host's network, or runs on a
/// worker that does not know the ports in the routing mesh yet. Bounded as [`kin`] is.
///
/// # Errors
/// If the daemon fails.
pub async fn publication(host: Option<&str>, tls: Option<&Tls>) -> Result<Option<Publication>, KinError> {
    Ok(own_ports(host, tls).await?.filter(|own| own.is_task() && own.is_complete()))
}

/// Whether this process runs in a container of Docker or Podman.
#[must_use]
pub fn is_in_container() -> bool {
    own_container().is_some()
}

/// The addresses from which a relay may connect to this process, as far as they are known without asking Docker. There are
/// none outside a container, or on the host's network.
#[must_use]
pub fn possible_relays() -> Vec<ipnet::IpNet> {
    if is_in_container() { crate::engine::published::possible_relays() } else { Vec::new() }
}

/// The ports that this process's container or service publishes, with their relays. `None` outside the daemon's containers,
/// and on the host's network. Bounded as [`kin`] is.
///
/// # Errors
/// If the daemon fails.
pub async fn own_ports(host: Option<&str>, tls: Option<&Tls>) -> Result<Option<Publication>, KinError> {
    let Some(container) = own_container() else { return Ok(None) };
    let engine = Engine::connect(host, tls)?;
    within(async {
        match engine.publication(&container).await {
            Err(EngineError::Refused { status: 404, .. }) => Ok(None),
            outcome => Ok(outcome?),
        }
    })
    .await
}

/// The TCP ports of this container that are published on IPv6 although it has no IPv6 address. `docker-proxy`
/// relays their IPv6 clients from the address of the network's gateway.
///
/// # Errors
/// If the Docker daemon cannot be read.
pub async fn proxied_ipv6_ports(host: Option<&str>, tls: Option<&Tls>) -> Result<Vec<u16>, KinError> {
    let own = own_ports(host, tls).await?;
    let relays = own.iter().flat_map(Publication::relays);
    Ok(relays.filter(|relay| relay.kind() == crate::RelayKind::Ipv6).flat_map(Relay::tcp_ports).collect())
}

pub(crate) async fn within<T>(asking: impl Future<Output = Result<T, KinError>>) -> Result<T, KinError> {
    let late = || KinError::Engine(format!("it did not respond within {} s", PATIENCE.as_secs()));
    timeout(PATIENCE, asking).await.unwrap_or_else(|_| Err(late()))
}

pub(crate) async fn kin_of(engine: &Engine) -> Result<Kin, KinError> {
    let (service, endpoints) = own(engine).await?;
    let mut networks = Vec::new();
    for (network, own) in endpoints {
        let mut others = engine.endpoints(&network, &service.name).await?;
        others.retain(|other| other.id != own.id && other.address != own.address);
        networks.push(KinNetwork { own, others });
    }
    if networks.is_empty() { Err(KinError::NoNetwork) } else { Ok(Kin { service: service.name, networks }) }
}

/// The service that this process is a task of, and its endpoint on each network.
async fn own(engine: &Engine) -> Result<(OwnService, HashMap<String, Endpoint>), KinError> {
    let id = own_container().ok_or(KinError::NoContainer)?;
    let container = engine.container(&id).await?.ok_or(KinError::NoContainer)?;
    Ok((container.service.ok_or(KinError::NoTask(id))?, container.endpoints))
}

/// The id of the container that this process is in: the engine keeps the files that it mounts over `/etc/hostname` and its
/// like in a folder with that name, and they are listed with their origin (proc(5), `/proc/pid/mountinfo`, field 4).
pub(crate) fn own_container() -> Option<String> {
    container_in(&fs::read_to_string("/proc/self/mountinfo").ok()?)
}

fn container_in(mounts: &str) -> Option<String> {
    mounts.lines().find_map(|line| {
        let mut fields = line.split(' ');
        let (root, point) = (fields.nth(3)?, fields.next()?);
        // Podman keeps them one folder deeper.
        let mut parts = root.rsplit('/').filter(|part| *part != "userdata");
        if !matches!(point, "/etc/hostname" | "/etc/hosts" | "/etc/resolv.conf") || parts.next().is_none() {
            return None;
        }
        let id = parts.next()?;
        (id.len() == ID_DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit())).then(|| id.to_owned())
    })
}

/// For all that is asked at once: whoever waits for it is waited for, too.
const PATIENCE: Duration = Duration::from_secs(4);

/// Hexadecimal digits of a container's id.
const ID_DIGITS: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_finds_the_container_it_is_in() {
        let id = "4074dd4cfbc0".to_owned() + &"a1".repeat(26);
        let mounts = format!(
            "1022 1021 0:50 / / rw,relatime - overlay overlay rw\n\
             1035 1022 254:0 /var/lib/docker/volumes/roo_roo-data/_data /data rw - ext4 /dev/vda rw\n\
             1036 1022 254:0 /var/lib/docker/containers/{id}/resolv.conf /etc/resolv.conf rw - ext4 /dev/vda rw\n\
             1037 1022 254:0 /var/lib/docker/containers/{id}/hostname /etc/hostname rw - ext4 /dev/vda rw\n"
        );
        let podman = format!("9 1 0:5 /containers/overlay-containers/{id}/userdata/hosts /etc/hosts rw - tmpfs t rw");
        assert_eq!(container_in(&podman).as_ref(), Some(&id));
        assert_eq!(container_in(&mounts), Some(id));
        assert_eq!(
            container_in("22 1 254:0 / / rw - ext4 /dev/vda rw\n24 22 0:5 /x/etc/hosts /etc/hosts rw - t t rw"),
            None
        );
        assert_eq!(container_in("garbage\n\n1 2 3"), None);
    }
}

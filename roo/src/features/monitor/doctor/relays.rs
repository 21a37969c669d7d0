//! Docker's relays, which hide the addresses of visitors: tells the proxy their addresses, and warns once a visitor has come
//! through one.

use std::path::PathBuf;

use roo_docker::{Publication, Relay, RelayKind};
use roo_proxy::IpNet;

use crate::features::monitor::Monitor;
use crate::features::monitor::calls::Node;
use crate::features::monitor::finding::{Finding, Severity};
use crate::input::address::network_text;
use crate::model::check::{Check, accept_command};

pub(super) const MESH_FIX: &str = "publish the ports with `mode: host`, as Roo's stack file does";

/// The names of relays in the IDs and the subjects of findings.
pub(super) const MESH: &str = "mesh";
const IPV6: &str = "ipv6";

/// In the data directory. It has the network of the routing mesh, which only Docker can tell.
const MESH_FILE: &str = "routing-mesh";

impl Monitor {
    /// Until Docker answers, every address that may be a relay counts as one. Without `--swarm`, it never answers. Call it
    /// before the proxy opens.
    pub(in crate::features::monitor) fn presume_relays(&self) {
        let mut sources = roo_docker::possible_relays();
        if !sources.is_empty() {
            sources.extend(self.remembered_mesh());
            self.control.set_relays(sources, Vec::new());
        }
    }

    /// Takes Docker's answer. Without a publication, this process is in none of the daemon's containers, or on the host's network.
    pub(super) fn set_relays(&self, publication: Option<&Publication>) {
        let relays = publication.map_or(&[][..], Publication::relays);
        let direct_ports = publication.into_iter().flat_map(Publication::direct_ports).collect();
        self.control.set_relays(relays.iter().map(Relay::source).collect(), direct_ports);
        self.remember_mesh(relays.iter().find(|relay| relay.is_mesh()).map(Relay::source));
    }

    fn mesh_file(&self) -> PathBuf {
        self.settings.data_dir.join(MESH_FILE)
    }

    fn remembered_mesh(&self) -> Option<IpNet> {
        std::fs::read_to_string(self.mesh_file()).ok()?.trim().parse().ok()
    }

    fn remember_mesh(&self, mesh: Option<IpNet>) {
        if mesh == self.remembered_mesh() {
            return;
        }

        let path = self.mesh_file();
        let written = match mesh {
            Some(network) => std::fs::write(&path, format!("{network}\n")),
            None => std::fs::remove_file(&path),
        };
        if let Err(error) = written {
            tracing::warn!(%error, path = %path.display(), "cannot save the network of the routing mesh for the next start");
        }
    }

    /// The warning about a recent request from a relay. The routing mesh has its own warning, which needs no request.
    pub(super) fn relayed_visitor(&self) -> Option<Finding> {
        let publication = self.settings.publication.lock().clone().filter(|_| self.control.has_relayed_visitor())?;
        let listeners = [self.settings.addresses_of("http"), self.settings.addresses_of("https")].concat();
        let reaches_sites = |relay: &Relay| listeners.iter().any(|address| relay.includes(address.port(), "tcp"));
        let relay = publication.relays().iter().find(|relay| !relay.is_mesh() && reaches_sites(relay))?;

        let node = Node::own(&self.store.status());
        let Words { name, effect, test, fix } = Words::of(relay, publication.is_task());
        let source = network_text(relay.source());
        let message = format!(
            "on {node}, {effect} the address {source}, so the addresses of those visitors are hidden from access logs and \
             rate limits, and allow lists admit them only by naming {source}; a request has come that way in the last \
             hour, perhaps only from the Docker host itself"
        );
        let id = Check::Ingress.finding_id(Some(name), Some(&node.id.to_string()));
        let fix = format!("{test}, run `{}`. Otherwise {fix}", accept_command(&id));

        let subject = match name {
            IPV6 => format!("{}/visitors", node.id),
            _ => format!("{}/{name}/visitors", node.id),
        };
        Some(Finding::new(Check::Ingress, Severity::Warning, message, fix).about(subject).acceptable_as(id))
    }
}

/// What the warning says about one kind of relay.
struct Words {
    name: &'static str,
    /// Which clients get the relay's address.
    effect: &'static str,
    /// How to find out that no visitor is hidden, which Roo cannot see from its container.
    test: &'static str,
    /// How to make Docker pass on the addresses of clients.
    fix: &'static str,
}

impl Words {
    fn of(relay: &Relay, is_task: bool) -> Self {
        let virtual_machine = |name, effect| Self {
            name,
            effect,
            test: "if only you use this machine's sites",
            fix: "run Roo on Docker Engine for Linux, or behind a proxy that passes the address on",
        };
        match relay.kind() {
            RelayKind::Desktop => virtual_machine("desktop", "Docker Desktop can give every client"),
            RelayKind::OrbStack => virtual_machine("orbstack", "OrbStack gives every client"),
            RelayKind::Rootless => Self {
                name: "rootless",
                effect: "if Docker uses its default port forwarding, rootless Docker gives every client",
                test: "open a site from another machine while `roo tail` runs. If that shows the other machine's address",
                fix: "change Docker's port forwarding, as \"Rootless Docker and Podman\" in docs/how-to/containers.md shows",
            },
            RelayKind::RootlessPodman => Self {
                name: "podman",
                effect: "rootless Podman gives every client",
                test: "if only you use this machine's sites",
                fix: "run Podman as root, or put Roo behind a proxy that passes the address on",
            },
            _ => Self {
                name: IPV6,
                effect: "if the machine has IPv6, Docker gives every IPv6 client",
                test: "run `ip -6 address show scope global` on the machine. If that prints nothing",
                fix: if is_task {
                    "recreate the network docker_gwbridge with --ipv6, as \"IPv6\" in docs/tutorials/docker-swarm.md shows"
                } else {
                    "publish the ports on 0.0.0.0 only, or with Docker 27 or later set `enable_ipv6: true` on Roo's network"
                },
            },
        }
    }
}

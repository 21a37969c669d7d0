//! Where services run: their tasks, and what is to become of each.
//!
//! Tasks are polled once a second, and up to seven times a second while they are changing. Services are read when an
//! event arrives, and every 30 s. Tasks use Roo's own client code, because the bollard crate does not expose their
//! addresses.
//!
//! No replacement task is expected if the service has 0 replicas, Swarm does not restart it, no node can run it, or it
//! has failed three times in a row within two minutes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use crate::engine::model::task::Listed;
use crate::engine::{Engine, EngineError, Which};
use crate::labels::Fault;
use crate::snapshot::{Problem, Service, Task, TaskState};
use crate::subnets;

/// What was read of the tasks last.
#[derive(Debug, Default)]
pub(crate) struct Tasks {
    /// By id.
    known: BTreeMap<String, Known>,
    /// Whether a task is on its way up or down.
    moving: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Known {
    service: String,
    image: String,
    attachments: Vec<Attachment>,
    state: TaskState,
}

/// A task's place in a network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Attachment {
    pub(crate) network: String,
    pub(crate) address: IpAddr,
}

impl Tasks {
    /// Reads the tasks of these services, by their ids.
    ///
    /// # Errors
    /// The engine's; what was known stays.
    pub(crate) async fn read(&mut self, engine: &Engine, services: &BTreeSet<String>) -> Result<(), EngineError> {
        if services.is_empty() {
            *self = Self::default();
            return Ok(());
        }
        let wanted = match engine.tasks(&Which::Wanted(Some(services))).await {
            // One of the services was removed meanwhile.
            Err(EngineError::Refused { status: 404, .. }) => engine.tasks(&Which::Wanted(None)).await?,
            answer => answer?,
        };
        let wanted: Vec<Listed> = wanted.into_iter().filter(|task| services.contains(&task.service)).collect();
        let still = wanted.iter().map(|task| task.id.as_str()).collect::<BTreeSet<_>>();
        // The tasks of other services are forgotten. They may well keep running, and a stopping task never comes back.
        let followed = self.known.iter().filter(|(_, known)| services.contains(&known.service));
        let vanished: Vec<&str> = followed.map(|(id, _)| id.as_str()).filter(|id| !still.contains(id)).collect();
        let leaving = match &vanished[..] {
            [] => Vec::new(),
            ids => engine.tasks(&Which::Ids(ids)).await?,
        };
        self.take(wanted, leaving);
        Ok(())
    }

    /// Whether the next look should come soon.
    pub(crate) fn is_moving(&self) -> bool {
        self.moving
    }

    /// Takes in the tasks that shall run, and what is left of those that no longer shall.
    fn take(&mut self, wanted: Vec<Listed>, leaving: Vec<Listed>) {
        let mut known = BTreeMap::new();
        self.moving = false;
        for task in wanted {
            let before = self.known.get(&task.id);
            let state = match task.status.state.as_str() {
                "running" if task.desired_state == "running" => TaskState::Running,
                // It ran and does so no more, or is to stop: tasks never start again.
                _ if before.is_some() && !task.has_ended() => TaskState::Stopping,
                _ => {
                    self.moving |= !task.has_ended();
                    continue;
                }
            };
            known.insert(task.id.clone(), task.known(state));
        }
        for task in leaving.into_iter().filter(|task| !task.has_ended()) {
            if self.known.contains_key(&task.id) {
                known.insert(task.id.clone(), task.known(TaskState::Stopping));
            }
        }
        self.moving |= known.values().any(|task| task.state == TaskState::Stopping);
        self.known = known;
    }

    /// Gives each service its tasks, at the addresses that can be reached from `nets`. It is told of those that are `led` to
    /// and can't be.
    pub(crate) fn place(&self, services: &mut [Service], nets: &[IpNet], led: &BTreeSet<String>) -> Vec<Problem> {
        let mut by_service = BTreeMap::<&str, Vec<(&String, &Known)>>::new();
        for (id, known) in &self.known {
            by_service.entry(known.service.as_str()).or_default().push((id, known));
        }

        let mut problems = Vec::new();
        for service in services {
            let own = by_service.get(service.id.as_str()).map_or(&[][..], Vec::as_slice);
            let reached = |known: &Known| address(&known.attachments, service.network.as_deref(), nets);
            let tasks = own.iter().filter_map(|(id, known)| {
                let image = Some(known.image.clone()).filter(|image| !image.is_empty());
                Some(Task { id: (*id).clone(), address: reached(known)?, state: known.state, bridge: None, image })
            });
            let tasks: Vec<Task> = tasks.collect();
            let lost = own.iter().find(|(_, known)| reached(known).is_none());
            if let (Some((_, known)), true) = (lost, led.contains(&service.name.to_ascii_lowercase())) {
                problems.push(problem(service, &known.attachments));
            }
            service.tasks = tasks;
        }
        problems
    }
}

/// Why no address of a task can be reached.
pub(crate) fn problem(service: &Service, attachments: &[Attachment]) -> Problem {
    let mut networks: Vec<String> = attachments.iter().map(|attachment| attachment.network.clone()).collect();
    // A dual-stack network has two addresses.
    networks.dedup();
    not_reached(service, networks)
}

/// What a node would say of a service that is in the networks `joined` while Roo is in those called `ours`, by the names that
/// the engine knows. `None`: they share one, or the one that labels ask for.
#[must_use]
pub fn unshared(service: &Service, joined: &[String], ours: &[String]) -> Option<Problem> {
    let asked = service.network.as_deref();
    let mut fitting = joined.iter().filter(|network| asked.is_none_or(|asked| is_called(network, asked)));
    let is_shared = fitting.any(|network| ours.contains(network));
    (!is_shared).then(|| not_reached(service, joined.to_vec()))
}

fn not_reached(service: &Service, networks: Vec<String>) -> Problem {
    let fault = match service.network.clone() {
        Some(value) if !networks.iter().any(|network| is_called(network, &value)) => {
            Fault::NetworkNotJoined { value, networks }
        }
        Some(value) => Fault::NetworkNotOurs { value },
        None => Fault::NoSharedNetwork { networks },
    };
    fault.problem(&service.name, NETWORK.to_owned())
}

/// The first address that is in one of our networks, in the network that was asked for if one was.
pub(crate) fn address(attachments: &[Attachment], asked: Option<&str>, nets: &[IpNet]) -> Option<IpAddr> {
    let fits = |attachment: &&Attachment| asked.is_none_or(|asked| is_called(&attachment.network, asked));
    let addresses = attachments.iter().filter(fits).map(|attachment| attachment.address);
    addresses.into_iter().find(|address| subnets::reach(nets, *address))
}

/// Whether a network has this name, or has it behind the name of its stack.
fn is_called(network: &str, name: &str) -> bool {
    network == name || network.strip_suffix(name).is_some_and(|stack| stack.ends_with('_'))
}

impl Listed {
    /// Whether Swarm wants it to run, now or after a restart delay.
    pub(crate) fn is_wanted(&self) -> bool {
        matches!(self.desired_state.as_str(), "running" | "ready")
    }

    /// Whether nothing of it runs any more, or ever will.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.status.state.as_str(), "complete" | "shutdown" | "failed" | "rejected" | "remove" | "orphaned")
    }

    /// Whether it has ended without being asked to.
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.status.state.as_str(), "complete" | "failed" | "rejected")
    }

    fn known(self, state: TaskState) -> Known {
        Known { service: self.service.clone(), image: self.image.0.clone(), attachments: self.attachments(), state }
    }

    fn attachments(self) -> Vec<Attachment> {
        let listed = self.networks_attachments.unwrap_or_default();
        // The network of published ports is nobody's to speak in.
        let listed = listed.into_iter().filter(|attachment| !attachment.network.spec.ingress);
        let each = listed.flat_map(|attachment| {
            let network = attachment.network.spec.name;
            let addresses = attachment.addresses.unwrap_or_default();
            addresses.into_iter().filter_map(move |address| {
                let address = address.split('/').next()?.parse().ok()?;
                Some(Attachment { network: network.clone(), address })
            })
        });
        each.collect()
    }
}

/// The label that chooses among networks.
const NETWORK: &str = "roo.network";

#[cfg(test)]
#[path = "tasks_test.rs"]
mod tests;

//! Whether a task of a Swarm service may bootstrap a cluster: no other machine may hold the volume of an existing one.
//!
//! Swarm does not show the volumes of other machines. One whose task cannot start may still have the volume of a stack that
//! was removed, so it is awaited for as long as it is in the placement.

use std::net::{IpAddr, UdpSocket};

use jiff::SignedDuration;
use roo_route::ShellWord;

use crate::engine::machines::{Machine, SwarmNode, SwarmService};
use crate::engine::tls::Tls;
use crate::engine::{Engine, EngineError};
use crate::peers::{KinError, kin_of, own_container, within};

/// A task that was created this soon after its service is one of the first.
const FIRST_TASKS_WITHIN: SignedDuration = SignedDuration::from_secs(5);

/// The most machines whose cause and fix one message has.
const EXPLAINED_MAX: usize = 3;

const OPEN_PORTS: &str = "open TCP 2377, TCP and UDP 7946, and UDP 4789 between the machines";

/// Checks that every machine that has or had a task of this process's service has one among the `responding` addresses.
/// Only a manager knows former tasks, so a worker passes only with `allows_worker`, and then checks the running ones.
///
/// `service` is used if the daemon runs on another machine. A process that is not known to be a task passes. Bounded as
/// [`kin`](crate::kin) is.
///
/// # Errors
/// What the task must wait for and how to fix that.
pub async fn check_bootstrap(
    host: Option<&str>,
    tls: Option<&Tls>,
    service: Option<&str>,
    responding: &[IpAddr],
    allows_worker: bool,
) -> Result<(), BootstrapWait> {
    let (Some(container), Ok(engine)) = (own_container(), Engine::connect(host, tls)) else { return Ok(()) };
    match within(reason_to_wait(&engine, &container, service, responding, allows_worker)).await {
        Ok(awaited) => awaited.map_or(Ok(()), Err),
        Err(error) => {
            let error = if let KinError::Engine(error) = error { error } else { error.to_string() };
            let reason = format!("the Docker daemon to list the tasks of this service ({error})");
            Err(wait(&reason, "check the Docker daemon of this machine, and that `docker node ls` works on a manager"))
        }
    }
}

/// [`check_bootstrap`] with the error as text.
///
/// # Errors
/// `REASON. Fix: FIX`.
pub async fn confirm_bootstrap(
    host: Option<&str>,
    tls: Option<&Tls>,
    service: Option<&str>,
    responding: &[IpAddr],
    allows_worker: bool,
) -> Result<(), String> {
    check_bootstrap(host, tls, service, responding, allows_worker).await.map_err(|wait| wait.to_string())
}

/// Why a task may not bootstrap a cluster yet.
#[derive(Debug, thiserror::Error)]
#[error("{reason}. Fix: {fix}")]
pub struct BootstrapWait {
    /// Continues "waiting for".
    pub reason: String,
    /// What the operator can do.
    pub fix: String,
}

fn wait(reason: &str, fix: &str) -> BootstrapWait {
    BootstrapWait { reason: reason.to_owned(), fix: fix.to_owned() }
}

async fn reason_to_wait(
    engine: &Engine,
    container: &str,
    service: Option<&str>,
    responding: &[IpAddr],
    allows_worker: bool,
) -> Result<Option<BootstrapWait>, KinError> {
    let (service, own_node) = match engine.container(container).await {
        Ok(Some(own)) if !own.endpoints.is_empty() => (own.service.map(|service| service.name), own.node),
        Ok(None) => (service.map(str::to_owned), None),
        // The host's network, or no Docker socket.
        Ok(Some(_)) | Err(_) => (None, None),
    };
    let Some(service) = service else { return Ok(None) };

    let machines = match engine.machines(&service).await {
        Ok(machines) => machines,
        Err(EngineError::NotManager { .. }) if allows_worker => return unresponsive_tasks(engine, responding).await,
        Err(EngineError::NotManager { .. }) => return Ok(Some(manager_wait(&service))),
        // A socket proxy hides the tasks, or the daemon belongs to another swarm.
        Err(EngineError::Refused { status: 403 | 404, .. }) => return Ok(None),
        Err(error) => return Err(error.into()),
    };

    // The history is short, so a machine may have run Roo before its tasks began to fail. But no cluster of this service
    // can have formed without a task that has been there from the start.
    let own_start = own_node.as_ref().and_then(|node| machines.get(node)?.scheduled_at);
    let service = engine.swarm_service(&service).await;
    let is_first_task =
        own_start.zip(service.created_at).is_some_and(|(own, at)| own.duration_since(at) < FIRST_TASKS_WITHIN);

    let responds = |address: &IpAddr| responding.contains(address) || UdpSocket::bind((*address, 0)).is_ok();
    let mut silent = Vec::new();
    for (node, machine) in machines {
        let never_ran = !machine.had_container || (machine.never_started && is_first_task);
        let is_awaited = Some(&node) != own_node.as_ref() && (machine.is_scheduled || !never_ran);
        if is_awaited && !machine.addresses.iter().any(responds) {
            silent.extend(engine.swarm_node(&node).await?.map(|node| UnresponsiveNode { node, machine, never_ran }));
        }
    }
    Ok((!silent.is_empty()).then(|| machines_wait(&service, &silent)))
}

/// The reason to wait on a Swarm worker, which can see only the running tasks.
async fn unresponsive_tasks(engine: &Engine, responding: &[IpAddr]) -> Result<Option<BootstrapWait>, KinError> {
    // A task responds on only one of its networks, so silent ones can be named only if there are too few responses.
    let networks = kin_of(engine).await?.networks.into_iter().map(|network| network.others);
    let tasks = networks.filter(|tasks| tasks.len() > responding.len()).flatten();
    let silent = tasks.filter(|task| !responding.contains(&task.address));
    let silent: Vec<String> = silent.map(|task| format!("the machine of the task at {}", task.address)).collect();
    Ok((!silent.is_empty()).then(|| wait(&may_have_data(&silent), OPEN_PORTS)))
}

fn manager_wait(service: &str) -> BootstrapWait {
    wait(
        &format!(
            "a task of {service} on a manager, because only managers know whether another machine has the data of an \
             existing cluster"
        ),
        &format!(
            "run one there; with the stock file, run `docker node update --label-add load_balancer=true $(docker info -f \
             '{{{{.Swarm.NodeID}}}}')` on a manager. If one runs, {OPEN_PORTS}. ROO_EXPECT starts an empty cluster on \
             workers alone, but that cannot read the labels of services"
        ),
    )
}

fn may_have_data(machines: &[String]) -> String {
    format!("Roo on {}, which may have the data of an existing cluster", machines.join(" and on "))
}

/// A Swarm node on which Roo does not respond.
struct UnresponsiveNode {
    node: SwarmNode,
    machine: Machine,
    /// It is no longer awaited once it leaves the placement.
    never_ran: bool,
}

impl UnresponsiveNode {
    fn cause_and_fix(&self, service: &SwarmService) -> (String, String) {
        let SwarmNode { id, is_down, is_manager, .. } = &self.node;
        if *is_down {
            let demote = if *is_manager { format!("docker node demote {id} && ") } else { String::new() };
            let fix =
                format!("start Swarm node {id}. If it is gone or was reinstalled, run `{demote}docker node rm {id}`");
            return (format!("Swarm node {id} is down"), fix);
        }

        let (cause, fix) = match &self.machine.error {
            _ if !self.machine.is_scheduled => (
                format!("Swarm node {id} had a task of this service"),
                format!("run one there again, and {OPEN_PORTS}"),
            ),
            Some(error) => (
                format!("the task on Swarm node {id} fails with \"{error}\""),
                "correct that error, and Swarm starts the task again".to_owned(),
            ),
            None => (
                format!("the task on Swarm node {id} is starting or unreachable"),
                format!("if this lasts, {OPEN_PORTS}"),
            ),
        };

        let exclude = service.exclude(id);
        let name = ShellWord(&service.name);
        let without = if self.never_ran {
            format!("run `{exclude}`")
        } else if self.machine.is_scheduled {
            format!(
                "run `{exclude}` and `docker service rm {name}`, and deploy again with a placement that leaves it out"
            )
        } else {
            format!("run `docker service rm {name}`, and deploy again")
        };
        (cause, format!("{fix}. To start an empty cluster without that machine, {without}"))
    }
}

fn machines_wait(service: &SwarmService, silent: &[UnresponsiveNode]) -> BootstrapWait {
    let names: Vec<String> = silent.iter().map(|silent| silent.node.name.clone()).collect();
    let (causes, fixes): (Vec<_>, Vec<_>) =
        silent.iter().take(EXPLAINED_MAX).map(|silent| silent.cause_and_fix(service)).unzip();
    wait(&format!("{}: {}", may_have_data(&names), causes.join("; ")), &fixes.join(". Also, "))
}

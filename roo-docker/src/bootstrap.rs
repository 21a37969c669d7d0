//! Whether a task of a Swarm service may bootstrap a cluster: no other machine may hold the volume of an existing one.

use std::net::{IpAddr, UdpSocket};

use crate::engine::tls::Tls;
use crate::engine::{Engine, EngineError};
use crate::peers::{KinError, kin_of, own_container, within};

/// Checks that every machine that has or had a task of this process's service has one among the `responding` addresses.
/// Only a manager knows former tasks, so a worker passes only with `allows_worker`, and then checks the running ones.
///
/// `service` is used if the daemon runs on another machine. A process that is not known to be a task passes. Bounded as
/// [`kin`](crate::kin) is.
///
/// # Errors
/// What the task must wait for.
pub async fn confirm_bootstrap(
    host: Option<&str>,
    tls: Option<&Tls>,
    service: Option<&str>,
    responding: &[IpAddr],
    allows_worker: bool,
) -> Result<(), String> {
    let (Some(container), Ok(engine)) = (own_container(), Engine::connect(host, tls)) else { return Ok(()) };
    match within(awaited(&engine, &container, service, responding, allows_worker)).await {
        Ok(awaited) => awaited.map_or(Ok(()), Err),
        Err(KinError::Engine(error)) => Err(format!("the Docker daemon to list the tasks of this service ({error})")),
        Err(error) => Err(error.to_string()),
    }
}

async fn awaited(
    engine: &Engine,
    container: &str,
    service: Option<&str>,
    responding: &[IpAddr],
    allows_worker: bool,
) -> Result<Option<String>, KinError> {
    let (service, own_node) = match engine.container(container).await {
        Ok(Some(own)) if !own.endpoints.is_empty() => (own.service.map(|service| service.name), own.node),
        Ok(None) => (service.map(str::to_owned), None),
        // The host's network, or no Docker socket.
        Ok(Some(_)) | Err(_) => (None, None),
    };
    let Some(service) = service else { return Ok(None) };
    let mut silent = Vec::new();
    match engine.machines(&service).await {
        Ok(machines) => {
            let responds = |address: &IpAddr| responding.contains(address) || UdpSocket::bind((*address, 0)).is_ok();
            for (node, addresses) in machines {
                if Some(&node) != own_node.as_ref() && !addresses.iter().any(responds) {
                    silent.extend(engine.node_name(&node).await?);
                }
            }
        }
        Err(EngineError::NotManager { .. }) if allows_worker => {
            // A task responds on only one of its networks, so silent ones can be named only if there are too few responses.
            let networks = kin_of(engine).await?.networks.into_iter().map(|network| network.others);
            let tasks = networks.filter(|tasks| tasks.len() > responding.len()).flatten();
            let tasks = tasks.filter(|task| !responding.contains(&task.address));
            silent.extend(tasks.map(|task| format!("the machine of the task at {}", task.address)));
        }
        Err(EngineError::NotManager { .. }) => {
            return Ok(Some(format!(
                "a task of {service} on a manager, because only managers know whether another machine has the data of an \
                 existing cluster. Run one there, and {OPEN_PORTS}. To start an empty cluster on workers instead, set \
                 ROO_EXPECT for this one deployment"
            )));
        }
        // A socket proxy hides the tasks, or the daemon belongs to another swarm.
        Err(EngineError::Refused { status: 403 | 404, .. }) => {}
        Err(error) => return Err(error.into()),
    }
    Ok((!silent.is_empty()).then(|| {
        format!(
            "Roo on {}, which may have the data of an existing cluster. Run a task of this service there, and {OPEN_PORTS}. \
             To start an empty cluster instead, take that machine out of the placement, run `docker stack rm`, and deploy \
             again",
            silent.join(" and on ")
        )
    }))
}

const OPEN_PORTS: &str = "open TCP 2377, TCP and UDP 7946, and UDP 4789 between the machines";

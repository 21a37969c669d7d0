//! Findings about what the cluster lacks: a leader, or a node that reads the Swarm's services.

use roo_kv::{Peers, Phase, Status};

use super::Monitor;
use super::finding::Finding;
use super::finding::Severity::Error;
use crate::features::discovery::docker::SwarmState;
use crate::features::routes::State;
use crate::model::check::Check;

impl Monitor {
    /// Why this node is not ready, in the words of its status and its log.
    pub(super) fn wait_finding(&self, status: &Status) -> Option<Finding> {
        let state = match &status.phase {
            Phase::Failed { reason } => {
                let message = format!("this node's store has stopped: {reason}");
                return Some(Finding::new(Check::Quorum, Error, message, "read the node's log, then restart it"));
            }
            Phase::NoLeader if self.is_closed() => {
                "this node serves no requests, and routes and certificates cannot change; it"
            }
            Phase::NoLeader => "requests are served, but routes and certificates cannot change; this node",
            Phase::Forming { .. } if self.store.was_removed() => "this node has closed the proxy's ports; it",
            Phase::Forming { .. } if status.leader.is_some() => "this node is not current; it",
            _ => "this node is not in a cluster yet; it",
        };
        let wait = self.store.wait()?;
        Some(Finding::new(Check::Quorum, Error, format!("{state} waits for {}", wait.reason()), wait.fix()))
    }

    /// Whether the proxy has closed its ports, or has not opened them yet.
    pub(super) fn is_closed(&self) -> bool {
        self.problems.keep_ports_closed()
            || self.store.was_removed()
            || self.store.serving_revision().borrow().is_none()
    }

    /// An error if this is a cluster on Swarm, and no node follows the labels of services.
    pub(super) async fn unread_services(&self, status: &Status, routes: &State) -> Option<Finding> {
        if !status.is_ready() || SwarmState::has_reader(self.swarm.as_ref(), &self.store).await {
            return None;
        }
        let is_task = matches!(&self.settings.peers, Peers::Dns { name, .. } if name.starts_with("tasks."));
        let has_service_routes = routes.summary().has_swarm_routes;
        // `--swarm` alone also follows plain containers, and a task without it may be meant to read nothing.
        let is_expected = match self.swarm {
            Some(_) => is_task || has_service_routes,
            None => is_task && has_service_routes,
        };
        is_expected.then(|| {
            Finding::new(
                Check::Docker,
                Error,
                "no node reads the labels of Swarm services, because none reaches the Docker daemon of a manager; new \
                 routes and changed labels, such as a password, have no effect",
                "run Roo on a manager that `docker node ls` shows as Active. With the stock file, run `docker node update \
                 --availability active --label-add load_balancer=true $(docker info -f '{{.Swarm.NodeID}}')` there",
            )
        })
    }
}

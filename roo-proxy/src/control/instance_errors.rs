//! Why the instances of routes are unhealthy: the address and the system's error, with the fix that fits.

use std::io::ErrorKind;
use std::sync::Arc;

use tokio::time::Instant;

use super::Control;
use crate::message::failure::Failure;
use crate::route::destination::DestinationHost;
use crate::route::service_table::ServiceTable;
use crate::router::Entry;
use crate::upstream::address::Address;
use crate::upstream::group::{Group, Member};
use crate::upstream::instance::Cause;

impl Control {
    /// The rules with an ejected or unhealthy instance, each with the address and the error of the first one, and the fix.
    /// For a rule without any instance, it has the name that leads to none.
    /// `is_in_container`: the loopback of this process is not that of its machine.
    pub fn instance_errors(&self, is_in_container: bool) -> Vec<(Arc<str>, String, String)> {
        let (routes, now) = (Arc::clone(&self.0.routes.load()), Instant::now());
        let services = self.0.services.load();
        let first = |entry: &Arc<Entry>| {
            let group = entry.upstreams.group().clone();
            let Some(group) = group.as_ref().filter(|group| !group.members.is_empty()) else {
                let (error, fix) = without_instance(entry, group.as_deref(), &services)?;
                return Some((entry.origin.clone(), error, fix.to_owned()));
            };
            let (address, (kind, text)) =
                group.members.iter().find_map(|member| Some((&member.instance.address, error(member, now)?)))?;
            Some((entry.origin.clone(), format!("{address}: {text}"), fix(address, kind, is_in_container)))
        };
        routes.entries().filter_map(first).collect()
    }
}

/// The first destination that is known to lead to no instance, and the fix.
fn without_instance(entry: &Entry, group: Option<&Group>, services: &ServiceTable) -> Option<(String, &'static str)> {
    let is_resolved = group.is_some_and(|group| !group.awaits && group.unanswered().is_empty());
    entry.upstreams.list.iter().find_map(|upstream| match &upstream.destination.host {
        DestinationHost::Name(name) if is_resolved => Some((
            format!("the name {name} has no address"),
            "start the service, or correct the name in the route's destination or in DNS",
        )),
        DestinationHost::Service(name) if services.endpoints(name).is_empty() => Some((
            format!("the service {name} has no instance"),
            "start and register the service, or correct the route's destination; `roo service ls` lists the services",
        )),
        _ => None,
    })
}

/// `None` for a healthy instance. The kind is that of the system's error, if no connection could be made.
fn error(member: &Member, now: Instant) -> Option<(Option<ErrorKind>, String)> {
    let instance = &member.instance;
    let last = || instance.connect_error.lock().clone();
    Some(match instance.out(now).and_then(|out| out.cause) {
        None if instance.readiness.fails_probe() && member.is_wanted() => last()?,
        None => {
            let problem = instance.health.as_ref().filter(|_| member.is_unhealthy())?.problem()?;
            (last().filter(|(_, text)| problem.contains(text)).and_then(|(kind, _)| kind), problem)
        }
        Some(Cause::Unconnected(Failure::Timeout)) => {
            (Some(ErrorKind::TimedOut), "the connection attempt timed out".to_owned())
        }
        Some(cause @ Cause::Unconnected(failure)) => {
            last().filter(|_| failure != Failure::Forbidden).unwrap_or_else(|| (None, cause.reason()))
        }
        Some(Cause::Status(status)) => (None, format!("it responds with status {status}")),
        Some(cause) => (None, cause.reason()),
    })
}

fn fix(address: &Address, kind: Option<ErrorKind>, is_in_container: bool) -> String {
    match (kind, address) {
        (Some(ErrorKind::ConnectionRefused), Address::Ip(address)) if is_in_container && address.ip().is_loopback() => {
            format!(
                "Roo runs in a container, where loopback is that container. For a port of the host, route to \
             host.docker.internal:{}, and let the service listen on 0.0.0.0",
                address.port()
            )
        }
        (Some(ErrorKind::ConnectionRefused), Address::Ip(address)) => format!(
            "start the service, make it listen on {}, or correct the port in the route's destination or in roo.port",
            address.ip()
        ),
        (Some(ErrorKind::PermissionDenied), Address::Unix(_)) => {
            "add Roo's user to the socket's group, under systemd with SupplementaryGroups=".to_owned()
        }
        (Some(ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable), _) => {
            format!(
                "check that the address is correct, that the service is not frozen, and that no firewall blocks Roo from {address}"
            )
        }
        _ => "check the service and the route's destination; `roo route explain URL` shows all instances".to_owned(),
    }
}

//! Why the instances of routes are unhealthy: the address and the system's error, with the fix that fits.

use std::fmt;
use std::sync::Arc;

use roo_route::DestinationHost;
use tokio::time::Instant;

use super::Control;
use super::health::has_failed_lookups;
use super::selected_rules::SelectedRules;
use crate::router::Entry;
use crate::services::ServiceTable;
use crate::upstream::address::Address;
use crate::upstream::connect_failure::{ConnectFailure, ConnectFailureKind};
use crate::upstream::group::{Group, Member};
use crate::upstream::instance::Cause;
use crate::upstream::tls_error::TlsError;

impl Control {
    /// The rules with an ejected or unhealthy instance, each with the address and the error of the first one, and the fix.
    /// For a rule without any instance, it has the name that leads to none.
    /// `is_in_container`: the loopback of this process is not that of its machine.
    pub fn instance_errors(&self, rules: &SelectedRules, is_in_container: bool) -> Vec<(Arc<str>, String, String)> {
        let first = |entry: &Arc<Entry>| {
            let (cause, fix) = self.first_instance_error(entry, is_in_container)?;
            Some((entry.origin.clone(), cause, fix))
        };
        rules.entries().filter_map(first).collect()
    }

    /// The cause and the fix for one entry.
    pub(super) fn first_instance_error(&self, entry: &Entry, is_in_container: bool) -> Option<(String, String)> {
        let group = entry.upstreams.group().clone();
        let Some(group) = group.as_ref().filter(|group| !group.members.is_empty()) else {
            let (error, fix) = without_instance(entry, group.as_deref(), &self.0.services.load())?;
            return Some((error, fix.to_owned()));
        };

        let now = Instant::now();
        let (member, error) = group.members.iter().find_map(|member| Some((member, error(member, now)?)))?;
        Some((error.describe(&member.instance.address), error.fix(member, is_in_container)))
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
        DestinationHost::Name(name) if group.is_some_and(|group| has_failed_lookups(entry, group)) => Some((
            format!("no DNS server answers for the name {name}"),
            "start the service, correct the name in the route's destination, or check the node's DNS servers",
        )),
        DestinationHost::Service(name) if services.endpoints(name).is_empty() => Some((
            format!("the service {name} has no instance"),
            "start and register the service, or correct the route's destination; `roo service ls` lists the services",
        )),
        _ => None,
    })
}

enum InstanceError {
    Connection(ConnectFailure),
    HealthCheck(String),
    Status(u16),
    /// With the error code.
    Unanswered(&'static str),
    Slow,
}

/// `None` for a healthy instance.
fn error(member: &Member, now: Instant) -> Option<InstanceError> {
    let instance = &member.instance;
    let last_connection = || instance.connect_error.lock().clone();
    if instance.readiness.fails_probe() && member.is_wanted() {
        return last_connection().map(InstanceError::Connection);
    }

    match instance.out(now).and_then(|out| out.cause) {
        Some(Cause::Unconnected(_)) => last_connection().map(InstanceError::Connection),
        Some(Cause::Unanswered(failure)) => Some(InstanceError::Unanswered(failure.reason())),
        Some(Cause::Status(status)) => Some(InstanceError::Status(status)),
        Some(Cause::Slow) => Some(InstanceError::Slow),
        None => {
            let health = instance.health.as_ref().filter(|_| member.is_unhealthy())?;
            let text = health.problem()?;
            Some(match health.connect_failure() {
                Some(kind) => InstanceError::Connection(ConnectFailure { kind, text, is_connection_refused: false }),
                None => InstanceError::HealthCheck(text),
            })
        }
    }
}

impl fmt::Display for InstanceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connection(ConnectFailure { text, .. }) | Self::HealthCheck(text) => f.write_str(text),
            Self::Status(status) => write!(f, "it responds with status {status}"),
            Self::Unanswered(code) => write!(f, "its responses are missing or incomplete ({code})"),
            Self::Slow => f.write_str("it exceeds its hard latency limit"),
        }
    }
}

impl InstanceError {
    fn describe(&self, address: &Address) -> String {
        match self {
            Self::Connection(failure) if failure.is_connection_refused => {
                format!("nothing is listening on {address} (Connection refused)")
            }
            _ => format!("{address}: {self}"),
        }
    }

    fn fix(&self, member: &Member, is_in_container: bool) -> String {
        let fix = match self {
            Self::Connection(failure) => return fix_of_connection(&failure.kind, member, is_in_container),
            Self::HealthCheck(_) => {
                "read the log of the service, or correct the route's health.path, health.port or health.status"
            }
            Self::Status(_) => "read the log of that instance",
            Self::Unanswered(_) => "read the log of that instance, and restart it if it is frozen",
            Self::Slow => "check the load of that instance, or raise the service's latency limit",
        };
        fix.to_owned()
    }
}

fn fix_of_connection(kind: &ConnectFailureKind, member: &Member, is_in_container: bool) -> String {
    use ConnectFailureKind as Kind;

    let fix = match (kind, &member.instance.address) {
        (Kind::Refused, Address::Ip(address)) if is_in_container && address.ip().is_loopback() => &format!(
            "Roo runs in a container, where loopback is that container. For a port of the host, route to \
             host.docker.internal:{}, and let the service listen on 0.0.0.0",
            address.port()
        ),
        (Kind::Refused, Address::Ip(address)) => {
            // The address of a container changes, and a service on loopback should stay there.
            let listen = match address.ip() {
                ip if ip.is_loopback() && !member.is_task => &ip.to_string(),
                ip if ip.is_ipv6() => "[::]",
                _ => "0.0.0.0",
            };
            &format!(
                "start the service, make it listen on {listen}, or correct the port in the route's destination or in roo.port"
            )
        }
        (Kind::Refused, Address::Unix(_)) => {
            "start the service, or correct the socket's path in the route's destination"
        }
        (Kind::Unreachable, address) => &format!(
            "check that the address is correct, that the service is not frozen, and that no firewall blocks Roo from {address}"
        ),
        (Kind::PermissionDenied, Address::Unix(_)) => {
            "add Roo's user to the socket's group, under systemd with SupplementaryGroups="
        }
        (Kind::PermissionDenied, Address::Ip(_)) => {
            "allow the connection in the firewall or SELinux policy of Roo's machine"
        }
        (Kind::Local, _) => "check the open file limit, the free ports and the network settings of Roo's machine",
        (Kind::Forbidden, Address::Unix(_)) => "add the socket's directory to --unix-upstreams",
        (Kind::Forbidden, Address::Ip(_)) => {
            "correct the route's destination; if the address is intended, add it to the route's allow_addresses"
        }
        (Kind::Tls(error), _) => fix_of_tls(error),
        (Kind::TlsUnanswered, _) => {
            "if the port has no TLS, change the destination's scheme to http://; otherwise check that the service runs"
        }
        (Kind::Http2, _) => {
            "if the service has no HTTP/2, use the scheme http:// or https:// without the route's `protocol`"
        }
    };
    fix.to_owned()
}

fn fix_of_tls(error: &TlsError) -> &'static str {
    match error {
        TlsError::Settings(_) => "correct the route's tls.ca, tls.server_name or tls.client_certificate",
        TlsError::NotTls => "change the destination's scheme to http://, or its port to the service's TLS port",
        TlsError::Untrusted => {
            "put its certificate or its CA into the route's tls.ca, or set tls.insecure to skip the check"
        }
        TlsError::WrongName | TlsError::UnknownName => {
            "set the route's tls.server_name to a name in the service's certificate"
        }
        TlsError::Expired => "renew the service's certificate",
        TlsError::NotValidYet => "correct the clock of Roo's machine, or issue the service's certificate again",
        TlsError::Version1 | TlsError::UnusableCertificate => {
            "issue the service's certificate again, or set tls.insecure to skip the check"
        }
        TlsError::ClientCertificate => "set the route's tls.client_certificate to one that the service accepts",
        TlsError::NoCommonCipher => "enable such a cipher suite in the service, or set tls.client_certificate",
        TlsError::NoCommonVersion => "enable TLS 1.2 or 1.3 in the service",
        TlsError::NoCommonProtocol => "set the route's `protocol` to the HTTP version of the service",
        TlsError::Alert(_) | TlsError::UnexpectedMessage => {
            "read the log of the service; if it serves several names, set the route's tls.server_name"
        }
    }
}
